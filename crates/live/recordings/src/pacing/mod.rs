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
//! A refetch that takes seconds is paid for over many turns, so that other routes can pass. A
//! route also waits while more of its slow refetches are running than the budget has seconds.
//! Verifications take a turn only while nothing else waits, and leave the burst to the others.
//!
//! `queue` orders the refetches of a route, `costs` prices them, and `crowds` holds the viewers of
//! a cached page until one has renewed it. `progress` follows each signal, and corrects its price.
//! None has a clock or I/O.

mod costs;
mod crowds;
mod progress;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use matcher::Origin;

pub(crate) use self::costs::Sample;
use self::costs::{Costs, UNCONFIRMED_COST_MAX};
use self::crowds::{Admission, Crowds};
use self::progress::Sent;
pub(crate) use self::progress::{Event, Outcome, Progress};
use self::queue::Queue;
pub(crate) use self::queue::Urgency;

/// A page that has waited this long for its turn is overdue, and no longer `live`.
pub(crate) const BUDGET_WAIT: Duration = Duration::from_secs(5);

/// How far refetches can run ahead of the budget, and a route's sign-outs ahead of its share.
const BURST: Duration = Duration::from_secs(1);

/// How much of the budget's time one turn can use.
const TURN_MAX: Duration = Duration::from_millis(100);

/// No refetch delays its route for longer, whatever its request or a peer has reported.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// The time from a signal to its request. After a doubt, a page first waits for up to a second.
const REACTION: Duration = Duration::from_millis(250);
const REACTION_TO_DOUBT: Duration = Duration::from_millis(1_250);

/// No wave of a crowd waits longer for the one before it.
const RENEWAL_MAX: Duration = Duration::from_secs(5);

/// Whose turns a refetch takes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Route {
    Named(Arc<str>),
    /// What the ID of an unknown recording claims. Anyone can make those up, so together they get
    /// the time of one route.
    Claimed(u8),
}

/// A refetch that waits for its turn.
#[derive(Debug)]
pub(crate) struct Refetch<T> {
    pub(crate) route: Route,
    /// The key of its recording.
    pub(crate) key: u64,
    /// How long its page's last request took, or what its ID claims.
    pub(crate) cost: Duration,
    /// The least that it is charged: the lesser of its page's last two durations.
    pub(crate) own_price: Duration,
    pub(crate) urgency: Urgency,
    pub(crate) origin: Origin,
    /// The key of its recording, if other viewers can have the same response.
    pub(crate) crowd: Option<u64>,
    pub(crate) queued_at: Instant,
    pub(crate) item: T,
}

#[derive(Debug)]
pub(crate) struct Pacer<T> {
    accounts: BTreeMap<Route, Account<T>>,
    /// Each joins the account of its route when the budget is idle.
    verifications: Queue<Refetch<T>>,
    pub(crate) progress: Progress,
    costs: Costs,
    crowds: Crowds<Refetch<T>>,
    /// When the budget has paid for all refetches so far.
    paid_at: Instant,
    /// The least time that a waiting route has had. One that begins to wait starts there.
    served_min: Duration,
}

/// The refetches of one route, and the time that they have had.
#[derive(Debug)]
struct Account<T> {
    waiting: Queue<Refetch<T>>,
    served: Duration,
    /// The cost of its last refetch that further turns must pay.
    debt: Duration,
}

impl<T> Account<T> {
    fn new() -> Self {
        Self {
            waiting: Queue::new(),
            served: Duration::ZERO,
            debt: Duration::ZERO,
        }
    }

    fn can_take_turn(&self, running: usize, budget: f64) -> bool {
        let may_signal = !self.waiting.is_empty() && running as f64 <= budget;
        may_signal || self.waiting.has_sign_out() || !self.debt.is_zero()
    }

    fn needs_turn(&self) -> bool {
        !self.waiting.is_empty() || !self.debt.is_zero()
    }

    /// The least goes next.
    fn rank(&self) -> Duration {
        self.served + BURST * u32::from(!self.waiting.has_sign_out())
    }
}

/// One use of the budget.
#[derive(Debug)]
pub(crate) struct Turn<T> {
    /// `None` if it only pays a debt.
    pub(crate) due: Option<Due<T>>,
    pub(crate) cost: Duration,
}

#[derive(Debug)]
pub(crate) struct Due<T> {
    pub(crate) item: T,
    pub(crate) waited: Duration,
    /// False if it has paid only for a cache hit.
    pub(crate) may_render: bool,
}

impl<T> Pacer<T> {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            accounts: BTreeMap::new(),
            verifications: Queue::new(),
            progress: Progress::default(),
            costs: Costs::default(),
            crowds: Crowds::new(),
            paid_at: now,
            served_min: Duration::ZERO,
        }
    }

    /// Takes a request that no cache has answered.
    pub(crate) fn record(&mut self, route: &str, sample: Sample) {
        self.costs.record(route, sample);
    }

    /// Applies the corrections of `progress`. Returns its events, and the part of the refunds that
    /// turns had already paid.
    pub(crate) fn settle(&mut self, budget: f64) -> (Vec<(Route, Event)>, Duration) {
        let events = std::mem::take(&mut self.progress.events);
        let mut refunded = Duration::ZERO;
        for (route, event) in &events {
            let entry = self.accounts.entry(route.clone());
            let account = entry.or_insert_with(Account::new);
            match *event {
                Event::Charge(cost) => {
                    account.served = account.served.max(self.served_min);
                    account.debt = (account.debt + cost).min(DELAY_MAX.mul_f64(budget));
                }
                Event::Refund(cost) => {
                    let paid = cost.saturating_sub(account.debt);
                    account.debt -= cost - paid;
                    account.served = account.served.saturating_sub(paid).max(self.served_min);
                    refunded += paid;
                }
                Event::Ended(_) | Event::Lag(_) | Event::RepeatedRender => {}
            }
        }
        self.refund(refunded, budget);
        (events, refunded)
    }

    /// Undoes a [`charge`](Self::charge).
    pub(crate) fn refund(&mut self, cost: Duration, budget: f64) {
        let earlier = self.paid_at.checked_sub(time_to_pay(cost, budget));
        self.paid_at = earlier.unwrap_or(self.paid_at);
    }

    /// What a request to `route` usually takes.
    pub(crate) fn estimate(&self, route: Option<&str>) -> Duration {
        self.costs.estimate(route)
    }

    /// Notes that a cache has given a newer response to a viewer of the recording `key`.
    pub(crate) fn note_hit(&mut self, key: u64, cost: Duration, now: Instant) {
        self.progress.finish_from_cache(key, cost, now);
        for refetch in self.crowds.note_hit(key, cost) {
            self.push(refetch);
        }
    }

    pub(crate) fn push(&mut self, refetch: Refetch<T>) {
        if refetch.urgency == Urgency::Verification {
            self.verifications
                .push(refetch.urgency, refetch.origin, refetch);
        } else {
            self.push_to_account(refetch);
        }
    }

    /// When the next verification can take a turn. `None` while other refetches wait.
    fn verification_at(&self) -> Option<Instant> {
        let has_turn =
            !self.verifications.is_empty() && !self.accounts.values().any(Account::needs_turn);
        has_turn.then(|| self.paid_at.checked_sub(TURN_MAX).unwrap_or(self.paid_at))
    }

    fn release_verification(&mut self, now: Instant, is_wanted: impl Fn(&T) -> bool) {
        if self.verification_at().is_some_and(|time| time <= now) {
            let mut waiting = std::iter::from_fn(|| self.verifications.pop());
            if let Some(refetch) = waiting.find(|refetch| is_wanted(&refetch.item)) {
                self.push_to_account(refetch);
            }
        }
    }

    /// The verifications that have waited too long for the budget.
    pub(crate) fn overdue_verifications(&self, now: Instant) -> impl Iterator<Item = &T> {
        let waiting = self.verifications.items();
        let overdue = waiting.filter(move |refetch| now - refetch.queued_at >= BUDGET_WAIT);
        overdue.map(|refetch| &refetch.item)
    }

    fn push_to_account(&mut self, refetch: Refetch<T>) {
        let entry = self.accounts.entry(refetch.route.clone());
        let account = entry.or_insert_with(Account::new);
        account.served = account.served.max(self.served_min);
        account
            .waiting
            .push(refetch.urgency, refetch.origin, refetch);
    }

    /// Takes the next turn, if the budget allows one. An item costs nothing unless it `is_wanted`.
    pub(crate) fn pop(
        &mut self,
        budget: f64,
        now: Instant,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Option<Turn<T>> {
        let cost_of = |time: Duration| {
            let cost = Duration::try_from_secs_f64(time.as_secs_f64() * budget);
            cost.unwrap_or(Duration::MAX)
        };
        while let Some(wave) = self.crowds.take_wave(now) {
            wave.into_iter().for_each(|refetch| self.push(refetch));
        }
        self.release_verification(now, &is_wanted);
        while self.paid_at <= now + BURST {
            let accounts = self.accounts.iter_mut();
            let mut waiting = Vec::from_iter(accounts.filter(|(route, account)| {
                account.can_take_turn(self.progress.running_count(route), budget)
            }));
            let is_claimed = |route: &Route| matches!(route, Route::Claimed(_));
            let claimed = waiting.iter().filter(|(route, _)| is_claimed(route));
            let claimed_count = claimed.count() as u32;
            self.served_min = waiting.iter().map(|(_, account)| account.served).min()?;
            let (route, account) = waiting
                .iter_mut()
                .min_by_key(|(_, account)| account.rank())?;
            let mut due = None;
            if account.debt.is_zero() || account.waiting.has_sign_out() {
                let refetch = account.waiting.pop().filter(|next| is_wanted(&next.item));
                let price_max = cost_of(DELAY_MAX);
                let admit = |refetch| {
                    admit(
                        refetch,
                        price_max,
                        &self.costs,
                        &mut self.crowds,
                        &mut self.progress,
                        now,
                    )
                };
                let Some((admitted, cost)) = refetch.and_then(admit) else {
                    continue;
                };
                account.debt = (account.debt + cost).min(price_max);
                due = Some(admitted);
            }
            let turn_max = cost_of(TURN_MAX).max(Duration::from_nanos(1));
            let cost = account.debt.min(turn_max);
            account.debt -= cost;
            account.served += cost * if is_claimed(route) { claimed_count } else { 1 };
            self.charge(cost, budget, now);
            return Some(Turn { due, cost });
        }
        None
    }

    /// Uses `cost` of the budget.
    pub(crate) fn charge(&mut self, cost: Duration, budget: f64, now: Instant) {
        let paid_at = self.paid_at.max(now) + time_to_pay(cost, budget);
        self.paid_at = paid_at.min(now + BURST + DELAY_MAX);
    }

    /// When [`pop`](Self::pop) next has work.
    pub(crate) fn next_due(&self, budget: f64) -> Option<Instant> {
        let is_needed = self.accounts.iter().any(|(route, account)| {
            account.can_take_turn(self.progress.running_count(route), budget)
        });
        let turn_at = is_needed.then(|| self.paid_at.checked_sub(BURST).unwrap_or(self.paid_at));
        let times = [turn_at, self.verification_at(), self.crowds.next_wave_at()];
        times.into_iter().flatten().min()
    }

    /// Drops the items that are no longer wanted. Returns the number of the others, and how long
    /// the oldest has waited.
    pub(crate) fn sweep(
        &mut self,
        now: Instant,
        is_wanted: impl Fn(&T) -> bool,
    ) -> (usize, Duration) {
        self.crowds.sweep(now);
        self.progress.sweep(now);
        self.verifications
            .retain(|refetch| is_wanted(&refetch.item));
        for account in self.accounts.values_mut() {
            account.waiting.retain(|refetch| is_wanted(&refetch.item));
        }
        if !self.accounts.values().any(Account::needs_turn) {
            self.accounts.clear();
        }
        self.accounts
            .retain(|_, account| account.needs_turn() || account.served > self.served_min);
        let queues = self.accounts.values().map(|account| &account.waiting);
        let waiting = queues.flat_map(Queue::items).chain(self.crowds.held());
        waiting.fold((0, Duration::ZERO), |(count, longest), refetch| {
            (count + 1, longest.max(now - refetch.queued_at))
        })
    }
}

fn time_to_pay(cost: Duration, budget: f64) -> Duration {
    let time = Duration::try_from_secs_f64(cost.as_secs_f64() / budget);
    time.unwrap_or(DELAY_MAX).min(DELAY_MAX)
}

/// Returns a refetch with its cost, unless its crowd holds it.
fn admit<T>(
    refetch: Refetch<T>,
    price_max: Duration,
    costs: &Costs,
    crowds: &mut Crowds<Refetch<T>>,
    progress: &mut Progress,
    now: Instant,
) -> Option<(Due<T>, Duration)> {
    let price = match &refetch.route {
        Route::Named(name) => costs.price(name),
        Route::Claimed(_) => None,
    };
    let route_price = price.unwrap_or_else(|| refetch.cost.min(UNCONFIRMED_COST_MAX));
    let price = route_price.max(refetch.own_price);
    let reaction = match refetch.urgency {
        Urgency::Doubt | Urgency::Verification => REACTION_TO_DOUBT,
        Urgency::Change | Urgency::SignOut => REACTION,
    };
    // Half of all renders take longer than their price.
    let renewal = RENEWAL_MAX.min(reaction + 2 * price);
    let admission = match refetch.crowd {
        Some(key) => crowds.admit(key, refetch, renewal, now),
        None => Admission::Render(refetch),
    };
    let (refetch, hit_cost) = match admission {
        Admission::Render(refetch) => (refetch, None),
        Admission::Hit(refetch, cost) => (refetch, Some(cost.min(price))),
        Admission::Held => return None,
    };
    let price = hit_cost.unwrap_or(price).min(price_max);
    let sent = Sent {
        route: refetch.route,
        price,
        route_price,
        charged: price,
        changed_at: (refetch.urgency > Urgency::Doubt).then_some(refetch.queued_at),
        since: now,
        is_shareable: refetch.crowd.is_some(),
    };
    progress.add(refetch.key, refetch.cost, sent);
    let due = Due {
        item: refetch.item,
        waited: now - refetch.queued_at,
        may_render: hit_cost.is_none(),
    };
    Some((due, price))
}
