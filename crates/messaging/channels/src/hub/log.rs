//! Applies a broker's log to a hub: events with history, cleared histories and disconnects.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use broker::{Broker, BrokerError, Pending, Sink};
use source::{Code, Fault, RETRY_SOON};
use wire::{Cursor, Epoch, Seq};

use super::gaps::{self, Gaps};
use super::retention::Retention;
use super::{Hub, Shared};
use crate::cluster::{Cluster, Transport};
use crate::declaration::Declarations;
use crate::event::NewEvent;
use crate::format::{self, Entry, Envelope, EventJson, Reply};
use crate::keys::{Key, Keys};
use crate::limits::{BATCH_EVENTS_MAX, BLOCK_LEN, Limits};
use crate::moment::Now;
use crate::rooms::Rooms;
use crate::users::UserSettings;

/// Where a hub keeps its histories, and how it reaches the other nodes.
#[derive(Debug)]
pub struct Backend {
    /// Its span must exceed [`BATCH_EVENTS_MAX`], and should usually be [`BLOCK_LEN`] or more.
    pub broker: Arc<dyn Broker>,
    /// In a cluster, an id that is new at every start, and the transport to all nodes.
    pub cluster: Option<(String, Arc<dyn Transport>)>,
}

pub(super) struct Log {
    pub(super) broker: Arc<dyn Broker>,
    keys: Mutex<Keys>,
    pub(super) gaps: Mutex<Gaps>,
    pub(super) retention: Mutex<Retention>,
}

/// The reference is weak because the hub owns the broker.
struct HubSink(Weak<Shared>);

impl Hub {
    /// A hub whose histories are in a broker. Call [`start`](Self::start) before serving.
    pub fn with_backend(
        declarations: Declarations,
        limits: Limits,
        users: UserSettings,
        Backend { broker, cluster }: Backend,
    ) -> Self {
        let mut shared = Shared::new(declarations, Epoch::from_random([0; 6]), limits, users);
        shared.timeline = shared.timeline.with_blocks(cluster.is_some());
        shared.cluster = cluster.map(|(node, transport)| Cluster::new(node.into(), transport));
        let node = shared.cluster.as_ref().map(Cluster::node).cloned();
        shared.rooms = Mutex::new(Rooms::new(limits.topics, node));
        shared.log = Some(Log {
            broker,
            keys: Mutex::default(),
            gaps: Mutex::default(),
            retention: Mutex::default(),
        });
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Loads the histories and reserves sequence numbers. After an error the hub refuses
    /// subscriptions until a [`sweep`](Self::sweep) has reserved them. Not cancel-safe.
    pub async fn start(&self) -> Result<(), BrokerError> {
        let Some(log) = &self.shared.log else {
            return Ok(());
        };
        let sink = HubSink(Arc::downgrade(&self.shared));
        log.broker.start(Arc::new(sink)).await?;
        if !self.is_clustered() {
            self.timeline().close_block();
        }
        self.reserve(log).await.map(drop)
    }

    /// Introduces this node to the others. Call it once its transport receives messages.
    pub fn join_cluster(&self) {
        self.cluster().into_iter().for_each(Cluster::join);
    }

    /// Handles a message that a node has broadcast on its [`Transport`].
    pub fn receive(&self, message: &[u8]) {
        if let Some(cluster) = self.cluster() {
            cluster.receive(self, message);
        }
    }

    /// True if other nodes serve the same channels.
    pub fn is_clustered(&self) -> bool {
        self.shared.cluster.is_some()
    }

    /// Waits until this node has every logged event that any node has acknowledged. Cancel-safe.
    pub async fn catch_up(&self) -> Result<(), Fault> {
        self.check_available()?;
        match self.shared.log.as_ref().filter(|_| self.is_clustered()) {
            Some(log) => log.broker.catch_up().await.map_err(|_| self.unavailable()),
            None => Ok(()),
        }
    }

    /// Why events with history cannot be published, unless it is a short interruption of the bus.
    pub fn problem(&self) -> Option<String> {
        let outage = self.shared.log.as_ref()?.broker.outage()?;
        (outage.is_prolonged() || !self.is_clustered()).then_some(outage.reason)
    }

    /// Fails if a subscriber of this node could be missing events.
    pub fn check_available(&self) -> Result<(), Fault> {
        if self.shared.log.is_none() {
            return Ok(());
        }
        let is_cut_off = self.is_clustered() && self.problem().is_some();
        match is_cut_off || self.timeline().numbers_left() == 0 {
            true => Err(self.unavailable()),
            false => Ok(()),
        }
    }

    /// Tells a writer if the cause of `outage` is a full storage. Subscribers are not told, because
    /// they must get an error that they retry.
    pub(super) fn write_fault(&self, outage: Fault) -> Fault {
        match &self.shared.log {
            Some(log) if log.broker.is_full() => Code::StorageFull.into(),
            _ => outage,
        }
    }

    pub(crate) fn cluster(&self) -> Option<&Cluster> {
        self.shared.cluster.as_ref()
    }

    /// The part of a sweep that concerns the broker and the other nodes.
    pub(super) fn sweep_backend(&self, now: Now) {
        if let Some(log) = &self.shared.log {
            self.sweep_gaps(log);
            if self.timeline().numbers_left() < BLOCK_LEN / 2 {
                // The next sweep tries again.
                drop(self.reserve(log));
            }
        }
        if let Some(cluster) = self.cluster() {
            cluster.sweep(self, now.elapsed);
        }
    }

    /// Queues `entry`. The other nodes send any reply to `request`.
    pub(super) fn append(
        &self,
        log: &Log,
        request: u64,
        entry: &Entry,
    ) -> Pending<broker::Published> {
        let node = self.cluster().map(|it| it.node().clone());
        let payload = format::encode(&node.unwrap_or_default(), request, None, entry);
        log.broker.publish(payload, None)
    }

    /// The broker logs the cause, which is not for clients.
    pub(super) fn fault(&self, error: &BrokerError) -> Fault {
        match error {
            BrokerError::Full => {
                Fault::detailed(Code::Busy, error.to_string()).retry_after(RETRY_SOON)
            }
            BrokerError::StorageFull => Code::StorageFull.into(),
            BrokerError::Unavailable(_) => self.unavailable(),
        }
    }

    pub(super) fn unavailable(&self) -> Fault {
        if let Some(cluster) = self.cluster() {
            let mut fault = crate::cluster::unavailable();
            fault.detail = cluster.transport.problem();
            return fault;
        }
        let detail = "the channel journal cannot be written; check the server's log and disk";
        Fault::detailed(Code::Busy, detail).retry_after(RETRY_SOON)
    }

    pub(super) fn reserve(&self, log: &Log) -> Pending<broker::Published> {
        let declarations = self.declarations();
        let logged = declarations.iter();
        let logged = logged.filter(|it| it.history().is_some());
        let channels = logged.map(|it| it.name().to_owned()).collect();
        self.append(log, 0, &Entry::Reserve { channels })
    }

    fn reset(&self, log: &Log, head: &Cursor) {
        if self.head().epoch != head.epoch {
            *log.keys() = Keys::default();
        }
        let mut keys = log.keys();
        keys.known_from = head.seq.next().get();
        keys.known_to = keys.known_from;
        drop(keys);
        let mut rooms = self.rooms();
        rooms.reset_positions();
        self.timeline().reset(head);
        self.forget_losses();
    }

    fn apply(&self, log: &Log, stored: &broker::Entry) {
        let (start, declarations) = (&stored.cursor, &*self.declarations());
        let len = log.broker.span_at(start.seq);
        let lose_all = || {
            let last = Seq::new(start.seq.get() + len - 1);
            self.reset(log, &Cursor::new(start.epoch.clone(), last));
        };
        let (node, request, entry) = match format::decode(&stored.payload) {
            Some(Envelope {
                node,
                n,
                body: Some(entry),
                ..
            }) if fits(&entry) => (node, n, entry),
            _ => {
                self.counters().undecodable.add(1);
                return lose_all();
            }
        };
        let begin_block = |events| self.begin_block(start, len, events);
        match entry {
            Entry::Publish { events, key } => self.apply_events(log, stored, events, key.as_ref()),
            Entry::Clear { topic, key } => {
                begin_block(Vec::new());
                if log.record_key(key.as_ref(), stored)
                    && let Some(topic) = format::topic(declarations, &topic)
                {
                    self.timeline().forget(&topic);
                }
            }
            Entry::Disconnect {
                user,
                tenant,
                target,
                key,
            } => {
                begin_block(Vec::new());
                let count = match log.record_key(key.as_ref(), stored) {
                    true => self.disconnect_here(&user, tenant.as_deref(), &target),
                    false => 0,
                };
                if let Some(cluster) = self.cluster() {
                    cluster.reply(&node, request, Reply::Count(count));
                }
            }
            Entry::Reserve { channels } => {
                begin_block(Vec::new());
                self.timeline()
                    .set_logged(start.seq, declarations, &channels);
                if let Some(cluster) = self.cluster() {
                    cluster.expect_node(node);
                }
            }
            Entry::Gap { topics: None, .. } => lose_all(),
            Entry::Gap {
                topics: Some(topics),
                channels,
            } => {
                self.timeline().raise_floors(channels, start.seq);
                let topics = topics.iter().map(|it| format::topic(declarations, it));
                begin_block(topics.map(|it| it.map(gaps::marker)).collect());
            }
        }
        log.keys().known_to = start.seq.get() + len;
    }

    fn apply_events(
        &self,
        log: &Log,
        stored: &broker::Entry,
        events: Vec<EventJson>,
        key: Option<&Key>,
    ) {
        let start = &stored.cursor;
        let len = log.broker.span_at(start.seq);
        let is_new = log.record_key(key, stored);
        let may_be_repeat = key.is_some_and(|key| log.keys().may_be_repeat(key));
        let declarations = self.declarations();
        let events = events.into_iter().filter(|_| is_new);
        let events = events.map(|event| event.into_event(&declarations));
        if !may_be_repeat {
            return self.begin_block(start, len, events.collect());
        }
        // Whatever the other nodes have decided, a history that begins after it agrees with theirs.
        let topics: Vec<_> = events.map(|event| Some(event?.topic)).collect();
        let markers = topics.iter().map(|topic| topic.clone().map(gaps::marker));
        self.begin_block(start, len, markers.collect());
        for topic in topics.iter().flatten() {
            self.timeline().forget(topic);
        }
    }

    fn begin_block(&self, start: &Cursor, len: u64, events: Vec<Option<NewEvent>>) {
        self.require_policies(events.iter().flatten());
        let evicted = self.timeline().append(start, len, events);
        self.counters().history_evicted.add(evicted);
    }
}

/// False if the events of `entry` could run into the next block.
fn fits(entry: &Entry) -> bool {
    let count = match entry {
        Entry::Publish { events, .. } => events.len(),
        Entry::Gap { topics, .. } => topics.as_ref().map_or(0, Vec::len),
        _ => 0,
    };
    count <= BATCH_EVENTS_MAX
}

impl Log {
    /// Records the `key` of the entry `stored`. Returns false if the entry is a repeat.
    fn record_key(&self, key: Option<&Key>, stored: &broker::Entry) -> bool {
        let mut keys = self.keys();
        keys.expire(stored.time);
        key.is_none_or(|key| keys.insert(key, stored.cursor.seq, stored.time))
    }

    pub(super) fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl HubSink {
    fn with(&self, run: impl FnOnce(&Hub, &Log)) {
        if let Some(hub) = self.0.upgrade().map(|shared| Hub { shared })
            && let Some(log) = &hub.shared.log
        {
            run(&hub, log);
        }
    }
}

impl Sink for HubSink {
    fn reset(&self, cursor: &Cursor) {
        self.with(|hub, log| hub.reset(log, cursor));
    }

    fn apply(&self, entry: broker::Entry) {
        self.with(|hub, log| hub.apply(log, &entry));
    }
}
