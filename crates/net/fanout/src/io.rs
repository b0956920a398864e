//! The byte stream under a connection: TCP, TLS, a QUIC stream or a response body.

use std::fmt::Debug;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use socket2::SockRef;
use tidings_http::held::Socket;
use tidings_http::tls::TlsStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use crate::body::BodyPipe;

/// An encrypted byte stream in both directions.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Debug + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Unpin> Duplex for T {}

/// A socket that is polled and never waited for.
#[derive(Debug)]
pub(crate) enum Io {
    Body(BodyPipe),
    Duplex {
        stream: Box<dyn Duplex>,
        /// Wakes the owner of the underlying connection when it is dropped.
        _owner: oneshot::Sender<()>,
    },
    Plain(TcpStream),
    Tls(Box<TlsStream>),
}

impl Io {
    pub(crate) fn new(socket: Socket) -> Self {
        let io = match socket {
            Socket::Left(stream) => Self::Plain(stream),
            Socket::Right(stream) => Self::Tls(stream),
        };
        #[cfg(target_os = "linux")]
        io.socket().inspect(limit_retransmission);
        io
    }

    /// The TCP socket, if the connection has one to itself.
    pub(crate) fn socket(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Self::Plain(stream) => Some(stream.as_fd()),
            Self::Tls(stream) => Some(stream.socket().as_fd()),
            Self::Body(_) | Self::Duplex { .. } => None,
        }
    }

    /// Writes what the kernel takes now. Pending means nothing, and a wake when it takes more.
    pub(crate) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        bytes: &Bytes,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Body(body) => body.poll_write(cx, bytes),
            Self::Plain(stream) => {
                // Straight to the kernel: the runtime's own note of what is ready lies elsewhere in
                // memory, and looking there costs a twentieth of a copy.
                match SockRef::from(&*stream).send(bytes) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        Pin::new(stream).poll_write(cx, bytes)
                    }
                    written => Poll::Ready(written),
                }
            }
            Self::Duplex { stream, .. } => Pin::new(&mut **stream).poll_write(cx, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    /// Has everything that was written go out.
    pub(crate) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Body(_) | Self::Plain(_) => Poll::Ready(Ok(())),
            Self::Duplex { stream, .. } => Pin::new(&mut **stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    /// Reads what is there. Nothing read means the end.
    pub(crate) fn poll_read<'b>(
        &mut self,
        cx: &mut Context<'_>,
        scratch: &'b mut [u8],
    ) -> Poll<io::Result<&'b [u8]>> {
        let mut buf = ReadBuf::new(scratch);
        let read = match self {
            Self::Body(body) => body.poll_dropped(cx).map(Ok),
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, &mut buf),
            Self::Duplex { stream, .. } => Pin::new(&mut **stream).poll_read(cx, &mut buf),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, &mut buf),
        };
        std::task::ready!(read)?;
        let len = buf.filled().len();
        Poll::Ready(Ok(&scratch[..len]))
    }

    /// Says that nothing more comes. The peer's end is read afterwards.
    pub(crate) fn shut(&mut self, cx: &mut Context<'_>) {
        match self {
            Self::Body(body) => body.close(),
            Self::Plain(stream) => _ = SockRef::from(&*stream).shutdown(std::net::Shutdown::Write),
            Self::Duplex { stream, .. } => _ = Pin::new(&mut **stream).poll_shutdown(cx),
            Self::Tls(stream) => _ = Pin::new(stream).poll_shutdown(cx),
        }
    }
}

/// Bounds how long the kernel queues for a peer. socket2 lacks that option on macOS, where the
/// system's retransmission timeout applies.
#[cfg(target_os = "linux")]
fn limit_retransmission(socket: &BorrowedFd<'_>) {
    /// With a heartbeat of 15 s, an unreachable peer is disconnected within a minute.
    const UNACKNOWLEDGED_MAX: std::time::Duration = std::time::Duration::from_secs(40);

    let _ = SockRef::from(socket).set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX));
}
