//! Passes the signals of one recording to its subscribers, each in its turn.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use feed::Notifier;
use matcher::{Reason, Signal, Trigger};
use mutex::lock;
use tokio::sync::{Notify, watch};

use super::Recordings;
use super::id::RecordingId;
use super::pacer::Route;
use super::refetches::{self, Step};
use super::stats::{OpenPage, RouteStats};
use crate::shared::Shared;

/// Anyone can make up an ID, so the cost that it claims counts only up to this.
const CLAIMED_COST_MAX: Duration = Duration::from_secs(1);

/// One recording, or one part of it.
#[derive(Debug)]
pub(super) struct Page {
    /// True once subscriptions can be acknowledged. Each subscriber holds a receiver.
    is_ready: watch::Sender<bool>,
    has_new_subscriber: Notify,
    /// The [key](RecordingId::key) and the `idle_repeats` of its ID.
    key: u64,
    idle_repeats: u8,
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
    is_queued: bool,
    readers: Vec<Weak<Notifier>>,
    open_page: Option<OpenPage>,
}

/// A subscriber that waits in the pacer.
#[derive(Debug)]
pub(super) struct Delivery(Weak<Subscriber>);

impl Page {
    /// Until its statements arrive, its refetch is paced by what its ID claims, or as `cost`.
    pub(super) fn new(id: Option<&RecordingId>, cost: Duration) -> Arc<Self> {
        let state = PageState {
            route: Route::Claimed(id.map_or(0, |id| id.route)),
            cost: id.map_or(cost, RecordingId::cost).min(CLAIMED_COST_MAX),
            stats: None,
            warnings: Vec::new(),
            signal: None,
            subscribers: Vec::new(),
        };
        Arc::new(Self {
            is_ready: watch::Sender::new(false),
            has_new_subscriber: Notify::new(),
            key: id.map_or(0, RecordingId::key),
            idle_repeats: id.map_or(0, |id| id.idle_repeats),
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
        if state.signal.is_some() {
            state.enqueue(&subscriber, recordings);
        }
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
            state.enqueue(&subscriber, recordings);
        }
    }
}

impl PageState {
    /// A subscriber that is queued already keeps its place, and gets the latest signal.
    fn enqueue(&self, subscriber: &Arc<Subscriber>, recordings: &Recordings) {
        if !std::mem::replace(&mut lock(&subscriber.state).is_queued, true) {
            let delivery = Delivery(Arc::downgrade(subscriber));
            lock(&recordings.pacer).push(self.route.clone(), self.cost, delivery, Instant::now());
            recordings.has_deliveries.notify_one();
        }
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
        self.0.strong_count() > 0
    }

    /// Releases the page's signal to the subscriber, which has `waited` for its turn.
    pub(super) fn deliver(self, waited: Duration, shared: &Shared) {
        let Some(subscriber) = self.0.upgrade() else {
            return;
        };
        let page = lock(&subscriber.page.state);
        let Some(signal) = &page.signal else { return };
        // Anyone can make up an ID, so only one with statements gets a permit.
        if page.stats.is_some() {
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
            .record_refetch(page.stats.as_deref(), signal, waited);
        let mut state = lock(&subscriber.state);
        state.is_queued = false;
        state.due = Some(signal.reason);
        for reader in state.readers.iter().filter_map(Weak::upgrade) {
            reader.notify();
        }
    }
}
