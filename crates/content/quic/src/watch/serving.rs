//! The one task that serves all watches of a connection.
//!
//! It sleeps until a change concerns one of its cohorts, a stream can be written again, an alarm
//! rings, the grants change or a drain begins, and then looks at what was named and nothing else.
//! The order in which it listens is the order of urgency: grants and drain before new watches,
//! alarms before changes, so that under any flood a revoked watch still ends in time.
//!
//! The task ends when the connection is gone. Dropping it resets every stream.
//!
//! Beginnings, alarms and ends are here; how cohorts are told, and how watches come and go among
//! them, is in `telling`.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use documents::feed_scope;
use feed::{Outlet, Refused, Token};
use gate::{Alarm, Key, Phase, Schedule, Slab, Wakes, Window};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Sleep, sleep_until, timeout};
use tracing::debug;
use wire::{Control, Status};

use super::alone::{Alone, Moment, Progress};
use super::cohort::{Aside, Cohort, Watch, Way};
use super::line::{Leaving, Line};
use super::spec::Spec;
use super::{Opening, Order, block};
use crate::face::{Face, Signal};
use crate::metrics::{BlockKind, WatchEnd};
use crate::reply::STALLED;

/// The watches of one connection.
pub(crate) struct Serving {
    pub(super) face: Arc<Face>,
    pub(super) cohorts: Slab<Cohort>,
    /// The cohort of each specification.
    by_spec: HashMap<Arc<Spec>, Key>,
    pub(super) watches: Slab<Watch>,
    /// Whose subscription a token names.
    pub(super) owners: HashMap<Token, Whose>,
    orders: mpsc::Receiver<Order>,
    /// The times over which the watches leave, once they have to.
    leaving: Option<Window>,
    pub(super) outlet: Arc<Outlet>,
    wakes: Arc<Wakes>,
    signal: watch::Receiver<Signal>,
    /// The signal that the watches were told of.
    seen: Signal,
    pub(super) schedule: Schedule<Whose>,
    /// Rings at the first alarm of the schedule.
    timer: Pin<Box<Sleep>>,
    /// Subscriptions that have something to read; emptied in each turn.
    named: Vec<Token>,
    /// Watches whose client did something; emptied in each turn.
    woken: Vec<Key>,
    /// Who gave way with more to write.
    pub(super) again: VecDeque<Whose>,
    /// Room for the members that one block does not reach.
    pub(super) aside: Vec<Aside>,
}

/// Whose alarm, subscription or turn it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Whose {
    Cohort(Key),
    Watch(Key),
}

impl Serving {
    pub(crate) fn new(face: Arc<Face>, orders: mpsc::Receiver<Order>) -> Self {
        let mut signal = face.signal.subscribe();
        let seen = *signal.borrow_and_update();
        Self {
            face,
            cohorts: Slab::new(),
            by_spec: HashMap::new(),
            watches: Slab::new(),
            owners: HashMap::new(),
            orders,
            leaving: window_of(&seen),
            outlet: Outlet::new(),
            wakes: Arc::new(Wakes::default()),
            signal,
            seen,
            schedule: Schedule::default(),
            timer: Box::pin(sleep_until(Instant::now())),
            named: Vec::new(),
            woken: Vec::new(),
            again: VecDeque::new(),
            aside: Vec::new(),
        }
    }

    /// Serves until the connection is gone. Not cancel-safe: dropping it ends the watches.
    pub(crate) async fn run(mut self) {
        loop {
            let is_armed = self.arm();
            tokio::select! {
                biased;
                // The sender lives in the face, which this task holds.
                _ = self.signal.changed() => self.on_signal(),
                order = self.orders.recv() => match order {
                    Some(Order::Leave) => self.on_age(),
                    Some(Order::Open(opening)) => self.open(*opening),
                    None => break,
                },
                () = self.timer.as_mut(), if is_armed => self.on_alarms(),
                () = self.wakes.named(&self.outlet, &mut self.named, &mut self.woken) => {
                    self.on_ready();
                }
                () = tokio::task::yield_now(), if !self.again.is_empty() => self.on_again(),
            }
        }
        debug!(
            watches = self.watches.len(),
            "all watches on the connection ended"
        );
    }

    /// Sets the timer; false if there is nothing to wait for.
    fn arm(&mut self) -> bool {
        let Some(next) = self.schedule.next().map(Instant::from_std) else {
            return false;
        };
        if self.timer.deadline() != next {
            self.timer.as_mut().reset(next);
        }
        true
    }

    fn open(&mut self, opening: Opening) {
        let scope = feed_scope(opening.spec.permission.scope());
        let since = opening.since.as_ref();
        let subscribed = self.face.feed.subscribe(scope.clone(), since, &self.outlet);
        let subscription = match subscribed {
            Ok(subscription) => subscription,
            Err(refused) => return self.refuse(opening, &refused),
        };
        super::answered(&self.face, Status::Ok);
        debug!(scope = %opening.spec.permission.scope(), "watch started");
        let Opening {
            reply,
            spec,
            since,
            seats,
        } = opening;
        let face = self.face.clone();
        face.metrics.watches.inc();
        let cohort = self.cohort_of(spec, scope);
        let token = subscription.token();
        let key = self.watches.insert_with(|key| {
            let line = Line::new(&reply, self.wakes.waker(key));
            let moment = Moment::now(&face, &self.cohorts[cohort].spec, None);
            let alone = Alone::begin_after(since, reply, subscription, &moment);
            Watch {
                cohort,
                way: Way::Alone(Box::new(alone)),
                line,
                leaving: None,
                alarm: Alarm::default(),
                _seats: seats,
            }
        });
        self.owners.insert(token, Whose::Watch(key));
        if let Some(window) = self.leaving {
            self.have_leave(key, &window);
        }
        self.step(key, Alone::advance);
    }

    /// The cohort of `spec`, with one more watch.
    fn cohort_of(&mut self, spec: Spec, scope: feed::Scope) -> Key {
        let key = match self.by_spec.get(&spec) {
            Some(key) => *key,
            None => {
                let spec = Arc::new(spec);
                let now = Instant::now().into_std();
                let cohort = Cohort::new(spec.clone(), scope, now);
                let key = self.cohorts.insert_with(|_| cohort);
                self.by_spec.insert(spec, key);
                key
            }
        };
        self.cohorts[key].watches += 1;
        key
    }

    /// Says in place of the acknowledgement that the cursor can't be resumed from.
    fn refuse(&self, opening: Opening, refused: &Refused) {
        let face = self.face.clone();
        let resync = block::control(&Control::resync(refused.reason, refused.head.clone()));
        super::answered(&face, Status::Resync);
        face.metrics.told_gap(refused.reason);
        face.metrics.wrote_blocks(BlockKind::Last, 1, resync.len());
        self.face.pending.spawn(async move {
            let Opening {
                mut reply, seats, ..
            } = opening;
            let telling = async {
                reply.write(&mut [resync]).await?;
                reply.finish();
                let _ = reply.stopped().await;
                Ok::<_, quinn::WriteError>(())
            };
            if timeout(face.limits.write_stall, telling).await.is_err() {
                reply.reset(STALLED);
            }
            drop(seats);
        });
    }

    fn on_signal(&mut self) {
        let signal = *self.signal.borrow_and_update();
        let before = std::mem::replace(&mut self.seen, signal);
        if signal.grants != before.grants {
            let cohorts: Vec<_> = self.cohorts.keys().collect();
            cohorts.into_iter().for_each(|key| self.recheck(key));
            let grants = self.face.authority.current();
            for key in self.watches.keys().collect::<Vec<_>>() {
                self.step(key, |alone, line, moment| {
                    alone.on_grants(&grants, moment);
                    alone.advance(line, moment)
                });
            }
        }
        if let Some(window) = window_of(&signal) {
            self.leave_within(window);
        }
    }

    /// The connection reached its longest age.
    fn on_age(&mut self) {
        let now = Instant::now().into_std();
        self.leave_within(self.face.window(self.watches.len(), now));
    }

    /// Has every watch leave, those to come included. The first window counts.
    fn leave_within(&mut self, window: Window) {
        if self.leaving.is_some() {
            return;
        }
        self.leaving = Some(window);
        for key in self.watches.keys().collect::<Vec<_>>() {
            self.have_leave(key, &window);
        }
    }

    /// The watch leaves at a moment of its own.
    fn have_leave(&mut self, key: Key, window: &Window) {
        let watch = &mut self.watches[key];
        let ticket = self.face.ticket();
        let leaving = Leaving {
            at: window.leaves_at(ticket),
            stay_away: window.returns_after(ticket),
        };
        watch.leaving = Some(Box::new(leaving));
        let whose = Whose::Watch(key);
        self.schedule.set(whose, &mut watch.alarm, leaving.at);
    }

    /// Closes every watch with a retry delay if the store's outage has outlasted its grace period.
    /// Unlike a drain, this does not affect later watches on the connection.
    fn close_on_outage(&mut self, now: std::time::Instant) {
        let outage = self.face.store.outage();
        if !outage.is_some_and(|outage| outage.ends_subscriptions) {
            return;
        }
        let window = self.face.window(self.watches.len(), now);
        for key in self.watches.keys().collect::<Vec<_>>() {
            if self.watches[key].leaving.is_none() {
                self.have_leave(key, &window);
            }
        }
    }

    fn on_alarms(&mut self) {
        let now = Instant::now().into_std();
        self.close_on_outage(now);
        while let Some(whose) = self.schedule.pop(now) {
            match whose {
                Whose::Cohort(key) => {
                    if let Some(cohort) = self.cohorts.get_mut(key) {
                        self.schedule.clear(whose, &mut cohort.alarm);
                    }
                    self.beat(key);
                }
                Whose::Watch(key) => {
                    if let Some(watch) = self.watches.get_mut(key) {
                        self.schedule.clear(whose, &mut watch.alarm);
                    }
                    self.on_alarm(key, now);
                }
            }
        }
    }

    fn on_alarm(&mut self, key: Key, now: std::time::Instant) {
        let Some(watch) = self.watches.get(key) else {
            return;
        };
        match (&watch.way, &watch.leaving) {
            (Way::Alone(_), _) => self.step(key, Alone::on_alarm),
            (Way::Together(_), Some(leaving)) if leaving.at <= now => self.close_member(key),
            (Way::Together(_), _) => {}
        }
    }

    fn on_ready(&mut self) {
        let mut named = std::mem::take(&mut self.named);
        for token in named.drain(..) {
            // A subscription may be named after it is gone.
            if let Some(whose) = self.owners.get(&token) {
                self.go_on(*whose);
            }
        }
        self.named = named;
        let mut woken = std::mem::take(&mut self.woken);
        for key in woken.drain(..) {
            match self.watches.get_mut(key) {
                Some(watch) if matches!(watch.way, Way::Together(_)) => {
                    if watch.line.left().is_some() {
                        self.leave(key);
                    }
                }
                _ => self.step(key, Alone::advance),
            }
        }
        self.woken = woken;
    }

    fn on_again(&mut self) {
        for _ in 0..self.again.len() {
            let Some(whose) = self.again.pop_front() else {
                return;
            };
            match whose {
                Whose::Cohort(key) => {
                    if let Some(cohort) = self.cohorts.get_mut(key) {
                        cohort.gave_way = false;
                    }
                }
                Whose::Watch(key) => {
                    if let Some(watch) = self.watches.get_mut(key)
                        && let Way::Alone(alone) = &mut watch.way
                    {
                        alone.gave_way = false;
                    }
                }
            }
            self.go_on(whose);
        }
    }

    /// Writes what can be written now.
    fn go_on(&mut self, whose: Whose) {
        match whose {
            Whose::Cohort(key) => self.tell(key),
            Whose::Watch(key) => self.step(key, Alone::advance),
        }
    }

    /// Has a watch act that goes its own way. Others, and those that are over, do nothing.
    pub(super) fn step(
        &mut self,
        key: Key,
        act: impl FnOnce(&mut Alone, &mut Line, &Moment<'_>) -> Progress,
    ) {
        let Some(watch) = self.watches.get_mut(key) else {
            return;
        };
        let Way::Alone(alone) = &mut watch.way else {
            return;
        };
        let spec = &self.cohorts[watch.cohort].spec;
        let leaving = watch.leaving.as_deref();
        let moment = Moment::now(&self.face, spec, leaving);
        match act(alone, &mut watch.line, &moment) {
            Progress::Over(end) => return self.remove(key, end),
            Progress::Idle => return self.join(key),
            Progress::More if !alone.gave_way => {
                alone.gave_way = true;
                self.again.push_back(Whose::Watch(key));
            }
            Progress::Blocked | Progress::More => {}
        }
        let at = alone.alarm_at(leaving, &self.face);
        self.schedule.set(Whose::Watch(key), &mut watch.alarm, at);
    }

    pub(super) fn set_cohort_alarm(&mut self, key: Key) {
        if let Some(cohort) = self.cohorts.get_mut(key)
            && cohort.subscription.is_some()
        {
            let at = cohort.told + self.face.limits.heartbeat;
            self.schedule.set(Whose::Cohort(key), &mut cohort.alarm, at);
        }
    }

    /// Forgets a watch that is over, and its cohort if it was the last.
    pub(super) fn remove(&mut self, key: Key, end: WatchEnd) {
        let Some(mut watch) = self.watches.remove(key) else {
            return;
        };
        self.schedule.clear(Whose::Watch(key), &mut watch.alarm);
        if let Way::Alone(alone) = &watch.way
            && let Some(token) = alone.token
        {
            self.owners.remove(&token);
        }
        let cohort = &mut self.cohorts[watch.cohort];
        debug!(scope = %cohort.spec.permission.scope(), cause = end.as_str(), "watch ended");
        self.face.metrics.watch_ended(end);
        self.face.metrics.watches.dec();
        cohort.watches -= 1;
        if cohort.watches == 0 {
            let whose = Whose::Cohort(watch.cohort);
            self.schedule.clear(whose, &mut cohort.alarm);
            self.by_spec.remove(&cohort.spec);
            self.cohorts.remove(watch.cohort);
        }
    }
}

/// The times over which a drain of the server has its watches leave.
fn window_of(signal: &Signal) -> Option<Window> {
    match signal.phase {
        Phase::Closing(window) => Some(window),
        Phase::Serving | Phase::Stopping => None,
    }
}

impl fmt::Debug for Serving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Serving")
            .field("watches", &self.watches.len())
            .finish_non_exhaustive()
    }
}
