//! One client for every transport. It panics on any silent miss, duplicate or reordering.

use std::collections::VecDeque;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use web_transport_quinn::Session;
use wire::Cursor;

use super::server::Server;
use super::{pusher, webtransport};
use crate::listener::{Heard, masked, unframe};
use crate::world::within;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Transport {
    /// As in the metrics.
    pub(super) name: &'static str,
    /// The protocol over TLS, or `None` for plain HTTP/1.1.
    pub(super) alpn: Option<&'static str>,
}

impl Transport {
    pub(super) const WEBTRANSPORT: Self = Self {
        name: "webtransport",
        alpn: Some("h3"),
    };

    pub(super) const PUSHER: [Self; 2] = [
        Self {
            name: "pusher",
            alpn: None,
        },
        Self {
            name: "pusher",
            alpn: Some("http/1.1"),
        },
    ];

    pub(super) fn is_pusher(self) -> bool {
        self.name == "pusher"
    }

    /// True if it carries the sync protocol.
    pub(super) fn is_sync(self) -> bool {
        matches!(self.name, "websocket" | "webtransport")
    }
}

trait Socket: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Socket for T {}

enum Input {
    Body(Incoming),
    Socket(Box<dyn Socket>),
}

pub(super) struct Client {
    /// Everything up to here was received or reported as a gap.
    pub(super) position: Cursor,
    scope: &'static str,
    input: Input,
    _session: Option<Session>,
    bytes: Vec<u8>,
    records: VecDeque<Value>,
}

impl Client {
    /// Subscribes to the server's scope, or returns the error code.
    pub(super) async fn subscribe(
        server: &Server,
        transport: Transport,
        token: &str,
        since: Option<&str>,
    ) -> Result<Self, String> {
        let (input, session) = if transport == Transport::WEBTRANSPORT {
            let session = webtransport::open(server).await;
            let (send, receive) = session.open_bi().await.unwrap();
            (
                Input::Socket(Box::new(tokio::io::join(receive, send))),
                Some(session),
            )
        } else {
            (
                input(connect(server, transport, token, since).await).await?,
                None,
            )
        };
        let hello = json!({"t": "hello", "v": 1, "token": session.as_ref().map(|_| token)});
        let mut client = Self {
            position: "none:0".parse().unwrap(),
            scope: server.scope,
            input,
            _session: session,
            bytes: Vec::new(),
            records: VecDeque::new(),
        };
        if let Some(app) = &server.pusher {
            app.subscribe(&mut client).await?;
            return Ok(client);
        }
        if transport.is_sync() {
            client.send(hello).await;
            assert_eq!(client.record().await.unwrap()["t"], "hello");
            let frame = json!({"t": "subscribe", "id": "1", "scope": server.scope, "since": since});
            client.send(frame).await;
        }
        let first = client.record().await.unwrap();
        if first["t"] == "error" {
            return Err(text(&first["code"]));
        }
        client.position = text(&first["cursor"]).parse().unwrap();
        if first["op"] == "gap" {
            client.records.push_front(first);
        }
        Ok(client)
    }

    pub(super) async fn send(&mut self, frame: Value) {
        let Input::Socket(socket) = &mut self.input else {
            panic!("a stream cannot send");
        };
        let frame = masked(0x81, frame.to_string().as_bytes());
        socket.write_all(&frame).await.unwrap();
        socket.flush().await.unwrap();
    }

    /// The next message: `item`, `beat`, `ack`, `gap REASON`, `closing REASON`, `error CODE`,
    /// `close CODE` on a Pusher socket, or `end`.
    pub(super) async fn next(&mut self) -> String {
        let Some(record) = self.record().await else {
            return "end".into();
        };
        let cursors = [&record["cursor"], &record["cursors"][self.scope]];
        let cursor = cursors.into_iter().find_map(Value::as_str);
        let cursor: Option<Cursor> = cursor.map(|it| it.parse().unwrap());
        let message = match [&record["t"], &record["op"]]
            .into_iter()
            .find_map(Value::as_str)
        {
            Some("error") if record["code"] == "too-slow" => "error too-slow".into(),
            Some("error") => return format!("error {}", text(&record["code"])),
            Some("close") => return format!("close {}", record["code"]),
            Some("gap") => {
                self.position = cursor.clone().unwrap();
                format!("gap {}", text(&record["reason"]))
            }
            Some("closing" | "reconnect") => {
                let delays = [&record["retry_after_ms"], &record["delay_ms"]];
                let has_delay = delays.iter().any(|ms| ms.as_u64() >= Some(500));
                assert_eq!(has_delay, record["reason"] != "revoked", "{record}");
                format!("closing {}", text(&record["reason"]))
            }
            Some(kind @ ("ack" | "beat")) => kind.into(),
            _ => {
                self.position.seq = self.position.seq.next();
                "item".into()
            }
        };
        assert_eq!(cursor.as_ref(), Some(&self.position), "at `{message}`");
        message
    }

    /// Asserts that exactly `count` items come next.
    pub(super) async fn items(&mut self, count: usize) {
        for _ in 0..count {
            assert_eq!(self.next().await, "item");
        }
    }

    /// The next message that is not an item.
    pub(super) async fn after_items(&mut self) -> String {
        loop {
            let message = self.next().await;
            if message != "item" {
                return message;
            }
        }
    }

    pub(super) async fn record(&mut self) -> Option<Value> {
        let is_pusher = self.scope == pusher::SCOPE;
        while self.records.is_empty() {
            match &mut self.input {
                Input::Socket(socket) => match unframe(&self.bytes) {
                    Some((heard, len)) => {
                        self.bytes.drain(..len);
                        match heard {
                            Heard::Frame(frame) if is_pusher => {
                                self.records.push_back(pusher::with_cursor(frame));
                            }
                            Heard::Close(code) if is_pusher => {
                                self.records.push_back(json!({"t": "close", "code": code}));
                            }
                            Heard::Frame(frame) => match frame[text(&frame["t"])].as_array() {
                                Some(items) => self.records.extend(items.clone()),
                                None => self.records.push_back(frame),
                            },
                            _ => {}
                        }
                    }
                    None => {
                        _ = within(socket.read_buf(&mut self.bytes))
                            .await
                            .ok()?
                            .checked_sub(1)?
                    }
                },
                Input::Body(body) => match memchr::memchr(b'\n', &self.bytes) {
                    Some(end) => {
                        let line = &self.bytes[..end];
                        let json = line.strip_prefix(b"data: ").unwrap_or(line);
                        self.records.extend(serde_json::from_slice(json));
                        self.bytes.drain(..=end);
                    }
                    None => {
                        let frame = within(body.frame()).await?.unwrap();
                        self.bytes.extend_from_slice(frame.data_ref().unwrap());
                    }
                },
            }
        }
        self.records.pop_front()
    }
}

/// What follows `response`, or its error code.
async fn input(response: Response<Incoming>) -> Result<Input, String> {
    match response.status().as_u16() {
        101 => {
            let upgraded = hyper::upgrade::on(response).await.unwrap();
            Ok(Input::Socket(Box::new(TokioIo::new(upgraded))))
        }
        200 => Ok(Input::Body(response.into_body())),
        _ => {
            let body = response.collect().await.unwrap().to_bytes();
            let body: Value = serde_json::from_slice(&body).unwrap();
            Err(text(&body["error"]["code"]))
        }
    }
}

async fn connect(
    server: &Server,
    transport: Transport,
    token: &str,
    since: Option<&str>,
) -> Response<Incoming> {
    let (scope, since) = (server.scope, since.unwrap_or_default());
    let watch = Request::get(format!(
        "https://localhost/v1/watch?scope={scope}&since={since}"
    ));
    let socket_path = match transport.is_pusher() {
        true => pusher::SOCKET_PATH,
        false => "/v1/socket",
    };
    let request = match transport.name {
        "sse" => watch,
        "ndjson" => watch.header("accept", "application/x-ndjson"),
        _ => Request::get(socket_path)
            .header("connection", "upgrade")
            .header("upgrade", "websocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA=="),
    };
    let request = request
        .header("host", "localhost")
        .header("authorization", format!("Bearer {token}"))
        .body(Empty::new())
        .unwrap();
    let Some((alpn, certificate)) = transport.alpn.zip(server.certificate.as_ref()) else {
        let socket = TcpStream::connect(server.addr).await.unwrap();
        return exchange(socket, request, false).await;
    };
    let socket = crate::tls::dial(server.addr, certificate, alpn.as_bytes()).await;
    exchange(socket, request, alpn == "h2").await
}

async fn exchange(
    socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Empty<Bytes>>,
    is_h2: bool,
) -> Response<Incoming> {
    let io = TokioIo::new(socket);
    if is_h2 {
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(connection);
        return within(sender.send_request(request)).await.unwrap();
    }
    let (mut sender, connection) = http1::handshake(io).await.unwrap();
    tokio::spawn(connection.with_upgrades());
    within(sender.send_request(request)).await.unwrap()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}
