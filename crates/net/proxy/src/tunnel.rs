//! A connection to a back end that has left HTTP, for a WebSocket or another upgrade.

use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, copy_bidirectional};
use tokio::time::sleep;

use crate::back_end::Turn;
use crate::transport::Transport;

/// A connection to a back end that has left HTTP.
///
/// The owner passes the 101 on to the client, takes the client's connection out of HTTP, and
/// [splices](Self::splice) the two. A tunnel can also be read and written as it is.
pub struct Tunnel {
    transport: Transport,
    /// What the back end said right behind its answer.
    ahead: Bytes,
    idle_max: Duration,
    has_moved: Arc<AtomicBool>,
    /// As long as it is open the back end has something to do.
    _turn: Turn,
}

impl Tunnel {
    pub(crate) fn new(transport: Transport, ahead: Bytes, turn: Turn, idle_max: Duration) -> Self {
        Self {
            transport,
            ahead,
            idle_max,
            has_moved: Arc::default(),
            _turn: turn,
        }
    }

    /// Passes bytes both ways until both sides ended, one broke, or nothing moved for once to
    /// twice the idle limit.
    ///
    /// Gives the number of bytes from the client and to it. Dropping the future closes both
    /// connections.
    pub async fn splice<C>(mut self, mut client: C) -> io::Result<(u64, u64)>
    where
        C: AsyncRead + AsyncWrite + Unpin,
    {
        let (idle_max, has_moved) = (self.idle_max, self.has_moved.clone());
        let stillness = async {
            loop {
                sleep(idle_max).await;
                if !has_moved.swap(false, Ordering::Relaxed) {
                    return;
                }
            }
        };
        tokio::select! {
            copied = copy_bidirectional(&mut client, &mut self) => copied,
            () = stillness => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    fn record(&self) {
        self.has_moved.store(true, Ordering::Relaxed);
    }
}

impl AsyncRead for Tunnel {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            ready!(Pin::new(&mut self.transport).poll_read(cx, buf))?;
        } else {
            let len = self.ahead.len().min(buf.remaining());
            buf.put_slice(&self.ahead[..len]);
            self.ahead.advance(len);
        }
        self.record();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Tunnel {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let len = ready!(Pin::new(&mut self.transport).poll_write(cx, buf))?;
        self.record();
        Poll::Ready(Ok(len))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let len = ready!(Pin::new(&mut self.transport).poll_write_vectored(cx, bufs))?;
        self.record();
        Poll::Ready(Ok(len))
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}

impl fmt::Debug for Tunnel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tunnel").finish_non_exhaustive()
    }
}
