//! Passes the signals of one recording to its subscribers, each in its turn.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use feed::Notifier;
use matcher::{Origin, Reason, Signal, Trigger};
use mutex::lock;
use tokio::sync::{Notify, watch};

use super::Recordings;
use super::id::RecordingId;
use super::pacing::{Due, Refetch, Route, Urgency};
use super::refetches::{self, Step};
use super::stats::{OpenPage, RouteStats};
use crate::shared::Shared;

/// One recording, or one part of it.
#[derive(Debug)]
pub(super) struct Page {
    /// True once subscriptions can be acknowledged. Each subscriber holds a receiver.
    is_ready: watch::Sender<bool>,
    has_new_subscriber: Notify,
    /// The [key](RecordingId::key) and the `idle_repeats` of its ID.
    key: u64,
    idle_repeats: u8,
    /// True if its subscribers can be the viewers of one cached response.
    is_shareable: bool,
    state: Mutex<PageState>,
}

#[derive(Debug)]
struct PageState {
    route: Route,
    cost: Duration,
    /// Known once the statements have arrived.
    stats: Option<Arc<RouteStats>>,
    /// The statements that are not followed.
    warnings: Vec<String>,
    signal: Option<Signal>,
    /// The deliveries of a signal whose refetch can still be reported as unchanged.
    unreported: u32,
    subscribers: Vec<Weak<Subscriber>>,
}

/// One subscription to a [`Page`].
#[derive(Debug)]
pub(super) struct Subscriber {
    pub(super) page: Arc<Page>,
    pub(super) is_ready: watch::Receiver<bool>,
    state: Mutex<SubscriberState>,
}

#[derive(Debug, Default)]
struct SubscriberState {
    /// The last reason whose turn has come.
    due: Option<Reason>,
    /// Its place in the pacer, which is void once this ticket is dropped.
    queued: Option<(Urgency, Arc<Ticket>)>,
    readers: Vec<Weak<Notifier>>,
    open_page: Option<OpenPage>,
}

/// A subscriber that waits in the pacer.
#[derive(Debug)]
pub(super) struct Delivery {
    subscriber: Weak<Subscriber>,
    ticket: Weak<Ticket>,
}

#[derive(Debug)]
struct Ticket;

impl Page {
    /// Until its statements arrive, its refetch is paced by what its ID claims, or as `cost`.
    pub(super) fn new(id: Option<&RecordingId>, part: Option<&str>, cost: Duration) -> Arc<Self> {
        let state = PageState {
            route: Route::Claimed(id.map_or(0, |id| id.route)),
            cost: id.map_or(cost, RecordingId::cost),
            stats: None,
            warnings: Vec::new(),
            signal: None,
            unreported: 0,
            subscribers: Vec::new(),
        };
        Arc::new(Self {
            is_ready: watch::Sender::new(false),
            has_new_subscriber: Notify::new(),
            key: id.map_or(0, RecordingId::key),
            idle_repeats: id.map_or(0, |id| id.idle_repeats),
            is_shareable: id.is_some() && part.is_none(),
            state: Mutex::new(state),
        })
    }

    /// Notes the route of its request, and how long that took.
    pub(super) fn describe(&self, name: &str, cost: Duration, stats: &Arc<RouteStats>) {
        let mut state = lock(&self.state);
        state.route = Route::Named(name.into());
        state.cost = cost;
        state.stats = Some(stats.clone());
        for subscriber in state.subscribers.iter().filter_map(Weak::upgrade) {
            lock(&subscriber.state).open_page = Some(stats.open_page());
        }
    }

    /// Lets its subscriptions be acknowledged.
    pub(super) fn acknowledge(&self) {
        self.is_ready.send_replace(true);
    }

    pub(super) fn has_no_subscribers(&self) -> bool {
        self.is_ready.is_closed()
    }

    pub(super) async fn wait_for_no_subscribers(&self) {
        self.is_ready.closed().await;
    }

    /// It can also complete for an earlier subscriber.
    pub(super) async fn wait_for_new_subscriber(&self) {
        self.has_new_subscriber.notified().await;
    }

    pub(super) fn has_signal(&self) -> bool {
        lock(&self.state).signal.is_some()
    }

    /// Counts a refetch that has changed nothing. Anyone can claim one, but only once for a signal.
    pub(super) fn note_unchanged(&self) {
        let state = &mut *lock(&self.state);
        if let (Some(stats), Some(signal), 1..) = (&state.stats, &state.signal, state.unreported) {
            stats.record_unchanged(signal);
            state.unreported -= 1;
        }
    }

    pub(super) fn set_warnings(&self, warnings: Vec<String>) {
        lock(&self.state).warnings = warnings;
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        lock(&self.state).warnings.clone()
    }

    pub(super) fn subscribe(self: &Arc<Self>, recordings: &Recordings) -> Arc<Subscriber> {
        let mut state = lock(&self.state);
        let subscriber = Arc::new(Subscriber {
            page: self.clone(),
            is_ready: self.is_ready.subscribe(),
            state: Mutex::new(SubscriberState {
                open_page: state.stats.as_ref().map(RouteStats::open_page),
                ..SubscriberState::default()
            }),
        });
        state.subscribers.retain(|other| other.strong_count() > 0);
        state.subscribers.push(Arc::downgrade(&subscriber));
        self.has_new_subscriber.notify_one();
        self.enqueue(&state, &subscriber, recordings);
        subscriber
    }

    /// Queues `signal` for every present and later subscriber.
    pub(super) fn signal(&self, signal: Signal, recordings: &Recordings) {
        let mut state = lock(&self.state);
        if signal.reason == Reason::Unsure && state.signal.is_some() {
            return;
        }
        state.signal = Some(signal);
        for subscriber in state.subscribers.iter().filter_map(Weak::upgrade) {
            self.enqueue(&state, &subscriber, recordings);
        }
    }

    /// A subscriber that is queued gets the latest signal, and moves if that is more urgent.
    fn enqueue(&self, state: &PageState, subscriber: &Arc<Subscriber>, recordings: &Recordings) {
        let Some(signal) = &state.signal else { return };
        let urgency = match signal.reason {
            Reason::Changed if signal.is_sign_out() => Urgency::SignOut,
            Reason::Changed => Urgency::Change,
            Reason::Unsure | Reason::Expired => Urgency::Doubt,
        };
        let mut own = lock(&subscriber.state);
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
        let is_first_signal = own.due.is_none();
        lock(&recordings.pacer).push(Refetch {
            route: state.route.clone(),
            cost: state.cost,
            urgency,
            origin: signal.origin.unwrap_or(Origin {
                seq: 0,
                result: self.key,
            }),
            crowd: (self.is_shareable && is_first_signal).then_some(self.key),
            queued_at: Instant::now(),
            item,
        });
        recordings.has_deliveries.notify_one();
    }
}

impl Subscriber {
    /// The last reason whose turn has come.
    pub(super) fn due(&self) -> Option<Reason> {
        lock(&self.state).due
    }

    /// Wakes `reader` whenever that changes.
    pub(super) fn add_reader(&self, reader: &Arc<Notifier>) {
        let readers = &mut lock(&self.state).readers;
        readers.retain(|other| other.strong_count() > 0);
        readers.push(Arc::downgrade(reader));
    }
}

impl Delivery {
    pub(super) fn is_wanted(&self) -> bool {
        self.ticket.strong_count() > 0
    }

    /// Releases the page's signal to the subscriber whose turn has come.
    pub(super) fn deliver(due: &Due<Self>, shared: &Shared) {
        let Some(subscriber) = due.item.subscriber.upgrade() else {
            return;
        };
        let mut page = lock(&subscriber.page.state);
        page.unreported = page.unreported.saturating_add(1);
        let Some(signal) = &page.signal else { return };
        // Anyone can make up an ID, so only one with statements gets a permit.
        if due.may_render && page.stats.is_some() {
            let idle_repeats = match (signal.reason, signal.trigger) {
                (Reason::Expired, Trigger::Echo | Trigger::Cache) => {
                    subscriber.page.idle_repeats.saturating_add(1)
                }
                _ => 0,
            };
            let key = subscriber.page.key;
            refetches::announce(shared, Step::Signalled { key, idle_repeats });
        }
        shared
            .recordings
            .stats
            .record_refetch(page.stats.as_deref(), signal, due.waited);
        let mut state = lock(&subscriber.state);
        state.queued = None;
        state.due = Some(signal.reason);
        for reader in state.readers.iter().filter_map(Weak::upgrade) {
            reader.notify();
        }
    }
}
