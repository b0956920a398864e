//! Channel histories and idempotency keys on one node, and helpers that the cluster's tests share.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};
use testkit::process::{ServerProcess, ask};

pub(crate) const CHANNELS: &str = r#"
[channels.room]
policy = "true"
publish = "true"
events = ["message"]
history = 100
presence = true

[channels.live]
policy = "true"
events = ["message"]
"#;

/// Opens an NDJSON watch, and reads its status line.
pub(crate) fn watch(server: &ServerProcess, query: &str, token: &str) -> BufReader<TcpStream> {
    let mut socket = TcpStream::connect(server.http()).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let authorization = match token {
        "" => String::new(),
        token => format!("authorization: Bearer {token}\r\n"),
    };
    write!(
        socket,
        "GET /v1/watch?{query} HTTP/1.1\r\nhost: localhost\r\n\
         accept: application/x-ndjson\r\n{authorization}\r\n"
    )
    .unwrap();
    let (mut lines, mut status) = (BufReader::new(socket), String::new());
    lines.read_line(&mut status).unwrap();
    assert!(status.contains(" 200 "), "{status}");
    lines
}

/// An NDJSON stream of one channel.
pub(crate) struct Stream(BufReader<TcpStream>);

impl Stream {
    /// `query` is the channel and any options. Returns once the subscription is acknowledged.
    pub(crate) fn open(server: &ServerProcess, query: &str, token: &str) -> Self {
        Self(watch(server, &format!("scope=channel:{query}"), token))
    }

    /// The next record that passes `is_wanted`. Fails at an unwanted gap.
    pub(crate) fn until(&mut self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        loop {
            let mut line = String::new();
            assert_ne!(self.0.read_line(&mut line).unwrap(), 0, "the stream ended");
            let record: Value = serde_json::from_str(&line).unwrap_or_default();
            if is_wanted(&record) {
                return record;
            }
            assert_ne!(record["op"], "gap", "{record}");
        }
    }

    pub(crate) fn event(&mut self) -> Value {
        self.until(|it| it["event"].is_string())
    }

    pub(crate) fn op(&mut self, op: &str) -> Value {
        self.until(|it| it["op"] == op)
    }
}

/// The body of a request that must succeed.
pub(crate) fn call(server: &ServerProcess, method: &str, path: &str, body: &Value) -> Value {
    let body = Some(body).filter(|it| !it.is_null()).map(Value::to_string);
    let (status, body) = server
        .web(method, path, "", &body.unwrap_or_default())
        .unwrap();
    assert_eq!(status, 200, "{method} {path}: {body}");
    serde_json::from_str(&body).unwrap()
}

/// Publishes `data`, and returns its cursor or an empty string.
pub(crate) fn publish(server: &ServerProcess, channel: &str, data: u32) -> String {
    let body = json!({ "event": "message", "data": data });
    let published = call(server, "POST", &format!("/v1/channels/{channel}"), &body);
    published["cursor"].as_str().unwrap_or_default().to_owned()
}

pub(crate) fn publish_once(server: &ServerProcess, channel: &str, data: u32) -> (u16, String) {
    let (path, header) = (
        format!("/v1/channels/{channel}"),
        format!("idempotency-key: {channel}\r\n"),
    );
    let body = json!({ "event": "message", "data": data }).to_string();
    ask(server.http(), "POST", &path, &header, &body).unwrap()
}

pub(crate) fn history(server: &ServerProcess) -> Value {
    call(server, "GET", "/v1/channels/room/history", &Value::Null)["events"].take()
}

#[test]
fn history_survives_a_kill_and_a_copy_begins_a_new_epoch() {
    let dir = tempfile::tempdir().unwrap();
    let (config, data) = (dir.path().join("tidings.toml"), dir.path().join("data"));
    fs::write(&config, CHANNELS).unwrap();
    let flags = ["--config", config.to_str().unwrap(), "--dev"];
    let mut server = ServerProcess::start(env!("CARGO_BIN_EXE_tidings"), &data, &flags);
    let cleared = publish(&server, "room", 0);
    publish(&server, "room", 1);
    let count = call(&server, "DELETE", "/v1/channels/room/history", &Value::Null);
    assert_eq!(count["count"], 2);
    let (first, keyed) = (
        publish(&server, "room", 2),
        publish_once(&server, "room", 3),
    );
    let before = history(&server);

    server.kill();
    server.restart();
    assert_eq!(history(&server), before);
    assert_eq!(publish_once(&server, "room", 3), keyed);
    assert_eq!(publish_once(&server, "room", 4).0, 409);
    publish(&server, "room", 5);
    let mut resumed = Stream::open(&server, &format!("room&since={first}"), "");
    assert_eq!(
        [resumed.event(), resumed.event()].map(|mut it| it["data"].take()),
        [3, 5]
    );
    let mut expired = Stream::open(&server, &format!("room&since={cleared}"), "");
    assert_eq!(expired.op("gap")["reason"], "too-old");

    let mut live = Stream::open(&server, "live", "");
    assert_eq!(
        [6, 6, 7].map(|it| publish_once(&server, "live", it).0),
        [200, 200, 409]
    );
    publish(&server, "live", 8);
    assert_eq!(
        [live.event(), live.event()].map(|mut it| it["data"].take()),
        [6, 8]
    );

    server.kill();
    let (journal, copy) = (data.join(".tidings/channels"), dir.path().join("copy"));
    testkit::process::copy("-R", &journal, &copy);
    fs::remove_dir_all(&journal).unwrap();
    fs::rename(copy, journal).unwrap();
    server.expect_warnings(&["journal started a new epoch"]);
    server.restart();
    let mut restored = Stream::open(&server, &format!("room&since={first}"), "");
    assert_eq!(restored.op("gap")["reason"], "epoch");
}

#[test]
fn removing_a_parameter_does_not_merge_the_histories_of_its_topics() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("tidings.toml");
    let with_tenant = CHANNELS.replace("presence = true", r#"params = { tenant = "int" }"#);
    fs::write(&config, with_tenant).unwrap();
    let flags = ["--config", config.to_str().unwrap(), "--dev"];
    let data = dir.path().join("data");
    let mut server = ServerProcess::start(env!("CARGO_BIN_EXE_tidings"), &data, &flags);
    publish(&server, "room?tenant=1", 1);
    server.kill();
    fs::write(&config, CHANNELS).unwrap();
    server.restart();
    assert_eq!(history(&server), json!([]));
}
