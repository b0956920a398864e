//! Passes the signals of one recording to its subscribers, each in its turn.

mod pages;
pub(crate) mod verification;

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use feed::Notifier;
use matcher::{Origin, Reason, Signal, Trigger};
use mutex::lock;
use rows::config::{Mode, VerifyAfter};
use tokio::sync::{Notify, watch};

pub(crate) use self::pages::Pages;
use self::verification::{Coverage, Stage};
use crate::id::{RecordingId, RouteDigest};
use crate::pacing::{Due, Refetch, Route, Urgency};
use crate::policy::{self, Write};
use crate::stats::{OpenPage, RouteStats};

/// One recording, or one part of it.
#[derive(Debug)]
pub(crate) struct Page {
    /// True once subscriptions can be acknowledged. Each subscriber holds a receiver.
    is_ready: watch::Sender<bool>,
    has_new_subscriber: Notify,
    /// Notified when a reload has turned it off, or has changed the tables that it must follow.
    is_superseded: Notify,
    /// The [key](RecordingId::key), the route and the `idle_repeats` of its ID.
    pub(crate) key: u64,
    route_digest: RouteDigest,
    idle_repeats: u8,
    /// True if its subscribers can be the viewers of one cached response.
    is_shareable: bool,
    /// For a [`later`](crate::follow::later) subscription, the scope of its recording. Its signals
    /// cause no refetch, so they are neither paced nor counted.
    pub(crate) original_scope: Option<Arc<str>>,
    /// Not in `state`, because a subscriber can be dropped under that lock.
    reports: Mutex<Reports>,
    state: Mutex<PageState>,
}

/// The report subscriptions of pages that wait to refetch.
#[derive(Debug, Default)]
struct Reports {
    open_count: usize,
    last_closed_at: Option<Instant>,
}

#[derive(Debug)]
struct PageState {
    route: Route,
    cost: Duration,
    /// Known once the statements have arrived.
    request: Option<Request>,
    /// The route and the writes of its last refetch that was stopped.
    stopped: Option<Box<(String, Vec<Write>)>>,
    /// True once they are no longer expected.
    is_forgotten: bool,
    mode: Mode,
    mode_changes: u64,
    /// The statements that are not followed.
    warnings: Vec<String>,
    signal: Option<Signal>,
    /// True if that signal is an ordinary `unsure` that has replaced an unconfirmed one.
    is_second_unsure: bool,
    /// Set once it is time to verify it.
    verification: Option<Coverage>,
    /// The deliveries whose refetch can still be reported as unchanged or different.
    unreported: u32,
    subscribers: Vec<Weak<Subscriber>>,
}

/// What a page keeps of its request.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) stats: Arc<RouteStats>,
    /// See [`Refetch::own_price`].
    pub(crate) own_price: Duration,
    pub(crate) writes: Vec<Write>,
    /// The `follow` of its route when it was planned.
    pub(crate) followed_tables: Vec<String>,
}

impl PageState {
    fn stats(&self) -> Option<&Arc<RouteStats>> {
        self.request.as_ref().map(|request| &request.stats)
    }

    fn needs_verification(&self) -> bool {
        self.verification.is_some() && self.signal.is_none() && self.mode == Mode::Live
    }
}

/// One subscription to a [`Page`].
#[derive(Debug)]
pub(crate) struct Subscriber {
    pub(crate) page: Arc<Page>,
    /// `None` for an observer, which receives only the mode, and keeps no results followed.
    pub(crate) is_ready: Option<watch::Receiver<bool>>,
    /// True if it is one of the page's [`Reports`].
    is_waiting: bool,
    state: Mutex<SubscriberState>,
}

#[derive(Debug, Default)]
struct SubscriberState {
    due: Option<DueSignal>,
    verification: Stage,
    /// Its place in the pacer, which is void once this ticket is dropped.
    queued: Option<(Urgency, Arc<Ticket>)>,
    readers: Vec<Weak<Notifier>>,
    open_page: Option<OpenPage>,
}

/// The last signal whose turn has come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DueSignal {
    pub(crate) reason: Reason,
    pub(crate) is_unconfirmed: bool,
    /// True for an ordinary `unsure` that has replaced an unconfirmed one.
    pub(crate) is_second_unsure: bool,
}

/// What a subscriber is to know.
pub(crate) struct Status {
    pub(crate) due: Option<DueSignal>,
    pub(crate) mode: Mode,
    pub(crate) mode_changes: u64,
    pub(crate) verification: Stage,
}

/// A subscriber that waits in the pacer.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    subscriber: Weak<Subscriber>,
    ticket: Weak<Ticket>,
}

#[derive(Debug)]
struct Ticket;

impl Page {
    /// Until its statements arrive, its refetch is paced by what its ID claims.
    pub(crate) fn new(pages: &Pages, id: Option<&RecordingId>, part: Option<&str>) -> Arc<Self> {
        Self::create(pages, id, part, None)
    }

    /// A page for one subscriber to the later changes of the recording `scope`. It has the mode
    /// of the `original` page, or else that of a forgotten one.
    pub(crate) fn for_later_changes(
        pages: &Pages,
        id: Option<&RecordingId>,
        scope: Arc<str>,
        original: Option<&Self>,
    ) -> Arc<Self> {
        let page = Self::create(pages, id, None, Some(scope));
        if let Some(original) = original {
            let known = lock(&original.state);
            let mut state = lock(&page.state);
            state.route = known.route.clone();
            state.request = known.request.clone();
        }
        page.note_forgotten(pages);
        page
    }

    fn create(
        pages: &Pages,
        id: Option<&RecordingId>,
        part: Option<&str>,
        original_scope: Option<Arc<str>>,
    ) -> Arc<Self> {
        let usual_cost = || lock(&pages.pacer).estimate(None);
        let route_digest = id.map_or(RouteDigest::UNKNOWN, |id| id.route);
        let state = PageState {
            route: Route::Claimed(route_digest.short),
            cost: id.map_or_else(usual_cost, RecordingId::cost),
            request: None,
            stopped: None,
            is_forgotten: false,
            mode: Mode::Live,
            mode_changes: 0,
            warnings: Vec::new(),
            signal: None,
            is_second_unsure: false,
            verification: None,
            unreported: 0,
            subscribers: Vec::new(),
        };
        let page = Arc::new(Self {
            is_superseded: Notify::new(),
            is_ready: watch::Sender::new(false),
            has_new_subscriber: Notify::new(),
            key: id.map_or(0, RecordingId::key),
            route_digest,
            idle_repeats: id.map_or(0, |id| id.idle_repeats),
            is_shareable: id.is_some() && part.is_none(),
            original_scope,
            reports: Mutex::default(),
            state: Mutex::new(state),
        });
        pages.register(&page);
        page.update_mode(pages);
        page
    }

    /// Notes the route of its request, and how long that took.
    pub(crate) fn describe(&self, pages: &Pages, name: &str, cost: Duration, request: Request) {
        let mut state = lock(&self.state);
        for subscriber in state.subscribers.iter().filter_map(Weak::upgrade) {
            let is_open = subscriber.is_ready.is_some();
            lock(&subscriber.state).open_page = is_open.then(|| request.stats.open_page());
        }
        state.route = Route::Named(name.into());
        state.cost = cost;
        state.request = Some(request);
        drop(state);
        self.update_mode(pages);
    }

    pub(crate) fn set_writes(&self, pages: &Pages, writes: Vec<Write>) {
        if let Some(request) = &mut lock(&self.state).request {
            request.writes = writes;
        }
        self.update_mode(pages);
    }

    pub(crate) fn note_stopped(&self, pages: &Pages, route: &str, writes: &[Write]) {
        lock(&self.state).stopped = Some(Box::new((route.to_owned(), writes.to_vec())));
        self.update_mode(pages);
    }

    pub(crate) fn note_forgotten(&self, pages: &Pages) {
        lock(&self.state).is_forgotten = true;
        self.update_mode(pages);
    }

    pub(crate) fn mode(&self) -> Mode {
        lock(&self.state).mode
    }

    /// Applies the present configuration. A signal waits while the page is off.
    pub(crate) fn update_mode(&self, pages: &Pages) {
        // The configuration is read under this lock, so that an older one cannot be applied last.
        let mut state = lock(&self.state);
        let Ok(config) = pages.config() else {
            return;
        };
        let mut mode = config.common_mode();
        if let (Route::Named(route), Some(request)) = (&state.route, &state.request) {
            mode = policy::mode(&config, route, &request.writes);
            if mode == Mode::Off || config.followed_tables(route) != request.followed_tables {
                self.is_superseded.notify_one();
            }
        } else if matches!(state.route, Route::Claimed(_))
            && state.is_forgotten
            && !config.routes.is_empty()
        {
            mode = policy::mode_by_digest(&config, self.route_digest, &pages.stats.route_names());
        }
        if let Some((route, writes)) = state.stopped.as_deref() {
            mode = mode.max(policy::mode(&config, route, writes));
        }
        mode = mode.max(lock(&pages.tokens).mode(self.key, &config));
        let previous = std::mem::replace(&mut state.mode, mode);
        if previous == mode {
            return;
        }
        state.mode_changes += 1;
        for subscriber in state.subscribers.iter().filter_map(Weak::upgrade) {
            if previous == Mode::Off || state.signal.is_none() {
                self.enqueue(&state, &subscriber, pages);
            }
            let mut own = lock(&subscriber.state);
            own.queued.take_if(|(urgency, _)| match mode {
                Mode::Live => false,
                Mode::Notify => *urgency == Urgency::Verification,
                Mode::Off => true,
            });
            own.wake_readers();
        }
    }

    pub(crate) async fn wait_until_superseded(&self) {
        self.is_superseded.notified().await;
    }

    /// Lets its subscriptions be acknowledged.
    pub(crate) fn acknowledge(&self) {
        self.is_ready.send_replace(true);
    }

    pub(crate) fn has_no_subscribers(&self) -> bool {
        self.is_ready.is_closed()
    }

    pub(crate) async fn wait_for_no_subscribers(&self) {
        self.is_ready.closed().await;
    }

    /// It can also complete for an earlier subscriber.
    pub(crate) async fn wait_for_new_subscriber(&self) {
        self.has_new_subscriber.notified().await;
    }

    /// The last time at which a page that waits to refetch had a report subscription.
    pub(crate) fn reported_at(&self, now: Instant) -> Option<Instant> {
        let reports = lock(&self.reports);
        (reports.open_count > 0)
            .then_some(now)
            .or(reports.last_closed_at)
    }

    pub(crate) fn needs_refetch(&self) -> bool {
        let state = lock(&self.state);
        state.signal.is_some() || state.verification.is_some()
    }

    /// Counts what a refetch has found. Anyone can claim that, but only once for a delivery.
    pub(crate) fn note_comparison(&self, is_different: bool) {
        let state = &mut *lock(&self.state);
        let (Some(stats), 1..) = (state.stats(), state.unreported) else {
            return;
        };
        match (&state.signal, state.verification) {
            (Some(signal), _) if !is_different => stats.record_unchanged(signal),
            (None, Some(coverage)) if !coverage.is_polled => stats.record_verified(is_different),
            // The difference can be a change that is followed.
            _ => return,
        }
        state.unreported -= 1;
    }

    /// The present setting of its route, and that route's statistics.
    pub(crate) fn verify_after(&self, pages: &Pages) -> Option<(VerifyAfter, Arc<RouteStats>)> {
        let config = pages.config().ok()?;
        let state = lock(&self.state);
        let Route::Named(route) = &state.route else {
            return None;
        };
        Some((config.verify_after_of(route), state.stats()?.clone()))
    }

    /// Queues a verification for every present and later subscriber, unless there is a signal.
    pub(crate) fn verify(&self, coverage: Coverage, pages: &Pages) {
        let mut state = lock(&self.state);
        if state.signal.is_some() {
            return;
        }
        state.verification = Some(coverage);
        for subscriber in state.subscribers.iter().filter_map(Weak::upgrade) {
            self.enqueue(&state, &subscriber, pages);
        }
    }

    pub(crate) fn set_warnings(&self, warnings: Vec<String>) {
        lock(&self.state).warnings = warnings;
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        lock(&self.state).warnings.clone()
    }

    pub(crate) fn subscribe(self: &Arc<Self>, pages: &Pages) -> Arc<Subscriber> {
        let mut state = lock(&self.state);
        let stats = state.stats().filter(|_| self.original_scope.is_none());
        let subscriber = Arc::new(Subscriber {
            page: self.clone(),
            is_ready: Some(self.is_ready.subscribe()),
            is_waiting: false,
            state: Mutex::new(SubscriberState {
                open_page: stats.map(RouteStats::open_page),
                ..SubscriberState::default()
            }),
        });
        state.subscribers.retain(|other| other.strong_count() > 0);
        state.subscribers.push(Arc::downgrade(&subscriber));
        self.has_new_subscriber.notify_one();
        self.enqueue(&state, &subscriber, pages);
        subscriber
    }

    /// Returns a subscriber that is never signalled. One that `is_waiting` to refetch counts as an
    /// open page, once its own subscription has ended.
    pub(crate) fn observe(self: &Arc<Self>, is_waiting: bool) -> Arc<Subscriber> {
        let mut state = lock(&self.state);
        let signal = state.signal.as_ref();
        let has_ended = signal.is_some_and(|signal| signal.reason != Reason::Unsure);
        let stats = state.stats().filter(|_| is_waiting && has_ended);
        lock(&self.reports).open_count += usize::from(is_waiting);
        let observer = Arc::new(Subscriber {
            page: self.clone(),
            is_ready: None,
            is_waiting,
            state: Mutex::new(SubscriberState {
                open_page: stats.map(RouteStats::open_page),
                ..SubscriberState::default()
            }),
        });
        let subscribers = &mut state.subscribers;
        subscribers.retain(|other| other.strong_count() > 0);
        subscribers.push(Arc::downgrade(&observer));
        observer
    }

    /// Queues `signal` for every present and later subscriber.
    pub(crate) fn signal(&self, signal: Signal, pages: &Pages) {
        let mut state = lock(&self.state);
        let earlier = state.signal.as_ref();
        let earlier = earlier.filter(|_| signal.reason == Reason::Unsure);
        if earlier.is_some_and(|earlier| signal.is_unconfirmed || !earlier.is_unconfirmed) {
            return;
        }
        state.is_second_unsure = earlier.is_some();
        state.signal = Some(signal);
        for subscriber in state.subscribers.iter().filter_map(Weak::upgrade) {
            self.enqueue(&state, &subscriber, pages);
        }
    }

    /// A subscriber that is queued gets the latest signal, and moves if that is more urgent.
    fn enqueue(&self, state: &PageState, subscriber: &Arc<Subscriber>, pages: &Pages) {
        if state.mode == Mode::Off || subscriber.is_ready.is_none() {
            return;
        }
        let mut own = lock(&subscriber.state);
        let signal = state.signal.as_ref();
        let is_first_signal = own.due.is_none() && own.verification != Stage::Due;
        let urgency = match signal.map(|signal| signal.reason) {
            Some(Reason::Changed) if signal.is_some_and(Signal::is_sign_out) => Urgency::SignOut,
            Some(Reason::Changed) => Urgency::Change,
            Some(Reason::Unsure | Reason::Expired) => Urgency::Doubt,
            None if state.needs_verification() && is_first_signal => Urgency::Verification,
            None => return,
        };
        if let Some(signal) = signal.filter(|_| self.original_scope.is_some()) {
            own.due = Some(DueSignal {
                reason: signal.reason,
                is_unconfirmed: false,
                is_second_unsure: false,
            });
            return own.wake_readers();
        }
        if own
            .queued
            .as_ref()
            .is_some_and(|(queued, _)| *queued >= urgency)
        {
            return;
        }
        let (_, ticket) = own.queued.insert((urgency, Arc::new(Ticket)));
        let item = Delivery {
            subscriber: Arc::downgrade(subscriber),
            ticket: Arc::downgrade(ticket),
        };
        let request = state.request.as_ref();
        // Routes take turns with their verifications, as commits do with their signals.
        let own_origin = Origin {
            seq: match signal {
                Some(_) => 0,
                None => self.route_digest.short.into(),
            },
            result: self.key,
        };
        lock(&pages.pacer).push(Refetch {
            route: state.route.clone(),
            key: self.key,
            cost: state.cost,
            own_price: request.map_or(Duration::ZERO, |request| request.own_price),
            urgency,
            origin: signal
                .and_then(|signal| signal.origin)
                .unwrap_or(own_origin),
            crowd: (self.is_shareable && is_first_signal).then_some(self.key),
            queued_at: Instant::now(),
            item,
        });
        pages.has_deliveries.notify_one();
    }
}

impl Subscriber {
    pub(crate) fn status(&self) -> Status {
        let page = lock(&self.page.state);
        let own = lock(&self.state);
        Status {
            due: own.due.filter(|_| page.mode != Mode::Off),
            mode: page.mode,
            mode_changes: page.mode_changes,
            verification: own.verification,
        }
    }

    /// Wakes `reader` whenever that changes.
    pub(crate) fn add_reader(&self, reader: &Arc<Notifier>) {
        let readers = &mut lock(&self.state).readers;
        readers.retain(|other| other.strong_count() > 0);
        readers.push(Arc::downgrade(reader));
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        if self.is_waiting {
            let mut reports = lock(&self.page.reports);
            reports.open_count -= 1;
            reports.last_closed_at = Some(Instant::now());
        }
    }
}

impl SubscriberState {
    fn wake_readers(&self) {
        for reader in self.readers.iter().filter_map(Weak::upgrade) {
            reader.notify();
        }
    }
}

impl Delivery {
    pub(crate) fn is_wanted(&self) -> bool {
        self.ticket.strong_count() > 0
    }

    /// Lets the subscriber know that its verification still waits for the budget.
    pub(crate) fn note_overdue(&self) {
        let Some(subscriber) = self.subscriber.upgrade() else {
            return;
        };
        let mut state = lock(&subscriber.state);
        if self.is_wanted() && state.verification == Stage::Early {
            state.verification = Stage::Overdue;
            state.wake_readers();
        }
    }

    /// Releases the page's signal, or else its verification, to the subscriber whose turn has come.
    /// Before that, `permit` gets the key and the `idle_repeats` of a refetch that may bypass
    /// caches.
    pub(crate) fn deliver(due: &Due<Self>, pages: &Pages, permit: impl FnOnce(u64, u8)) {
        let Some(subscriber) = due.item.subscriber.upgrade() else {
            return;
        };
        let mut page = lock(&subscriber.page.state);
        if page.signal.is_none() && !page.needs_verification() {
            return;
        }
        page.unreported = page.unreported.saturating_add(1);
        // Anyone can make up an ID, so only one with statements gets a permit.
        if due.may_render && page.request.is_some() {
            let idle_repeats = match page.signal.as_ref().map(|own| (own.reason, own.trigger)) {
                Some((Reason::Expired, Trigger::Echo | Trigger::Cache)) => {
                    subscriber.page.idle_repeats.saturating_add(1)
                }
                Some(_) => 0,
                None => subscriber.page.idle_repeats.max(1),
            };
            permit(subscriber.page.key, idle_repeats);
        }
        let stats = &pages.stats;
        match &page.signal {
            Some(signal) => stats.record_refetch(page.stats().map(Arc::as_ref), signal, due.waited),
            None => stats.count_verification(),
        }
        let mut state = lock(&subscriber.state);
        state.queued = None;
        if let Some(signal) = &page.signal {
            state.due = Some(DueSignal {
                reason: signal.reason,
                is_unconfirmed: signal.is_unconfirmed,
                is_second_unsure: page.is_second_unsure,
            });
        } else {
            state.verification = Stage::Due;
        }
        state.wake_readers();
    }
}
