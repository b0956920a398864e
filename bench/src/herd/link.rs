//! One socket of a herd: a WebSocket that follows documents and remembers where it stands.

use std::fmt::{self, Debug, Display};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;

use crate::tongue::upgrade;

/// Room for what comes at once; a change has some hundred bytes.
const READ_BYTES: usize = 2048;

/// The code of a close frame that has none (RFC 6455).
const NO_CLOSE_CODE: u16 = 1005;

/// A TCP connection, with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin> Stream for T {}

/// A socket whose handshake is over.
#[derive(Debug)]
pub(crate) struct Link {
    socket: Box<dyn Stream>,
    read: Vec<u8>,
}

/// How a dial went.
#[derive(Debug)]
pub(crate) enum Dialled {
    Open(Link),
    /// Turned away before anything was looked at, with the time to stay away.
    Shed(Duration),
}

/// The error of [`Link::hear`] for a close frame, with its code.
#[derive(Debug)]
pub(crate) struct Closed(pub(crate) u16);

impl Display for Closed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the server closed the socket with {}", self.0)
    }
}

impl Link {
    /// Dials from an address of its own choice, since one has too few ports for a herd.
    pub(crate) async fn dial(server: SocketAddr, from: Ipv4Addr) -> anyhow::Result<Dialled> {
        Self::dial_with(server, from, None).await
    }

    /// Like [`dial`](Self::dial), optionally over TLS.
    pub(crate) async fn dial_with(
        server: SocketAddr,
        from: Ipv4Addr,
        tls: Option<&TlsConnector>,
    ) -> anyhow::Result<Dialled> {
        Self::dial_path(server, "/v1/socket", from, tls).await
    }

    /// Like [`dial_with`](Self::dial_with), for the endpoint at `path`.
    pub(crate) async fn dial_path(
        server: SocketAddr,
        path: &str,
        from: Ipv4Addr,
        tls: Option<&TlsConnector>,
    ) -> anyhow::Result<Dialled> {
        let mut link = Self {
            socket: connect(server, from, tls).await?,
            read: Vec::new(),
        };
        link.socket.write_all(&upgrade(path).say).await?;
        let head = loop {
            if let Some(end) = memchr::memmem::find(&link.read, b"\r\n\r\n") {
                break link.read.drain(..end + 4).collect::<Vec<_>>();
            }
            link.more().await?;
        };
        if head.starts_with(b"HTTP/1.1 101") {
            return Ok(Dialled::Open(link));
        }
        loop {
            if let Ok(body) = serde_json::from_slice::<Value>(&link.read) {
                let after = body["error"]["retry_after_ms"].as_u64();
                let after = after.with_context(|| format!("refused for good: {body}"))?;
                return Ok(Dialled::Shed(Duration::from_millis(after)));
            }
            link.more().await?;
        }
    }

    /// Sends a frame.
    pub(crate) async fn say(&mut self, frame: &Value) -> io::Result<()> {
        self.socket.write_all(&text_frame(frame)).await
    }

    /// Waits for the next frame. Cancel-safe: what was read stays.
    pub(crate) async fn hear(&mut self) -> anyhow::Result<Value> {
        loop {
            if let Some((kind, payload)) = self.take() {
                match kind {
                    1 => return Ok(serde_json::from_slice(&payload)?),
                    8 => {
                        let code = payload.first_chunk().copied();
                        bail!(Closed(code.map_or(NO_CLOSE_CODE, u16::from_be_bytes)));
                    }
                    _ => continue,
                }
            }
            self.more().await?;
        }
    }

    /// The kind and the payload of the first frame, if it is whole.
    fn take(&mut self) -> Option<(u8, Vec<u8>)> {
        let (kind, short) = (*self.read.first()? & 0x0f, *self.read.get(1)?);
        let (head, len) = match short {
            126 => (
                4,
                usize::from(u16::from_be_bytes(self.read.get(2..4)?.try_into().ok()?)),
            ),
            127 => {
                let len = u64::from_be_bytes(self.read.get(2..10)?.try_into().ok()?);
                (10, usize::try_from(len).ok()?)
            }
            len => (2, usize::from(len)),
        };
        if self.read.len() < head + len {
            return None;
        }
        let payload = self.read[head..head + len].to_vec();
        self.read.drain(..head + len);
        if self.read.is_empty() {
            // Tens of thousands of these wait for their next frame.
            self.read = Vec::new();
        }
        Some((kind, payload))
    }

    async fn more(&mut self) -> anyhow::Result<()> {
        // The buffer is not part of the future, of which there are tens of thousands.
        std::future::poll_fn(|cx| {
            let mut bytes = [0; READ_BYTES];
            let mut buffer = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer))?;
            self.read.extend_from_slice(buffer.filled());
            Poll::Ready(match buffer.filled() {
                [] => Err(anyhow!("the server is gone")),
                _ => Ok(()),
            })
        })
        .await
    }
}

/// Encodes a client's text message.
pub(crate) fn text_frame(frame: &Value) -> Vec<u8> {
    let text = frame.to_string();
    let len = u16::try_from(text.len()).expect("a frame of ours is short");
    // Masked with zeros, with a length of two bytes if it must be.
    let mut bytes = vec![0x81];
    match u8::try_from(len) {
        Ok(len) if len < 126 => bytes.push(0x80 | len),
        _ => {
            bytes.push(0x80 | 126);
            bytes.extend(len.to_be_bytes());
        }
    }
    bytes.extend([0; 4]);
    bytes.extend_from_slice(text.as_bytes());
    bytes
}

/// A TLS client that trusts the certificate at `path`. Every handshake is a full one.
pub(crate) fn connector(path: &Path) -> anyhow::Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(path)?)?;
    let mut provider = aws_lc_rs::default_provider();
    // The first choice of Chrome and Firefox.
    provider.cipher_suites = vec![aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256];
    let mut config = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config).into())
}

/// Opens a connection from the address `from`.
pub(super) async fn connect(
    server: SocketAddr,
    from: Ipv4Addr,
    tls: Option<&TlsConnector>,
) -> anyhow::Result<Box<dyn Stream>> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((from, 0).into())?;
    let socket = socket.connect(server).await?;
    let Some(tls) = tls else {
        return Ok(Box::new(socket));
    };
    socket.set_nodelay(true)?;
    Ok(Box::new(
        Box::pin(tls.connect("localhost".try_into()?, socket)).await?,
    ))
}
