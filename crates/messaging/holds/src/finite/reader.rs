//! The readers of a finite stream. Each has only an offset into the stream's bytes.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use mutex::lock;
use wire::Cursor;

use super::stream::{State, Stream};
use crate::item::{Meta, has_all};

/// The most that one read copies, which bounds the memory of a slow reader.
const READ_BYTES_MAX: usize = 64 << 10;

/// A stream and its readers on this node.
#[derive(Debug)]
pub(super) struct Watched {
    pub(super) stream: Stream,
    readers: HashMap<u64, Registration>,
    next_reader: u64,
}

#[derive(Debug)]
struct Registration {
    labels: Meta,
    waker: Option<Waker>,
    is_disconnected: bool,
}

impl Watched {
    pub(super) fn new(stream: Stream) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            stream,
            readers: HashMap::new(),
            next_reader: 0,
        }))
    }

    pub(super) fn wake_readers(&mut self) {
        let wakers = self
            .readers
            .values_mut()
            .filter_map(|reader| reader.waker.take());
        wakers.for_each(Waker::wake);
    }

    /// Aborts the readers that have all of `labels`.
    pub(super) fn disconnect(&mut self, labels: &Meta) {
        for reader in self.readers.values_mut() {
            reader.is_disconnected |= has_all(&reader.labels, labels);
        }
        self.wake_readers();
    }
}

/// What a reader passes to its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Server-sent events. The last may continue in the next piece.
    Data(Bytes),
    /// The stream was closed, and the reader has all of it.
    Close,
    /// The stream has failed, or the reader was disconnected. Its client must not see a clean end.
    Abort,
}

/// A position in a finite stream. It can read to the end even if the stream expires meanwhile.
#[derive(Debug)]
pub struct Reader {
    watched: Arc<Mutex<Watched>>,
    number: u64,
    offset: usize,
}

impl Reader {
    pub(super) fn open(watched: Arc<Mutex<Watched>>, last: Option<&Cursor>, labels: Meta) -> Self {
        let registration = Registration {
            labels,
            waker: None,
            is_disconnected: false,
        };
        let mut locked = lock(&watched);
        let number = locked.next_reader;
        locked.next_reader += 1;
        locked.readers.insert(number, registration);
        let offset = locked.stream.offset_of(last);
        drop(locked);
        Self {
            watched,
            number,
            offset,
        }
    }

    /// The stream's state, if the reader has all its events so far.
    pub fn state_at_end(&self) -> Option<State> {
        let stream = &lock(&self.watched).stream;
        (self.offset >= stream.body().len()).then(|| stream.state())
    }

    /// Waits for more of the stream, or for its end.
    pub fn poll_next(&mut self, cx: &Context<'_>) -> Poll<Next> {
        let Watched {
            stream, readers, ..
        } = &mut *lock(&self.watched);
        let is_connected = |reader: &&mut Registration| !reader.is_disconnected;
        let Some(registration) = readers.get_mut(&self.number).filter(is_connected) else {
            return Poll::Ready(Next::Abort);
        };
        let Some(unread) = stream.body().get(self.offset..) else {
            return Poll::Ready(Next::Abort);
        };
        if !unread.is_empty() {
            let piece = &unread[..unread.len().min(READ_BYTES_MAX)];
            self.offset += piece.len();
            return Poll::Ready(Next::Data(Bytes::copy_from_slice(piece)));
        }
        match stream.state() {
            State::Closed => Poll::Ready(Next::Close),
            State::Failed => Poll::Ready(Next::Abort),
            State::Open => {
                registration.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Waits until the stream has ended or the reader is disconnected, and returns the stream's
    /// state. It reads no events.
    pub fn poll_end(&self, cx: &Context<'_>) -> Poll<State> {
        let mut watched = lock(&self.watched);
        let state = watched.stream.state();
        match watched.readers.get_mut(&self.number) {
            Some(registration) if state == State::Open && !registration.is_disconnected => {
                registration.waker = Some(cx.waker().clone());
                Poll::Pending
            }
            _ => Poll::Ready(state),
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        lock(&self.watched).readers.remove(&self.number);
    }
}
