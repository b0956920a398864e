//! The timeouts of a socket that HTTP/1 and HTTP/2 have in common.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Sleep, sleep};

/// How long a closing connection may still send, and how much of it is read.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES_MAX: usize = 4 << 20;

/// Fails a write that makes no progress, so that a client that does not read holds its response
/// for a bounded time.
pub(crate) struct WriteTimeout {
    stall: Duration,
    /// Set while the kernel accepts nothing.
    timer: Option<Pin<Box<Sleep>>>,
}

impl WriteTimeout {
    pub(crate) fn new(stall: Duration) -> Self {
        Self { stall, timer: None }
    }

    /// True if the last write or flush was pending.
    pub(crate) fn is_running(&self) -> bool {
        self.timer.is_some()
    }

    /// Passes on the result of a write or flush, or fails if it has been pending for too long.
    pub(crate) fn check<R>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<R>>,
    ) -> Poll<io::Result<R>> {
        if written.is_ready() {
            self.timer = None;
            return written;
        }
        let start = || Box::pin(sleep(self.stall));
        ready!(self.timer.get_or_insert_with(start).as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

/// Discards input after a shutdown. Closing a socket with unread input resets the connection, and
/// the client can then lose the last response.
#[derive(Default)]
pub(crate) struct Linger {
    timer: Option<Pin<Box<Sleep>>>,
    discarded: usize,
}

impl Linger {
    pub(crate) fn is_started(&self) -> bool {
        self.timer.is_some()
    }

    /// Reads until the client closes its side, or a limit is reached.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        io: &mut (impl AsyncRead + Unpin),
    ) -> Poll<()> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(LINGER)));
        if timer.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        let mut bytes = [0; 4 << 10];
        while self.discarded < LINGER_BYTES_MAX {
            let mut buf = ReadBuf::new(&mut bytes);
            match ready!(Pin::new(&mut *io).poll_read(cx, &mut buf)) {
                Ok(()) if !buf.filled().is_empty() => self.discarded += buf.filled().len(),
                _ => break,
            }
        }
        Poll::Ready(())
    }
}
