//! Follows each signal to its outcome, and corrects what it was charged.
//!
//! Three pages, priced at 100 ms each, are signalled at 0 ms:
//!
//! ```text
//!  20 ms   page A is hidden, and declines      `declined`; 100 ms are refunded
//!  30 ms   the recorder starts B and C         both are running
//!  90 ms   B's statements arrive               `refetched`; 40 ms are refunded
//! 150 ms   C reports an error                  `failed`; its retry is charged when it starts
//! ```
//!
//! A request that fails sends no statements, so that is noticed without its page too, but later.
//! The viewers of a cached page share a recording, and their signals are matched in order.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use super::{REACTION_TO_DOUBT, Route};
use crate::lifetime::BODY_WAIT;

/// A page delays a refetch, or its retry, by up to a minute.
const RETENTION: Duration = Duration::from_secs(120);

/// A page waits at least this long between two attempts. Faster reports are not counted.
const RETRY_MIN: Duration = Duration::from_millis(750);

/// Quicker refetches do not count as running. A burst of them would block its route until it ends.
const SLOW_PRICE_MIN: Duration = Duration::from_millis(500);

/// A refetch counts as running for at most this time plus twice its price.
const RUNNING_GRACE: Duration = Duration::from_secs(2);

/// Further signals keep their first price, and have no outcome.
const SIGNALS_MAX: usize = 200_000;

/// What has become of a signal, or of a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Refetched,
    Failed,
    /// The page does not refetch now, or the application no longer serves it.
    Declined,
    /// A cache has returned the outdated response again.
    Cached,
    /// Nothing was heard, as from a tab that has been closed.
    Unanswered,
}

impl Outcome {
    pub(crate) const ALL: [Self; 5] = [
        Self::Refetched,
        Self::Failed,
        Self::Declined,
        Self::Cached,
        Self::Unanswered,
    ];

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Refetched => "refetched",
            Self::Failed => "failed",
            Self::Declined => "declined",
            Self::Cached => "cached",
            Self::Unanswered => "unanswered",
        }
    }
}

/// What the budget and the statistics must learn.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Charge(Duration),
    Refund(Duration),
    Ended(Outcome),
    /// The time from a change to the end of its refetch.
    Lag(Duration),
    /// A further viewer of one cached response has had it rendered.
    RepeatedRender,
}

/// A signal that has been sent.
#[derive(Debug)]
pub(super) struct Sent {
    pub(super) route: Route,
    pub(super) price: Duration,
    /// What it costs if nothing is heard of it. Older pages do not name what they refetch.
    pub(super) route_price: Duration,
    pub(super) charged: Duration,
    /// When the change was found. `None` if the page chooses the time of its refetch.
    pub(super) changed_at: Option<Instant>,
    /// When it entered its present list.
    pub(super) since: Instant,
    pub(super) is_shareable: bool,
}

/// The signals of one recording.
#[derive(Debug)]
struct Signals {
    waiting: VecDeque<Sent>,
    /// Each with the key of its new recording.
    running: VecDeque<(u64, Sent)>,
    /// Those that have an outcome, but can still be refetched.
    postponed: VecDeque<Sent>,
    renders: u32,
    used_at: Instant,
    /// How long the recorded request took.
    duration: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// By the key of the signalled recording.
    signals: HashMap<u64, Signals>,
    /// An upper bound of the signals and refetches that are kept.
    len: usize,
    /// For the recording of each refetch, the key of the one that it replaces, and its start.
    replaced: HashMap<u64, (u64, Instant)>,
    /// The refetches that occupy the application, each with the time until which that is assumed.
    running: HashMap<Route, HashMap<u64, Instant>>,
    pub(super) events: Vec<(Route, Event)>,
}

impl Progress {
    /// Notes a signal of the recording `key`, whose request took `duration`.
    pub(super) fn add(&mut self, key: u64, duration: Duration, sent: Sent) {
        if self.len >= SIGNALS_MAX {
            return;
        }
        self.len += 1;
        let signals = self.signals.entry(key).or_insert_with(|| Signals {
            waiting: VecDeque::with_capacity(1),
            running: VecDeque::new(),
            postponed: VecDeque::new(),
            renders: 0,
            used_at: sent.since,
            duration,
        });
        signals.used_at = sent.since;
        signals.waiting.push_back(sent);
    }

    /// Notes the start of the recording `key`, which replaces a signalled one.
    pub(crate) fn start(&mut self, key: u64, replaced: u64, now: Instant) {
        let Some(signals) = self.signals.get_mut(&replaced) else {
            return;
        };
        let waiting = signals.waiting.pop_front();
        let Some(mut sent) = waiting.or_else(|| signals.postponed.pop_front()) else {
            return;
        };
        self.events.extend(sent.charge(sent.price));
        sent.since = now;
        if sent.price >= SLOW_PRICE_MIN {
            let running = self.running.entry(sent.route.clone()).or_default();
            running.insert(key, now + RUNNING_GRACE + 2 * sent.price);
        }
        self.replaced.insert(key, (replaced, now));
        signals.used_at = now;
        signals.running.push_back((key, sent));
    }

    /// Notes that the application has rendered the recording `key` of `route`.
    pub(crate) fn finish(&mut self, key: u64, route: &str, duration: Duration, now: Instant) {
        let Some(&(replaced, _)) = self.replaced.get(&key) else {
            return;
        };
        let Some(sent) = self.take_running(replaced, Some(key)) else {
            return;
        };
        if let Some(signals) = self.signals.get_mut(&replaced) {
            signals.renders += u32::from(sent.is_shareable);
            // Two tabs can have one response, as after "Duplicate tab".
            if signals.renders > 2 {
                let route = Route::Named(route.into());
                self.events.push((route, Event::RepeatedRender));
            }
        }
        self.succeed(sent, duration, now);
    }

    /// Notes that a page cache has given a newer response to a refetch.
    pub(super) fn finish_from_cache(&mut self, replaced: u64, duration: Duration, now: Instant) {
        if let Some(sent) = self.take_running(replaced, None) {
            self.succeed(sent, duration, now);
        }
    }

    /// A longer duration is not charged: it can be a wait for a lock, which has now ended.
    fn succeed(&mut self, mut sent: Sent, duration: Duration, now: Instant) {
        self.events.extend(sent.charge(duration.min(sent.price)));
        let lag = sent.changed_at.map(|time| Event::Lag(now - time));
        self.events.extend(lag.map(|lag| (sent.route.clone(), lag)));
        let ended = Event::Ended(Outcome::Refetched);
        self.events.push((sent.route, ended));
    }

    /// Takes a page's word for the outcome of a signal of the recording `key`.
    pub(crate) fn report(&mut self, key: u64, outcome: Outcome, now: Instant) {
        let Some(signals) = self.signals.get_mut(&key) else {
            return;
        };
        let has_failed = outcome == Outcome::Failed;
        let sent = if !signals.running.is_empty() && (has_failed || signals.waiting.is_empty()) {
            self.take_running(key, None)
        } else if let Some(mut sent) = signals.waiting.pop_front() {
            // An application that fails before its recorder runs must not get requests faster.
            if !has_failed {
                self.events.extend(sent.charge(Duration::ZERO));
            }
            Some(sent)
        } else {
            let is_retry = |sent: &mut Sent| has_failed && now - sent.since >= RETRY_MIN;
            signals.postponed.pop_front_if(is_retry)
        };
        if let (Some(sent), Some(signals)) = (sent, self.signals.get_mut(&key)) {
            self.events.push(signals.postpone(sent, outcome, now));
        }
    }

    /// Takes the refetch that has the recording `key`, or else the oldest.
    fn take_running(&mut self, replaced: u64, key: Option<u64>) -> Option<Sent> {
        let running = &mut self.signals.get_mut(&replaced)?.running;
        let index = running.iter().position(|(own, _)| Some(*own) == key);
        let (key, sent) = running.remove(index.unwrap_or(0))?;
        if let Some(of_route) = self.running.get_mut(&sent.route) {
            of_route.remove(&key);
        }
        Some(sent)
    }

    pub(super) fn running_count(&self, route: &Route) -> usize {
        self.running.get(route).map_or(0, HashMap::len)
    }

    /// The key of the signalled recording that the refetch `key` replaces.
    pub(crate) fn replaced(&self, key: u64) -> Option<u64> {
        self.replaced.get(&key).map(|(replaced, _)| *replaced)
    }

    /// How long the request took that the recording `key` has replaced.
    pub(crate) fn previous_duration(&self, key: u64) -> Option<Duration> {
        Some(self.signals.get(&self.replaced(key)?)?.duration)
    }

    pub(super) fn sweep(&mut self, now: Instant) {
        self.running.retain(|_, of_route| {
            of_route.retain(|_, until| now < *until);
            !of_route.is_empty()
        });
        self.replaced
            .retain(|_, (_, started_at)| now - *started_at < BODY_WAIT);
        self.len = self.replaced.len();
        self.signals.retain(|_, signals| {
            signals.sweep(now, &mut self.events);
            self.len += 1.max(signals.waiting.len() + signals.postponed.len());
            now - signals.used_at < RETENTION
        });
    }
}

impl Signals {
    fn postpone(&mut self, mut sent: Sent, outcome: Outcome, now: Instant) -> (Route, Event) {
        sent.changed_at.take_if(|_| outcome != Outcome::Failed);
        sent.charged = Duration::ZERO;
        sent.since = now;
        let route = sent.route.clone();
        self.used_at = now;
        self.postponed.push_back(sent);
        (route, Event::Ended(outcome))
    }

    fn sweep(&mut self, now: Instant, events: &mut Vec<(Route, Event)>) {
        let is_overdue = |(_, sent): &mut (u64, Sent)| now - sent.since >= BODY_WAIT;
        while let Some((_, sent)) = self.running.pop_front_if(is_overdue) {
            events.push(self.postpone(sent, Outcome::Failed, now));
        }
        for sent in &mut self.waiting {
            if now - sent.since >= REACTION_TO_DOUBT {
                events.extend(sent.charge(sent.charged.min(sent.route_price)));
            }
        }
        let is_old = |sent: &mut Sent| now - sent.since >= RETENTION;
        while let Some(sent) = self.waiting.pop_front_if(is_old) {
            events.push((sent.route, Event::Ended(Outcome::Unanswered)));
        }
        self.postponed.retain_mut(|sent| !is_old(sent));
        // Most recordings have one signal, and are kept for long after it.
        self.waiting.shrink_to_fit();
        self.running.shrink_to_fit();
        self.postponed.shrink_to_fit();
    }
}

impl Sent {
    /// Makes `cost` the total that it is charged, and returns the difference.
    fn charge(&mut self, cost: Duration) -> Option<(Route, Event)> {
        let charged = std::mem::replace(&mut self.charged, cost);
        let event = match cost.checked_sub(charged) {
            Some(Duration::ZERO) => return None,
            Some(more) => Event::Charge(more),
            None => Event::Refund(charged - cost),
        };
        Some((self.route.clone(), event))
    }
}
