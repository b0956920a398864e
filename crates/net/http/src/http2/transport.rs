//! The socket of an HTTP/2 connection. It can defer small writes, for a worker to send in a batch.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Shared;
use crate::held::Socket;
use crate::pipe::PREFACE;
use crate::timeouts::{Linger, WriteTimeout};

/// More output than this is written directly, which bounds the size of a batch.
const DEFERRED_BYTES_MAX: usize = 4 << 10;

pub(super) struct Transport {
    socket: Socket,
    /// Plaintext that goes before any other write. Allocated only while it holds bytes.
    deferred: Vec<u8>,
    /// The worker will take `deferred`, so a flush does not have to write it.
    is_deferring: bool,
    timeout: WriteTimeout,
}

impl Transport {
    pub(super) fn new(socket: Socket, stall: Duration) -> Self {
        Self {
            socket,
            deferred: Vec::new(),
            is_deferring: false,
            timeout: WriteTimeout::new(stall),
        }
    }

    /// Writes what an earlier batch left over. Unless a write is blocked, small writes are then
    /// deferred, and the caller must [take](Self::take_deferred) them after polling the connection.
    pub(super) fn start_deferring(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.poll_write_deferred(cx)?.is_pending() {
            return Ok(());
        }
        // An empty flush is no progress, so it must not stop the timeout of a write by h2.
        if Pin::new(&mut self.socket).poll_flush(cx)?.is_pending() {
            let _ = self.timeout.check::<()>(cx, Poll::Pending)?;
        }
        self.is_deferring = !self.timeout.is_running();
        Ok(())
    }

    pub(super) fn has_deferred(&self) -> bool {
        self.is_deferring && !self.deferred.is_empty()
    }

    /// Moves the deferred bytes to `out`, encrypted if the socket has TLS. The caller must send
    /// them or [put them back](Self::put_back) before it unlocks the transport.
    ///
    /// Returns false if that is not possible. The connection must then be polled again.
    pub(super) fn take_deferred(&mut self, out: &mut BytesMut) -> bool {
        match &mut self.socket {
            Socket::Left(_) => out.extend_from_slice(&self.deferred),
            Socket::Right(stream) => {
                if !stream.encrypt(&self.deferred, out) {
                    return false;
                }
            }
        }
        self.deferred = Vec::new();
        true
    }

    /// Keeps the bytes that the kernel did not accept. The connection must then be polled again.
    pub(super) fn put_back(&mut self, rest: &[u8]) {
        match &mut self.socket {
            Socket::Left(_) => self.deferred.extend_from_slice(rest),
            Socket::Right(stream) => stream.queue(rest),
        }
    }

    pub(super) fn socket(&self) -> BorrowedFd<'_> {
        match &self.socket {
            Socket::Left(stream) => stream.as_fd(),
            Socket::Right(stream) => stream.socket().as_fd(),
        }
    }

    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let len = parts.iter().map(|part| part.len()).sum::<usize>();
        if self.is_deferring && self.deferred.len() + len <= DEFERRED_BYTES_MAX {
            self.deferred.reserve(len);
            for part in parts {
                self.deferred.extend_from_slice(part);
            }
            return Poll::Ready(Ok(len));
        }
        ready!(self.poll_write_deferred(cx))?;
        let written = match parts {
            [bytes] => Pin::new(&mut self.socket).poll_write(cx, bytes),
            _ => Pin::new(&mut self.socket).poll_write_vectored(cx, parts),
        };
        self.timeout.check(cx, written)
    }

    /// Stops deferring, and writes what was deferred.
    fn poll_write_deferred(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_deferring = false;
        while !self.deferred.is_empty() {
            let written = Pin::new(&mut self.socket).poll_write(cx, &self.deferred);
            match ready!(self.timeout.check(cx, written))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => self.deferred = self.deferred[len..].to_vec(),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_deferring {
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_write_deferred(cx))?;
        let flushed = Pin::new(&mut self.socket).poll_flush(cx);
        self.timeout.check(cx, flushed)
    }

    fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_write_deferred(cx))?;
        let shut = Pin::new(&mut self.socket).poll_shutdown(cx);
        self.timeout.check(cx, shut)
    }
}

/// hyper's handle to the transport.
pub(super) struct Io {
    shared: Arc<Shared>,
    /// The part of the preface that was taken from the socket, and that hyper has yet to read.
    preface: &'static [u8],
    linger: Linger,
}

impl Io {
    pub(super) fn new(shared: Arc<Shared>, is_preface_read: bool) -> Self {
        Self {
            shared,
            preface: if is_preface_read { PREFACE } else { &[] },
            linger: Linger::default(),
        }
    }
}

impl AsyncRead for Io {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.preface.is_empty() {
            return Pin::new(&mut self.shared.transport().socket).poll_read(cx, buf);
        }
        let len = self.preface.len().min(buf.remaining());
        buf.put_slice(&self.preface[..len]);
        self.preface = &self.preface[len..];
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Io {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.shared.transport().poll_write(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shared.transport().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { shared, linger, .. } = self.get_mut();
        let mut transport = shared.transport();
        if !linger.is_started() {
            ready!(transport.poll_shutdown(cx))?;
        }
        linger.poll(cx, &mut transport.socket).map(Ok)
    }
}
