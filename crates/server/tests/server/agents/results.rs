//! What a sender sees: the list of an inbox, results, and messages that fail.

use std::net::SocketAddr;

use client::mailbox::{
    DEFAULT_LEASE, Holder, Mailbox, MailboxError, Message, MessageState, Rejection,
};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use wire::Metadata;

use super::{Server, bounded, http_client};

#[tokio::test]
async fn the_list_shows_each_state_and_wait_prints_the_result() {
    let server = Server::start(&[]);
    for (url, agent) in server.urls().iter().zip(["one", "two"]) {
        let run = async |line: String, stdin| server.run(url, &line, stdin).await;
        let inbox = format!("/agents/{agent}/inbox");
        assert_eq!(run(format!("mailbox list {agent}"), "").await.ok(), "");
        for (options, text) in [
            ("--id a --agent eve", "# Tea\n"),
            ("--id b --max-attempts 3", "\nMilk\u{1b}\r\nand more"),
            ("--id c --title Sugar", "Text."),
        ] {
            run(format!("mailbox send {agent} {options}"), text)
                .await
                .ok();
        }
        for worker in ["ann", "bob"] {
            run(format!("mailbox claim {agent} --as {worker}"), "")
                .await
                .ok();
        }
        let wait = format!("mailbox wait {inbox}/a.md");
        run(format!("{wait} --timeout 1ms"), "")
            .await
            .fails(6, "still claimed");
        let (waited, ()) = tokio::join!(run(wait.clone(), ""), async {
            run(format!("mailbox reply {inbox}/a.md"), "Done.\n")
                .await
                .ok();
            run(format!("mailbox close {inbox}/a.md"), "").await.ok();
        });
        let result = "# Tea\n\n## Reply\n\nDone.\n";
        assert_eq!(waited.ok(), result);
        let record: Value = run(format!("{wait} --json"), "")
            .await
            .ok()
            .parse()
            .unwrap();
        let fields = ["state", "sender", "worker", "body"].map(|key| &record[key]);
        assert_eq!(json!(fields), json!(["closed", "eve", "ann", result]));

        let lines = [
            format!("{inbox}/a.md\tclosed\t1\tann\tTea\n"),
            format!("{inbox}/b.md\tclaimed\t1/3\tbob\tMilk\\u{{1b}}\n"),
            format!("{inbox}/c.md\twaiting\t0\t-\tSugar\n"),
        ];
        assert_eq!(
            run(format!("mailbox list {agent}"), "").await.ok(),
            lines.concat()
        );
        let filtered = run(format!("mailbox list {agent} --state Waiting,claimed"), "");
        assert_eq!(filtered.await.ok(), lines[1..].concat());
        run(format!("fetch {inbox}/a.md"), "")
            .await
            .fails(1, &format!("`tidings {wait}`"));
    }
}

#[tokio::test]
async fn the_list_continues_past_a_page_without_matches() {
    let server = Server::start(&[]);
    for number in 100..=200 {
        server
            .publish(&format!("/agents/bot/inbox/{number}.md"), "Task.")
            .await;
    }
    let url = server.process.url();
    server
        .run(&url, "mailbox close /agents/bot/inbox/200.md", "")
        .await
        .ok();
    let listed = server
        .run(&url, "mailbox list bot --state closed", "")
        .await;
    assert_eq!(
        listed.ok(),
        "/agents/bot/inbox/200.md\tclosed\t0\t-\tTask.\n"
    );
}

#[tokio::test]
async fn a_message_fails_after_its_last_attempt_until_it_is_retried() {
    let server = Server::start(&[]);
    let scenario = async |url: &str, agent: &str| {
        let run = async |line: String| server.run(url, &format!("mailbox {line}"), "Text.").await;
        let sent = run(format!("send {agent} --max-attempts 2")).await.ok();
        let name = sent.trim_end();
        run(format!("retry {name}"))
            .await
            .fails(1, "has not failed");
        for worker in ["ann", "bob"] {
            run(format!("claim {agent} --as {worker} --lease 1ms --wait"))
                .await
                .ok();
        }
        // No worker is left to record the failure.
        run(format!("wait {name}"))
            .await
            .fails(1, "bob did not finish attempt 2");
        let failed = format!("{name}\tfailed\t2/2\tbob\tText.\n");
        assert_eq!(
            run(format!("list {agent} --state failed")).await.ok(),
            failed
        );
        assert_eq!(
            run(format!("retry {name}")).await.ok(),
            format!("{name}@4\n")
        );
        run(format!("retry {name}"))
            .await
            .fails(1, "has not failed");

        run(format!("claim {agent} --as eve --lease 1ms"))
            .await
            .ok();
        run(format!("close {name} --as bob"))
            .await
            .fails(1, "lease lost");
        run(format!("wait {name}"))
            .await
            .fails(1, "eve did not finish attempt 3");
        run(format!("claim {agent}")).await.fails(1, "no message");
        let stored = server.run(url, &format!("fetch {name} --json"), "").await;
        let stored: Value = stored.ok().parse().unwrap();
        assert_eq!(stored["metadata"]["mailbox-state"], "failed");

        // The last worker was only slow.
        run(format!("reply {name} --as eve")).await.ok();
        run(format!("close {name} --as eve")).await.ok();
        assert_eq!(
            run(format!("wait {name}")).await.ok(),
            "Text.\n\n## Reply\n\nText."
        );
        run(format!("retry {name}")).await.fails(1, "is closed");
    };
    let [mark, http] = server.urls();
    tokio::join!(scenario(&mark, "one"), scenario(&http, "two"));
}

#[tokio::test]
async fn a_send_with_an_id_can_be_repeated_in_every_state() {
    let server = Server::start(&[]);
    let name = "/agents/bot/inbox/order-7.md";
    let url = server.process.url();
    let run = async |line: &str, stdin| server.run(&url, &format!("mailbox {line}"), stdin).await;
    for step in [
        "list bot",
        "claim bot --as ann",
        &format!("reply {name}"),
        &format!("close {name}"),
        "list bot",
    ] {
        assert_eq!(
            run("send bot --id order-7", "Task 10")
                .await
                .ok()
                .trim_end(),
            name
        );
        run("send bot --id order-7", "Task 1")
            .await
            .fails(1, "use another --id");
        run(step, "Done.").await.ok();
    }
    assert_eq!(
        run("list bot", "").await.ok(),
        format!("{name}\tclosed\t1\tann\tTask 10\n")
    );
}

#[tokio::test]
async fn a_key_makes_a_claim_and_a_reply_safe_to_repeat() {
    let server = Server::start(&[]);
    let client = &server.client;
    let claim = async |worker, key| {
        let mut mailbox = Mailbox::new(client, "bot").unwrap().idempotency_key(key);
        mailbox.claim(worker, DEFAULT_LEASE).await.unwrap()
    };
    for name in ["b", "c"] {
        server
            .publish(&format!("/agents/bot/inbox/{name}.md"), "Task.\n")
            .await;
    }
    let (first, second) = tokio::join!(claim("ann", "k"), claim("ann", "k"));
    let first = first.unwrap();
    assert_eq!(first.path, second.unwrap().path);

    let message = first.message(client).idempotency_key("k");
    assert_eq!(message.reply(b"One.").await.unwrap(), 3);
    assert_eq!(message.reply(b"Two.").await.unwrap(), 4);
    assert_eq!(message.reply(b"One.").await.unwrap(), 3);
    server.publish("/agents/bot/inbox/a.md", "Task.\n").await;
    let repeated = claim("ann", "k").await.unwrap();
    assert_eq!((repeated.path.name(), repeated.version), ("b.md", 2));
    assert_eq!(claim("bob", "k").await.unwrap().path.name(), "a.md");
    assert_eq!(claim("ann", "other").await.unwrap().path.name(), "c.md");

    message.close().await.unwrap();
    assert_eq!(message.reply(b"Two.").await.unwrap(), 4);
    let error = message.reply(b"Three.").await.unwrap_err();
    assert!(matches!(
        error,
        MailboxError::Rejected {
            rejection: Rejection::Closed,
            ..
        }
    ));
}

#[tokio::test]
async fn bad_input_is_rejected_with_its_cause() {
    let server = Server::start(&[]);
    for (line, code, message) in [
        ("send bot --id ../a", 2, "invalid name"),
        ("send bot --max-attempts 0", 2, "a number of attempts"),
        ("list bot --state done", 2, "expected waiting, claimed"),
        ("wait /notes/tea.md", 2, "is not a message"),
        ("wait /agents/bot/inbox/a.md", 1, "not found"),
        ("retry /agents/bot/inbox/a.md", 1, "not found"),
    ] {
        let line = format!("mailbox {line}");
        server
            .run(&server.process.url(), &line, "Text.")
            .await
            .fails(code, message);
    }
}

/// A request that [`hold_requests`] forwards only when the test says so.
struct Held {
    is_watch: bool,
    forward: oneshot::Sender<oneshot::Receiver<()>>,
}

impl Held {
    /// Forwards the request. Dropping the result cuts a watch's connection.
    fn release(self) -> oneshot::Sender<()> {
        let (cut, is_cut) = oneshot::channel();
        let _ = self.forward.send(is_cut);
        cut
    }
}

/// Starts a proxy in front of `target`.
async fn hold_requests(target: SocketAddr) -> (SocketAddr, mpsc::Receiver<Held>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (requests, held) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(target).await.unwrap();
            tokio::spawn(relay(client, server, requests.clone()));
        }
    });
    (address, held)
}

async fn relay(mut client: TcpStream, mut server: TcpStream, held: mpsc::Sender<Held>) {
    let (mut requests, mut to_client) = client.split();
    let (mut responses, mut to_server) = server.split();
    let forwarding = async {
        let mut buffer = [0; 4096];
        while let Ok(len @ 1..) = requests.read(&mut buffer).await {
            let is_watch = buffer.starts_with(b"GET /v1/watch");
            let (forward, is_released) = oneshot::channel();
            held.send(Held { is_watch, forward }).await.ok()?;
            let is_cut = is_released.await.ok()?;
            to_server.write_all(&buffer[..len]).await.ok()?;
            if is_watch {
                return is_cut.await.ok();
            }
        }
        None
    };
    tokio::select! {
        _ = forwarding => {}
        _ = tokio::io::copy(&mut responses, &mut to_client) => {}
    }
}

/// Forwards reads, and returns the next request for a watch.
async fn next_watch(held: &mut mpsc::Receiver<Held>) -> Held {
    loop {
        match held.recv().await.unwrap() {
            request if request.is_watch => return request,
            request => drop(request.release()),
        }
    }
}

#[tokio::test]
async fn wait_sees_a_close_that_happens_while_it_has_no_watch() {
    let server = Server::start(&[]);
    let mailbox = Mailbox::new(&server.client, "bot").unwrap();
    for is_reconnecting in [false, true] {
        let name = mailbox.send("Task.".into(), Metadata::new()).await.unwrap();
        let (address, mut held) = hold_requests(server.process.http()).await;
        let client = http_client(address);
        let message = Message::new(&client, &name, Holder::Unspecified);
        let interleaving = async {
            let mut watch = next_watch(&mut held).await;
            if is_reconnecting {
                let cut = watch.release();
                // The read that follows the watch's acknowledgement.
                drop(held.recv().await.unwrap().release());
                drop(cut);
                watch = next_watch(&mut held).await;
            }
            let direct = Message::new(&server.client, &name, Holder::Unspecified);
            direct.close().await.unwrap();
            let _open = watch.release();
            next_watch(&mut held).await
        };
        tokio::select! {
            waited = bounded(message.wait(None)) => {
                assert_eq!(waited.unwrap().0.state, MessageState::Closed);
            }
            _ = interleaving => panic!("the watch was opened once more"),
        }
    }
}
