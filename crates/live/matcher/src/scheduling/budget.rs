//! Shares a budget of database time fairly among statements.
//!
//! Each read adds its duration to the *debt* of its statement, and the budget pays all debts at the
//! same pace. A statement is read while its debt is within its share of one second's budget. With
//! 0.5 s per second:
//!
//! ```text
//! 0.00 s   `report` is read for 1 s      it owes 1 s, so its other results are held
//! 0.10 s   `board` is read for 1 ms      it owes 1 ms, which is paid 4 ms later
//! 1.00 s   `report` owes 0.5 s           its result that has waited longest is released
//! ```
//!
//! So a statement that needs less than an equal share is not delayed, and the others divide what
//! it leaves.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::routing::Id;

/// How much of the budget can be spent ahead of time.
const BURST: Duration = Duration::from_secs(1);

/// A read is charged when it ends, so the budget that nobody has used meanwhile is kept this long.
const UNUSED_MAX: Duration = Duration::from_secs(10);

/// Released results that find their statement in debt are held again. These bound that work.
const RELEASE_INTERVAL: Duration = Duration::from_millis(20);
const RELEASED_MAX: usize = 256;

/// Orders the held results by when they were first held.
type Ticket = u64;

#[derive(Debug)]
pub(crate) struct Budget {
    /// Seconds of reading per second.
    rate: f64,
    /// What a statement that was always in debt would have been paid.
    paid: Duration,
    updated_at: Option<Instant>,
    unused: Duration,
    /// For each statement in debt, the value of `paid` at which that ends.
    settled_at: HashMap<Arc<str>, Duration>,
    /// The same, in that order.
    debtors: BTreeSet<(Duration, Arc<str>)>,
    held: BTreeMap<Arc<str>, BTreeSet<(Ticket, Id)>>,
    tickets: HashMap<Id, Ticket>,
    last_ticket: Ticket,
    released_at: Option<Instant>,
}

impl Budget {
    pub(crate) fn new(rate: f64) -> Self {
        Self {
            rate,
            paid: Duration::ZERO,
            updated_at: None,
            unused: Duration::ZERO,
            settled_at: HashMap::new(),
            debtors: BTreeSet::new(),
            held: BTreeMap::new(),
            tickets: HashMap::new(),
            last_ticket: 0,
            released_at: None,
        }
    }

    /// True if the result `id` can be read now. Otherwise it is held, until it is
    /// [released](Self::release) and can ask again.
    pub(crate) fn admit(&mut self, statement: &str, id: Id, now: Instant) -> bool {
        self.pay(now);
        let ticket = self.tickets.remove(&id).unwrap_or(self.last_ticket + 1);
        let oldest = self.held.get(statement).and_then(BTreeSet::first);
        let is_next = oldest.is_none_or(|(oldest, _)| ticket < *oldest);
        if is_next && self.excess(statement).is_zero() {
            return true;
        }
        self.last_ticket = self.last_ticket.max(ticket);
        self.tickets.insert(id, ticket);
        let held = self.held.entry(statement.into()).or_default();
        held.insert((ticket, id));
        false
    }

    /// True if `statement` is within its share. Unlike [`admit`](Self::admit), it holds nothing.
    pub(crate) fn has_room(&mut self, statement: &str, now: Instant) -> bool {
        self.pay(now);
        self.excess(statement).is_zero()
    }

    /// Counts a read that has just ended.
    pub(crate) fn charge(&mut self, statement: &str, duration: Duration, now: Instant) {
        self.pay(now);
        let prepaid = self.unused.min(duration.mul_f64(self.rate.min(1.0)));
        self.unused -= prepaid;
        let known = self.settled_at.remove_entry(statement);
        let (statement, before) = known.unwrap_or_else(|| (statement.into(), self.paid));
        self.debtors.remove(&(before, statement.clone()));
        let settled_at = before + duration - prepaid;
        self.debtors.insert((settled_at, statement.clone()));
        self.settled_at.insert(statement, settled_at);
    }

    /// Takes the held results that should ask again.
    pub(crate) fn release(&mut self, now: Instant) -> Vec<Id> {
        let is_recent = |released_at| now < released_at + RELEASE_INTERVAL;
        if self.held.is_empty() || self.released_at.is_some_and(is_recent) {
            return Vec::new();
        }
        self.pay(now);
        self.released_at = Some(now);
        let mut released = Vec::new();
        let mut held = std::mem::take(&mut self.held);
        held.retain(|statement, results| {
            if self.excess(statement).is_zero() {
                let oldest = std::iter::from_fn(|| results.pop_first());
                let waiting = oldest.filter(|(ticket, id)| self.tickets.get(id) == Some(ticket));
                released.extend(waiting.take(RELEASED_MAX).map(|(_, id)| id));
            }
            !results.is_empty()
        });
        self.held = held;
        released
    }

    /// When [`release`](Self::release) may next return something.
    pub(crate) fn next_release(&self) -> Option<Instant> {
        let excesses = self.held.keys().map(|statement| self.excess(statement));
        // The pace rises whenever another debt ends.
        let least_debt = self.debtors.first().map(|(end, _)| *end - self.paid);
        let amount = excesses.min()?.min(least_debt.unwrap_or_default());
        let wait = amount.mul_f64(self.debtors.len() as f64 / self.rate);
        Some(self.updated_at? + wait.max(RELEASE_INTERVAL))
    }

    /// Stops holding a result.
    pub(crate) fn forget(&mut self, id: Id) {
        self.tickets.remove(&id);
    }

    /// The part of a statement's debt that must be paid before its next read.
    fn excess(&self, statement: &str) -> Duration {
        let Some(settled_at) = self.settled_at.get(statement) else {
            return Duration::ZERO;
        };
        let share = BURST.mul_f64(self.rate / self.debtors.len() as f64);
        (*settled_at - self.paid).saturating_sub(share)
    }

    /// Divides the budget for the time up to `now` among the debtors.
    fn pay(&mut self, now: Instant) {
        let since = self.updated_at.unwrap_or(now);
        self.updated_at = Some(now.max(since));
        let mut available = now.saturating_duration_since(since).mul_f64(self.rate);
        while let Some(&(settled_at, _)) = self.debtors.first() {
            let count = self.debtors.len() as u32;
            let needed = (settled_at - self.paid) * count;
            if needed > available {
                self.paid += available / count;
                return;
            }
            available -= needed;
            self.paid = settled_at;
            if let Some((_, statement)) = self.debtors.pop_first() {
                self.settled_at.remove(&statement);
            }
        }
        self.unused = UNUSED_MAX.mul_f64(self.rate).min(self.unused + available);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECONDS: u32 = 200;

    /// Runs statements whose three results are always stale, and a cheap one ten times a second.
    /// Returns how often each result was read.
    fn count_reads(rate: f64, costs: &[Duration]) -> Vec<u32> {
        let start = Instant::now();
        let mut budget = Budget::new(rate);
        let statement = |id: Id| (id as usize / 3).to_string();
        let mut counts = vec![0; 3 * costs.len()];
        let mut stale = Vec::from_iter(0..counts.len() as Id);
        let mut running: Option<(Instant, Id)> = None;
        for millis in 0..1_000 * SECONDS {
            let now = start + Duration::from_millis(millis.into());
            if let Some((_, id)) = running.take_if(|(end, _)| *end <= now) {
                budget.charge(&statement(id), costs[id as usize / 3], now);
                counts[id as usize] += 1;
                stale.push(id);
            }
            stale.extend(budget.release(now));
            while running.is_none() && !stale.is_empty() {
                let id = stale.remove(0);
                let is_admitted = budget.admit(&statement(id), id, now);
                running = is_admitted.then(|| (now + costs[id as usize / 3], id));
            }
            if millis % 100 == 0 {
                assert!(budget.admit("cheap", Id::MAX, now), "at {millis} ms");
                budget.charge("cheap", Duration::from_micros(100), now);
            }
        }
        counts
    }

    #[test]
    fn costly_statements_share_the_budget_and_a_cheap_one_is_never_held() {
        for rate in [0.1, 0.5] {
            for millis in [&[2_000][..], &[30], &[30, 200, 500]] {
                let costs = Vec::from_iter(millis.iter().copied().map(Duration::from_millis));
                let counts = count_reads(rate, &costs);
                let share = rate * f64::from(SECONDS) / costs.len() as f64;
                for (counts, cost) in counts.chunks(3).zip(&costs) {
                    let spent = (*cost * counts.iter().sum()).as_secs_f64();
                    assert!(
                        (spent / share - 1.0).abs() <= 0.1,
                        "{rate} {costs:?} {counts:?}"
                    );
                    let [least, most] = [counts.iter().min(), counts.iter().max()];
                    assert!(2 * least.unwrap() >= *most.unwrap(), "{counts:?}");
                }
            }
        }
    }
}
