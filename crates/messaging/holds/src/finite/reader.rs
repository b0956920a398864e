//! The readers of a finite stream. Each has only a position in the stream's bytes.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use mutex::lock;
use wire::{Cursor, Epoch, Seq, sse};

use super::events::Events;
use super::stream::{State, Stream};
use crate::item::{Meta, has_all};

/// About the most that one read copies, which bounds the memory of a slow reader.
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

/// Where a reader starts.
#[derive(Clone, Copy, Debug)]
pub enum Start<'a> {
    /// At the first event.
    Beginning,
    /// The same for the request whose response produces the stream. Its IDs let it reconnect.
    FirstReader,
    /// After the event with this ID of ours.
    After(&'a Cursor),
    /// After the event to which the backend has given this ID.
    AfterBackendId(&'a str),
}

/// What a reader receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// The producer's bytes.
    Unchanged,
    /// Only the events, each with our ID, which overrides the backend's.
    WithIds,
}

/// A position in a finite stream. It can read to the end even if the stream expires meanwhile.
#[derive(Debug)]
pub struct Reader {
    watched: Arc<Mutex<Watched>>,
    number: u64,
    position: Position,
}

#[derive(Debug)]
struct Position {
    offset: usize,
    /// The last ID, if the reader receives them.
    last_id: Option<Cursor>,
}

impl Position {
    /// Returns `None` if `stream` has no such event.
    fn new(stream: &Stream, start: Start<'_>, framing: Framing) -> Option<Self> {
        let events = &stream.events;
        let is_own = |epoch: &Epoch| {
            *epoch == stream.epoch() || Some(epoch) == stream.secret_epoch().as_ref()
        };
        let (epoch, count) = match start {
            Start::Beginning => (stream.epoch(), 0),
            Start::FirstReader => (stream.secret_epoch().unwrap_or_else(|| stream.epoch()), 0),
            // Only a restore leaves a reader ahead, and the stream has then failed.
            Start::After(last) if is_own(&last.epoch) => (
                last.epoch.clone(),
                events.count().min(last.seq.get() as usize),
            ),
            Start::After(_) => return None,
            Start::AfterBackendId(id) => (stream.epoch(), events.count_through(id)?),
        };
        let last_id = Cursor::new(epoch, Seq::new(count as u64));
        Some(Self {
            offset: events.offset_after(count),
            last_id: (framing == Framing::WithIds).then_some(last_id),
        })
    }

    fn is_at_end(&self, events: &Events) -> bool {
        match &self.last_id {
            Some(id) => id.seq.get() >= events.count() as u64,
            None => self.offset >= events.bytes().len(),
        }
    }

    fn read(&mut self, events: &Events) -> Vec<u8> {
        let bytes = events.bytes();
        let Some(id) = &mut self.last_id else {
            let start = self.offset;
            self.offset = bytes.len().min(start + READ_BYTES_MAX);
            return bytes[start..self.offset].to_vec();
        };
        let mut piece = Vec::new();
        while piece.len() < READ_BYTES_MAX
            && let Some(event) = events.range(id.seq.get() as usize)
        {
            let next = Cursor::new(id.epoch.clone(), id.seq.next());
            if self.offset <= event.start {
                self.offset = event.start + name_line_len(&bytes[event.clone()]);
                piece.extend_from_slice(&bytes[event.start..self.offset]);
                sse::id(&next, &mut piece);
            }
            let start = self.offset.min(event.end);
            self.offset = event.end.min(start + READ_BYTES_MAX);
            piece.extend_from_slice(&bytes[start..self.offset]);
            if self.offset == event.end {
                piece.push(b'\n');
                // Of several IDs, a client keeps the last.
                if events.ids(id.seq.get() as usize).next().is_some() {
                    sse::id(&next, &mut piece);
                }
                piece.push(b'\n');
                *id = next;
            }
        }
        piece
    }
}

/// The length of the first line of `event`, if that is its name.
fn name_line_len(event: &[u8]) -> usize {
    let end = event
        .starts_with(b"event:")
        .then(|| event.iter().position(|byte| *byte == b'\n'));
    end.flatten().map_or(0, |end| end + 1)
}

impl Reader {
    pub(super) fn open(
        watched: Arc<Mutex<Watched>>,
        start: Start<'_>,
        framing: Framing,
        labels: Meta,
    ) -> Option<Self> {
        let registration = Registration {
            labels,
            waker: None,
            is_disconnected: false,
        };
        let mut locked = lock(&watched);
        let position = Position::new(&locked.stream, start, framing)?;
        let number = locked.next_reader;
        locked.next_reader += 1;
        locked.readers.insert(number, registration);
        drop(locked);
        Some(Self {
            watched,
            number,
            position,
        })
    }

    /// The stream's state, if the reader has all its events so far.
    pub fn state_at_end(&self) -> Option<State> {
        let stream = &lock(&self.watched).stream;
        self.position
            .is_at_end(&stream.events)
            .then(|| stream.state())
    }

    /// What it receives.
    pub const fn framing(&self) -> Framing {
        match self.position.last_id {
            Some(_) => Framing::WithIds,
            None => Framing::Unchanged,
        }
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
        if self.position.offset > stream.events.bytes().len() {
            return Poll::Ready(Next::Abort);
        }
        if !self.position.is_at_end(&stream.events) {
            return Poll::Ready(Next::Data(self.position.read(&stream.events).into()));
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
