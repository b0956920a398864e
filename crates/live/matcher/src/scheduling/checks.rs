//! Decides when the sampling check reads each result.
//!
//! A result is due some time after its last whole read. Its ID chooses that time, from 50% to 90%
//! of the period, so that results which were read together are not checked together. With a period
//! of 5 minutes:
//!
//! ```text
//!   0 s   results 1, 2 and 3 are read   they are due at 224 s, 178 s and 252 s
//!  90 s   a write has 1 read whole      it is now due at 314 s
//! 178 s   result 2 is checked           it is next due at 356 s
//! ```
//!
//! Checks have a share of the database's time. If they need more, they run late, in the same order.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::routing::Id;

/// A page has many results, and its own refetches verify it. So recorded results are checked only
/// this often in all, and have no deadline.
const RECORDED_PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Checks {
    period: Duration,
    /// Seconds of checking per second.
    rate: f64,
    /// When each result is due, apart from the recorded ones.
    live: BTreeSet<(Instant, Id)>,
    recorded: BTreeSet<(Instant, Id)>,
    /// When the rate has paid for the checks so far.
    paid_at: Option<Instant>,
    /// When the next recorded result can be checked.
    recorded_from: Option<Instant>,
}

impl Checks {
    pub(crate) const fn new(period: Duration, rate: f64) -> Self {
        Self {
            period,
            rate,
            live: BTreeSet::new(),
            recorded: BTreeSet::new(),
            paid_at: None,
            recorded_from: None,
        }
    }

    /// Schedules a result whose last whole read began at `read_at`, and returns when it is due.
    pub(crate) fn insert(&mut self, id: Id, read_at: Instant, is_recorded: bool) -> Instant {
        let due = read_at + self.interval(id);
        self.insert_at(id, due, is_recorded);
        due
    }

    /// Schedules a result, or does nothing if it is already `due` then.
    pub(crate) fn insert_at(&mut self, id: Id, due: Instant, is_recorded: bool) {
        if is_recorded {
            self.recorded.insert((due, id));
        } else {
            self.live.insert((due, id));
        }
    }

    pub(crate) fn remove(&mut self, id: Id, due: Instant) {
        self.live.remove(&(due, id));
        self.recorded.remove(&(due, id));
    }

    /// When the next check can begin.
    pub(crate) fn next_at(&self) -> Option<Instant> {
        let live = self.live.first().map(|(due, _)| *due);
        let recorded = self.recorded.first().map(|(due, _)| *due);
        let recorded = recorded.and_then(|due| self.recorded_from.max(Some(due)));
        let due = live.into_iter().chain(recorded).min()?;
        self.paid_at.max(Some(due))
    }

    /// Takes the result to check, once [`next_at`](Self::next_at) has come.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Id> {
        let is_live_due = self.live.first().is_some_and(|(due, _)| *due <= now);
        let results = if is_live_due {
            &mut self.live
        } else {
            &mut self.recorded
        };
        results.pop_first().map(|(_, id)| id)
    }

    /// Counts a check that has just ended.
    pub(crate) fn charge(&mut self, duration: Duration, is_recorded: bool, now: Instant) {
        // Half a period of unused share is kept, so that one slow check does not delay the rest.
        let earliest = now.checked_sub(self.period / 2).unwrap_or(now);
        let from = self.paid_at.map_or(earliest, |time| time.max(earliest));
        self.paid_at = Some(from + duration.div_f64(self.rate));
        if is_recorded {
            self.recorded_from = Some(now + RECORDED_PAUSE);
        }
    }

    /// The time within which every waiting result was last read whole. It is at least the period.
    pub(crate) fn bound(&self, now: Instant) -> Duration {
        let overdue = self.live.range(..(now, Id::MAX));
        let ages = overdue.map(|(due, id)| now - *due + self.interval(*id));
        ages.fold(self.period, Duration::max)
    }

    /// The last tenth of the period is left for the wait and the read.
    fn interval(&self, id: Id) -> Duration {
        self.period.mul_f64(0.5 + 0.4 * phase(id))
    }
}

/// A number from 0 to 1. Multiples of the golden ratio spread evenly, however many there are.
pub(crate) fn phase(id: Id) -> f64 {
    (id as f64 * 0.618_033_988_749_895).fract()
}
