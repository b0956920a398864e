//! What is written to an HTTP/1 connection beside what the library writes itself.
//!
//! The library sends no interim answers of ours, and trailers only if the head named them, which
//! whoever passes a message on can't know. Both are a matter of where they stand: an interim answer
//! between two messages, trailers before the last line of a body. So [`Beside`] knows when all that
//! the library had to write is written, and puts them there.

use std::fmt;
use std::io::{self, IoSlice, Write};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, Bytes, BytesMut};
use hyper::StatusCode;
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE,
    HOST, HeaderMap, HeaderName, MAX_FORWARDS, SET_COOKIE, TE, TRAILER,
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::heads;

/// How the library ends a body in chunks that has no trailers.
const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// Interim answers that wait for a client. They are hints, and it can do without more.
const INTERIM_BYTES_MAX: usize = 16 << 10;

/// Smaller writes are copied into one buffer, because `send` is cheaper than `writev`.
const JOINED_BYTES_MAX: usize = 512;

/// Fields that say how a message is to be read: too late for them behind it.
const NO_TRAILERS: [HeaderName; 11] = [
    AUTHORIZATION,
    CACHE_CONTROL,
    CONTENT_ENCODING,
    CONTENT_LENGTH,
    CONTENT_RANGE,
    CONTENT_TYPE,
    HOST,
    MAX_FORWARDS,
    SET_COOKIE,
    TE,
    TRAILER,
];

/// What is to be written beside the library's words. Clones are one.
#[derive(Clone, Default)]
pub struct Aside(Arc<State>);

#[derive(Default)]
struct State {
    /// There may be something in `words`, so that writers need not look for nothing.
    is_set: AtomicBool,
    words: Mutex<Words>,
}

#[derive(Default)]
struct Words {
    /// Goes out ahead of the next head.
    interim: BytesMut,
    /// Takes the place of the last chunk.
    last_chunk: Option<Bytes>,
    /// Who waits until everything is written.
    waiting: Option<Waker>,
}

impl Aside {
    /// Has an interim answer written ahead of the answer. Without effect once that was begun, or
    /// if the client has not taken those before.
    pub fn say(&self, status: StatusCode, headers: &HeaderMap) {
        let mut words = self.words();
        if words.interim.len() > INTERIM_BYTES_MAX {
            return;
        }
        let line = format!("HTTP/1.1 {status}\r\n");
        words.interim.extend_from_slice(line.as_bytes());
        write_fields(headers, &mut words.interim);
        words.interim.extend_from_slice(b"\r\n");
        self.0.is_set.store(true, Ordering::Release);
    }

    /// A body in chunks whose trailers are written whether or not they were announced.
    ///
    /// One that is sent by its length has no place for them.
    pub fn trailing<B: Body<Data = Bytes> + Unpin>(&self, body: B) -> Trailing<B> {
        if self.is_set() {
            // The last body had no such place.
            let mut words = self.words();
            (words.last_chunk, words.waiting) = (None, None);
        }
        Trailing {
            body,
            aside: self.clone(),
            is_over: false,
        }
    }

    fn end_with(&self, mut trailers: HeaderMap, cx: &Context<'_>) {
        heads::strip_hops(&mut trailers);
        for name in &NO_TRAILERS {
            trailers.remove(name);
        }
        let mut last = BytesMut::from("0\r\n");
        write_fields(&trailers, &mut last);
        last.extend_from_slice(b"\r\n");
        let mut words = self.words();
        words.last_chunk = Some(last.freeze());
        words.waiting = Some(cx.waker().clone());
        self.0.is_set.store(true, Ordering::Release);
    }

    /// Waits until what was written before the end has left.
    fn poll_written(&self, cx: &Context<'_>) -> Poll<()> {
        match &mut self.words().waiting {
            Some(waiting) => {
                waiting.clone_from(cx.waker());
                Poll::Pending
            }
            None => Poll::Ready(()),
        }
    }

    fn is_set(&self) -> bool {
        self.0.is_set.load(Ordering::Acquire)
    }

    fn words(&self) -> MutexGuard<'_, Words> {
        self.0.words.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn write_fields(headers: &HeaderMap, out: &mut BytesMut) {
    for (name, value) in headers {
        for part in [name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"] {
            out.extend_from_slice(part);
        }
    }
}

impl fmt::Debug for Aside {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Aside").finish_non_exhaustive()
    }
}

/// A body whose trailers reach the other side by [`Beside`].
#[derive(Debug)]
pub struct Trailing<B> {
    body: B,
    aside: Aside,
    /// The trailers are there, and the end waits for what comes before them.
    is_over: bool,
}

impl<B> Trailing<B> {
    pub(crate) fn into_inner(self) -> B {
        self.body
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Trailing<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        if !self.is_over {
            let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
            let trailers = match frame.map(|frame| frame.map(Frame::into_trailers)) {
                Some(Ok(Ok(trailers))) => trailers,
                Some(Ok(Err(frame))) => return Poll::Ready(Some(Ok(frame))),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            };
            self.aside.end_with(trailers, cx);
            self.is_over = true;
        }
        self.aside.poll_written(cx).map(|()| None)
    }

    fn is_end_stream(&self) -> bool {
        !self.is_over && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A connection on which things are said aside.
#[derive(Debug)]
pub struct Beside<T> {
    io: T,
    aside: Aside,
    /// What is being written beside the library's words.
    words: Bytes,
    /// How many bytes of the library's those stand for.
    stands_for: usize,
    /// True while everything of the library's is written.
    is_still: bool,
}

impl<T> Beside<T> {
    /// Writes to `io` what `aside` is told.
    pub fn new(io: T, aside: Aside) -> Self {
        Self {
            io,
            aside,
            words: Bytes::new(),
            stands_for: 0,
            is_still: true,
        }
    }

    /// The underlying connection.
    pub const fn get_ref(&self) -> &T {
        &self.io
    }

    /// The connection, with nothing beside.
    pub fn into_inner(self) -> T {
        self.io
    }
}

impl<T: AsyncWrite + Unpin> Beside<T> {
    /// Writes what stands ahead of `bytes` or in their place. Gives their length if nothing of them
    /// is left to write.
    fn poll_aside(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.words.is_empty() && self.aside.is_set() {
            let mut words = self.aside.words();
            let interim = words.interim.split();
            if self.is_still {
                self.words = interim.freeze();
            }
            if bytes == LAST_CHUNK
                && let Some(last) = words.last_chunk.take()
            {
                self.words = last;
                self.stands_for = bytes.len();
            }
            let is_set = words.last_chunk.is_some() || words.waiting.is_some();
            self.aside.0.is_set.store(is_set, Ordering::Release);
        }
        while self.words.has_remaining() {
            let len = ready!(Pin::new(&mut self.io).poll_write(cx, &self.words))?;
            if len == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.words.advance(len);
        }
        Poll::Ready(Ok(std::mem::take(&mut self.stands_for)))
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Beside<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Beside<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(self.poll_aside(cx, bytes))?;
        self.is_still = false;
        if written > 0 {
            return Poll::Ready(Ok(written));
        }
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = parts.first().map_or(&[][..], |part| part);
        let written = ready!(self.poll_aside(cx, first))?;
        self.is_still = false;
        if written > 0 {
            return Poll::Ready(Ok(written));
        }
        if parts.iter().map(|part| part.len()).sum::<usize>() > JOINED_BYTES_MAX {
            return Pin::new(&mut self.io).poll_write_vectored(cx, parts);
        }
        let mut joined = [0; JOINED_BYTES_MAX];
        let len = (&mut joined[..]).write_vectored(parts)?;
        Pin::new(&mut self.io).poll_write(cx, &joined[..len])
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The library flushes when it has nothing left to write.
        self.is_still = true;
        ready!(self.poll_aside(cx, b""))?;
        if self.aside.is_set()
            && let Some(waiting) = self.aside.words().waiting.take()
        {
            waiting.wake();
        }
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
