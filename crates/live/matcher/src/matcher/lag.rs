//! Holds results back for the budget, and knows which results lag.

use std::time::{Duration, Instant};

use super::instance::{Instance, State};
use super::{Matcher, get};
use crate::observer::{Event, Lag};
use crate::query::Query;
use crate::routing::Id;
use crate::scheduling::Read;

/// The seconds of polling per second, unless the configuration has a budget.
pub(super) const POLL_BUDGET: f64 = 0.25;

/// A result is behind once this many sweeps have found it waiting for one read.
const BEHIND_SWEEPS: u8 = 2;

impl Matcher {
    /// Has a result read until it includes every commit up to `seq`, because a request waits for
    /// that. Neither the interval of polls nor the budget delays it.
    pub fn hurry(&mut self, id: Id, seq: u64) {
        for id in self.gates.shared(id).into_iter().chain([id]) {
            let Some(instance) = self.instances.get(&id) else {
                continue;
            };
            if !self.stale.contains_key(&id) || instance.output.has_reached(seq) {
                continue;
            }
            let awaited = self.awaited.entry(id).or_default();
            *awaited = seq.max(*awaited);
            self.advance_poll(id);
            self.end_hold(id);
        }
    }

    /// True if the budget applies to the next read of a result.
    ///
    /// It does not to a first read, or one for a request. Those cannot be delayed, and if they were
    /// charged, enough of them would keep the results that are already open from ever being read.
    pub(super) fn is_budgeted(&self, id: Id) -> bool {
        let instance = &self.instances[&id];
        (self.limits.read_budget.is_some() || self.polls.polling_of(&instance.query).is_some())
            && !instance.is_new
            && !self.awaited.contains_key(&id)
            && self.checked != Some(id)
    }

    /// Returns true if the result must wait for the budget, which then holds it.
    pub(super) fn hold_for_budget(&mut self, id: Id, now: Instant) -> bool {
        let instance = get(&mut self.instances, id);
        if self.budget.admit(account(&instance.query), id, now) {
            return false;
        }
        instance.state = State::Slowed;
        instance.was_slowed = true;
        self.set_lag(id, Some(Lag::Slowed));
        true
    }

    /// Queues a result at once, if the budget holds it.
    pub(super) fn end_hold(&mut self, id: Id) {
        if self.instances[&id].state == State::Slowed {
            self.budget.forget(id);
            self.enqueue(id);
        }
    }

    /// Queues the results that the budget no longer holds.
    pub(super) fn release_slowed(&mut self, now: Instant) {
        for id in self.budget.release(now) {
            if self.instances[&id].state == State::Slowed {
                self.enqueue(id);
            }
        }
    }

    /// Counts a read against the budget, whether or not it has succeeded.
    pub(super) fn charge(&mut self, read: &Read, duration: Duration, now: Instant) {
        if read.is_budgeted {
            self.budget.charge(account(&read.query), duration, now);
        }
    }

    /// Finds the results that have fallen behind, or have caught up, since the last sweep.
    pub(super) fn sweep_lags(&mut self) {
        let mut ids = std::mem::take(&mut self.lagging);
        ids.extend(self.stale.keys());
        for id in &ids {
            let Some(instance) = self.instances.get_mut(id) else {
                continue;
            };
            let is_waiting = self.stale.contains_key(id) && instance.state != State::Parked;
            instance.waited_sweeps = if is_waiting && !instance.is_new {
                instance.waited_sweeps.saturating_add(1)
            } else {
                0
            };
            let is_slowed = instance.state == State::Slowed;
            let lag = if std::mem::replace(&mut instance.was_slowed, is_slowed) {
                Some(Lag::Slowed)
            } else if instance.polling.is_some() || self.polls.polling_of(&instance.query).is_some()
            {
                Some(Lag::Polled)
            } else {
                (instance.waited_sweeps >= BEHIND_SWEEPS).then_some(Lag::Behind)
            };
            instance.set_lag(lag);
            if lag.is_some() || instance.waited_sweeps > 0 {
                self.lagging.insert(*id);
            }
        }
    }

    pub(super) fn set_lag(&mut self, id: Id, lag: Option<Lag>) {
        self.lagging.insert(id);
        get(&mut self.instances, id).set_lag(lag);
    }
}

impl Instance {
    /// Notes that it is about to receive the rows of a read.
    pub(super) fn update_lag_after_read(&mut self) {
        self.waited_sweeps = 0;
        // Only a sweep ends this one, or each read would.
        if self.lag != Some(Lag::Slowed) {
            self.set_lag(self.polling.map(|_| Lag::Polled));
        }
    }

    pub(super) fn set_lag(&mut self, lag: Option<Lag>) {
        let from = std::mem::replace(&mut self.lag, lag);
        if from != lag {
            self.output.set_lagging(lag.is_some());
            self.output.observer.observe(Event::LagChanged {
                query: &self.query,
                from,
                to: lag,
            });
        }
    }
}

/// Whose share of the budget its reads take. The statements of recordings share a lane.
fn account(query: &Query) -> &str {
    if query.is_recorded() {
        &query.name
    } else {
        &query.lane
    }
}
