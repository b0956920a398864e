//! Spaces signals so that their refetches stay within a budget, fairly among routes.
//!
//! The budget is 1 s per second. A write changes 1,000 boards, which take 100 ms each, and then
//! another changes an inbox, which takes 20 ms:
//!
//! ```text
//! 0.0 s   boards 1 to 11      an idle budget allows a burst of one second's worth
//! 0.1 s   the inbox           its route has had less of the application's time
//! 0.12 s  board 12, and then one every 100 ms
//! ```
//!
//! A refetch that takes seconds is paid for over many turns, so that other routes can pass.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How far refetches can run ahead of the budget.
const BURST: Duration = Duration::from_secs(1);

/// How much of the budget's time one turn can use.
const TURN_MAX: Duration = Duration::from_millis(100);

/// No refetch delays its route for longer, whatever its request or a peer has reported.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// Whose turns a refetch takes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    Named(Arc<str>),
    /// What the ID of an unknown recording claims. Anyone can make those up, so together they get
    /// the time of one route.
    Claimed(u8),
}

#[derive(Debug)]
pub(super) struct Pacer<T> {
    queues: BTreeMap<Route, Queue<T>>,
    /// When the budget has paid for all refetches so far.
    paid_at: Instant,
    /// The least time that a waiting route has had. One that begins to wait starts there.
    served_min: Duration,
}

#[derive(Debug)]
struct Queue<T> {
    /// Each item, after when it was queued and what it costs.
    waiting: VecDeque<(Instant, Duration, T)>,
    served: Duration,
    /// The cost of its last item that further turns must pay.
    debt: Duration,
}

impl<T> Queue<T> {
    fn needs_turn(&self) -> bool {
        !self.waiting.is_empty() || !self.debt.is_zero()
    }
}

/// One use of the budget.
#[derive(Debug)]
pub(super) struct Turn<T> {
    /// The item that is due, and how long it has waited. `None` if it only pays a debt.
    pub(super) due: Option<(T, Duration)>,
    pub(super) cost: Duration,
}

impl<T> Pacer<T> {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            queues: BTreeMap::new(),
            paid_at: now,
            served_min: Duration::ZERO,
        }
    }

    pub(super) fn push(&mut self, route: Route, cost: Duration, item: T, now: Instant) {
        let queue = self.queues.entry(route).or_insert_with(|| Queue {
            waiting: VecDeque::new(),
            served: Duration::ZERO,
            debt: Duration::ZERO,
        });
        queue.served = queue.served.max(self.served_min);
        queue.waiting.push_back((now, cost, item));
    }

    /// Takes the next turn, if the budget allows one. An item costs nothing unless it `is_wanted`.
    pub(super) fn pop(
        &mut self,
        budget: f64,
        now: Instant,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Option<Turn<T>> {
        let cost_of = |time: Duration| {
            let cost = Duration::try_from_secs_f64(time.as_secs_f64() * budget);
            cost.unwrap_or(Duration::MAX)
        };
        while self.paid_at <= now + BURST {
            let queues = self.queues.iter_mut();
            let mut waiting = Vec::from_iter(queues.filter(|(_, queue)| queue.needs_turn()));
            let is_claimed = |route: &Route| matches!(route, Route::Claimed(_));
            let claimed = waiting.iter().filter(|(route, _)| is_claimed(route));
            let claimed_count = claimed.count() as u32;
            let (route, queue) = waiting.iter_mut().min_by_key(|(_, queue)| queue.served)?;
            let mut due = None;
            if queue.debt.is_zero() {
                let (queued_at, cost, item) = queue.waiting.pop_front()?;
                if !is_wanted(&item) {
                    continue;
                }
                queue.debt = cost.min(cost_of(DELAY_MAX));
                due = Some((item, now - queued_at));
            }
            let cost = queue
                .debt
                .min(cost_of(TURN_MAX).max(Duration::from_nanos(1)));
            queue.debt -= cost;
            self.served_min = queue.served;
            queue.served += cost * if is_claimed(route) { claimed_count } else { 1 };
            self.charge(cost, budget, now);
            return Some(Turn { due, cost });
        }
        None
    }

    /// Uses `cost` of the budget.
    pub(super) fn charge(&mut self, cost: Duration, budget: f64, now: Instant) {
        let delay = Duration::try_from_secs_f64(cost.as_secs_f64() / budget);
        let paid_at = self.paid_at.max(now) + delay.unwrap_or(DELAY_MAX).min(DELAY_MAX);
        self.paid_at = paid_at.min(now + BURST + DELAY_MAX);
    }

    /// When [`pop`](Self::pop) can next take a turn.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let is_needed = self.queues.values().any(Queue::needs_turn);
        is_needed.then(|| self.paid_at.checked_sub(BURST).unwrap_or(self.paid_at))
    }

    /// Drops the items that are no longer wanted. Returns the number of the others, and how long
    /// the oldest has waited.
    pub(super) fn sweep(
        &mut self,
        now: Instant,
        is_wanted: impl Fn(&T) -> bool,
    ) -> (usize, Duration) {
        for queue in self.queues.values_mut() {
            queue.waiting.retain(|(.., item)| is_wanted(item));
        }
        if self.next_due().is_none() {
            self.queues.clear();
        }
        self.queues
            .retain(|_, queue| queue.needs_turn() || queue.served > self.served_min);
        let count = self.queues.values().map(|queue| queue.waiting.len()).sum();
        let oldest = self
            .queues
            .values()
            .filter_map(|queue| queue.waiting.front());
        let waits = oldest.map(|(queued_at, ..)| now - *queued_at);
        (count, waits.max().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// Returns each item, after the milliseconds at which it was due.
    fn drain(pacer: &mut Pacer<&'static str>, began: Instant) -> Vec<(u128, &'static str)> {
        let mut released = Vec::new();
        while let Some(due_at) = pacer.next_due() {
            let now = due_at.max(began);
            let turn = pacer.pop(1.0, now, |item| *item != "closed");
            let due = turn.and_then(|turn| turn.due);
            released.extend(due.map(|(item, _)| ((now - began).as_millis(), item)));
        }
        released
    }

    #[test]
    fn a_costly_route_stays_within_the_budget_and_lets_another_pass() {
        let now = Instant::now();
        let mut pacer = Pacer::new(now);
        for item in ["board", "closed"].repeat(100) {
            pacer.push(Route::Named("board".into()), millis(100), item, now);
        }
        let burst = std::iter::from_fn(|| pacer.pop(1.0, now, |item| *item != "closed"));
        assert_eq!(burst.count(), 11);

        pacer.push(Route::Named("inbox".into()), millis(20), "inbox", now);
        let released = drain(&mut pacer, now);
        assert_eq!(released[..2], [(100, "inbox"), (120, "board")]);
        assert_eq!(released.last(), Some(&(8_920, "board")));
    }

    #[test]
    fn a_slow_refetch_delays_only_its_own_route() {
        let now = Instant::now();
        let mut pacer = Pacer::new(now);
        for _ in 0..2 {
            pacer.push(Route::Named("report".into()), millis(6_000), "report", now);
        }
        while pacer.pop(1.0, now, |_| true).is_some() {}

        pacer.push(Route::Named("inbox".into()), millis(5), "inbox", now);
        assert_eq!(drain(&mut pacer, now), [(100, "inbox"), (5_005, "report")]);
    }

    #[test]
    fn unknown_recordings_together_get_the_time_of_one_route() {
        let now = Instant::now();
        let mut pacer = Pacer::new(now);
        for _ in 0..1_000 {
            pacer.push(Route::Named("board".into()), millis(100), "board", now);
            for route in 0..10 {
                pacer.push(Route::Claimed(route), millis(100), "unknown", now);
            }
        }
        let released = drain(&mut pacer, now);
        let boards = released[..1_000]
            .iter()
            .filter(|(_, item)| *item == "board");
        assert_eq!(boards.count(), 500);
    }
}
