//! The recordings that depend on each result, and the signals that they are sent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use database::TableId;
use futures_channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};

use super::commit_log::StartPosition;
use super::signal::{Reason, Signal, Trigger};
use crate::routing::Id;

type WatchId = u64;

/// What happens to a recording.
#[derive(Clone, Debug)]
pub enum WatchEvent {
    /// Each of its results has a baseline.
    Followed,
    /// Its page must refetch. At most one is [`Reason::Unsure`], and any other is the last event.
    Refetch(Signal),
}

/// The events of one recording, which are at most three. Dropping it ends the watch.
pub type WatchEvents = UnboundedReceiver<WatchEvent>;

#[derive(Debug, Default)]
pub(crate) struct Watches {
    all: BTreeMap<WatchId, Watch>,
    last_id: WatchId,
    /// The results that have no baseline yet for a watch.
    awaiting: BTreeSet<(Id, WatchId)>,
    following: BTreeSet<(Id, WatchId)>,
    /// The signals that wait until a position is visible, in the order in which they arose.
    held: Vec<(u64, UnboundedSender<WatchEvent>, Signal)>,
}

#[derive(Debug)]
struct Watch {
    start: StartPosition,
    started_at: Instant,
    results: Box<[Id]>,
    /// How many of them have no baseline yet.
    awaited: usize,
    /// The tables that the request has written.
    written: Box<[TableId]>,
    is_unsure: bool,
    /// An `unsure` waits for the last baseline. Otherwise the refetch could start before the first
    /// read of another result, and be unsure again.
    deferred: Option<Signal>,
    events: UnboundedSender<WatchEvent>,
}

impl Watches {
    pub(crate) fn add(
        &mut self,
        start: StartPosition,
        started_at: Instant,
        results: &BTreeSet<Id>,
        written: &BTreeSet<TableId>,
    ) -> WatchEvents {
        let (events, receiver) = unbounded();
        if results.is_empty() {
            drop(events.unbounded_send(WatchEvent::Followed));
        }
        self.last_id += 1;
        let id = self.last_id;
        self.awaiting
            .extend(results.iter().map(|result| (*result, id)));
        let watch = Watch {
            start,
            started_at,
            results: results.iter().copied().collect(),
            awaited: results.len(),
            written: written.iter().copied().collect(),
            is_unsure: false,
            deferred: None,
            events,
        };
        self.all.insert(id, watch);
        receiver
    }

    /// Makes the present state of `result` the baseline of the watches that lack one, if it
    /// `can_judge` their start. `judge` says what the window since a start means for a page.
    pub(crate) fn set_baseline(
        &mut self,
        result: Id,
        head: u64,
        can_judge: impl Fn(StartPosition) -> bool,
        judge: impl Fn(StartPosition, Instant) -> Option<Signal>,
    ) {
        for id in watches_of(&self.awaiting, result) {
            let Watch {
                start, started_at, ..
            } = self.all[&id];
            if !can_judge(start) {
                continue;
            }
            self.awaiting.remove(&(result, id));
            self.following.insert((result, id));
            if let Some(signal) = judge(start, started_at) {
                self.signal(id, signal, head);
            }
            if let Some(watch) = self.all.get_mut(&id) {
                watch.awaited -= 1;
                if watch.awaited == 0 {
                    drop(watch.events.unbounded_send(WatchEvent::Followed));
                    let deferred = watch.deferred.take();
                    self.held
                        .extend(deferred.map(|signal| (head, watch.events.clone(), signal)));
                }
            }
        }
    }

    /// Signals the watches whose baseline of `result` is outdated, once `seq` is visible.
    pub(crate) fn signal_followers(&mut self, result: Id, signal: &Signal, seq: u64) {
        for id in watches_of(&self.following, result) {
            self.signal(id, signal.clone(), seq);
        }
    }

    /// Ends the watches of a result that is no longer followed.
    pub(crate) fn expire(&mut self, result: Id, signal: &Signal) {
        for id in watches_of(&self.awaiting, result) {
            self.signal(id, signal.clone(), 0);
        }
        self.signal_followers(result, signal, 0);
    }

    /// Sends the signals whose commits are visible.
    pub(crate) fn release(&mut self, visible: u64) {
        for (_, events, signal) in self.held.extract_if(.., |(seq, ..)| *seq <= visible) {
            drop(events.unbounded_send(WatchEvent::Refetch(signal)));
        }
    }

    /// Removes the watches whose events nobody receives.
    pub(crate) fn sweep(&mut self) {
        let closed = self
            .all
            .iter()
            .filter(|(_, watch)| watch.events.is_closed());
        for id in Vec::from_iter(closed.map(|(id, _)| *id)) {
            self.remove(id);
        }
        self.held.retain(|(_, events, _)| !events.is_closed());
    }

    fn signal(&mut self, id: WatchId, mut signal: Signal, seq: u64) {
        let Some(watch) = self.all.get_mut(&id) else {
            return;
        };
        // A request that writes what it reads would wake itself. Pages delay an `unsure`.
        let is_own = |table: TableId| watch.written.contains(&table);
        if signal.trigger != Trigger::FirstUse && signal.table_id.is_some_and(is_own) {
            signal.reason = Reason::Unsure;
            signal.trigger = Trigger::OwnWrite;
        }
        let is_last = signal.reason != Reason::Unsure;
        if !is_last && std::mem::replace(&mut watch.is_unsure, true) {
            return;
        }
        if is_last || watch.awaited == 0 {
            self.held.push((seq, watch.events.clone(), signal));
        } else {
            watch.deferred = Some(signal);
        }
        if is_last {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: WatchId) {
        for result in self.all.remove(&id).iter().flat_map(|watch| &watch.results) {
            self.awaiting.remove(&(*result, id));
            self.following.remove(&(*result, id));
        }
    }
}

fn watches_of(pairs: &BTreeSet<(Id, WatchId)>, result: Id) -> Vec<WatchId> {
    let pairs = pairs.range((result, 0)..=(result, WatchId::MAX));
    pairs.map(|(_, watch)| *watch).collect()
}
