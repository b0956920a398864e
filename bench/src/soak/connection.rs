//! TLS client connections, and the frames of a WebSocket or an SSE response on them.

use std::net::{Shutdown, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::header::{HOST, HeaderValue};
use hyper::upgrade::Upgraded;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use socket2::{SockRef, Socket};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const TEXT: u8 = 0x81;
const CLOSE: u8 = 0x88;

pub(super) struct Connector(TlsConnector);

pub(super) struct Connection {
    sender: Sender,
    /// A duplicate of the descriptor, for [`Stream::reset`].
    socket: Socket,
}

enum Sender {
    Http1(http1::SendRequest<String>),
    Http2(http2::SendRequest<String>),
}

/// A WebSocket or an SSE response.
pub(super) struct Stream {
    connection: Connection,
    body: Body,
    buffer: Vec<u8>,
}

enum Body {
    Socket(TokioIo<Upgraded>),
    Events(Incoming),
}

impl Connector {
    pub(super) fn new(certificate: &Path) -> anyhow::Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(certificate)?)?;
        let config = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        Ok(Self(Arc::new(config.with_no_client_auth()).into()))
    }

    pub(super) async fn connect(&self, to: SocketAddr, is_h2: bool) -> anyhow::Result<Connection> {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        let socket = SockRef::from(&stream).try_clone()?;
        let protocols = Vec::from_iter(is_h2.then(|| b"h2".to_vec()));
        let connector = self.0.with_alpn(protocols);
        let stream = TokioIo::new(connector.connect("localhost".try_into()?, stream).await?);
        let sender = if is_h2 {
            let (sender, driver) = http2::handshake(TokioExecutor::new(), stream).await?;
            tokio::spawn(driver);
            Sender::Http2(sender)
        } else {
            let (sender, driver) = http1::handshake(stream).await?;
            tokio::spawn(driver.with_upgrades());
            Sender::Http1(sender)
        };
        Ok(Connection { sender, socket })
    }
}

impl Connection {
    pub(super) async fn send(
        &mut self,
        mut request: Request<String>,
    ) -> anyhow::Result<Response<Incoming>> {
        Ok(match &mut self.sender {
            Sender::Http1(sender) => {
                let host = HeaderValue::from_static("localhost");
                request.headers_mut().insert(HOST, host);
                sender.ready().await?;
                sender.send_request(request).await?
            }
            Sender::Http2(sender) => {
                *request.uri_mut() = format!("https://localhost{}", request.uri()).parse()?;
                sender.send_request(request).await?
            }
        })
    }

    pub(super) async fn into_socket(mut self) -> anyhow::Result<Stream> {
        let request = Request::get("/v1/socket")
            .header("connection", "upgrade")
            .header("upgrade", "websocket")
            .header("sec-websocket-version", 13)
            .header("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA==");
        let response = self.send(request.body(String::new())?).await?;
        let socket = TokioIo::new(hyper::upgrade::on(response).await?);
        let mut stream = self.into_stream(Body::Socket(socket));
        stream.send(&json!({"t": "hello", "v": 1})).await?;
        Ok(stream)
    }

    pub(super) async fn into_events(
        mut self,
        path: &str,
        last_id: Option<&str>,
    ) -> anyhow::Result<Stream> {
        let mut request = Request::get(path).header("accept", "text/event-stream");
        if let Some(id) = last_id {
            request = request.header("last-event-id", id.replace(':', "-"));
        }
        let response = self.send(request.body(String::new())?).await?;
        ensure!(response.status() == 200, "{path}: {}", response.status());
        Ok(self.into_stream(Body::Events(response.into_body())))
    }

    const fn into_stream(self, body: Body) -> Stream {
        Stream {
            connection: self,
            body,
            buffer: Vec::new(),
        }
    }
}

impl Stream {
    /// Sends a short frame, if this is a WebSocket.
    pub(super) async fn send(&mut self, frame: &Value) -> anyhow::Result<()> {
        self.write(TEXT, frame.to_string().as_bytes()).await
    }

    /// The next frame. An SSE event has its name in `t` and its ID in `cursor`. Cancel-safe.
    pub(super) async fn receive(&mut self) -> anyhow::Result<Value> {
        loop {
            match &mut self.body {
                Body::Socket(socket) => match take_message(&mut self.buffer) {
                    Some((TEXT, text)) => return Ok(serde_json::from_slice(&text)?),
                    Some((kind, reason)) => ensure!(kind != CLOSE, "closed: {reason:?}"),
                    None => ensure!(socket.read_buf(&mut self.buffer).await? > 0, "disconnected"),
                },
                Body::Events(body) => {
                    if let Some(end) = memchr::memmem::find(&self.buffer, b"\n\n") {
                        let text = String::from_utf8(self.buffer.drain(..end + 2).collect())?;
                        return Ok(parse_event(&text));
                    }
                    let frame = body.frame().await.context("the response ended")??;
                    self.buffer.extend(frame.into_data().unwrap_or_default());
                }
            }
        }
    }

    /// Leaves with a close frame, or by cancelling the response.
    pub(super) async fn close(mut self) -> anyhow::Result<()> {
        self.write(CLOSE, &1000_u16.to_be_bytes()).await
    }

    /// Drops the TCP connection without notice to TLS or HTTP, like a client that crashed.
    pub(super) fn reset(self) -> anyhow::Result<()> {
        self.connection.socket.set_linger(Some(Duration::ZERO))?;
        Ok(self.connection.socket.shutdown(Shutdown::Both)?)
    }

    async fn write(&mut self, kind: u8, payload: &[u8]) -> anyhow::Result<()> {
        let Body::Socket(socket) = &mut self.body else {
            return Ok(());
        };
        let head = match u8::try_from(payload.len())? {
            len @ ..126 => vec![kind, 0x80 | len],
            len => vec![kind, 0x80 | 126, 0, len],
        };
        // A mask of zeros leaves the payload unchanged.
        let bytes = [&head[..], &[0; 4], payload].concat();
        socket.write_all(&bytes).await?;
        Ok(socket.flush().await?)
    }
}

/// Removes the first WebSocket frame if it is complete, and returns its first byte and payload.
fn take_message(buffer: &mut Vec<u8>) -> Option<(u8, Vec<u8>)> {
    let (start, len) = match *buffer.get(1)? {
        126 => (4, u16::from_be_bytes(*buffer[2..].first_chunk()?).into()),
        127 => (10, usize::from_be_bytes(*buffer[2..].first_chunk()?)),
        len => (2, len.into()),
    };
    let message = (buffer[0], buffer.get(start..start + len)?.to_vec());
    buffer.drain(..start + len);
    Some(message)
}

fn parse_event(text: &str) -> Value {
    let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
    let data = field("data: ").unwrap_or_default();
    let object = serde_json::from_str(data).map(Value::Object);
    let mut frame = object.unwrap_or_else(|_| json!({"data": data}));
    (frame["t"], frame["cursor"]) = (field("event: ").into(), field("id: ").into());
    frame
}
