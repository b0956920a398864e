//! The journal of publications on disk.
//!
//! A record is the publication as JSON: `{"channel":…,"twins":[…],"at":…,"item":{…}}`, the item in
//! GRIP's own form, or without `item` where something was lost. What was acknowledged is replayed
//! by the next start, in order, under the same epoch; a journal that can't be read begins another.
//! An item with an id has the time, so that a publisher that asks again after a crash is known.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use jiff::Timestamp;
use journal::{Config, Journal, JournalError, Ticket, Unusable};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use storage::Storage;
use thiserror::Error;
use wire::{Epoch, Seq};

use crate::channel::Channel;
use crate::frame::{Content, Frame};
use crate::item::Item;
use crate::limits::REPEAT_WINDOW;

/// The longest record: a publication of two megabytes whose every byte needs another to stand in a
/// text, with room for its names.
const RECORD_BYTES_MAX: usize = 5 << 20;

/// The journal of publications.
#[derive(Debug)]
pub(crate) struct Store {
    journal: Journal,
    bytes_max: u64,
    written: Mutex<Written>,
    /// What the hub's clock is behind, in milliseconds since 1970.
    clock_begin_ms: i64,
}

/// What [`Store::open`] has found.
pub(crate) enum Opened {
    Ready(Box<Store>),
    Absent,
    Unusable(Unusable),
}

/// How much was written, and where each segment's worth of it began.
#[derive(Debug, Default)]
struct Written {
    bytes: u64,
    marks: VecDeque<(u64, Seq)>,
}

/// One publication of before.
#[derive(Debug)]
pub(crate) struct Past {
    pub(crate) channel: Channel,
    pub(crate) content: Content,
    pub(crate) twins: Arc<[Channel]>,
    /// When it was published, in milliseconds since 1970, if it has an id.
    at_ms: Option<i64>,
}

/// Why the journal can't be used.
#[derive(Debug, Error)]
#[error("cannot open the holds journal")]
pub struct StoreError(#[from] journal::OpenError);

#[derive(Deserialize, Serialize)]
struct RecordJson {
    channel: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    twins: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Box<RawValue>>,
}

impl Store {
    /// Verifies the journal in `dir`, without decoding its records. Blocks on the disk.
    pub(crate) fn open(
        storage: Arc<dyn Storage>,
        dir: &Path,
        bytes_max: u64,
    ) -> Result<Opened, StoreError> {
        let mut written = Written::default();
        let opened = Journal::open(storage, journal_config(dir), &mut |record| {
            written.add(record.payload.len(), record.seq);
        })?;
        Ok(match opened {
            journal::Opened::Ready { journal, .. } => {
                Opened::Ready(Box::new(Self::new(journal, bytes_max, written)))
            }
            journal::Opened::Absent => Opened::Absent,
            journal::Opened::Unusable { reason } => Opened::Unusable(reason),
        })
    }

    /// Begins a journal in `dir`, and sets aside the one that is there. Blocks on the disk.
    pub(crate) fn create(
        storage: Arc<dyn Storage>,
        dir: &Path,
        epoch: Epoch,
        bytes_max: u64,
    ) -> Result<Self, StoreError> {
        let journal = Journal::create(storage, journal_config(dir), epoch, Seq::new(1))?;
        Ok(Self::new(journal, bytes_max, Written::default()))
    }

    fn new(journal: Journal, bytes_max: u64, written: Written) -> Self {
        Self {
            journal,
            bytes_max,
            written: Mutex::new(written),
            clock_begin_ms: 0,
        }
    }

    /// Says that it is `time` when the hub's clock shows `now`.
    pub(crate) fn set_clock(&mut self, now: Duration, time: Timestamp) {
        self.clock_begin_ms = time.as_millisecond() - millis(now);
    }

    pub(crate) const fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Queues `frame`, and returns the length of its record. [`wait`](Self::wait) makes it durable.
    pub(crate) fn append(&self, frame: &Frame) -> Result<(Ticket, usize), JournalError> {
        let item = frame.item().map(|item| {
            let json = String::from_utf8(item.to_json()).expect("JSON is text");
            RawValue::from_string(json).expect("it was written as JSON just now")
        });
        let record = RecordJson {
            channel: frame.channel().to_string(),
            twins: frame.twins().iter().map(ToString::to_string).collect(),
            at: frame
                .repeat_id()
                .map(|_| self.clock_begin_ms + millis(frame.at())),
            item,
        };
        let payload = serde_json::to_vec(&record).expect("keys are texts");
        let ticket = self.journal.append(frame.cursor().seq, &payload)?;
        Ok((ticket, payload.len()))
    }

    /// Counts a durable record towards the journal's limit. One that failed takes no space.
    pub(crate) fn count(&self, record_len: usize, seq: Seq) {
        self.written().add(record_len, seq);
    }

    /// Blocks until the record of `ticket` is on the disk or has failed.
    pub(crate) fn wait(&self, ticket: &Ticket) -> Result<(), JournalError> {
        self.journal.wait(ticket)
    }

    fn written(&self) -> MutexGuard<'_, Written> {
        self.written.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frees what lies further back than the journal may reach. Blocks on the disk if it must.
    pub(crate) fn retain(&self) {
        let mut keep_from = None;
        let mut written = self.written();
        while let Some((bytes, seq)) = written.marks.get(1).copied()
            && written.bytes - bytes >= self.bytes_max
        {
            written.marks.pop_front();
            keep_from = Some(seq);
        }
        drop(written);
        if let Some(seq) = keep_from {
            // A segment that stays is tried again with the next one.
            let _ = self.journal.retain_from(seq);
        }
    }
}

impl Written {
    fn add(&mut self, len: usize, seq: Seq) {
        let is_full = |(begun, _): &(u64, Seq)| self.bytes - begun >= Config::SEGMENT_BYTES_MAX;
        if self.marks.back().is_none_or(is_full) {
            self.marks.push_back((self.bytes, seq));
        }
        self.bytes += len as u64;
    }
}

fn journal_config(dir: &Path) -> Config {
    Config {
        record_bytes_max: RECORD_BYTES_MAX,
        ..Config::new(dir)
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

impl Past {
    /// How much longer its id counts as the same item at `time`. A clock that was set back makes
    /// nobody wait for longer than from now on.
    pub(crate) fn repeats_for(&self, time: Timestamp) -> Option<Duration> {
        let age = time.as_millisecond().abs_diff(self.at_ms?);
        REPEAT_WINDOW.checked_sub(Duration::from_millis(age))
    }

    /// Decodes the record after that of `previous`. A publication to several channels has a record
    /// for each, and their frames share its content and channel names, as when it was published.
    pub(crate) fn read(payload: &[u8], previous: Option<&Frame>) -> Option<Self> {
        let json: RecordJson = serde_json::from_slice(payload).ok()?;
        let channel = Channel::new(&json.channel).ok()?;
        let known = previous.into_iter();
        let mut known = known.flat_map(|frame| frame.twins().iter().chain([frame.channel()]));
        let twins = json.twins.iter().map(|name| match known.next() {
            Some(twin) if twin.as_str() == name => Some(twin.clone()),
            _ => Channel::new(name).ok(),
        });
        let content = match json.item {
            Some(item) => {
                let mut item = Item::from_json(item.get().as_bytes()).ok()?;
                if let Some(earlier) = previous.and_then(Frame::item)
                    && earlier.variants == item.variants
                {
                    item.variants = earlier.variants.clone();
                }
                Content::Item(Box::new(item))
            }
            None => Content::Hole,
        };
        Some(Self {
            channel,
            content,
            twins: twins.collect::<Option<_>>()?,
            at_ms: json.at,
        })
    }
}
