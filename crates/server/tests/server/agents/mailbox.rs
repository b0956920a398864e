//! The life of one message.

use std::net::SocketAddr;

use client::mailbox::{DEFAULT_LEASE, Mailbox};
use client::{Draft, ListQuery};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use wire::{Metadata, Request, Verb};

use super::{Server, http_client, path};

#[tokio::test]
async fn a_message_is_sent_claimed_answered_and_closed() {
    let server = Server::start(&[]);
    for url in server.urls() {
        let run = async |line: &str, stdin| server.run(&url, line, stdin).await;
        run("mailbox claim bot", "").await.fails(1, "no message");
        let line = "mailbox claim bot --wait --timeout 1ms";
        run(line, "").await.fails(1, "no message");

        let (claimed, sent) = tokio::join!(
            run("mailbox claim bot --wait", ""),
            run("mailbox send bot - --tag urgent", "\u{feff}# Task\n"),
        );
        let sent = sent.ok();
        let name = sent.trim_end();
        assert_eq!(name.strip_prefix("/agents/bot/inbox/").unwrap().len(), 29);
        assert_eq!(claimed.ok(), format!("{name}\n# Task\n"));
        run("mailbox claim bot", "").await.fails(1, "no message");
        let line = "lookup --tag urgent --filter mailbox-state=claimed";
        assert!(run(line, "").await.ok().starts_with(name));

        let on = async |verb, stdin| run(&format!("mailbox {verb} {name}"), stdin).await;
        assert_eq!(on("renew", "").await.ok(), format!("{name}@3\n"));
        assert_eq!(on("reply", "Done.\n").await.ok(), format!("{name}@4\n"));
        for _ in 0..2 {
            assert_eq!(on("close", "").await.ok(), format!("{name}@5\n"));
        }
        on("reply", "More.").await.fails(1, "is closed");
        run(&format!("fetch {name}"), "").await.fails(1, "archived");
        let last = run(&format!("fetch {name}@5"), "").await.ok();
        assert_eq!(last, "# Task\n\n## Reply\n\nDone.\n");
    }
}

#[tokio::test]
async fn a_worker_whose_lease_was_taken_over_cannot_finish() {
    let server = Server::start(&[]);
    let scenario = async |url: &str, agent: &str| {
        let run = async |line: String| server.run(url, &format!("mailbox {line}"), "Text.").await;
        let sent = run(format!("send {agent}")).await.ok();
        let name = sent.trim_end();
        run(format!("claim {agent} --as ann --lease 500ms"))
            .await
            .ok();
        let claim = run(format!("claim {agent} --as bob --wait --json"))
            .await
            .ok();
        let claim: Value = claim.parse().unwrap();
        assert_eq!(
            (&claim["name"], &claim["attempt"]),
            (&name.into(), &2.into())
        );
        for verb in ["reply", "renew", "close"] {
            let lost = "lease lost: the message is now claimed by bob";
            run(format!("{verb} {name} --as ann")).await.fails(1, lost);
            run(format!("{verb} {name}")).await.fails(1, "pass --as");
        }
        assert_eq!(
            run(format!("close {name} --as bob")).await.ok(),
            format!("{name}@4\n")
        );
        run(format!("close {name} --as ann"))
            .await
            .fails(1, "lease lost");
    };
    let [mark, http] = server.urls();
    tokio::join!(scenario(&mark, "one"), scenario(&http, "two"));
}

#[tokio::test]
async fn the_claimant_of_a_replaced_message_cannot_close_the_new_task() {
    let server = Server::start(&[]);
    let (client, name) = (&server.client, "/agents/bot/inbox/a.md");
    let mut mailbox = Mailbox::new(client, "bot").unwrap();
    server.publish(name, "First task.").await;
    let old = mailbox.claim("ann", DEFAULT_LEASE).await.unwrap().unwrap();
    server.publish(name, "Second task.").await;

    let (url, line) = (
        server.process.url(),
        format!("mailbox close {name} --as ann"),
    );
    server.run(&url, &line, "").await.fails(1, "not claimed");
    let new = mailbox.claim("bob", DEFAULT_LEASE).await.unwrap().unwrap();
    assert_eq!(new.body, "Second task.");
    let error = old.message(client).close().await.unwrap_err();
    assert!(error.to_string().contains("lease lost"), "{error}");
    new.message(client).close().await.unwrap();
}

#[tokio::test]
async fn bad_input_is_rejected_with_its_cause() {
    let server = Server::start(&[]);
    server.publish("/notes/tea.md", "# Tea").await;
    server.publish("/agents/bot/inbox/a.md", "# Task").await;
    let large = format!("send bot --title {}", "x".repeat(900));
    for (line, stdin, code, message) in [
        ("send ../bot", "Text.", 2, "invalid name"),
        ("send bot", "", 2, "the input is empty"),
        ("send bot missing.md", "", 2, "missing.md"),
        ("send bot Translate", "", 2, "text on stdin"),
        (&large, "Text.", 1, "metadata too large"),
        ("claim bot --as a/b", "", 2, "invalid name"),
        ("claim bot --lease 0", "", 2, "invalid lease"),
        ("claim bot --lease 8d", "", 2, "invalid lease"),
        ("claim bot --lease soon", "", 2, "expected a duration"),
        ("close /notes/tea.md", "", 2, "is not a message"),
        ("close /agents/bot/inbox/b.md", "", 1, "not found"),
        ("renew /agents/bot/inbox/a.md", "", 1, "not claimed"),
        ("reply /agents/bot/inbox/a.md --as w", "A", 1, "not claimed"),
    ] {
        let (url, line) = (server.process.url(), format!("mailbox {line}"));
        server.run(&url, &line, stdin).await.fails(code, message);
    }
}

#[tokio::test]
async fn messages_that_cannot_be_claimed_do_not_block_the_others() {
    let server = Server::start(&[]);
    let (client, long) = (&server.client, "x".repeat(990));
    let publish = async |name: &str, pairs: &[(&str, &str)]| {
        let draft = Draft {
            body: "Task.".into(),
            metadata: pairs
                .iter()
                .map(|(k, v)| (k.to_string(), v.to_string()))
                .collect(),
            ..Draft::default()
        };
        let path = path(&format!("/agents/bot/inbox/{name}.md"));
        client.publish(&path, &draft).await.unwrap();
    };
    publish("a-closed", &[("mailbox", "1"), ("mailbox-state", "closed")]).await;
    publish("a-future", &[("mailbox", "2")]).await;
    publish("a-large", &[("title", &long)]).await;
    publish("a-nested/task", &[]).await;
    // More than one page, and more than a scan fetches before it prefers unclaimed messages.
    let mut holder = Mailbox::new(client, "bot").unwrap();
    for n in 100..140 {
        publish(&format!("b-{n}"), &[]).await;
        holder.claim("ann", DEFAULT_LEASE).await.unwrap().unwrap();
    }
    publish("c-edited", &[]).await;
    publish("c-edited", &[("title", "Edited")]).await;
    publish("d-new", &[]).await;

    for expected in [Some("d-new.md"), Some("c-edited.md"), None] {
        let mut mailbox = Mailbox::new(client, "bot").unwrap();
        let claim = mailbox.claim("bob", DEFAULT_LEASE).await.unwrap();
        assert_eq!(claim.as_ref().map(|it| it.path.name()), expected);
    }
    let page = client
        .list(&path("/agents/bot/inbox"), &ListQuery::default())
        .await;
    assert_eq!(page.unwrap().entries[0].name, "a-future.md");
}

/// Forwards HTTP connections to `target`, and overwrites the start of one response header's value.
async fn proxy(target: SocketAddr, header: &'static str, value: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (mut requests, mut to_client) = client.into_split();
            let (responses, mut to_server) = TcpStream::connect(target).await.unwrap().into_split();
            tokio::spawn(async move { tokio::io::copy(&mut requests, &mut to_server).await });
            tokio::spawn(async move {
                let mut responses = BufReader::new(responses);
                while let Ok(bytes @ [_, ..]) = responses.fill_buf().await {
                    let (mut text, len) =
                        (String::from_utf8_lossy(bytes).into_owned(), bytes.len());
                    let prefix = format!("\r\n{header}: ");
                    if let Some(at) = text.to_ascii_lowercase().find(&prefix) {
                        let start = at + prefix.len();
                        text.replace_range(start..start + value.len(), value);
                    }
                    let _ = to_client.write_all(text.as_bytes()).await;
                    responses.consume(len);
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn a_claim_fails_if_every_read_is_stale() {
    let server = Server::start(&[]);
    for text in ["Task.", "Edited task."] {
        server.publish("/agents/bot/inbox/a.md", text).await;
    }
    let address = proxy(server.process.http(), "tidings-version", "1").await;
    let url = format!("http://{address}");
    let ran = server.run(&url, "mailbox claim bot", "").await;
    ran.fails(1, "caching proxy");
}

#[tokio::test]
async fn leases_expire_by_the_clock_of_the_server() {
    let server = Server::start(&[]);
    let health = Request::new(Verb::Fetch, "/health").with("details", "true");
    let health = server.client.send_read(health).await.unwrap();
    let time: jiff::Timestamp = health.metadata.get("time").unwrap().parse().unwrap();
    assert!(time <= jiff::Timestamp::now());

    let mut now = Mailbox::new(&http_client(server.process.http()), "bot").unwrap();
    now.send("Task.".into(), Metadata::new()).await.unwrap();
    assert!(now.claim("ann", DEFAULT_LEASE).await.unwrap().is_some());
    assert!(now.claim("bob", DEFAULT_LEASE).await.unwrap().is_none());

    let client = http_client(proxy(server.process.http(), "date", "Tue, 01 Jan 2999").await);
    let mut later = Mailbox::new(&client, "bot").unwrap();
    let claim = later.claim("bob", DEFAULT_LEASE).await.unwrap();
    assert_eq!(claim.unwrap().attempt, 2);
}
