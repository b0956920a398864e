//! The socket of an HTTP/1 connection.
//!
//! Input begins with the bytes that were read to detect the protocol, and passes the [`Guard`].
//! Request heads, writes and the shutdown each have a timeout.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use proxy::Beside;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use crate::grammar;
use crate::guard::Guard;
use crate::held::{Link, Socket};
use crate::limits::Limits;
use crate::timeouts::{Linger, WriteTimeout};

/// What an HTTP/2 client with prior knowledge begins with.
pub(crate) const PREFACE: &[u8; PREFACE_LEN] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(crate) const PREFACE_LEN: usize = 24;

/// Bytes that were read before the rest.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ahead {
    bytes: [u8; PREFACE_LEN],
    begin: usize,
    end: usize,
}

impl Ahead {
    /// True once the bytes can't become an HTTP/2 preface, or are one.
    pub(crate) fn is_decided(&self) -> bool {
        self.end == PREFACE_LEN || !PREFACE.starts_with(&self.bytes[..self.end])
    }

    /// True if the bytes are an HTTP/2 preface.
    pub(crate) fn is_preface(&self) -> bool {
        self.bytes[..self.end] == *PREFACE
    }

    /// Where the next bytes go.
    pub(crate) fn room(&mut self) -> &mut [u8] {
        &mut self.bytes[self.end..]
    }

    /// Notes `len` more bytes.
    pub(crate) fn add(&mut self, len: usize) {
        self.end += len;
    }

    fn take(&mut self, buf: &mut ReadBuf<'_>) -> bool {
        let len = (self.end - self.begin).min(buf.remaining());
        buf.put_slice(&self.bytes[self.begin..self.begin + len]);
        self.begin += len;
        len > 0
    }
}

pub(crate) struct Pipe<T> {
    ahead: Ahead,
    io: Beside<T>,
    guard: Guard,
    head_limits: grammar::HeadLimits,
    head_timeout: Duration,
    /// The index and the deadline of the last request head that did not arrive at once.
    head_deadline: Option<(u64, Pin<Box<Sleep>>)>,
    link: Arc<Link>,
    timeout: WriteTimeout,
    linger: Linger,
    /// True if closing the socket resets the connection.
    resets_on_close: bool,
    /// What is written in place of an answer of the library's own.
    retold: Option<Bytes>,
}

impl<T> Pipe<T> {
    pub(crate) fn new(io: T, ahead: Ahead, link: Arc<Link>, limits: &Limits) -> Self {
        Self {
            ahead,
            io: Beside::new(io, link.aside.clone()),
            guard: Guard::default(),
            head_limits: grammar::HeadLimits {
                bytes: limits.head_bytes,
                fields: limits.head_fields,
            },
            head_timeout: limits.head_timeout,
            head_deadline: None,
            link,
            timeout: WriteTimeout::new(limits.write_stall),
            linger: Linger::default(),
            resets_on_close: false,
            retold: None,
        }
    }

    pub(crate) fn into_inner(self) -> T {
        self.io.into_inner()
    }

    /// Called when no input is available. Fails once an incomplete request head has timed out.
    fn poll_head_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let pending = self.guard.pending_head();
        self.head_deadline
            .take_if(|(head, _)| Some(*head) != pending);
        let Some(head) = pending else {
            return Poll::Pending;
        };
        let start = || (head, Box::pin(tokio::time::sleep(self.head_timeout)));
        let (_, deadline) = self.head_deadline.get_or_insert_with(start);
        ready!(deadline.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }

    /// Arms or disarms the clock by what became of a write.
    fn judge<R>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<R>>,
    ) -> Poll<io::Result<R>> {
        self.link.set_blocked(written.is_pending());
        self.timeout.check(cx, written)
    }
}

impl<T: AsyncWrite + Unpin> Pipe<T> {
    /// Writes what stands in place of `bytes`, if something does. Done means that all of `bytes`
    /// counts as written.
    fn retell(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Option<Poll<io::Result<usize>>> {
        if self.retold.is_none() {
            let is_ambiguous = self.guard.is_spoilt();
            self.retold = grammar::retold(bytes, is_ambiguous, self.head_limits);
        }
        while let Some(rest) = self.retold.as_mut().filter(|rest| !rest.is_empty()) {
            let written = Pin::new(&mut self.io).poll_write(cx, rest);
            match written {
                Poll::Ready(Ok(0)) => {
                    return Some(Poll::Ready(Err(io::ErrorKind::WriteZero.into())));
                }
                Poll::Ready(Ok(len)) => rest.advance(len),
                Poll::Ready(Err(_)) | Poll::Pending => return Some(self.judge(cx, written)),
            }
        }
        self.retold.take().map(|_| Poll::Ready(Ok(bytes.len())))
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Pipe<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let begin = buf.filled().len();
        if !self.ahead.take(buf) && Pin::new(&mut self.io).poll_read(cx, buf)?.is_pending() {
            return self.poll_head_timeout(cx);
        }
        self.guard.look(&mut buf.filled_mut()[begin..]);
        Poll::Ready(Ok(()))
    }
}

impl Pipe<Socket> {
    /// Applies [`Link::reset_unless_complete`] before the client can see any of the response.
    fn arm_reset(&mut self) -> io::Result<()> {
        match self.link.take_wants_reset() {
            true => self.set_resets_on_close(true),
            false => Ok(()),
        }
    }

    fn set_resets_on_close(&mut self, resets: bool) -> io::Result<()> {
        let socket = match self.io.get_ref() {
            Socket::Left(plain) => plain,
            Socket::Right(tls) => tls.socket(),
        };
        self.resets_on_close = resets;
        SockRef::from(socket).set_linger(resets.then_some(Duration::ZERO))
    }
}

impl AsyncWrite for Pipe<Socket> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.arm_reset()?;
        if let Some(written) = self.retell(cx, bytes) {
            return written;
        }
        let written = Pin::new(&mut self.io).poll_write(cx, bytes);
        self.judge(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.arm_reset()?;
        if let [bytes] = parts
            && let Some(written) = self.retell(cx, bytes)
        {
            return written;
        }
        let written = Pin::new(&mut self.io).poll_write_vectored(cx, parts);
        self.judge(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.io).poll_flush(cx);
        self.judge(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper shuts a connection down only after a complete response.
        if self.resets_on_close {
            self.set_resets_on_close(false)?;
        }
        if !self.linger.is_started() {
            ready!(Pin::new(&mut self.io).poll_shutdown(cx))?;
        }
        let pipe = &mut *self;
        pipe.linger.poll(cx, &mut pipe.io).map(Ok)
    }
}
