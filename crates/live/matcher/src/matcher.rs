//! All instances and the position of the stream. It connects routing, scheduling and results, and
//! does no I/O.

mod check;
mod cost;
mod dispatch;
mod failure;
mod gate;
mod instance;
mod interruption;
mod lag;
mod locks;
mod memory;
mod polling;
mod publish;
mod recordings;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use database::{Change, Commit, ResumeId, Row, identity};
use quota::{Account, Balances, Memory};
use source::{Code, Fault};
use wire::ContentHash;

pub use self::cost::WIDE_RESULTS_MIN;
pub use self::dispatch::{Grant, Work};
use self::dispatch::{Job, Timer};
use self::failure::Failing;
pub use self::failure::{ERROR_GRACE, RESTART_WAIT};
use self::gate::Gates;
use self::instance::{Effect, Instance, State};
use self::lag::POLL_BUDGET;
use self::memory::Footprint;
use self::polling::Polls;
use crate::fault;
use crate::limits::Limits;
use crate::observer::{Event, Observer, Role};
use crate::query::Query;
use crate::recordings::{CommitLog, Echoes, Reason, Signal, Trigger, Watches};
use crate::results::guard::{OutputGuard, Unguarded};
use crate::results::history::History;
use crate::results::output::Output;
use crate::routing::{HOT_RESULTS_MIN, Id, Index, Term};
use crate::scheduling::{Budget, Checks, Queue, Recent};

/// Larger results are read alone, and not kept without subscribers.
const SMALL_BYTES_MAX: usize = 256 << 10;

/// A running stream.
#[derive(Debug)]
struct Stream {
    /// Identifies the database and its timeline, in hex digits.
    database: Box<str>,
    is_clustered: bool,
}

/// No decision may depend on their order, or the simulator could not replay a seed.
type Instances = HashMap<Id, Box<Instance>, foldhash::fast::RandomState>;

/// Results whose histories must be stored, each with whether it is still live.
pub type Unsaved = HashMap<ResumeId, (Arc<Output>, bool)>;

/// Keeps every result of one database up to date.
#[derive(Debug)]
pub struct Matcher {
    limits: Limits,
    stream: Option<Stream>,
    /// When a schema change ended the stream, if the next one can continue its results.
    paused_since: Option<Instant>,
    head: Arc<AtomicU64>,
    instances: Instances,
    /// Each caller's number of instances with [`Role::Direct`], apart from the recorded ones.
    direct_counts: Balances,
    /// Recordings have no user, so their results have a quota of their own.
    recorded_counts: Balances,
    ids: HashMap<ResumeId, Id>,
    next_id: Id,
    unguarded: Unguarded,
    /// The instances whose lag the next sweep may change, besides the stale ones.
    lagging: BTreeSet<Id>,
    index: Index,
    gates: Gates,
    /// The position of each stale instance, or 0 if no stored history depends on it.
    stale: HashMap<Id, u64>,
    queue: Queue<Job>,
    /// The lanes of the recorded statements that have last found a table locked.
    locked_lanes: BTreeSet<String>,
    budget: Budget,
    polls: Polls,
    /// The position that a request waits for, for each instance that has not reached it.
    awaited: HashMap<Id, u64>,
    /// The instances that have left the queue until their query is planned again, by its name.
    unplanned: BTreeMap<String, Vec<Id>>,
    timers: BTreeSet<(Instant, Id, Timer)>,
    has_work: bool,
    is_suspended: bool,
    recent: Recent,
    /// Since when the reads of an instance have failed.
    failing: HashMap<Id, Failing>,
    checks: Checks,
    /// The instance whose queued or running read only verifies it.
    checked: Option<Id>,
    /// The stored histories of new instances.
    restored: HashMap<Id, (History, u64)>,
    /// The large results whose first snapshot may not be encoded yet.
    unsent: Vec<Id>,
    /// How often a read has changed the rows of a result.
    published_changes: u64,
    memory: Memory,
    /// How much the results have grown since the largest holders were last looked for.
    grown_bytes: usize,
    unsaved: Unsaved,
    stream_number: u64,
    commit_log: CommitLog,
    echoes: Echoes,
    watches: Watches,
    /// The names of the recorded statements that are too slow to run, and when that expires.
    slow_statements: BTreeMap<String, Instant>,
}

impl Matcher {
    /// A matcher without results, which reads nothing before [`start`](Self::start).
    pub fn new(limits: Limits) -> Self {
        Self {
            queue: Queue::new(limits.database.connections),
            budget: Budget::new(limits.read_budget.unwrap_or(POLL_BUDGET)),
            checks: check::new_checks(&limits),
            locked_lanes: BTreeSet::new(),
            polls: Polls::default(),
            awaited: HashMap::new(),
            limits,
            stream: None,
            paused_since: None,
            unplanned: BTreeMap::new(),
            head: Arc::default(),
            instances: Instances::default(),
            direct_counts: Balances::default(),
            recorded_counts: Balances::default(),
            ids: HashMap::new(),
            next_id: 0,
            unguarded: Unguarded::default(),
            lagging: BTreeSet::new(),
            index: Index::default(),
            gates: Gates::default(),
            stale: HashMap::new(),
            timers: BTreeSet::new(),
            has_work: false,
            is_suspended: false,
            recent: Recent::default(),
            failing: HashMap::new(),
            checked: None,
            restored: HashMap::new(),
            unsent: Vec::new(),
            published_changes: 0,
            memory: Memory::default(),
            grown_bytes: 0,
            unsaved: HashMap::new(),
            stream_number: 0,
            commit_log: CommitLog::default(),
            echoes: Echoes::default(),
            watches: Watches::default(),
            slow_statements: BTreeMap::new(),
        }
    }

    /// The position of the last commit, for readers without the matcher's lock.
    pub fn head(&self) -> Arc<AtomicU64> {
        self.head.clone()
    }

    /// Follows a stream from `seq`. `database` identifies the database and its timeline, in hex
    /// digits. If it `is_clustered`, other servers resume our cursors.
    pub fn start(&mut self, database: &str, is_clustered: bool, seq: u64) {
        if self.paused_since.is_some() {
            self.stop();
        }
        // A restored database can be at an earlier position.
        for awaited in self.awaited.values_mut() {
            *awaited = seq.min(*awaited);
        }
        self.commit_log.visible.seq = seq;
        self.watches.stop_waiting();
        self.watches.release(u64::MAX);
        self.continue_at(database, is_clustered, seq);
    }

    fn continue_at(&mut self, database: &str, is_clustered: bool, seq: u64) {
        self.stream_number += 1;
        self.commit_log.begin(database, is_clustered);
        self.stream = Some(Stream {
            database: database.into(),
            is_clustered,
        });
        self.head.store(seq, Ordering::Release);
        self.retry_now();
    }

    /// True from [`start`](Self::start) until [`stop`](Self::stop) or [`pause`](Self::pause).
    pub const fn is_running(&self) -> bool {
        self.stream.is_some()
    }

    /// Returns the result that `resume_id` identifies, and true if it is new. Only then is
    /// `observer` called.
    pub fn acquire(
        &mut self,
        query: &Arc<Query>,
        inputs: Vec<Row>,
        resume_id: ResumeId,
        caller: &Account,
        observer: impl FnOnce() -> Arc<dyn Observer>,
    ) -> Result<(OutputGuard, bool), Fault> {
        if let Some(id) = self.ids.get(&resume_id) {
            let instance = get(&mut self.instances, *id);
            if instance.query.declaration != query.declaration {
                // A reload has come between the caller's authorisation and this call.
                return Err(fault::unavailable());
            }
            instance.unused_since = None;
            instance.footprint.share_with(caller);
            return Ok((OutputGuard::new(&instance.output), false));
        }
        let results_max = self.limits.results as u64;
        if !self.counts_of(query).admits(caller, 1, results_max) {
            let detail = format!(
                "at most {results_max} distinct results (`limits.queries.results`), of which each \
                 caller has a share"
            );
            return Err(Fault::detailed(Code::SubscriptionLimit, detail));
        }
        if !self.memory.admits(caller, 0) {
            return Err(fault::out_of_memory());
        }
        let instance = self.insert(query, inputs, resume_id, caller, Role::Direct, observer());
        Ok((OutputGuard::new(&instance.output), true))
    }

    /// Applies the next commit of the stream, which arrived at `now`.
    pub fn commit(&mut self, commit: Commit, now: Instant) {
        self.stop_polled();
        self.index.digests.record(&commit);
        let touched = self.route(&commit);
        let is_grouped = touched.len() > 1;
        let mut changed = Vec::new();
        let mut stale = Vec::new();
        let mut being_read = Vec::new();
        for id in touched {
            let instance = get(&mut self.instances, id);
            being_read.extend((instance.state == State::Reading).then_some(id));
            let effect = instance.settle(&self.limits, &mut self.index);
            if let (Effect::Changed(_), Some(window)) = (effect, &mut instance.window) {
                self.grown_bytes += instance.footprint.resize_window(window);
                let output = &instance.output;
                if let Some(edits) = window.take_edits() {
                    output.append(edits, &commit);
                } else if output.update(window.visible(), commit.seq, is_grouped) {
                    changed.push((instance.resume_id, output.clone()));
                }
            } else {
                instance.is_grouped |= is_grouped;
                if effect == Effect::Stale {
                    if instance.state == State::Idle {
                        instance.note_touch(commit.seq);
                    }
                    instance.note_cause(now);
                    stale.push(id);
                }
                self.mark_stale(id);
            }
        }
        let before = self.head.swap(commit.seq, Ordering::AcqRel);
        for (resume_id, output) in changed {
            output.wake();
            self.unsaved.insert(resume_id, (output, true));
        }
        self.record_commit(&stale, now);
        self.commit_log.push(before, &commit, now);
        let bytes_max = self.limits.database.transaction_bytes;
        self.recent.push(before, commit, being_read, now, bytes_max);
        self.shed_after_growth();
    }

    /// The query of each result that a subscriber or a request uses.
    pub fn used_queries(&self) -> impl Iterator<Item = &Query> {
        let instances = self.instances.values();
        let used = instances.filter(|instance| instance.output.is_guarded());
        used.map(|instance| &*instance.query)
    }

    /// Ends every subscription, and returns the number of results that it had.
    pub fn fail_all(&mut self, fault: &Fault) -> usize {
        let count = self.instances.len();
        self.retire(|_| true, fault);
        count
    }

    /// Removes the results that have had no subscriber for long enough.
    pub fn sweep(&mut self, now: Instant) {
        self.end_long_pause(now);
        self.sweep_recordings(now);
        self.sweep_lags();
        self.shed();
        let exists = |id: &Id| self.instances.contains_key(id);
        self.index.hot_rows.sweep(exists);
        let recorded_count = self.recorded_counts.total() as usize;
        let other_count = self.instances.len() - recorded_count;
        let expired = self.unguarded.take().into_iter().filter_map(|id| {
            let instance = self.instances.get_mut(&id);
            let instance = instance.filter(|instance| !instance.output.is_guarded())?;
            self.unguarded.insert(id);
            if instance.state == State::Reading {
                return None;
            } else if instance.role == Role::Shared {
                return self.gates.followers(id).next().is_none().then_some(id);
            }
            let is_old = now - *instance.unused_since.get_or_insert(now) >= self.limits.linger;
            let count = match instance.recorded {
                Some(_) => recorded_count,
                None => other_count,
            };
            let is_crowded = count > self.limits.results / 2;
            (is_old || is_crowded || instance.bytes > SMALL_BYTES_MAX).then_some(id)
        });
        for id in Vec::from_iter(expired) {
            self.remove(id);
        }
        self.timers
            .retain(|(_, id, _)| self.instances.contains_key(id));
    }

    /// The number of results whose subscribers wait for a read.
    pub fn stale_count(&self) -> usize {
        let stale = self.stale.keys().map(|id| &self.instances[id]);
        stale
            .filter(|instance| instance.role == Role::Direct)
            .filter(|instance| !matches!(instance.state, State::Parked | State::Polled))
            .count()
    }

    /// The results whose histories have changed since they were last taken.
    pub const fn unsaved(&self) -> &Unsaved {
        &self.unsaved
    }

    /// Takes those results, which the caller must store.
    pub fn take_unsaved(&mut self) -> Unsaved {
        std::mem::take(&mut self.unsaved)
    }

    /// Every later patch will have a greater position.
    pub fn watermark(&self) -> u64 {
        let stopped = self.stale.values().copied().filter(|seq| *seq > 0);
        // A polled result can still receive a patch at the head.
        let margin = u64::from(!self.polls.is_empty());
        stopped.fold(self.position().saturating_sub(margin), u64::min)
    }

    /// The position of the last commit.
    pub fn position(&self) -> u64 {
        self.head.load(Ordering::Acquire)
    }

    /// Each caller's number of results in the quota of `query`.
    const fn counts_of(&mut self, query: &Query) -> &mut Balances {
        if query.is_recorded() {
            &mut self.recorded_counts
        } else {
            &mut self.direct_counts
        }
    }

    /// Adds an instance, and queues its first read.
    fn insert(
        &mut self,
        query: &Arc<Query>,
        inputs: Vec<Row>,
        resume_id: ResumeId,
        caller: &Account,
        role: Role,
        observer: Arc<dyn Observer>,
    ) -> &Instance {
        self.next_id += 1;
        let id = self.next_id;
        self.counts_of(query)
            .add(caller, (role == Role::Direct).into());
        observer.observe(Event::Added(role));
        self.unguarded.insert(id);
        let unguarded = self.unguarded.clone();
        let output = Arc::new(Output::new(
            id,
            query.clone(),
            self.head(),
            unguarded,
            observer,
        ));
        let footprint = Footprint::new(&self.memory, caller);
        let instance = Instance::new(resume_id, query.clone(), inputs, footprint, role, output);
        self.instances.insert(id, Box::new(instance));
        self.ids.insert(resume_id, id);
        self.mark_stale(id);
        &self.instances[&id]
    }

    /// Forgets an instance, and returns its output.
    fn remove(&mut self, id: Id) -> Option<Arc<Output>> {
        let mut instance = self.instances.remove(&id)?;
        instance.unregister(&mut self.index);
        self.ids.remove(&instance.resume_id);
        self.stale.remove(&id);
        self.cancel_poll(id);
        self.budget.forget(id);
        self.checked.take_if(|checked| *checked == id);
        if let Some(due) = instance.check_due {
            self.checks.remove(id, due);
        }
        self.awaited.remove(&id);
        instance.set_lag(None);
        self.failing.remove(&id);
        self.restored.remove(&id);
        self.gates.detach(id);
        for follower in Vec::from_iter(self.gates.followers(id)) {
            self.gates.detach(follower);
            self.mark_stale(follower);
        }
        instance
            .output
            .observer
            .observe(Event::Removed(instance.role));
        let count = (instance.role == Role::Direct).into();
        self.counts_of(&instance.query)
            .remove(instance.footprint.caller(), count);
        if instance.recorded.is_some() {
            let signal = Signal::new(Reason::Expired, Trigger::Failure);
            self.watches.expire(id, &signal.of_query(&instance.query));
            self.release_due_signals();
        }
        if instance.output.mark_stale() > 0 && instance.is_saved() {
            self.unsaved
                .insert(instance.resume_id, (instance.output.clone(), false));
        }
        Some(instance.output)
    }

    /// Applies the changes of `commit`, and returns the instances that they affect.
    fn route(&mut self, commit: &Commit) -> Vec<Id> {
        let mut touched = Vec::new();
        for &table in &commit.invalidated {
            self.index.hot_rows.clear();
            for id in self.index.get(Term::Table(table)) {
                let instance = get(&mut self.instances, id);
                touched.extend(instance.invalidate(table, commit).then_some(id));
            }
        }
        let mut found = Vec::new();
        let mut grown_bytes = 0;
        for change in &commit.changes {
            self.find_affected(change, &mut found);
            for &id in &found {
                // If its query was retired during a round, that round still has its read set.
                let Some(instance) = self.instances.get_mut(&id) else {
                    continue;
                };
                let was_untouched = instance.effect == Effect::None;
                let bytes_before = instance.window_bytes();
                instance.apply(change, commit.seq, &mut self.index);
                let growth = instance.window_bytes().saturating_sub(bytes_before);
                grown_bytes += growth;
                if growth > 0
                    && grown_bytes > SMALL_BYTES_MAX
                    && !instance.footprint.can_grow(growth, &self.memory)
                {
                    // Reads grow one result at a time, so its caller is stopped between two.
                    instance.effect = Effect::Stale;
                }
                touched.extend((was_untouched && instance.effect != Effect::None).then_some(id));
            }
        }
        if !commit.invalidated.is_empty() {
            // An unlisted change can follow the listed ones.
            self.index.hot_rows.clear();
        }
        touched
    }

    /// Sets `found` to the instances that `change` can affect.
    fn find_affected(&mut self, change: &Change, found: &mut Vec<Id>) {
        let table = change.table;
        let Some(columns) = self.index.changed_columns(change) else {
            return self.index.route(change, found);
        };
        let Some(dependents) = self.index.hot_rows.dependents(table, columns.clone()) else {
            return self.index.route(change, found);
        };
        let uses_columns = |instance: &Instance| instance.query.uses_any(table, &columns);
        if dependents.last_examined == 0 {
            let instances = self.instances.iter();
            let users = instances.filter(|(_, instance)| uses_columns(instance));
            dependents.ids.extend(users.map(|(id, _)| *id));
            dependents.ids.sort_unstable();
        } else {
            let later = dependents.last_examined + 1..=self.next_id;
            let is_user = |id: &Id| self.instances.get(id).is_some_and(|new| uses_columns(new));
            dependents.ids.extend(later.filter(is_user));
        }
        dependents.last_examined = self.next_id;
        if dependents.ids.len() < HOT_RESULTS_MIN {
            found.clone_from(&dependents.ids);
        } else {
            self.index.route(change, found);
        }
    }

    /// Stops the position of an instance and its followers, and queues a read.
    fn mark_stale(&mut self, id: Id) {
        match self.instances[&id].state {
            State::Idle => {}
            State::Polled => return self.poll_now(id),
            State::Queued | State::Reading | State::Slowed | State::Parked => return,
        }
        for stopped in self.gates.followers(id).chain([id]) {
            let instance = &self.instances[&stopped];
            let position = instance.output.mark_stale();
            self.stale
                .insert(stopped, if instance.is_saved() { position } else { 0 });
        }
        self.enqueue(id);
    }
}

/// Identifies the result of the query `name`.
pub fn resume_id(name: &str, inputs: &[Row]) -> ResumeId {
    let text = format!("{name} {}", identity::rows(inputs));
    let hash = ContentHash::of(text.as_bytes());
    std::array::from_fn(|index| hash.as_bytes()[index])
}

fn get(instances: &mut Instances, id: Id) -> &mut Instance {
    instances
        .get_mut(&id)
        .expect("an instance leaves the index before it is removed")
}

#[cfg(test)]
mod tests;
