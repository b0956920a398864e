//! The recordings that depend on each result, and the signals that they are sent.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use database::TableId;
use futures_channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};

use super::commit_log::StartPosition;
use super::echoes::{REPORT_WAIT, RequestWrites, ResultChange, Span, Verdict};
use super::signal::{Origin, Reason, Signal, Trigger};
use crate::routing::Id;

type WatchId = u64;

/// The signal for a window, and its change if that can be an echo.
type Finding = (Signal, Option<ResultChange>);

/// What happens to a recording.
#[derive(Clone, Debug)]
pub enum WatchEvent {
    /// Each of its results has a baseline.
    Followed,
    /// Its request writes, and such a request has changed one of its results. It is sent once.
    Echo(Signal),
    /// Its page must refetch. At most one is [`Reason::Unsure`], besides an unconfirmed one, and
    /// any other is the last event.
    Refetch(Signal),
}

/// The events of one recording, which are at most five. Dropping it ends the watch.
pub type WatchEvents = UnboundedReceiver<WatchEvent>;

/// What the request of a recording has written.
#[derive(Clone, Debug, Default)]
pub struct OwnWrites {
    /// The tables of the writes whose rows the recorder has not counted.
    pub uncounted: BTreeSet<TableId>,
    /// True if it has other writes, so that echoes do not wake its page.
    pub ignores_echoes: bool,
    /// Those writes, if it was a first view. They wake every page but its own.
    pub first_view: Option<Box<RequestWrites>>,
    /// The rows that it has written in each table, with one for each uncounted write.
    pub rows: BTreeMap<TableId, u64>,
    /// None of its commits follows this position.
    pub end: u64,
}

impl OwnWrites {
    /// True if all `writes` to `table` can be its own. Each is a position and a number of rows.
    pub(super) fn accounts_for(&self, table: TableId, writes: &[(u64, u64)]) -> bool {
        let rows: u64 = writes.iter().map(|(_, rows)| rows).sum();
        rows <= self.rows.get(&table).copied().unwrap_or(0)
            && writes.iter().all(|(seq, _)| *seq <= self.end)
    }
}

/// What a watch signals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interest {
    /// Anything that may have outdated a response. It errs towards a signal.
    Staleness,
    /// Only writes after its start. It errs towards silence.
    LaterWrites,
}

#[derive(Debug, Default)]
pub(crate) struct Watches {
    all: BTreeMap<WatchId, Watch>,
    last_id: WatchId,
    /// The results that have no baseline yet for a watch.
    awaiting: BTreeSet<(Id, WatchId)>,
    following: BTreeSet<(Id, WatchId)>,
    /// The signals that wait until a position is visible, in the order in which they arose.
    held: Vec<(u64, UnboundedSender<WatchEvent>, Signal)>,
    /// The changes of each result that may be echoes.
    undecided: BTreeMap<Id, Vec<Undecided>>,
}

/// A signal that is sent to `watches` unless its change proves to be an echo.
#[derive(Debug)]
struct Undecided {
    watches: Vec<WatchId>,
    signal: Signal,
    seq: u64,
    change: ResultChange,
    /// The first sweep that found it.
    waiting_since: Option<Instant>,
}

#[derive(Debug)]
struct Watch {
    start: StartPosition,
    started_at: Instant,
    interest: Interest,
    results: Box<[Id]>,
    /// How many of them have no baseline yet.
    awaited: usize,
    writes: OwnWrites,
    has_echo: bool,
    /// Whether its last `unsure` was unconfirmed, if it has had one.
    was_unconfirmed: Option<bool>,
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
        interest: Interest,
        results: &BTreeSet<Id>,
        writes: OwnWrites,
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
            interest,
            results: results.iter().copied().collect(),
            awaited: results.len(),
            writes,
            has_echo: false,
            was_unconfirmed: None,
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
        can_judge: impl Fn(StartPosition, Instant, Interest) -> bool,
        judge: impl Fn(StartPosition, Instant, &OwnWrites) -> Option<Finding>,
    ) {
        for id in watches_of(&self.awaiting, result) {
            let Watch {
                start,
                started_at,
                interest,
                ..
            } = self.all[&id];
            if !can_judge(start, started_at, interest) {
                continue;
            }
            self.awaiting.remove(&(result, id));
            self.following.insert((result, id));
            if let Some((signal, change)) = judge(start, started_at, &self.all[&id].writes) {
                self.signal_unless_echo(result, vec![id], &signal, change, head);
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
    pub(crate) fn signal_followers(
        &mut self,
        result: Id,
        signal: &Signal,
        change: Option<ResultChange>,
        seq: u64,
    ) {
        let followers = watches_of(&self.following, result);
        self.signal_unless_echo(result, followers, signal, change, seq);
    }

    fn signal_unless_echo(
        &mut self,
        result: Id,
        mut watches: Vec<WatchId>,
        signal: &Signal,
        change: Option<ResultChange>,
        seq: u64,
    ) {
        if !signal.shows_write && signal.reason != Reason::Expired {
            watches.retain(|id| self.all[id].interest == Interest::Staleness);
        }
        let signal = Signal {
            origin: Some(Origin { seq, result }),
            ..signal.clone()
        };
        let must_wait = |id: &WatchId| change.is_some() && self.all[id].writes.ignores_echoes;
        let (writers, readers): (Vec<_>, Vec<_>) = watches.into_iter().partition(must_wait);
        for id in readers {
            self.signal(id, signal.clone(), seq);
        }
        if let Some(change) = change.filter(|_| !writers.is_empty()) {
            self.undecided.entry(result).or_default().push(Undecided {
                watches: writers,
                signal,
                seq,
                change,
                waiting_since: None,
            });
        }
    }

    /// The results that have a change which may be an echo.
    pub(crate) fn undecided_results(&self) -> Vec<Id> {
        self.undecided.keys().copied().collect()
    }

    /// Applies the verdicts of `judge` to those changes of `result`.
    pub(crate) fn decide(
        &mut self,
        result: Id,
        judge: impl Fn(&ResultChange, Option<&RequestWrites>) -> Verdict,
    ) {
        for mut undecided in self.undecided.remove(&result).unwrap_or_default() {
            let change = &undecided.change;
            let common_verdict = LazyCell::new(|| judge(change, None));
            let is_concurrent = |writes: &&RequestWrites| match change.span {
                Span::Commits { after, .. } => after.seq < writes.end,
                Span::SincePoll(_) => false,
            };
            undecided.watches.retain(|id| {
                let Some(watch) = self.all.get(id) else {
                    return false;
                };
                let verdict = match watch.writes.first_view.as_deref().filter(is_concurrent) {
                    Some(writes) => judge(change, Some(writes)),
                    None => *common_verdict,
                };
                self.apply(verdict, *id, undecided.signal.clone(), undecided.seq);
                verdict == Verdict::Pending
            });
            if !undecided.watches.is_empty() {
                self.undecided.entry(result).or_default().push(undecided);
            }
        }
    }

    fn apply(&mut self, verdict: Verdict, id: WatchId, mut signal: Signal, seq: u64) {
        match verdict {
            Verdict::Echo => {
                if let Some(watch) = self.all.get_mut(&id).filter(|watch| !watch.has_echo) {
                    watch.has_echo = true;
                    drop(watch.events.unbounded_send(WatchEvent::Echo(signal)));
                }
            }
            Verdict::Pending => {}
            Verdict::Ambiguous => {
                signal.reason = Reason::Unsure;
                signal.trigger = Trigger::OwnWrite;
                self.signal(id, signal, seq);
            }
            Verdict::OtherWriter => self.signal(id, signal, seq),
        }
    }

    /// Signals the changes that may be echoes, because their stream has been replaced.
    pub(crate) fn stop_waiting(&mut self) {
        for result in self.undecided_results() {
            self.decide(result, |_, _| Verdict::OtherWriter);
        }
    }

    /// Ends the watches of a result that is no longer followed.
    pub(crate) fn expire(&mut self, result: Id, signal: &Signal) {
        for id in watches_of(&self.awaiting, result) {
            self.signal(id, signal.clone(), 0);
        }
        self.signal_followers(result, signal, None, 0);
    }

    /// Sends the signals whose commits are visible.
    pub(crate) fn release(&mut self, visible: u64) {
        for (_, events, signal) in self.held.extract_if(.., |(seq, ..)| *seq <= visible) {
            drop(events.unbounded_send(WatchEvent::Refetch(signal)));
        }
    }

    /// Removes the watches whose events nobody receives, and ends long waits for a verdict.
    pub(crate) fn sweep(&mut self, now: Instant) {
        let mut overdue = BTreeSet::new();
        for (result, changes) in &mut self.undecided {
            for undecided in changes {
                let waited = now - *undecided.waiting_since.get_or_insert(now);
                overdue.extend((waited >= REPORT_WAIT).then_some(*result));
            }
        }
        for result in overdue {
            self.decide(result, |_, _| Verdict::Ambiguous);
        }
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
        // Without counts, any change to that table can be an echo. Pages delay an `unsure`.
        let is_own = |table: TableId| watch.writes.uncounted.contains(&table);
        if signal.trigger != Trigger::FirstUse && signal.table_id.is_some_and(is_own) {
            signal.reason = Reason::Unsure;
            signal.trigger = Trigger::OwnWrite;
        }
        let is_last = signal.reason != Reason::Unsure;
        let is_repeated = |was_unconfirmed: bool| signal.is_unconfirmed || !was_unconfirmed;
        if !is_last && watch.was_unconfirmed.is_some_and(is_repeated) {
            return;
        }
        watch.was_unconfirmed = Some(signal.is_unconfirmed);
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
