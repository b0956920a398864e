//! Repeats the requests that a release was sent, and compares the responses with the release's.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::iter;
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::{Value, json};
use testkit::process::{ServerProcess, ask, wait_for};

use super::fixture;

const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// One line of a transcript.
#[derive(Deserialize)]
#[serde(untagged)]
enum Exchange {
    Call {
        request: String,
        token: Option<String>,
        key: Option<String>,
        #[serde(default)]
        body: String,
        status: u16,
        response: Value,
    },
    Stream {
        request: String,
        frames: Vec<Value>,
    },
    Socket {
        /// The default is that of the sync protocol.
        path: Option<String>,
        send: Vec<Value>,
        frames: Vec<Value>,
    },
}

/// A request that a release's webhook sent.
#[derive(Debug, Deserialize)]
struct WebhookRequest {
    webhook: String,
    /// Set if the release had stored the request.
    id: Option<String>,
    body: Value,
}

/// Replays the fixture `name` in order. A response may have members that the release's had not.
pub(crate) fn replay(server: &ServerProcess, name: &str) {
    replay_matching(server, name, "");
}

/// Like [`replay`], for the lines that contain `text`.
pub(crate) fn replay_matching(server: &ServerProcess, name: &str, text: &str) {
    let transcript = fixture(name);
    assert!(transcript.lines().any(|line| line.contains(text)));
    for line in transcript.lines().filter(|line| line.contains(text)) {
        match serde_json::from_str(line).unwrap() {
            Exchange::Call {
                request,
                token,
                key,
                body,
                status,
                response,
            } => {
                let (method, path) = request.split_once(' ').unwrap();
                let token = token.map(|token| format!("authorization: Bearer {token}\r\n"));
                let key = key.map(|key| format!("idempotency-key: {key}\r\n"));
                let headers = String::from_iter(token.into_iter().chain(key));
                let (actual_status, text) =
                    ask(server.http(), method, path, &headers, &body).unwrap();
                let actual = serde_json::from_str(&text).unwrap_or(Value::String(text));
                assert!(
                    actual_status == status && includes(&actual, &response),
                    "{line}\nreceived {actual_status} {actual}"
                );
            }
            Exchange::Stream { request, frames } => {
                assert_frames(stream(server, &request), &frames, line)
            }
            Exchange::Socket { path, send, frames } => {
                let path = path.as_deref().unwrap_or("/v1/socket");
                assert_frames(socket(server, path, &send), &frames, line)
            }
        }
    }
}

/// Checks that a write to the fixture's table `notes` reaches a subscriber.
pub(crate) fn assert_changes_are_captured(server: &ServerProcess) {
    let request = "GET /v1/watch?scope=query:notes%3Fowner%3Dcy%26above%3D0%26count%3D1";
    let mut frames = stream(server, request);
    assert_eq!(frames.next().unwrap()["op"], "snapshot");
    let note = r#"{"id":9,"owner":"cy","title":"new"}"#;
    let (status, body) = server.web("POST", "/v1/mutations/add", "", note).unwrap();
    assert_eq!(status, 200, "{body}");
    let patch = json!({"op": "patch", "set": [{"row": {"id": 9, "title": "new"}}]});
    assert_frames(frames, &[patch], request);
}

/// Checks that `receiver` gets the requests of one webhook in the fixture `name`, in order.
pub(crate) fn assert_webhook_requests(receiver: &TcpListener, name: &str, webhook: &str) {
    let requests: Vec<WebhookRequest> = fixture(name)
        .lines()
        .map(|line| serde_json::from_str::<WebhookRequest>(line).unwrap())
        .filter(|request| request.webhook == webhook)
        .collect();
    assert!(!requests.is_empty());
    for released in requests {
        let (headers, body) = accept_request(receiver);
        assert!(
            includes(&body, &released.body),
            "{released:?}\nreceived {body}"
        );
        if let Some(id) = &released.id {
            assert_eq!(&headers["webhook-id"], id);
        }
    }
}

/// Responds to the next request with 204, and returns its headers and JSON body.
fn accept_request(receiver: &TcpListener) -> (BTreeMap<String, String>, Value) {
    // A blocking `accept` has no timeout.
    receiver.set_nonblocking(true).unwrap();
    let mut connection = None;
    wait_for("a webhook's request", || {
        connection = receiver.accept().ok();
        connection.is_some()
    });
    let (mut stream, _) = connection.unwrap();
    stream.set_nonblocking(false).unwrap();
    stream.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
    let mut reader = BufReader::new(&stream);
    let mut headers = BTreeMap::new();
    for line in reader.by_ref().lines().skip(1) {
        let line = line.unwrap();
        let Some((name, value)) = line.split_once(": ") else {
            break;
        };
        headers.insert(name.to_lowercase(), value.to_owned());
    }
    let mut body = vec![0; headers["content-length"].parse::<usize>().unwrap()];
    reader.read_exact(&mut body).unwrap();
    stream
        .write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n")
        .unwrap();
    (headers, serde_json::from_slice(&body).unwrap())
}

fn assert_frames(mut received: impl Iterator<Item = Value>, released: &[Value], line: &str) {
    for frame in released {
        let actual = received.next().expect(line);
        assert!(includes(&actual, frame), "{line}\nreceived {actual}");
    }
}

/// True if the values are equal, apart from object members that only `actual` has.
fn includes(actual: &Value, released: &Value) -> bool {
    match (actual, released) {
        (Value::Object(actual), Value::Object(released)) => released
            .iter()
            .all(|(name, old)| actual.get(name).is_some_and(|new| includes(new, old))),
        (Value::Array(actual), Value::Array(released)) => {
            actual.len() == released.len()
                && iter::zip(actual, released).all(|(new, old)| includes(new, old))
        }
        _ => actual == released,
    }
}

fn stream(server: &ServerProcess, request: &str) -> impl Iterator<Item = Value> {
    let lines = open(server, request, "accept: application/x-ndjson").lines();
    let records = lines.map(Result::unwrap).filter(|line| !line.is_empty());
    without_heartbeats(records.map(|line| serde_json::from_str(&line).unwrap()))
}

fn socket(
    server: &ServerProcess,
    path: &str,
    frames: &[Value],
) -> impl Iterator<Item = Value> + use<> {
    let headers = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                   sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==";
    let mut socket = open(server, &format!("GET {path}"), headers);
    for frame in frames {
        let text = frame.to_string();
        let [high, low] = u16::try_from(text.len()).unwrap().to_be_bytes();
        // A text frame whose mask is all zeros.
        let header: &[u8] = match text.len() {
            ..126 => &[0x81, 0x80 | low, 0, 0, 0, 0],
            _ => &[0x81, 0x80 | 126, high, low, 0, 0, 0, 0],
        };
        socket
            .get_mut()
            .write_all(&[header, text.as_bytes()].concat())
            .unwrap();
    }
    without_heartbeats(iter::repeat_with(move || {
        let mut header = [0; 2];
        socket.read_exact(&mut header).unwrap();
        let mut length = u16::from(header[1]).to_be_bytes();
        if header[1] == 126 {
            socket.read_exact(&mut length).unwrap();
        }
        serde_json::from_reader(socket.by_ref().take(u16::from_be_bytes(length).into())).unwrap()
    }))
}

/// Ends after a timeout, because heartbeats keep the read timeout from expiring.
fn without_heartbeats(frames: impl Iterator<Item = Value>) -> impl Iterator<Item = Value> {
    let deadline = Instant::now() + READ_TIMEOUT;
    frames
        .take_while(move |_| Instant::now() < deadline)
        .filter(|frame| frame["op"] != "beat" && frame["t"] != "beat")
}

/// Sends a request, and reads the response's headers.
fn open(server: &ServerProcess, request: &str, headers: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(server.http()).unwrap();
    stream.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
    write!(
        stream,
        "{request} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n\r\n"
    )
    .unwrap();
    let mut reader = BufReader::new(stream);
    let mut lines = reader.by_ref().lines();
    lines.find(|line| line.as_ref().unwrap().is_empty());
    reader
}
