//! The rules of one finite stream.

use std::collections::HashSet;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use source::{Code, Fault};
use wire::{Cursor, Epoch, Seq, sse};

use super::entry::{End, Key, Publication, Settings};

/// About what an empty stream takes in memory, with its name and its slot in the table.
const OVERHEAD_BYTES: usize = 512;

/// A key in a hash set that is half full.
const KEY_BYTES: usize = 2 * size_of::<Key>();

/// Whether a stream has ended, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It accepts events.
    Open,
    /// It is complete, or was cancelled.
    Closed,
    /// It was cut short.
    Failed,
}

impl State {
    /// The name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Closed => "closed",
            Self::Failed => "failed",
        }
    }
}

/// A stream at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Whether it has ended.
    pub state: State,
    /// The ID of its last event. The sequence number counts its events.
    pub cursor: Cursor,
    /// The size of its events, as readers receive them.
    pub bytes: usize,
}

/// The cursor of each part of a publication, or `None` for a repeat.
pub(super) type Receipt = Vec<Option<Cursor>>;

/// All that is stored of a stream. The order of the fields is part of the log's format.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Stream {
    settings: Settings,
    producer: Option<Key>,
    /// True if the proxy is the producer.
    is_proxied: bool,
    /// The server-sent events.
    body: Vec<u8>,
    /// Where each event ends in `body`.
    event_ends: Vec<u32>,
    /// The IDs and idempotency keys so far. An ended stream needs none.
    keys: HashSet<Key>,
    ending: Option<Ending>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
struct Ending {
    end: End,
    unix_ms: i64,
    /// The digest of the publication that ended the stream.
    publication: Key,
}

impl Stream {
    pub(super) fn new(settings: Settings, proxy: Option<Key>) -> Self {
        Self {
            settings,
            producer: proxy,
            is_proxied: proxy.is_some(),
            body: Vec::new(),
            event_ends: Vec::new(),
            keys: HashSet::new(),
            ending: None,
        }
    }

    /// Gives a stream that exists to the proxy, if nothing was published to it.
    pub(super) fn claim(&mut self, proxy: Key, idle_ms: u64) -> Result<(), Fault> {
        if self.ending.is_some() || self.producer.is_some() || !self.body.is_empty() {
            return Err(Fault::new(Code::StreamTaken).member("state", self.state().as_str()));
        }
        self.producer = Some(proxy);
        self.is_proxied = true;
        self.settings.idle_ms = idle_ms;
        Ok(())
    }

    /// Applies `publication` whole, or fails without a change.
    pub(super) fn publish(
        &mut self,
        publication: &Publication,
        time: Timestamp,
    ) -> Result<Receipt, Fault> {
        if self.is_repeat(publication)? {
            return Ok(vec![None; publication.parts.len()]);
        }
        let receipt = self.append(publication)?;
        self.producer = self.producer.or(publication.producer);
        if let Some(end) = publication.end() {
            self.ending = Some(Ending {
                end,
                unix_ms: time.as_millisecond(),
                publication: publication.digest(),
            });
            self.keys = HashSet::new();
            self.body.shrink_to_fit();
            self.event_ends.shrink_to_fit();
        }
        Ok(receipt)
    }

    /// True if `publication` has had its effect. Fails if it can have none.
    fn is_repeat(&self, publication: &Publication) -> Result<bool, Fault> {
        let is_cancellation = publication.parts.len() == 1 && publication.end().is_some();
        let is_second_producer = match (self.producer, publication.producer) {
            (Some(first), Some(second)) => first != second,
            (Some(_), None) => self.ending.is_none() && !is_cancellation,
            (None, _) => false,
        };
        if is_second_producer {
            return Err(Fault::new(Code::StreamTaken).member("state", self.state().as_str()));
        }
        let Some(ending) = &self.ending else {
            return Ok(publication.key.is_some_and(|key| self.keys.contains(&key)));
        };
        let has_events = publication.events().next().is_some();
        let is_same_end = publication.end() == Some(ending.end);
        if is_same_end && (!has_events || publication.digest() == ending.publication) {
            return Ok(true);
        }
        let state = self.state().as_str();
        let detail = format!("its state is `{state}`");
        Err(Fault::detailed(Code::StreamClosed, detail).member("state", state))
    }

    fn append(&mut self, publication: &Publication) -> Result<Receipt, Fault> {
        let count_before = self.event_ends.len();
        let mut cursor = self.cursor();
        let mut new_keys = Vec::new();
        let mut receipt = Vec::with_capacity(publication.parts.len());
        for part in &publication.parts {
            let is_new = part.id.is_none_or(|id| self.keys.insert(id));
            new_keys.extend(part.id.filter(|_| is_new));
            if let Some(event) = part.event.as_ref().filter(|_| is_new) {
                cursor.seq = cursor.seq.next();
                sse::message(
                    event.name.as_deref(),
                    Some(&cursor),
                    &event.data,
                    &mut self.body,
                );
                self.event_ends.push(self.body.len() as u32);
            }
            receipt.push((is_new || part.end.is_some()).then(|| cursor.clone()));
        }
        if self.body.len() as u64 > self.settings.bytes_max {
            self.roll_back(count_before, &new_keys);
            let limit = self.settings.bytes_max;
            let detail = format!(
                "a finite stream holds at most {limit} bytes (`holds.finite_stream_bytes`), and \
                 this one has {}",
                self.body.len()
            );
            return Err(Fault::detailed(Code::TooLarge, detail));
        }
        if self.event_ends.len() > count_before {
            self.keys.extend(publication.key);
        }
        Ok(receipt)
    }

    fn roll_back(&mut self, count: usize, new_keys: &[Key]) {
        self.body.truncate(self.offset_after(count));
        self.body.shrink_to_fit();
        self.event_ends.truncate(count);
        for key in new_keys {
            self.keys.remove(key);
        }
    }

    /// Remembers an idempotency key. Returns false if it was used before.
    pub(super) fn use_key(&mut self, key: Key) -> bool {
        self.keys.insert(key)
    }

    /// Where a reader continues whose last event had the ID `last`.
    pub(super) fn offset_of(&self, last: Option<&Cursor>) -> usize {
        let own = self.cursor();
        match last.filter(|last| last.epoch == own.epoch) {
            // Only a restore leaves a reader ahead, and the stream has then failed.
            Some(last) => self.offset_after(last.seq.min(own.seq).get() as usize),
            None => 0,
        }
    }

    fn offset_after(&self, count: usize) -> usize {
        let ends = &self.event_ends[..count];
        ends.last().map_or(0, |end| *end as usize)
    }

    pub(super) fn body(&self) -> &[u8] {
        &self.body
    }

    pub(super) fn state(&self) -> State {
        match self.ending.as_ref().map(|ending| ending.end) {
            None => State::Open,
            Some(End::Close) => State::Closed,
            Some(End::Fail) => State::Failed,
        }
    }

    pub(super) fn status(&self) -> Status {
        Status {
            state: self.state(),
            cursor: self.cursor(),
            bytes: self.body.len(),
        }
    }

    fn cursor(&self) -> Cursor {
        let count = Seq::new(self.event_ends.len() as u64);
        Cursor::new(Epoch::from_random(self.settings.id), count)
    }

    pub(super) const fn idle_limit(&self) -> Duration {
        Duration::from_millis(self.settings.idle_ms)
    }

    pub(super) const fn keep_time(&self) -> Duration {
        Duration::from_millis(self.settings.keep_ms)
    }

    pub(super) fn is_expired(&self, time: Timestamp) -> bool {
        self.ending.is_some() && self.least_lifetime(time).is_zero()
    }

    /// It does not expire sooner after `time`.
    pub(super) fn least_lifetime(&self, time: Timestamp) -> Duration {
        let age_ms = |ending: &Ending| time.as_millisecond().saturating_sub(ending.unix_ms).max(0);
        let age_ms = self.ending.as_ref().map_or(0, age_ms).cast_unsigned();
        Duration::from_millis(self.settings.keep_ms.saturating_sub(age_ms))
    }

    pub(super) const fn is_proxied(&self) -> bool {
        self.is_proxied
    }

    pub(super) fn was_created_in(&self, epoch: &Epoch) -> bool {
        self.settings.epoch == epoch.as_str()
    }

    /// What it counts against `holds.finite_bytes`.
    pub(super) fn memory_bytes(&self) -> usize {
        let index_bytes = size_of_val(&self.event_ends[..]) + KEY_BYTES * self.keys.len();
        OVERHEAD_BYTES + self.body.len() + index_bytes
    }
}
