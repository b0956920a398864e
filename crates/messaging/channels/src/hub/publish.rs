//! Routes a publication through the log, to all nodes, or straight into the feed.

use std::sync::PoisonError;

use idempotency::ScopedKey;
use jiff::Timestamp;
use source::{BoxFuture, Code, Decision, Fault};
use wire::{Cursor, Seq};

use super::Hub;
use super::log::Log;
use crate::event::{Content, NewEvent};
use crate::format::{Entry, EventJson};
use crate::keys::Key;
use crate::limits::BATCH_EVENTS_MAX;

/// A larger event goes through the log, which can split it. A NATS message has 1 MiB by default.
const BROADCAST_BYTES_MAX: usize = 512 << 10;

/// The result of a publication.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// For each event, its position if its channel has a history.
    pub cursors: Vec<Option<Cursor>>,
    /// True if an earlier publication had the same idempotency key.
    pub is_repeated: bool,
}

impl Hub {
    /// Publishes `events` in order, unless they were recently published with the same `key`.
    /// Events with history, and the key, are durable when this resolves. Dropping the future does
    /// not cancel it, unless it reuses a key that has expired.
    pub fn publish_all(
        &self,
        events: Vec<NewEvent>,
        key: Option<&str>,
    ) -> BoxFuture<Result<Receipt, Fault>> {
        let (hub, started) = (self.clone(), self.route(events, key));
        Box::pin(async move {
            let receipt = started?.await?;
            match receipt.is_repeated {
                true => hub.counters().repeated.add(1),
                false => hub.counters().published.add(receipt.cursors.len() as u64),
            }
            Ok(receipt)
        })
    }

    /// Like [`publish_all`](Self::publish_all), with the key that a caller has sent.
    pub fn publish_for_caller(
        &self,
        events: Vec<NewEvent>,
        key: Option<&ScopedKey>,
    ) -> BoxFuture<Result<Receipt, Fault>> {
        let key = key.map(|key| {
            let former = key.former_digest().map(|digest| digest.to_string());
            former
                .filter(|former| self.has_published(&events, former))
                .unwrap_or_else(|| key.digest().to_string())
        });
        self.publish_all(events, key.as_deref())
    }

    /// True if this node knows of a recent publication of `events` with `key`.
    fn has_published(&self, events: &[NewEvent], key: &str) -> bool {
        let key = Key::new(key, events);
        let keys = self.shared.local_keys.lock();
        let local = keys.unwrap_or_else(PoisonError::into_inner).first_use(&key);
        matches!(local, Ok(Some(_))) || matches!(self.first_use(Some(&key)), Ok(Some(_)))
    }

    /// Call this before publishing `events` for a backend. It records the database position that
    /// they follow, so that no node has to ask for it. It returns at once unless one of their
    /// policies queries the database. Cancel-safe.
    pub async fn sync_policies(&self, events: &mut [NewEvent]) {
        events.iter_mut().for_each(NewEvent::follow_all_commits);
        if let Some(queries) = self.policy_queries()
            && events.iter().any(|event| event.follows.is_some())
            && let Some(position) = queries.sync().await
        {
            for follows in events.iter_mut().filter_map(|event| event.follows.as_mut()) {
                *follows = position;
            }
        }
    }

    /// Keeps `events` from subscribers whose removal they follow. Call it before they enter the
    /// feed.
    pub(super) fn require_policies<'a>(&self, events: impl IntoIterator<Item = &'a NewEvent>) {
        if let Some(position) = events.into_iter().filter_map(|event| event.follows).max()
            && let Some(queries) = self.policy_queries()
        {
            queries.require(position);
        }
    }

    /// Puts an event that is not in the log into this node's feed.
    pub(crate) fn publish_unlogged(&self, event: NewEvent) -> Cursor {
        self.require_policies([&event]);
        if self.is_clustered() && event.topic.needs_log() {
            self.record_unlogged(&event.topic);
        }
        let content = Content::Message(event.message);
        let (cursor, evicted) = self
            .timeline()
            .publish_as(&event.topic, content, event.sender);
        self.counters().history_evicted.add(evicted);
        cursor
    }

    /// True if `event` goes straight into the feed, unless it has an idempotency key.
    pub(super) fn is_local(&self, event: &NewEvent) -> bool {
        !self.is_clustered() && (self.shared.log.is_none() || !has_history(event))
    }

    fn route(&self, events: Vec<NewEvent>, key: Option<&str>) -> Decision<Receipt> {
        if events.len() > BATCH_EVENTS_MAX {
            let detail = format!("at most {BATCH_EVENTS_MAX} events can be published together");
            return Err(Fault::detailed(Code::TooLarge, detail));
        }
        self.check_available()
            .map_err(|outage| self.write_fault(outage))?;
        let key = key.map(|key| Key::new(key, &events));
        // The log keeps a key across a restart.
        let is_local = key.is_none() && events.iter().all(|event| self.is_local(event));
        let Some(log) = self.shared.log.as_ref().filter(|_| !is_local) else {
            return source::ready(self.publish_local(events, key.as_ref())?);
        };
        // A broadcast can be lost unnoticed, and cannot be deduplicated.
        let is_large = |event: &NewEvent| event.message.data.as_str().len() > BROADCAST_BYTES_MAX;
        let needs_log =
            key.is_some() || events.iter().any(|it| it.topic.needs_log() || is_large(it));
        let Some(cluster) = self.cluster().filter(|_| !needs_log) else {
            return self.publish_logged(log, events, key);
        };
        let unlogged = Receipt {
            cursors: vec![None; events.len()],
            is_repeated: false,
        };
        let (echo, hub) = (cluster.publish(self, events)?, self.clone());
        Ok(Box::pin(async move {
            match echo.await {
                Ok(replies) if !replies.is_empty() => Ok(unlogged),
                _ => Err(hub.unavailable()),
            }
        }))
    }

    fn publish_local(&self, events: Vec<NewEvent>, key: Option<&Key>) -> Result<Receipt, Fault> {
        let resumable: Vec<bool> = events.iter().map(has_history).collect();
        self.require_policies(&events);
        let publish = |events| {
            let (first, evicted) = self.timeline().publish_consecutive(events);
            self.counters().history_evicted.add(evicted);
            first
        };
        let Some(key) = key else {
            return Ok(receipt(&publish(events), &resumable, false));
        };
        let keys = self.shared.local_keys.lock();
        let mut keys = keys.unwrap_or_else(PoisonError::into_inner);
        let time = time_of(&events);
        keys.expire(time);
        let (first, is_repeated) = match keys.first_use(key)? {
            Some(seq) => (Cursor::new(self.head().epoch, seq), true),
            None => (publish(events), false),
        };
        keys.insert(key, first.seq, time);
        Ok(receipt(&first, &resumable, is_repeated))
    }

    /// Only the broker's clock can tell whether a known key has expired, so an empty entry is
    /// stored first. It has no events, which a node that lacks the key would deliver.
    fn publish_repeat(&self, log: &Log, events: Vec<NewEvent>, key: Key) -> Decision<Receipt> {
        let empty = Entry::Publish {
            events: Vec::new(),
            key: None,
        };
        let (stored, hub) = (self.append(log, 0, &empty), self.clone());
        Ok(Box::pin(async move {
            let epoch = stored.await.map_err(|it| hub.fault(&it))?.cursor.epoch;
            if let Some(seq) = hub.first_use(Some(&key))? {
                let resumable: Vec<bool> = events.iter().map(has_history).collect();
                return Ok(receipt(&Cursor::new(epoch, seq), &resumable, true));
            }
            let log = hub.shared.log.as_ref().ok_or(Code::Internal)?;
            let published = hub.publish_logged(log, events, Some(key))?;
            published.await
        }))
    }

    fn publish_logged(
        &self,
        log: &Log,
        events: Vec<NewEvent>,
        mut key: Option<Key>,
    ) -> Decision<Receipt> {
        if let Some(key) = &mut key {
            let keys = log.keys();
            key.known_from = keys.known_from;
            key.known_to = Some(keys.known_to);
            if !matches!(keys.first_use(key), Ok(None)) {
                drop(keys);
                return self.publish_repeat(log, events, key.clone());
            }
        }
        let resumable: Vec<bool> = events.iter().map(has_history).collect();
        let entry = Entry::Publish {
            events: events.into_iter().map(EventJson::new).collect(),
            key: key.clone(),
        };
        let (stored, hub) = (self.append(log, 0, &entry), self.clone());
        Ok(Box::pin(async move {
            let own = stored.await.map_err(|it| hub.fault(&it))?.cursor;
            let first = hub.first_use(key.as_ref())?;
            let seq = first.map_or(own.seq, |it| it.min(own.seq));
            let is_repeated = seq != own.seq;
            Ok(receipt(
                &Cursor::new(own.epoch, seq),
                &resumable,
                is_repeated,
            ))
        }))
    }

    pub(super) fn first_use(&self, key: Option<&Key>) -> Result<Option<Seq>, Fault> {
        let logged = self.shared.log.as_ref().zip(key);
        logged.map_or(Ok(None), |(log, key)| log.keys().first_use(key))
    }
}

fn time_of(events: &[NewEvent]) -> Timestamp {
    let at_ms = events.first().map_or(0, |event| event.message.at_ms);
    Timestamp::from_millisecond(at_ms.cast_signed()).unwrap_or_default()
}

fn has_history(event: &NewEvent) -> bool {
    event.topic.declaration().history().is_some()
}

/// The receipt for events at consecutive positions.
fn receipt(first: &Cursor, resumable: &[bool], is_repeated: bool) -> Receipt {
    let cursor = |seq| Cursor::new(first.epoch.clone(), Seq::new(seq));
    let cursors = (first.seq.get()..).zip(resumable);
    Receipt {
        cursors: cursors.map(|(seq, it)| it.then(|| cursor(seq))).collect(),
        is_repeated,
    }
}
