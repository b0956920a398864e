//! A node's view of the other nodes: who is alive, their members, and requests to all of them.
//!
//! Messages are broadcast without persistence and numbered by their sender. Presence is soft state:
//! a node that finds a number missing, or meets a new node, asks for a snapshot of its members.
//! Messages with events are also counted on their own, so that only their loss causes a gap.
//! A heartbeat reveals the loss of a node's latest events. A node that falls silent without a
//! `shutdown` message causes a gap, because it may have died with events that nobody received.
//! Timeouts use only this node's monotonic clock.

mod receive;

use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;
use source::{Code, Fault, RETRY_SOON};

use crate::event::NewEvent;
use crate::format::{self, Broadcast, EventJson, MemberJson, NodeId, Reply};
use crate::hub::Hub;
use crate::limits::{NODE_HEARTBEAT, NODE_REQUEST_TIMEOUT, NODE_TIMEOUT};
use crate::rooms::MemberKey;

/// The size at which a list is split. With escaping and one more item it stays below 1 MiB, the
/// default limit of a NATS message.
const CHUNK_BYTES: usize = 128 << 10;

/// An upper bound of the names and short values of one item in a list.
const ITEM_OVERHEAD_BYTES: usize = 512;

/// Members sent per sweep, so that a snapshot does not make the other nodes slow consumers.
const MEMBERS_PER_SWEEP: usize = 8_192;

/// Event counts are kept for this many nodes, so that one that returns causes no needless gap.
const EVENT_COUNTS_MAX: usize = 1_024;

/// How long a request in the log waits for its first reply: longer than storing it can take.
const LOGGED_REQUEST_TIMEOUT: Duration = broker::OUTAGE_GRACE.saturating_mul(3);

/// Delivers messages to [`Hub::receive`] on every node, including the sender. It may lose some.
pub trait Transport: Debug + Send + Sync {
    /// Queues `message` without blocking. Returns false if it cannot be sent now.
    fn broadcast(&self, message: Bytes) -> bool;

    /// Why messages are lost although the transport is connected, if that is known.
    fn problem(&self) -> Option<String> {
        None
    }
}

pub(crate) struct Cluster {
    node: NodeId,
    pub(crate) transport: Arc<dyn Transport>,
    /// Taken before the hub's rooms.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    sent: u64,
    /// The `events` messages that the transport has accepted.
    events_sent: u64,
    /// For each node, including this one, the `events_sent` that its next message should have.
    event_counts: HashMap<NodeId, u64>,
    has_swept: bool,
    /// The time of the last sweep.
    now: Duration,
    next_heartbeat: Duration,
    is_sending_snapshot: bool,
    has_left: bool,
    peers: HashMap<NodeId, Peer>,
    /// The nodes that have started according to the log, but whose messages have not arrived yet.
    /// Each has the time at which it was found there.
    expected: HashMap<NodeId, Duration>,
    last_request: u64,
    requests: HashMap<u64, Request>,
}

#[derive(Default)]
struct Peer {
    /// The number of its last message.
    received: u64,
    /// `None` if a message has arrived since the last sweep.
    silent_since: Option<Duration>,
    members: HashSet<MemberKey>,
    progress: Progress,
}

/// How much of a peer's members is known.
#[derive(Default)]
enum Progress {
    #[default]
    NeedsSnapshot,
    /// A snapshot is arriving, and has not listed these members yet.
    Loading(HashSet<MemberKey>),
    Complete,
}

struct Request {
    awaited: HashSet<NodeId>,
    replies: Vec<Reply>,
    /// Set by the first sweep after the request or its last reply.
    started: Option<Duration>,
    timeout: Duration,
    done: oneshot::Sender<Vec<Reply>>,
}

/// The replies that arrived before the timeout.
pub(crate) type Replies = oneshot::Receiver<Vec<Reply>>;

impl Cluster {
    pub(crate) fn new(node: NodeId, transport: Arc<dyn Transport>) -> Self {
        Self {
            node,
            transport,
            state: Mutex::default(),
        }
    }

    pub(crate) const fn node(&self) -> &NodeId {
        &self.node
    }

    /// The number of other nodes that are alive.
    pub(crate) fn peers(&self) -> usize {
        self.lock().peers.len()
    }

    /// Broadcasts `events`. The request gets a reply when they have come back to this node.
    pub(crate) fn publish(&self, hub: &Hub, events: Vec<NewEvent>) -> Result<Replies, Fault> {
        let mut state = self.lock();
        // A client looks up the sender of an event among the members.
        if events
            .iter()
            .any(|event| event.topic.declaration().has_incremental_presence())
        {
            self.send_members(&mut state, hub);
        }
        let (request, replies) = state.request([self.node.clone()].into(), NODE_REQUEST_TIMEOUT);
        let events = events.into_iter().map(EventJson::new);
        let mut chunks = chunks(events, EventJson::size).into_iter().peekable();
        while let Some(events) = chunks.next() {
            let last = chunks.peek().is_none().then_some(request);
            let message = Broadcast::Events {
                events,
                request: last,
            };
            if !self.send(&mut state, &message) {
                state.requests.remove(&request);
                return Err(unavailable());
            }
        }
        Ok(replies)
    }

    /// Starts a request that every responsive peer replies to, and returns its number. This node
    /// too replies to one that `is_logged`.
    pub(crate) fn expect_replies(&self, is_logged: bool) -> (u64, Replies) {
        let mut state = self.lock();
        let peers = state.peers.iter();
        let responsive = peers.filter(|(_, it)| it.silence(state.now) < NODE_REQUEST_TIMEOUT);
        let own = is_logged.then(|| self.node.clone());
        let awaited = responsive
            .map(|(node, _)| node.clone())
            .chain(own)
            .collect();
        match is_logged {
            true => state.request(awaited, LOGGED_REQUEST_TIMEOUT),
            false => state.request(awaited, NODE_REQUEST_TIMEOUT),
        }
    }

    /// Broadcasts the query that `query` makes from a request number.
    pub(crate) fn query(&self, query: impl FnOnce(u64) -> Broadcast) -> Result<Replies, Fault> {
        let (request, replies) = self.expect_replies(false);
        let is_sent = self.send(&mut self.lock(), &query(request));
        is_sent.then_some(replies).ok_or_else(unavailable)
    }

    /// Does nothing unless `to` is alive, so replaying an old log sends nothing.
    pub(crate) fn reply(&self, to: &NodeId, request: u64, reply: Reply) {
        let (mut state, to) = (self.lock(), to.clone());
        if to == self.node {
            state.handle_reply(&to, request, reply);
        } else if state.peers.contains_key(&to) {
            self.send(&mut state, &Broadcast::Reply { to, request, reply });
        }
    }

    /// Expires peers and requests, and sends changed members and the heartbeat.
    pub(crate) fn sweep(&self, hub: &Hub, now: Duration) {
        let state = &mut *self.lock();
        state.now = now;
        state.has_swept = true;
        if state.event_counts.len() > EVENT_COUNTS_MAX {
            let is_alive = |node: &NodeId| *node == self.node || state.peers.contains_key(node);
            state.event_counts.retain(|node, _| is_alive(node));
        }
        let is_dead = |_: &NodeId, peer: &mut Peer| {
            peer.silent_since.get_or_insert(now);
            peer.silence(now) >= NODE_TIMEOUT
        };
        let mut has_lost_node = false;
        for (_, peer) in state.peers.extract_if(is_dead) {
            remove_members(hub, &peer.members);
            has_lost_node = true;
        }
        let is_missing =
            |_: &NodeId, found_at: &mut Duration| now.saturating_sub(*found_at) >= NODE_TIMEOUT;
        has_lost_node |= state.expected.extract_if(is_missing).count() > 0;
        if has_lost_node {
            hub.counters().nodes_lost.add(1);
            hub.report_lost_broadcasts();
        }
        let is_overdue = |_: &u64, it: &mut Request| {
            now.saturating_sub(*it.started.get_or_insert(now)) >= it.timeout
        };
        for (_, request) in state.requests.extract_if(is_overdue) {
            request.finish();
        }
        self.send_members(state, hub);
        if now >= state.next_heartbeat {
            state.next_heartbeat = now + NODE_HEARTBEAT;
            self.send_heartbeat(state);
        }
    }

    /// Notes that the log names `node` as running, so that its silence causes a gap even if none of
    /// its messages arrives. The entries that are replayed before the first sweep do not count.
    pub(crate) fn expect_node(&self, node: NodeId) {
        let state = &mut *self.lock();
        let is_known = node == self.node || state.peers.contains_key(&node);
        if state.has_swept && !is_known {
            state.expected.entry(node).or_insert(state.now);
        }
    }

    /// Introduces this node. The others respond at once.
    pub(crate) fn join(&self) {
        self.send_heartbeat(&mut self.lock());
    }

    /// Asks the other nodes for all of their members.
    pub(crate) fn request_snapshots(&self) {
        let mut state = self.lock();
        for peer in state.peers.values_mut() {
            peer.progress = Progress::NeedsSnapshot;
        }
        self.send_heartbeat(&mut state);
    }

    /// Has the other nodes remove this node's members now.
    pub(crate) fn leave(&self) {
        let mut state = self.lock();
        self.send(&mut state, &Broadcast::Shutdown {});
        state.has_left = true;
        state.requests.clear();
    }

    fn send_heartbeat(&self, state: &mut State) {
        let peers = state.peers.iter();
        let unknown = peers.filter(|(_, it)| matches!(it.progress, Progress::NeedsSnapshot));
        let wants = unknown.map(|(node, _)| node.clone()).collect();
        self.send(state, &Broadcast::Heartbeat { wants });
    }

    fn send_members(&self, state: &mut State, hub: &Hub) {
        let changes = hub.rooms().take_unsent(MEMBERS_PER_SWEEP);
        let is_all = changes.len() < MEMBERS_PER_SWEEP;
        let members = changes
            .into_iter()
            .map(|((topic, id), member)| MemberJson::new(&topic, id, member.as_deref()));
        for members in chunks(members, MemberJson::size) {
            self.send(state, &Broadcast::Members(members));
        }
        if is_all && std::mem::take(&mut state.is_sending_snapshot) {
            self.send(state, &Broadcast::SnapshotEnd {});
        }
    }

    /// A message that cannot be sent uses up its number, so that the peers notice the loss.
    fn send(&self, state: &mut State, message: &Broadcast) -> bool {
        state.sent += 1;
        let bytes = format::encode(&self.node, state.sent, Some(state.events_sent), message);
        let is_sent = !state.has_left && self.transport.broadcast(bytes);
        state.events_sent += u64::from(is_sent && matches!(message, Broadcast::Events { .. }));
        is_sent
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        mutex::lock(&self.state)
    }
}

impl State {
    fn request(&mut self, awaited: HashSet<NodeId>, timeout: Duration) -> (u64, Replies) {
        let (done, replies) = oneshot::channel();
        let request = Request {
            awaited,
            replies: Vec::new(),
            started: None,
            timeout,
            done,
        };
        self.last_request += 1;
        match request.awaited.is_empty() {
            true => request.finish(),
            false => _ = self.requests.insert(self.last_request, request),
        }
        (self.last_request, replies)
    }

    fn handle_reply(&mut self, from: &NodeId, number: u64, reply: Reply) {
        let Some(request) = self.requests.get_mut(&number) else {
            return;
        };
        match reply {
            Reply::Topics(_) => {}
            Reply::Sender { .. } => request.awaited.clear(),
            Reply::Count(_) | Reply::Done => _ = request.awaited.remove(from),
        }
        (request.started, request.timeout) = (None, NODE_REQUEST_TIMEOUT);
        request.replies.push(reply);
        if request.awaited.is_empty()
            && let Some(request) = self.requests.remove(&number)
        {
            request.finish();
        }
    }
}

impl Peer {
    fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.silent_since.unwrap_or(now))
    }
}

impl Request {
    fn finish(self) {
        // The caller may have gone.
        let _ = self.done.send(self.replies);
    }
}

pub(crate) fn unavailable() -> Fault {
    Fault::new(Code::BusUnavailable).retry_after(RETRY_SOON)
}

#[expect(clippy::mutable_key_type, reason = "a topic is compared by its text")]
fn remove_members(hub: &Hub, members: &HashSet<MemberKey>) {
    for key in members {
        hub.rooms().set_remote(key, None);
    }
}

/// Splits `items` into lists that each fit in a message.
fn chunks<T>(items: impl IntoIterator<Item = T>, size: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut chunks, mut bytes) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        let item_bytes = size(&item) + ITEM_OVERHEAD_BYTES;
        bytes += item_bytes;
        match chunks.last_mut() {
            Some(chunk) if bytes <= CHUNK_BYTES => chunk.push(item),
            _ => {
                bytes = item_bytes;
                chunks.push(vec![item]);
            }
        }
    }
    chunks
}
