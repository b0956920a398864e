//! The rules of one finite stream.

use std::collections::HashSet;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use source::{Code, Fault};
use wire::{Cursor, Epoch, Seq};

use super::entry::{End, Key, Part, Proxy, Publication, Reconnect, Settings};
use super::events::Events;
use crate::item::{Meta, has_all};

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
    /// The size of its events, without the IDs that some readers receive.
    pub bytes: usize,
}

/// The cursor of each part of a publication, or `None` for a repeat.
pub(super) type Receipt = Vec<Option<Cursor>>;

/// All that is stored of a stream. The order of the fields is part of the log's format.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Stream {
    pub(super) settings: Settings,
    pub(super) producer: Option<Key>,
    /// True if the proxy is the producer.
    pub(super) is_proxied: bool,
    pub(super) reconnect: Option<(Reconnect, u64)>,
    pub(super) events: Events,
    /// The IDs and idempotency keys so far. An ended stream needs none.
    pub(super) keys: HashSet<Key>,
    pub(super) ending: Option<Ending>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Ending {
    end: End,
    unix_ms: i64,
    /// The digest of the publication that ended the stream.
    publication: Key,
}

impl Stream {
    pub(super) fn new(settings: Settings, proxy: Option<Proxy>) -> Self {
        Self {
            settings,
            producer: proxy.as_ref().map(|proxy| proxy.producer),
            is_proxied: proxy.is_some(),
            reconnect: proxy.and_then(|proxy| proxy.reconnect),
            events: Events::default(),
            keys: HashSet::new(),
            ending: None,
        }
    }

    /// Gives a stream that exists to the proxy, if nothing was published to it. Fails with
    /// `stream-closed` if it was only cancelled, which can add one event.
    pub(super) fn claim(&mut self, proxy: Proxy, idle_ms: u64) -> Result<(), Fault> {
        let code = match (self.producer, self.state(), self.events.count()) {
            (None, State::Open, 0) => {
                self.producer = Some(proxy.producer);
                self.is_proxied = true;
                self.reconnect = proxy.reconnect;
                self.settings.idle_ms = idle_ms;
                return Ok(());
            }
            (None, State::Closed, 0 | 1) => Code::StreamClosed,
            _ => Code::StreamTaken,
        };
        Err(Fault::new(code).member("state", self.state().as_str()))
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
            self.events.shrink_to_fit();
        }
        Ok(receipt)
    }

    /// True if `publication` has had its effect. Fails if it can have none.
    fn is_repeat(&self, publication: &Publication) -> Result<bool, Fault> {
        let intended = publication.stream.as_ref();
        if intended.is_some_and(|epoch| epoch != self.epoch().as_str()) {
            let detail = "that stream has expired, and a later one has its name";
            return Err(Fault::detailed(Code::NotFinite, detail));
        }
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
        let has_events = publication.blocks().next().is_some();
        let is_same_end = publication.end() == Some(ending.end);
        if is_same_end && (!has_events || publication.digest() == ending.publication) {
            return Ok(true);
        }
        let state = self.state().as_str();
        let detail = format!("its state is `{state}`");
        Err(Fault::detailed(Code::StreamClosed, detail).member("state", state))
    }

    fn append(&mut self, publication: &Publication) -> Result<Receipt, Fault> {
        let parts = &publication.parts;
        let is_new = |part: &Part| part.id.is_none_or(|id| self.keys.insert(id));
        let are_new = Vec::from_iter(parts.iter().map(is_new));
        let new = || parts.iter().zip(&are_new).filter(|(_, is_new)| **is_new);
        let blocks = new().filter_map(|(part, _)| part.block.as_ref());
        let added_bytes: usize = blocks.map(String::len).sum();
        let (bytes, limit) = (self.events.bytes().len(), self.settings.bytes_max);
        if (bytes + added_bytes) as u64 > limit {
            for id in new().filter_map(|(part, _)| part.id) {
                self.keys.remove(&id);
            }
            let detail = format!(
                "a finite stream holds at most {limit} bytes (`holds.finite_stream_bytes`), and \
                 this one has {bytes}"
            );
            return Err(Fault::detailed(Code::TooLarge, detail));
        }
        self.keys
            .extend(publication.key.filter(|_| added_bytes > 0));
        let epoch = self.epoch();
        let mut receipt = Vec::with_capacity(parts.len());
        for (part, is_new) in parts.iter().zip(are_new) {
            if let Some(block) = part.block.as_ref().filter(|_| is_new) {
                self.events.push(block);
            }
            let cursor = || Cursor::new(epoch.clone(), Seq::new(self.events.count() as u64));
            receipt.push((is_new || part.end.is_some()).then(cursor));
        }
        Ok(receipt)
    }

    /// Remembers an idempotency key. Returns false if it was used before.
    pub(super) fn use_key(&mut self, key: Key) -> bool {
        self.keys.insert(key)
    }

    /// The first reader's next request goes to the backend, if it has all of `labels`.
    pub(super) fn forbid_reconnect(&mut self, labels: &Meta) {
        if let Some((reconnect, _)) = &mut self.reconnect
            && has_all(&reconnect.labels, labels)
        {
            reconnect.request = None;
        }
    }

    /// Starts the IDs of its events.
    pub(super) fn epoch(&self) -> Epoch {
        Epoch::from_random(self.settings.id)
    }

    /// Starts the IDs that only its first reader receives, and that let it reconnect.
    pub(super) fn secret_epoch(&self) -> Option<Epoch> {
        let (_, secret) = self.reconnect.as_ref()?;
        Epoch::new(&format!("{}.{secret}", self.epoch())).ok()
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
            cursor: Cursor::new(self.epoch(), Seq::new(self.events.count() as u64)),
            bytes: self.events.bytes().len(),
        }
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

    pub(super) fn was_created_in(&self, epoch: &Epoch) -> bool {
        self.settings.epoch == epoch.as_str()
    }

    /// What it counts against `holds.finite_bytes`.
    pub(super) fn memory_bytes(&self) -> usize {
        OVERHEAD_BYTES + self.events.memory_bytes() + KEY_BYTES * self.keys.len()
    }
}
