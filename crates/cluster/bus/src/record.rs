//! Splits records into messages, and turns a stream's messages back into records. No I/O.

use async_nats::HeaderMap;
use bytes::{Bytes, BytesMut};
use jiff::Timestamp;
use wire::{Cursor, Seq};

/// The header of every message: `INDEX/COUNT`, counted from 1.
pub(crate) const PART: &str = "Tidings-Part";

/// What following a log yields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The next record.
    Record(Record),
    /// Records up to the cursor are unavailable, and the next one follows it.
    Reset(Cursor, Reset),
}

/// Why a follower does not continue where it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reset {
    /// It had no cursor. The sequence number is 0 if the log still has its first record.
    Start,
    /// The stream was recreated, or has lost its end. The log is read again from its start.
    Epoch,
    /// Records have expired, were deleted, or are unreadable.
    Hole,
}

/// An appended record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The log's epoch, and the stream sequence of the record's last message.
    pub cursor: Cursor,
    /// When NATS stored it.
    pub time: Timestamp,
    /// What was appended.
    pub payload: Bytes,
}

/// One stored message.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) seq: u64,
    pub(crate) time: Timestamp,
    /// Its index and the record's number of parts, unless another program published it, or its
    /// headers are [damaged](crate::replicas).
    pub(crate) numbers: Option<(u32, u32)>,
    pub(crate) payload: Bytes,
}

impl Part {
    /// Reads a republished message, or a response to a direct get.
    pub(crate) fn parse(headers: &HeaderMap, payload: Bytes) -> Option<Self> {
        let header = |name| headers.get_last(name).map(|value| value.as_str());
        // NATS appends this header first, so a broken end of the stored ones merges with it.
        let is_intact = header("Nats-Stream").is_some();
        Some(Self {
            seq: header("Nats-Sequence")?.parse().ok()?,
            time: header("Nats-Time-Stamp")?.parse().ok()?,
            numbers: header(PART).filter(|_| is_intact).and_then(parse_numbers),
            payload,
        })
    }
}

pub(crate) fn parse_numbers(text: &str) -> Option<(u32, u32)> {
    let (index, count) = text.trim().split_once('/')?;
    index.parse().ok().zip(count.parse().ok())
}

/// Splits `record` into at least one part of at most `size` bytes.
pub(crate) fn split(mut record: Bytes, size: usize) -> Vec<Bytes> {
    let mut parts = Vec::new();
    while record.len() > size {
        parts.push(record.split_to(size));
    }
    parts.push(record);
    parts
}

/// Joins the parts of records. The parts of one record are adjacent in the stream.
#[derive(Debug)]
pub(crate) struct Assembler {
    /// The last message that was passed.
    pub(crate) cursor: Cursor,
    /// When that message was stored, if it was read.
    pub(crate) time: Option<Timestamp>,
    buffer: BytesMut,
    parts: u32,
}

impl Assembler {
    pub(crate) fn after(cursor: Cursor) -> Self {
        Self {
            cursor,
            time: None,
            buffer: BytesMut::new(),
            parts: 0,
        }
    }

    pub(crate) const fn seq(&self) -> u64 {
        self.cursor.seq.get()
    }

    /// Passes over missing messages up to `seq`.
    pub(crate) fn skip(&mut self, seq: u64) -> Event {
        *self = Self::after(Cursor::new(self.cursor.epoch.clone(), Seq::new(seq)));
        Event::Reset(self.cursor.clone(), Reset::Hole)
    }

    /// Takes the message that follows the cursor.
    pub(crate) fn push(&mut self, part: Part) -> Option<Event> {
        let is_next = |(index, count): &(u32, u32)| *index == self.parts + 1 && index <= count;
        let Some((index, count)) = part.numbers.filter(is_next) else {
            return Some(self.skip(part.seq));
        };
        (self.cursor.seq, self.time) = (Seq::new(part.seq), Some(part.time));
        self.parts = index % count;
        let payload = if count == 1 {
            part.payload
        } else {
            self.buffer.extend_from_slice(&part.payload);
            if index < count {
                return None;
            }
            std::mem::take(&mut self.buffer).freeze()
        };
        Some(Event::Record(Record {
            cursor: self.cursor.clone(),
            time: part.time,
            payload,
        }))
    }
}
