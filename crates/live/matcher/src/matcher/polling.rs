//! Reads the results whose changes are not streamed, at an interval.
//!
//! Any commit can have changed a polled result, so its position stops as soon as the head moves:
//!
//! ```text
//! 0 s   position 10   the board is read, and is valid at 10
//! 1 s   commit 11     names no changes; the board stays at 10, and waits for its poll
//! 5 s   position 14   the board is read, and the difference is sent at 14
//! 7 s   position 15   the stream is back: the board is read once more, and then follows it
//! ```
//!
//! A request that needs a later position does not wait for the poll, and neither does a change to
//! one of the result's streamed tables.
//!
//! A polled result is always read whole and with its policy. With a gate, the verdict and the rows
//! would come from two snapshots, between which a permission can have been withdrawn unseen.

use std::collections::{BTreeSet, HashMap};
use std::time::Instant;

use database::Polled;

use super::dispatch::Timer;
use super::instance::{Instance, State};
use super::publish::Version;
use super::{Matcher, get};
use crate::observer::Lag;
use crate::query::Query;
use crate::routing::Id;

/// Why a result is polled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Polling {
    /// The stream lacks one of its captured tables, or all.
    Stream,
    /// It reads a relation that can never be streamed.
    Relation,
}

#[derive(Debug, Default)]
pub(super) struct Polls {
    pub(super) tables: Polled,
    /// The polled results that are valid at the head.
    current: BTreeSet<Id>,
    /// When each is next read.
    due: HashMap<Id, Instant>,
}

impl Polls {
    pub(super) fn is_empty(&self) -> bool {
        self.due.is_empty()
    }

    pub(super) fn polling_of(&self, query: &Query) -> Option<Polling> {
        if self.tables.includes_any(query.plan.tables()) {
            Some(Polling::Stream)
        } else {
            query.is_polled.then_some(Polling::Relation)
        }
    }
}

impl Matcher {
    /// Notes that commits can lack the changes to `tables` from now on, and to no others.
    pub fn set_polled(&mut self, tables: Polled) {
        let before = std::mem::replace(&mut self.polls.tables, tables);
        if before == self.polls.tables {
            return;
        }
        let has_lost_stream = |instance: &Instance| {
            let tables = || instance.query.plan.tables();
            instance.relies_on_stream()
                && !before.includes_any(tables())
                && self.polls.tables.includes_any(tables())
        };
        let mut instances = self.instances.values();
        if instances.any(|instance| has_lost_stream(instance)) {
            let stream = self.stream.take();
            self.stop();
            if let Some(stream) = stream {
                self.start(&stream.database, stream.is_clustered, self.position());
            }
        }
        self.index.hot_rows.clear();
        // The windows of recordings must not reach back into the time without changes.
        self.commit_log.uncover(&before);
        if before == Polled::All {
            // The empty commits have hidden which transactions are not visible yet.
            self.commit_log.visible.seq = 0;
        }
        for id in BTreeSet::from_iter(self.instances.keys().copied()) {
            let instance = &self.instances[&id];
            let polling = self.polls.polling_of(&instance.query);
            if polling.is_some() {
                self.set_lag(id, Some(Lag::Polled));
            }
            if self.instances[&id].polling != polling {
                self.mark_stale(id);
                self.end_hold(id);
            }
        }
    }

    /// Queues a result that waits for its next poll. The budget still applies.
    pub fn advance_poll(&mut self, id: Id) {
        let instance = self.instances.get(&id);
        if instance.is_some_and(|instance| instance.state == State::Polled) {
            self.poll_now(id);
        }
    }

    /// Stops the positions of the polled results, before the head moves.
    pub(super) fn stop_polled(&mut self) {
        while let Some(id) = self.polls.current.pop_first() {
            if self.instances[&id].state == State::Idle {
                self.instances[&id].output.mark_stale();
                self.wait_for_poll(id);
            }
        }
    }

    /// Decides whether the read that is about to begin is a poll.
    pub(super) fn prepare_read(&mut self, id: Id) {
        self.cancel_poll(id);
        let instance = get(&mut self.instances, id);
        let polling = self.polls.polling_of(&instance.query);
        // Its read set may have missed changes.
        if std::mem::replace(&mut instance.polling, polling).is_some() || polling.is_some() {
            instance.unregister(&mut self.index);
        }
    }

    /// Schedules the next read of a polled result, which has just been read as `version`.
    pub(super) fn finish_poll(&mut self, id: Id, version: Version, now: Instant) {
        let instance = &self.instances[&id];
        let query = &instance.query;
        let has_own_interval = instance.polling == Some(Polling::Relation) && !query.is_recorded();
        let own_interval = query.refresh.filter(|_| has_own_interval);
        let due = now + own_interval.unwrap_or(self.limits.database.poll_interval);
        self.polls.due.insert(id, due);
        self.timers.insert((due, id, Timer::Poll));
        self.has_work = true;
        if instance.polling != self.polls.polling_of(query) || self.awaited.contains_key(&id) {
            self.mark_stale(id);
        } else if version.is_stale {
            self.wait_for_poll(id);
        } else if !query.is_recorded() {
            self.polls.current.insert(id);
        }
    }

    pub(super) fn cancel_poll(&mut self, id: Id) {
        if let Some(due) = self.polls.due.remove(&id) {
            self.timers.remove(&(due, id, Timer::Poll));
            self.polls.current.remove(&id);
        }
    }

    /// Ends the wait of a result in [`State::Polled`].
    pub(super) fn poll_now(&mut self, id: Id) {
        if self.instances[&id].is_saved() {
            self.stale.insert(id, self.position().saturating_sub(1));
        }
        self.enqueue(id);
    }

    /// Its next patch is at the head or later, so it does not hold back the watermark.
    fn wait_for_poll(&mut self, id: Id) {
        get(&mut self.instances, id).state = State::Polled;
        self.stale.insert(id, 0);
    }
}
