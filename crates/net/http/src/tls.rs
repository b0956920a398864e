//! The server side of a TLS connection over TCP.
//!
//! Unlike `tokio-rustls`, it keeps no buffer while it is idle, and it can encrypt without writing,
//! so that a broadcast sends to many TLS sockets in one system call.

mod cipher;
mod session;

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use rustls::ServerConfig;
use rustls::server::ResolvesServerCert;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use session::{PLAINTEXT_MAX, Session, consume};

const ALPN_H2: &[u8] = b"h2";

/// Bytes per read, on the stack: two full records.
const READ_BYTES: usize = 33 << 10;

/// The configuration of a listener that offers HTTP/2 and HTTP/1.1.
pub fn config(certificate: Arc<dyn ResolvesServerCert>) -> Result<ServerConfig, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(cipher::provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(certificate);
    config.alpn_protocols = vec![ALPN_H2.into(), b"http/1.1".into()];
    // Browsers prefer AES-128, which takes more memory.
    config.ignore_client_order = true;
    Ok(config)
}

/// An established TLS connection.
///
/// A write that returns may leave up to 64 KiB in the stream, which a flush sends.
pub struct TlsStream {
    socket: TcpStream,
    session: Session,
}

impl TlsStream {
    /// Performs the handshake.
    pub async fn accept(socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<Box<Self>> {
        let mut stream = Session::new(config).map(|session| Box::new(Self { socket, session }))?;
        poll_fn(|cx| stream.poll_handshake(cx)).await?;
        Ok(stream)
    }

    /// Appends the records for `plaintext`, at most 64 KiB, to `out`. The caller must write them to
    /// the [socket](Self::socket), or [queue](Self::queue) them, before it uses the stream again.
    ///
    /// Returns false, and encrypts nothing, if earlier records are unsent or the session has ended.
    pub fn encrypt(&mut self, plaintext: &[u8], out: &mut BytesMut) -> bool {
        self.session.unsent.is_empty() && self.session.encrypt(plaintext, out).is_ok()
    }

    /// Keeps the [encrypted](Self::encrypt) bytes that the kernel did not accept, for a flush.
    pub fn queue(&mut self, ciphertext: &[u8]) {
        self.session.unsent.extend_from_slice(ciphertext);
    }

    /// The underlying socket.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// True if the handshake selected HTTP/2.
    pub fn is_http2(&self) -> bool {
        self.session.alpn_protocol() == Some(ALPN_H2)
    }

    fn poll_handshake(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.poll_send(cx))?;
            if !self.session.is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            if self.session.is_peer_closed {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            ready!(self.poll_receive(cx))?;
        }
    }

    /// Reads from the socket once. An end without `close_notify` is an error.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut bytes = [MaybeUninit::uninit(); READ_BYTES];
        let mut bytes = ReadBuf::uninit(&mut bytes);
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut bytes))?;
        if bytes.filled().is_empty() {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        let unsent = self.session.unsent.len();
        let received = self.session.receive(bytes.filled());
        if self.session.unsent.len() > unsent {
            // What the socket does not accept now goes before the next write.
            let _ = self.poll_send(cx);
        }
        Poll::Ready(received)
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let unsent = &mut self.session.unsent;
        while !unsent.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => consume(unsent, len),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.session.plaintext.is_empty() && !self.session.is_peer_closed {
            ready!(self.poll_receive(cx))?;
        }
        let plaintext = &mut self.session.plaintext;
        let len = plaintext.len().min(buf.remaining());
        buf.put_slice(&plaintext[..len]);
        consume(plaintext, len);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(cx))?;
        let (len, mut records) = (bytes.len().min(PLAINTEXT_MAX), BytesMut::new());
        if len > 0 {
            self.session.encrypt(&bytes[..len], &mut records)?;
            self.session.unsent = records;
            let _ = self.poll_send(cx)?;
        }
        Poll::Ready(Ok(len))
    }

    /// Joins the slices, so that they share records.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(cx))?;
        let len = slices.iter().map(|slice| slice.len()).sum::<usize>();
        let len = len.min(PLAINTEXT_MAX);
        if let Some(first) = slices.first().filter(|first| first.len() >= len) {
            return self.poll_write(cx, first);
        }
        let mut joined = Vec::with_capacity(len);
        for slice in slices {
            joined.extend_from_slice(&slice[..slice.len().min(len - joined.len())]);
        }
        self.poll_write(cx, &joined)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.session.close();
        ready!(self.poll_send(cx))?;
        match ready!(Pin::new(&mut self.socket).poll_shutdown(cx)) {
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Poll::Ready(Ok(())),
            result => Poll::Ready(result),
        }
    }
}

impl std::fmt::Debug for TlsStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TlsStream").field(&self.socket).finish()
    }
}
