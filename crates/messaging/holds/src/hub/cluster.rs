//! A hub that shares its order with other nodes.
//!
//! Commands go to a [`Broker`], and the hub changes only when the broker passes them back. It keeps
//! nothing on disk. Each output of an entry takes the next of the entry's sequence numbers, so a
//! cursor means the same on every node.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use broker::{Broker, BrokerError, Entry, Pending, Sink};
use mutex::lock;
use source::{Code, Fault, RETRY_SOON};
use wire::{Cursor, Epoch, Seq};

use super::{Hub, Outcome, Refusal, Shared, State};
use crate::channel::Channel;
use crate::command::Command;
use crate::finite::Streams;
use crate::frame::{Content, Frame, MARKER};
use crate::item::Item;
use crate::limits::Limits;
use crate::record::{Operation, Record};
use crate::sequencer::{Applied, Decision, Output, Sequencer};

/// The other nodes of a cluster.
pub trait Peers: Debug + Send + Sync {
    /// Resolves to true if some node has a hold on one of `channels`.
    fn have_receivers(&self, channels: &[Channel]) -> Pending<bool>;
}

pub(super) struct Cluster {
    broker: Arc<dyn Broker>,
    peers: Arc<dyn Peers>,
    node: u64,
    tickets: AtomicU64,
    is_cut_off: AtomicBool,
    /// Locked before the hub's state.
    sequencer: Mutex<Sequencer>,
    /// The outcomes of this node's entries, by ticket, while their publishers wait.
    outcomes: Mutex<HashMap<u64, Option<Vec<Outcome>>>>,
}

/// An entry of `Cluster::outcomes`, which is removed even if the publisher is cancelled.
struct Ticket<'a>(&'a Cluster, u64);

struct HubSink(Weak<Shared>);

impl Hub {
    /// Creates a hub on `broker`, and applies the retained entries. `node` must be random.
    ///
    /// Change it only with [`submit`](Self::submit), and call [`sweep`](Self::sweep) and
    /// [`maintain`](Self::maintain) about once a second. Cancel-safe.
    pub async fn join(
        broker: Arc<dyn Broker>,
        peers: Arc<dyn Peers>,
        node: u64,
        limits: Limits,
    ) -> Result<Self, Fault> {
        // The broker's first call replaces the epoch.
        let hub = Self::new(Epoch::from_random([0; 6]), limits);
        hub.shared.cluster.get_or_init(|| Cluster {
            broker: broker.clone(),
            peers,
            node,
            tickets: node.into(),
            is_cut_off: false.into(),
            sequencer: Mutex::default(),
            outcomes: Mutex::default(),
        });
        let sink = HubSink(Arc::downgrade(&hub.shared));
        broker.start(Arc::new(sink)).await.map_err(to_fault)?;
        match hub.maintain().await {
            // The node can serve its other sources, and a later call writes the entries.
            Err(fault) if fault.code != Code::StorageFull => Err(fault),
            _ => Ok(hub),
        }
    }

    /// This node's random number, if the hub is part of a cluster.
    pub fn node(&self) -> Option<u64> {
        self.cluster().map(|cluster| cluster.node)
    }

    /// Runs `command` on every node of the cluster, and returns the outcome of each item. If it
    /// fails or is cancelled, either all items were published or none.
    pub async fn submit(&self, command: Command) -> Result<Vec<Outcome>, Fault> {
        let cluster = self.cluster().ok_or(Code::Internal)?;
        let mut out_of_order = Vec::new();
        if let Command::Publish(items) = &command
            && items.iter().any(|item| item.predecessor().is_some())
        {
            cluster.broker.catch_up().await.map_err(to_fault)?;
            out_of_order = self.find_out_of_order(cluster, items)?;
        }
        let appended = cluster.append(Operation::Command(command), out_of_order);
        appended
            .await
            .inspect_err(|_| self.state().stats.failed += 1)
    }

    /// Waits until this node has everything that any node has acknowledged. Cancel-safe.
    pub async fn catch_up(&self) -> Result<(), Fault> {
        let Some(cluster) = self.cluster() else {
            return Ok(());
        };
        // It begins at once, so that the two logs are asked together.
        let finite = self.shared.finite.get().map(Streams::catch_up);
        if self.is_cut_off() || cluster.broker.catch_up().await.is_err() {
            // Subscribers may be anonymous, so the error has no details.
            return Err(Fault::new(Code::BusUnavailable).retry_after(RETRY_SOON));
        }
        match finite {
            Some(caught_up) => caught_up.await,
            None => Ok(()),
        }
    }

    /// True if any node has a hold on one of `channels`. Cancel-safe.
    pub async fn has_receivers(&self, channels: &[Channel]) -> Result<bool, Fault> {
        let is_local = channels.iter().any(|it| self.receivers(it) > 0);
        match self.cluster() {
            Some(cluster) if !is_local => {
                let asked = cluster.peers.have_receivers(channels);
                asked.await.map_err(to_fault)
            }
            _ => Ok(is_local),
        }
    }

    /// Writes the entries that time out waiting items, and that synchronize this node after a hole.
    /// Cancel-safe.
    pub async fn maintain(&self) -> Result<(), Fault> {
        let Some(cluster) = self.cluster() else {
            return Ok(());
        };
        let is_synchronized = || lock(&cluster.sequencer).is_synchronized();
        if !is_synchronized() || self.stats().waiting > 0 {
            cluster.append(Operation::Tick, Vec::new()).await?;
        }
        if !is_synchronized() {
            cluster.append(Operation::Reset, Vec::new()).await?;
        }
        Ok(())
    }

    /// True if the last sweep found that the broker has been unreachable for too long.
    pub(crate) fn is_cut_off(&self) -> bool {
        let is_cut_off = |cluster: &Cluster| cluster.is_cut_off.load(Ordering::Relaxed);
        self.cluster().is_some_and(is_cut_off)
    }

    pub(super) fn check_outage(&self) {
        if let Some(cluster) = self.cluster() {
            let is_cut_off = cluster.broker.outage().is_some_and(|it| it.is_prolonged());
            cluster.is_cut_off.store(is_cut_off, Ordering::Relaxed);
        }
    }

    fn cluster(&self) -> Option<&Cluster> {
        self.shared.cluster.get()
    }

    fn find_out_of_order(&self, cluster: &Cluster, items: &[Item]) -> Result<Vec<usize>, Fault> {
        let last_id = |channel: &Channel| {
            let state = self.state();
            let newest = state.history.newest(channel).find_map(Frame::id);
            newest.map(Box::from)
        };
        let found = lock(&cluster.sequencer).find_out_of_order(items, last_id);
        found.ok_or_else(|| {
            self.state().stats.refused_waiting += 1;
            let detail = format!("{}; 0 of the items were published", Refusal::Waiting);
            Fault::detailed(Code::Busy, detail)
        })
    }

    /// Continues after `cursor`, with a gap for every hold.
    fn restart(&self, cluster: &Cluster, cursor: &Cursor) {
        let (mut sequencer, mut state) = (lock(&cluster.sequencer), self.state());
        *sequencer = Sequencer::after(cursor.seq);
        if cursor.epoch == self.head().epoch {
            self.shared.feed.skip(cursor.seq);
        } else {
            self.shared.feed.restart(cursor.epoch.clone(), cursor.seq);
        }
        let limits = &self.shared.limits;
        state.history = feed::History::new(limits.replay_channels, limits.replay_bytes, cursor.seq);
        state.learned.clear();
        (state.applied, state.stats.waiting) = (cursor.seq, 0);
    }

    fn apply(&self, cluster: &Cluster, entry: &Entry) {
        let Entry { cursor, time, .. } = entry;
        let end = Seq::new(cursor.seq.get() + cluster.broker.span() - 1);
        let Some(record) = Record::decode(&entry.payload) else {
            return self.restart(cluster, &Cursor::new(cursor.epoch.clone(), end));
        };
        let (ticket, mut sequencer) = (record.ticket, lock(&cluster.sequencer));
        let applied = sequencer.apply(record, *time, end);
        let mut state = self.state();
        (state.applied, state.stats.waiting) = (end, sequencer.waiting());
        let outcomes = self.deliver(&mut state, applied, cursor, end);
        if let Some(slot) = lock(&cluster.outcomes).get_mut(&ticket) {
            *slot = Some(outcomes);
        }
    }

    /// Publishes the outputs from `first` on. What is inexact or does not fit is a gap at `end`.
    fn deliver(&self, state: &mut State, entry: Applied, first: &Cursor, end: Seq) -> Vec<Outcome> {
        let cursor = |index: usize| {
            let seq = match entry.is_exact {
                true => end.min(Seq::new(first.seq.get() + index as u64)),
                false => end,
            };
            Cursor::new(first.epoch.clone(), seq)
        };
        let outcome = |decision: &Decision| match *decision {
            Decision::Published(index) => Outcome::Published {
                cursor: cursor(index),
                receivers: match &entry.outputs[index] {
                    Output::Item(item, _) => self.receivers(&item.channel),
                    Output::Gap(_) | Output::GapAll => 0,
                },
            },
            Decision::Repeated => Outcome::Repeated,
            Decision::Waiting => Outcome::Waiting,
        };
        let outcomes: Vec<_> = entry.decisions.iter().map(outcome).collect();
        let repeats = outcomes.iter().filter(|it| **it == Outcome::Repeated);
        state.stats.repeated += repeats.count() as u64;
        state.stats.orphaned += entry.orphaned;
        let unknown = (!entry.is_exact).then_some(Output::GapAll);
        for (index, output) in unknown.into_iter().chain(entry.outputs).enumerate() {
            let cursor = cursor(index);
            let is_last = cursor.seq == end;
            let output = if is_last { Output::GapAll } else { output };
            let frame = to_frame(output, cursor, state);
            self.tell(state, frame);
            if is_last {
                break;
            }
        }
        outcomes
    }
}

impl Cluster {
    async fn append(
        &self,
        operation: Operation,
        out_of_order: Vec<usize>,
    ) -> Result<Vec<Outcome>, Fault> {
        let ticket = Ticket(self, self.tickets.fetch_add(1, Ordering::Relaxed));
        lock(&self.outcomes).insert(ticket.1, None);
        let record = Record {
            ticket: ticket.1,
            idle_at: lock(&self.sequencer).idle_at(),
            out_of_order,
            operation,
        };
        let published = self.broker.publish(record.encode().into(), None);
        published.await.map_err(to_fault)?;
        let outcomes = lock(&self.outcomes).remove(&ticket.1).flatten();
        let lost = || BrokerError::Unavailable("the entry was dropped from the stream".into());
        outcomes.ok_or_else(|| to_fault(lost()))
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        lock(&self.0.outcomes).remove(&self.1);
    }
}

impl HubSink {
    fn with_hub(&self, run: impl FnOnce(&Hub, &Cluster)) {
        if let Some(hub) = self.0.upgrade().map(|shared| Hub { shared })
            && let Some(cluster) = hub.cluster()
        {
            run(&hub, cluster);
        }
    }
}

impl Sink for HubSink {
    fn reset(&self, cursor: &Cursor) {
        self.with_hub(|hub, cluster| hub.restart(cluster, cursor));
    }

    fn apply(&self, entry: Entry) {
        self.with_hub(|hub, cluster| hub.apply(cluster, &entry));
    }
}

fn to_frame(output: Output, cursor: Cursor, state: &State) -> Frame {
    let (channel, content, twins) = match output {
        Output::Item(item, twins) => (item.channel.clone(), Content::Item(item), twins),
        Output::Gap(channel) => (channel, Content::Hole, Arc::default()),
        Output::GapAll => {
            let marker = Channel::new(MARKER).expect("the marker is a valid channel name");
            (marker, Content::Hole, Arc::default())
        }
    };
    Frame::new(cursor, state.swept_at, channel, content, twins)
}

fn to_fault(error: BrokerError) -> Fault {
    let fault = match error {
        BrokerError::Full => Fault::detailed(Code::Busy, error.to_string()),
        BrokerError::StorageFull => return Code::StorageFull.into(),
        BrokerError::Unavailable(reason) => Fault::detailed(Code::BusUnavailable, reason),
    };
    fault.retry_after(RETRY_SOON)
}
