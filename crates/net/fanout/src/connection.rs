//! The write side of one connection.
//!
//! A frame is written whole or the connection ends: the part that the kernel did not accept goes
//! first. Only control frames queue behind it, while changes stay in their ring. A client that does
//! not read therefore costs one frame, which it shares with its cohort.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use gate::KeyWaker;

use crate::io::Io;
use crate::metrics::End;

/// How long to wait for the client to close its side.
const LINGER: Duration = Duration::from_secs(2);

/// A client that sends more unexpected bytes than this is disconnected.
const DISCARD_MAX: u32 = 64 << 10;

/// Longer frames are encrypted and sent one at a time, which bounds the ciphertext of a batch.
const BATCHED_TLS_BYTES_MAX: usize = 4 << 10;

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    /// The bytes were written, or will be before anything else.
    Accepted,
    /// Earlier bytes are still waiting.
    Blocked,
    /// The connection is broken.
    Gone,
}

/// How a frame gets to one connection of a batch.
#[derive(Clone, Debug)]
pub(crate) enum Route {
    /// The batch writes the frame itself.
    Plain,
    /// The batch writes this part of its ciphertext.
    Encrypted(Range<usize>),
    /// The connection is not in the batch, and needs [`Connection::send`].
    Separate,
}

/// A socket with application state `T`.
///
/// A broadcast visits thousands of these and the kernel's work evicts them from the cache, so
/// everything that a successful send does not need is boxed.
#[derive(Debug)]
pub(crate) struct Connection<T> {
    io: Io,
    /// Nothing is waiting or closing: a frame can go straight to the kernel.
    is_free: bool,
    cold: Box<Cold<T>>,
}

const _: () = assert!(size_of::<Connection<()>>() <= 56, "one cache line per slot");

#[derive(Debug)]
struct Cold<T> {
    waker: KeyWaker,
    /// The rest of the frame that is being written, or a postponed frame.
    pending: Bytes,
    /// A large frame in parts, which follows `pending`.
    #[expect(clippy::box_collection, reason = "it keeps a connection small")]
    parts: Option<Box<VecDeque<Bytes>>>,
    /// Bytes for this connection alone, which come last.
    outbox: Vec<u8>,
    /// When a blocked socket last made progress.
    blocked: Option<Instant>,
    is_closing: bool,
    linger_until: Option<Instant>,
    discarded: u32,
    state: T,
}

impl<T> Connection<T> {
    pub(crate) fn new(io: Io, waker: KeyWaker, state: T) -> Self {
        let cold = Box::new(Cold {
            waker,
            pending: Bytes::new(),
            parts: None,
            outbox: Vec::new(),
            blocked: None,
            is_closing: false,
            linger_until: None,
            discarded: 0,
            state,
        });
        Self {
            io,
            is_free: true,
            cold,
        }
    }

    pub(crate) fn state(&self) -> &T {
        &self.cold.state
    }

    pub(crate) fn state_mut(&mut self) -> &mut T {
        &mut self.cold.state
    }

    pub(crate) fn waker(&self) -> &KeyWaker {
        &self.cold.waker
    }

    /// True if a frame cannot be sent now.
    pub(crate) fn is_blocked(&self) -> bool {
        !self.is_free && (self.cold.blocked.is_some() || self.cold.is_closing)
    }

    pub(crate) fn is_closing(&self) -> bool {
        !self.is_free && self.cold.is_closing
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.cold.outbox.len()
    }

    /// Sends a shared frame without copying it.
    pub(crate) fn send(&mut self, frame: &Bytes, now: Instant) -> Sent {
        if !self.is_free {
            let has_unsent = self.has_postponed() || !self.cold.outbox.is_empty();
            if has_unsent && self.flush(now) == Sent::Gone {
                return Sent::Gone;
            }
            if self.is_blocked() {
                return Sent::Blocked;
            }
        }
        match self.io.poll_write(&mut self.cold.waker.context(), frame) {
            Poll::Ready(Ok(0) | Err(_)) => Sent::Gone,
            Poll::Ready(Ok(len)) => self.wrote(len, frame, now),
            Poll::Pending => self.wrote(0, frame, now),
        }
    }

    /// True if nothing is waiting, and a batch can write to the socket.
    pub(crate) fn can_postpone(&self) -> bool {
        self.is_free && self.socket().is_some()
    }

    /// Accepts `frame` without writing it yet. Any other write sends it first.
    pub(crate) fn postpone(&mut self, frame: &Bytes) {
        assert!(self.is_free, "a frame must not replace another");
        (self.cold.pending, self.is_free) = (frame.clone(), false);
    }

    /// Returns the postponed frame for sending, unless it was written or needs a flush.
    pub(crate) fn take_postponed(&mut self) -> Option<Bytes> {
        let is_alone = self.has_postponed() && self.cold.outbox.is_empty() && !self.cold.is_closing;
        self.is_free |= is_alone;
        is_alone.then(|| std::mem::take(&mut self.cold.pending))
    }

    fn has_postponed(&self) -> bool {
        self.cold.blocked.is_none() && !self.cold.pending.is_empty()
    }

    /// Prepares to send `frame` in a batch. A TLS connection appends its record to `ciphertext`,
    /// and must be given the result with [`Self::sent_encrypted`] before anything else.
    pub(crate) fn route(&mut self, frame: &[u8], ciphertext: &mut BytesMut) -> Route {
        let start = ciphertext.len();
        match &mut self.io {
            Io::Plain(_) if self.is_free => Route::Plain,
            Io::Tls(stream) if self.is_free && frame.len() <= BATCHED_TLS_BYTES_MAX => {
                match stream.encrypt(frame, ciphertext) {
                    true => Route::Encrypted(start..ciphertext.len()),
                    false => Route::Separate,
                }
            }
            _ => Route::Separate,
        }
    }

    /// The socket that a batch writes to.
    pub(crate) fn socket(&self) -> Option<BorrowedFd<'_>> {
        self.io.socket()
    }

    /// Records the result of a batched write of `record`, and keeps what the kernel did not accept.
    pub(crate) fn sent_encrypted(
        &mut self,
        result: &io::Result<usize>,
        record: &[u8],
        now: Instant,
    ) -> Sent {
        // After an error the flush repeats the write, and either registers the waker or fails.
        let len = *result.as_ref().unwrap_or(&0);
        if len == record.len() {
            return Sent::Accepted;
        }
        if let Io::Tls(stream) = &mut self.io {
            stream.queue(&record[len..]);
        }
        self.flush_io(now)
    }

    /// Records the result of a batched write of `frame`.
    pub(crate) fn sent(&mut self, result: &io::Result<usize>, frame: &Bytes, now: Instant) -> Sent {
        match result {
            Ok(len) => self.wrote(*len, frame, now),
            // Retry through the runtime, which registers the waker.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.send(frame, now),
            Err(_) => Sent::Gone,
        }
    }

    /// Appends to the outbox, unless the connection is closing.
    pub(crate) fn queue(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        if !self.cold.is_closing {
            write(&mut self.cold.outbox);
            self.update_is_free();
        }
    }

    /// Replaces the outbox from `start` on with the equal bytes that `share` returns. It must be
    /// followed by a flush.
    pub(crate) fn share_tail(&mut self, start: usize, share: impl FnOnce(&[u8]) -> Bytes) {
        let outbox = std::mem::take(&mut self.cold.outbox);
        let (head, tail) = outbox.split_at(start);
        let parts = self.cold.parts.get_or_insert_default();
        parts.extend([Bytes::copy_from_slice(head), share(tail)]);
    }

    /// Closes the connection once everything is flushed.
    pub(crate) fn close(&mut self) {
        self.cold.is_closing = true;
        self.update_is_free();
    }

    /// Writes what is waiting.
    pub(crate) fn flush(&mut self, now: Instant) -> Sent {
        let sent = self.write(now);
        let cold = &mut *self.cold;
        let is_written = sent == Sent::Accepted && cold.blocked.is_none();
        if is_written && cold.is_closing && cold.linger_until.is_none() {
            self.io.shut(&mut cold.waker.context());
            cold.linger_until = Some(now + LINGER);
        }
        self.update_is_free();
        sent
    }

    /// Reads available bytes. An empty result is the end of the stream.
    pub(crate) fn poll_read<'b>(&mut self, scratch: &'b mut [u8]) -> Poll<io::Result<&'b [u8]>> {
        self.io.poll_read(&mut self.cold.waker.context(), scratch)
    }

    /// Reads and drops input, in order to notice when the client disconnects.
    pub(crate) fn discard_input(&mut self, scratch: &mut [u8]) -> Result<(), End> {
        while self.cold.discarded <= DISCARD_MAX {
            match self.poll_read(scratch) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Ok([]) | Err(_)) if self.cold.is_closing => return Err(End::Closed),
                Poll::Ready(Ok([]) | Err(_)) => break,
                Poll::Ready(Ok(bytes)) => self.cold.discarded += bytes.len() as u32,
            }
        }
        Err(End::Left)
    }

    /// When to give up on a lingering or blocked socket, and as what.
    pub(crate) fn timeout(&self, stall: Duration) -> Option<(Instant, End)> {
        let stalled = self.cold.blocked.map(|since| (since + stall, End::Stalled));
        let closed = self.cold.linger_until.map(|until| (until, End::Closed));
        closed.or(stalled)
    }

    fn update_is_free(&mut self) {
        let cold = &self.cold;
        let is_empty = cold.pending.is_empty() && cold.parts.is_none() && cold.outbox.is_empty();
        self.is_free = is_empty && cold.blocked.is_none() && !cold.is_closing;
    }

    /// Keeps the rest of a frame of which `len` bytes were written.
    fn wrote(&mut self, len: usize, frame: &Bytes, now: Instant) -> Sent {
        if len == frame.len() {
            return self.flush_io(now);
        }
        self.cold.pending = frame.slice(len..);
        self.cold.blocked = Some(now);
        // Only a write that returns `Pending` guarantees a wake-up.
        match self.flush(now) {
            Sent::Gone => Sent::Gone,
            _ => Sent::Accepted,
        }
    }

    fn write(&mut self, now: Instant) -> Sent {
        loop {
            let cold = &mut *self.cold;
            if cold.pending.is_empty()
                && let Some(parts) = &mut cold.parts
            {
                match parts.pop_front() {
                    Some(part) => cold.pending = part,
                    None => cold.parts = None,
                }
            }
            if cold.pending.is_empty() {
                if cold.outbox.is_empty() {
                    // An unfinished flush is no progress, so the stall timeout keeps running.
                    let since = cold.blocked.take().unwrap_or(now);
                    return self.flush_io(since);
                }
                cold.pending = std::mem::take(&mut cold.outbox).into();
            }
            match self.io.poll_write(&mut cold.waker.context(), &cold.pending) {
                Poll::Ready(Ok(0) | Err(_)) => return Sent::Gone,
                Poll::Ready(Ok(len)) => {
                    cold.pending.advance(len);
                    cold.blocked = Some(now);
                    if cold.pending.is_empty() {
                        // Releases the shared buffer.
                        cold.pending = Bytes::new();
                    }
                }
                Poll::Pending => {
                    cold.blocked.get_or_insert(now);
                    return Sent::Blocked;
                }
            }
        }
    }

    /// Flushes the TLS buffers.
    fn flush_io(&mut self, now: Instant) -> Sent {
        match self.io.poll_flush(&mut self.cold.waker.context()) {
            Poll::Ready(Ok(())) => Sent::Accepted,
            Poll::Ready(Err(_)) => Sent::Gone,
            Poll::Pending => {
                self.cold.blocked.get_or_insert(now);
                self.update_is_free();
                Sent::Accepted
            }
        }
    }
}
