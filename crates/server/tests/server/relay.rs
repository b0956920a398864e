//! `tidings relay` through the built binary.

use std::io::{BufRead, BufReader, Lines};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use client::http::HttpClient;
use client::{Client, MarkUrl, Notice, Trust};
use serde_json::Value;
use testkit::process::{ServerProcess, wait_for};

use crate::access::add_token;
use crate::token::{printed, token};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

pub(crate) fn relay(data: &Path, arguments: &[&str]) -> ServerProcess {
    let mut relay = ServerProcess::new(TIDINGS, data, arguments, &[]).into_relay();
    relay.spawn();
    relay
}

/// An NDJSON watch.
struct Stream(Lines<BufReader<TcpStream>>);

impl Stream {
    fn open(server: &ServerProcess, query: &str, token: &str) -> Self {
        let mut stream = Self(crate::channel_history::watch(server, query, token).lines());
        assert_eq!(stream.record()["op"], "beat");
        stream
    }

    fn record(&mut self) -> Value {
        let mut lines = self.0.by_ref().map(Result::unwrap);
        serde_json::from_str(&lines.find(|line| line.starts_with('{')).unwrap()).unwrap()
    }

    fn next(&mut self) -> Value {
        let mut records = std::iter::repeat_with(|| self.record());
        records.find(|record| record["op"] != "beat").unwrap()
    }
}

#[tokio::test]
async fn the_rust_client_and_the_command_receive_inline_bodies_on_both_transports() {
    let dir = tempfile::tempdir().unwrap();
    let origin = ServerProcess::start(TIDINGS, &dir.path().join("origin"), &["--dev"]);
    let mut relay = relay(
        &dir.path().join("relay"),
        &["--upstream", &origin.url(), "--dev"],
    );
    relay.wait_until_ready();
    let url: MarkUrl = relay.url().parse().unwrap();
    let mark = Client::builder(url.server).trust(Trust::Anyone).build();
    let http = HttpClient::new(relay.http_url().parse().unwrap()).documents();
    let scope = url.path.into();
    let mut watches = Vec::new();
    for client in [mark, http] {
        watches.push(client.watch_inline(&scope, None).await.unwrap());
    }
    let since = watches[0].cursor().to_string();
    origin
        .web("PUT", "/v1/documents/a.md", "", "tea\t\"é\"\n")
        .unwrap();
    for watch in &mut watches {
        while !matches!(watch.next().await.unwrap(), Notice::Change(_)) {}
        assert_eq!(watch.inline_body(), Some("tea\t\"é\"\n"));
    }
    for url in [relay.url(), relay.http_url()] {
        let output = Command::new(TIDINGS)
            .args(["watch", "/", "--inline", "--exit-after=1", "--insecure"])
            .args(["--since", &since, "--url", &url])
            .output()
            .unwrap();
        let line = str::from_utf8(&output.stdout).unwrap().trim_end();
        assert_eq!(
            line.split('\t').nth(6),
            Some(r#""tea\t\"é\"\n""#),
            "{output:?}"
        );
    }
}

#[test]
fn a_relay_serves_http_through_a_crash_of_the_origin_and_drains() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("origin");
    let relay_token = printed(&token(&data, &["add", "--relay"]));
    let member = add_token(&data, "member", "/private/**");
    let writer = printed(&token(&data, &["add", "--publish", "/**"]));
    let mut origin = ServerProcess::start(TIDINGS, &data, &[]);
    let put = |server: &ServerProcess, path: &str| {
        let url = format!("/v1/documents{path}");
        server.web("PUT", &url, writer.trim(), "text").unwrap()
    };
    let flags = [
        "--upstream",
        &origin.url(),
        "--token",
        &relay_token,
        "--dev",
    ];
    let mut relay = relay(&dir.path().join("relay"), &flags);
    relay.wait_until_ready();
    let mut public = Stream::open(&relay, "scope=/", "");
    let mut private = Stream::open(&relay, "scope=/private/&inline", &member);

    put(&origin, "/private/a.md");
    assert_eq!(private.next()["data"], "text");
    let get = |token| {
        relay
            .web("GET", "/v1/documents/private/a.md", token, "")
            .unwrap()
            .0
    };
    assert_eq!([get(&member), get("")], [200, 401]);
    let (status, error) = put(&relay, "/a.md");
    assert!(status == 403 && error.contains(&origin.url()), "{error}");

    relay.expect_warnings(&["cannot follow mark://"]);
    origin.kill();
    origin.restart();
    let written: Value = serde_json::from_str(&put(&origin, "/a.md").1).unwrap();
    let change = public.next();
    assert_eq!(
        (&change["cursor"], &change["data"]),
        (&written["cursor"], &Value::Null)
    );

    token(&data, &["revoke", "member"]);
    assert_eq!(private.next()["reason"], "revoked");
    let metrics = relay.admin_get("/metrics").unwrap().1;
    assert!(metrics.contains("tidings_relay_depth 1\n"), "{metrics}");

    relay.signal("TERM");
    assert_eq!(public.next()["reason"], "draining");
    drop((public, private));
    assert!(relay.wait().success());
    wait_for("the upstream watch to end", || {
        origin
            .admin_get("/metrics")
            .unwrap()
            .1
            .contains("tidings_mark_watches 0\n")
    });
    assert!(!relay.log().contains(relay_token.trim()));
}

#[test]
fn a_relay_that_cannot_work_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("origin");
    add_token(&data, "member", "/private/**");
    let origin = ServerProcess::start(TIDINGS, &data, &[]);
    let (url, mark) = (origin.url(), origin.mark().to_string());
    let cases: [(&[&str], &str); 5] = [
        (&["--upstream", &url], "token add --relay"),
        (&["--upstream", &url, "--mark", &mark], "own address"),
        (&["--upstream", &origin.http_url()], "mark://"),
        (
            &["--upstream", &format!("{url}/notes/")],
            "must not have a path",
        ),
        (
            &["--upstream", &url, "--tokens", "tokens.toml"],
            "auth.tokens",
        ),
    ];
    for (index, (flags, expected)) in cases.into_iter().enumerate() {
        let mut relay = relay(&dir.path().join(index.to_string()), flags);
        assert!(!relay.wait().success());
        assert!(relay.log().contains(expected), "{}", relay.log());
    }
}
