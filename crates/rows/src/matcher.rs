//! All instances, the position of the stream, and the joining of reads to the stream. No I/O.
//!
//! A read includes every commit before it began. The commits that arrive while it runs are kept,
//! and those that its snapshot does not include are replayed onto its result.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use database::identity::Digest;
use database::{Change, Commit, Error, ResumeId, Row, Snapshot, Statement, Visibility};
use source::{Code, Fault, RETRY_SOON};

use crate::config::{Limits, MemoryBudget};
use crate::fault;
use crate::history::History;
use crate::index::{Id, Index, Term};
use crate::instance::{Effect, Instance};
use crate::metrics::Metrics;
use crate::output::{Loaded, Output};
use crate::schema::{Query, Schema};

/// Larger results are not kept without subscribers.
const LINGER_BYTES_MAX: usize = 256 << 10;

/// A result is in memory as rows, with their keys and index, and as a snapshot.
const COPIES_PER_RESULT: usize = 3;

/// A running stream.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) schema: Arc<Schema>,
    /// Identifies the database and its timeline, in hex digits.
    pub(crate) database: String,
    /// In a cluster, see [`database::Database::generation`].
    pub(crate) generation: Option<String>,
}

/// An instance that has become stale, and needs reads until it is not.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) id: Id,
    pub(crate) query: Arc<Query>,
    /// For a new instance, where its history may be stored.
    pub(crate) restore: Option<ResumeId>,
}

/// Results whose histories must be stored, each with whether it is still live.
pub(crate) type Unsaved = HashMap<ResumeId, (Arc<Output>, bool)>;

#[derive(Debug)]
pub(crate) struct Matcher {
    limits: Limits,
    metrics: Metrics,
    stream: Option<Arc<Stream>>,
    pub(crate) head: Arc<AtomicU64>,
    instances: HashMap<Id, Box<Instance>>,
    ids: HashMap<ResumeId, Id>,
    next_id: Id,
    index: Index,
    /// The position of each stale instance.
    stale: HashMap<Id, u64>,
    /// When each instance of a query with `refresh` is next read.
    timers: BTreeSet<(Instant, Id)>,
    /// The head at the start of each running read.
    reads: HashMap<Id, u64>,
    /// The commits since the oldest of them, each with the position before it.
    recent: VecDeque<(u64, Commit)>,
    recent_bytes: usize,
    /// The large results whose first snapshot may not be encoded yet.
    unsent: Vec<Id>,
    pub(crate) memory: Option<Box<dyn MemoryBudget>>,
    pub(crate) jobs: Vec<Job>,
    pub(crate) unsaved: Unsaved,
}

impl Matcher {
    pub(crate) fn new(limits: Limits, metrics: Metrics) -> Self {
        Self {
            limits,
            metrics,
            stream: None,
            head: Arc::default(),
            instances: HashMap::new(),
            ids: HashMap::new(),
            next_id: 0,
            index: Index::default(),
            stale: HashMap::new(),
            timers: BTreeSet::new(),
            reads: HashMap::new(),
            recent: VecDeque::new(),
            recent_bytes: 0,
            unsent: Vec::new(),
            memory: None,
            jobs: Vec::new(),
            unsaved: HashMap::new(),
        }
    }

    pub(crate) fn start(&mut self, stream: Arc<Stream>, seq: u64) {
        self.stream = Some(stream);
        self.head.store(seq, Ordering::Release);
    }

    /// Makes every result stale, and voids the running reads.
    pub(crate) fn stop(&mut self) {
        (self.stream, self.index) = (None, Index::default());
        self.reads.clear();
        self.trim_recent();
        self.instances
            .values_mut()
            .for_each(|it| it.unregister(&mut self.index));
        for id in self.instances.keys().copied().collect::<Vec<_>>() {
            self.mark_stale(id);
        }
    }

    /// Returns the result that `resume_id` identifies, and true if it is new.
    pub(crate) fn acquire(
        &mut self,
        query: &Arc<Query>,
        inputs: Vec<Row>,
        resume_id: ResumeId,
    ) -> Result<(Arc<Output>, bool), Fault> {
        if let Some(instance) = self
            .ids
            .get(&resume_id)
            .and_then(|it| self.instances.get_mut(it))
        {
            instance.unused_since = None;
            return Ok((instance.output.clone(), false));
        }
        if self.instances.len() >= self.limits.results {
            let detail = format!(
                "at most {} distinct results (`limits.queries.results`)",
                self.limits.results
            );
            return Err(Fault::detailed(Code::SubscriptionLimit, detail));
        }
        if self.memory.as_ref().is_some_and(|it| it.is_full()) {
            return Err(Fault::new(Code::Busy).retry_after(RETRY_SOON));
        }
        self.next_id += 1;
        let (id, output) = (
            self.next_id,
            Arc::new(Output::new(query.clone(), self.head.clone())),
        );
        let instance = Instance::new(id, resume_id, query.clone(), inputs, output.clone());
        self.instances.insert(id, Box::new(instance));
        self.ids.insert(resume_id, id);
        self.stale.insert(id, 0);
        self.jobs.push(Job {
            id,
            query: query.clone(),
            restore: Some(resume_id),
        });
        self.metrics.results.inc();
        Ok((output, true))
    }

    pub(crate) fn commit(&mut self, commit: Commit) {
        let touched = self.route(&commit);
        let has_window = |id: &&Id| self.instances[id].window.is_some();
        let is_grouped = touched.iter().filter(has_window).nth(1).is_some();
        let mut changed = Vec::new();
        for id in touched {
            let instance = get(&mut self.instances, id);
            match (
                instance.settle(&self.limits, &mut self.index),
                &mut instance.window,
            ) {
                (Effect::Changed(_), Some(window)) => {
                    let output = &instance.output;
                    if let Some(edits) = window.take_edits() {
                        output.append(edits, &commit);
                    } else if output.update(window.visible(), commit.seq, is_grouped) {
                        changed.push((instance.resume_id, output.clone()));
                    }
                }
                _ => self.mark_stale(id),
            }
        }
        let before = self.head.swap(commit.seq, Ordering::AcqRel);
        self.metrics.changes.inc_by(commit.changes.len() as u64);
        for (resume_id, output) in changed {
            output.wake();
            self.unsaved.insert(resume_id, (output, true));
        }
        if !self.reads.is_empty() {
            self.remember(before, commit);
        }
    }

    /// Returns what to read for a stale instance, or `None` if nobody needs it any more.
    pub(crate) fn begin_read(&mut self, id: Id) -> Result<Option<Vec<Statement>>, Error> {
        let is_full = self.is_memory_full();
        let Some(instance) = self
            .instances
            .get_mut(&id)
            .filter(|it| is_used(it, &self.unsaved))
        else {
            self.remove(id);
            return Ok(None);
        };
        let stream = self.stream.as_ref().ok_or_else(interrupted)?;
        // Clients can queue any number of large results while there is still memory.
        let is_first = self.stale.get(&id) == Some(&0) && instance.bytes == 0;
        let refusal = if is_first && is_full {
            Some(Fault::new(Code::Busy).retry_after(RETRY_SOON))
        } else {
            // The next request plans the shape, or converts its parameters, again.
            let is_outdated = if instance.query.is_shape() {
                !stream.schema.fits_shape(&instance.query)
            } else {
                let current = stream.schema.queries.get(&instance.query.name);
                current.is_some_and(|query| {
                    !Arc::ptr_eq(query, &instance.query)
                        && query.plan.inputs != instance.query.plan.inputs
                })
            };
            is_outdated.then(fault::unavailable)
        };
        if let Some(fault) = refusal {
            instance.output.fail(fault);
            self.remove(id);
            return Ok(None);
        }
        let query = if instance.query.is_shape() {
            Some(&instance.query)
        } else {
            stream.schema.queries.get(&instance.query.name)
        };
        let invalid = || Error::Sql("the query no longer fits the database schema".to_owned());
        instance.query = query.ok_or_else(invalid)?.clone();
        self.reads.insert(id, self.head.load(Ordering::Acquire));
        self.metrics.reads.inc();
        Ok(Some(instance.statements(&self.limits)))
    }

    /// Publishes a read. Returns true if the result is stale again already.
    pub(crate) fn finish_read(
        &mut self,
        id: Id,
        snapshot: Result<Snapshot, Error>,
        saved: &mut Option<(History, u64)>,
    ) -> Result<bool, Error> {
        let from = self.reads.remove(&id).ok_or_else(interrupted)?;
        let is_first = self.stale.get(&id) == Some(&0);
        let result = snapshot.and_then(|snapshot| self.join(id, from, snapshot, saved));
        if let Some(instance) = self.instances.get(&id).filter(|_| is_first)
            && instance.bytes > LINGER_BYTES_MAX
            && !instance.query.is_shape()
        {
            self.unsent.push(id);
        }
        self.trim_recent();
        result
    }

    /// Forgets an instance, and returns its output.
    pub(crate) fn remove(&mut self, id: Id) -> Option<Arc<Output>> {
        let mut instance = self.instances.remove(&id)?;
        instance.unregister(&mut self.index);
        self.ids.remove(&instance.resume_id);
        self.stale.remove(&id);
        self.metrics.results.dec();
        if instance.output.mark_stale() > 0 && !instance.query.is_shape() {
            self.unsaved
                .insert(instance.resume_id, (instance.output.clone(), false));
        }
        Some(instance.output)
    }

    /// Forgets every instance, and returns their outputs.
    pub(crate) fn remove_all(&mut self) -> Vec<Arc<Output>> {
        let ids = Vec::from_iter(self.instances.keys().copied());
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }

    /// Removes the results that have had no subscriber for long enough.
    pub(crate) fn sweep(&mut self, now: Instant) {
        let is_crowded = self.instances.len() > self.limits.results / 2;
        let unused = self
            .instances
            .iter_mut()
            .filter(|(_, it)| !is_used(it, &self.unsaved));
        let expired = unused.filter_map(|(id, it)| {
            let is_old = now - *it.unused_since.get_or_insert(now) >= self.limits.linger;
            (is_old || is_crowded || it.bytes > LINGER_BYTES_MAX).then_some(*id)
        });
        for id in expired.collect::<Vec<_>>() {
            self.remove(id);
        }
        self.timers
            .retain(|(_, id)| self.instances.contains_key(id));
        self.metrics.stale.set(self.stale.len() as i64);
    }

    /// Starts the periodic reads of a new instance. Its ID chooses a moment within the interval, so
    /// that results which are opened together, as after a restart, are not read together.
    pub(crate) fn schedule(&mut self, id: Id, interval: Duration, now: Instant) {
        // Multiples of the golden ratio spread evenly, however many there are.
        let phase = (id as f64 * 0.618_033_988_749_895).fract();
        self.timers.insert((now + interval.mul_f64(phase), id));
    }

    /// Makes the results stale whose interval has passed, and returns when the next one will.
    pub(crate) fn advance_clock(&mut self, now: Instant) -> Option<Instant> {
        loop {
            let (due, id) = *self.timers.first()?;
            if due > now {
                return Some(due);
            }
            self.timers.pop_first();
            if let Some(interval) = self
                .instances
                .get(&id)
                .and_then(|instance| instance.query.refresh)
            {
                let missed = (now - due).div_duration_f64(interval).floor();
                self.timers
                    .insert((due + interval.mul_f64(missed + 1.0), id));
                self.mark_stale(id);
            }
        }
    }

    /// Every later patch will have a greater position.
    pub(crate) fn watermark(&self) -> u64 {
        let stopped = self.stale.values().copied().filter(|it| *it > 0);
        stopped.fold(self.head.load(Ordering::Acquire), u64::min)
    }

    /// Reads can outpace the encoding of their snapshots, so those still to come count too.
    fn is_memory_full(&mut self) -> bool {
        let instances = &self.instances;
        self.unsent.retain(|id| {
            instances
                .get(id)
                .is_some_and(|instance| !instance.output.is_sent())
        });
        let bytes: usize = self.unsent.iter().map(|id| instances[id].bytes).sum();
        let memory = self.memory.as_ref();
        memory.is_some_and(|memory| memory.is_full_after((COPIES_PER_RESULT - 1) * bytes))
    }

    /// Applies the changes of `commit`, and returns the instances that they affect.
    fn route(&mut self, commit: &Commit) -> Vec<Id> {
        let invalidated = commit
            .invalidated
            .iter()
            .flat_map(|it| self.index.get(Term::Table(*it)));
        let (mut touched, mut found): (Vec<_>, _) = (invalidated.collect(), Vec::new());
        for id in &touched {
            get(&mut self.instances, *id).invalidate(&mut self.index);
        }
        for change in &commit.changes {
            self.index.route(change, &mut found);
            for &id in &found {
                let instance = get(&mut self.instances, id);
                let was_untouched = instance.effect == Effect::None;
                instance.apply(change, &mut self.index);
                touched.extend((was_untouched && instance.effect != Effect::None).then_some(id));
            }
        }
        touched
    }

    fn join(
        &mut self,
        id: Id,
        from: u64,
        snapshot: Snapshot,
        saved: &mut Option<(History, u64)>,
    ) -> Result<bool, Error> {
        let (Some(instance), Some(stream)) = (self.instances.get_mut(&id), &self.stream) else {
            return Ok(false);
        };
        let previous_bytes = instance.bytes;
        let records = instance.load(snapshot.results, &self.limits, &mut self.index)?;
        charge_growth(self.memory.as_deref(), previous_bytes, instance.bytes);
        let (mut valid_at, mut is_stale) = (None, false);
        let later = self
            .recent
            .range(self.recent.partition_point(|(_, it)| it.seq <= from)..);
        for (before, commit) in
            later.filter(|(_, it)| !snapshot.visibility.includes(it.seq, it.xid))
        {
            if matches!(snapshot.visibility, Visibility::UpTo(seq) if seq > *before) {
                instance.invalidate_if_dependent(commit, &mut self.index);
            }
            let effect = instance.replay(commit, &self.limits, &mut self.index);
            valid_at = valid_at.or_else(|| (effect != Effect::None).then_some(*before));
            is_stale |= effect == Effect::Stale;
        }
        // A result that is out of date is published too, or constant writes would starve it.
        let seq = match (valid_at.filter(|_| is_stale), &snapshot.visibility) {
            (Some(before), Visibility::UpTo(seq)) => before.max(*seq),
            (Some(before), _) => before,
            (None, _) => self.head.load(Ordering::Acquire),
        };
        // Only an incremental result has one order, and knows its rows at every position.
        let is_incremental = instance.query.plan.window.is_ok();
        let generation = stream.generation.as_ref().filter(|_| is_incremental);
        let is_from_later = |(_, it): &(u64, Commit)| {
            it.seq > seq && it.xid != 0 && snapshot.visibility.includes(it.seq, it.xid)
        };
        if generation.is_some() && is_stale && self.recent.iter().any(is_from_later) {
            // Another server would resume this position from different rows.
            return Ok(true);
        }
        let identity = generation.map(|generation| {
            Digest::new()
                .string(generation)
                .bytes(&instance.resume_id)
                .finish()
        });
        instance.output.load(Loaded {
            identity,
            query: &instance.query,
            database: &stream.database,
            records: instance.window.as_ref().map_or(&records, |it| it.visible()),
            seq,
            is_stale,
            saved: saved.take(),
        });
        instance.output.wake();
        if !instance.query.is_shape() {
            self.unsaved
                .insert(instance.resume_id, (instance.output.clone(), true));
        } else if let Some(window) = &mut instance.window {
            window.record_edits();
        }
        match is_stale {
            true => self.stale.insert(id, seq),
            false => self.stale.remove(&id),
        };
        Ok(is_stale)
    }

    fn mark_stale(&mut self, id: Id) {
        self.stale.entry(id).or_insert_with(|| {
            let instance = &self.instances[&id];
            self.jobs.push(Job {
                id,
                query: instance.query.clone(),
                restore: None,
            });
            instance.output.mark_stale()
        });
    }

    fn remember(&mut self, before: u64, mut commit: Commit) {
        if self.recent_bytes > self.limits.database.transaction_bytes {
            let changes = std::mem::take(&mut commit.changes);
            commit.invalidated.extend(changes.iter().map(|it| it.table));
        }
        self.recent_bytes += commit.changes.iter().map(Change::bytes).sum::<usize>();
        self.recent.push_back((before, commit));
    }

    fn trim_recent(&mut self) {
        let oldest = self.reads.values().copied().min().unwrap_or(u64::MAX);
        while let Some((_, commit)) = self.recent.pop_front_if(|(_, it)| it.seq <= oldest) {
            self.recent_bytes -= commit.changes.iter().map(Change::bytes).sum::<usize>();
        }
    }
}

fn get(instances: &mut HashMap<Id, Box<Instance>>, id: Id) -> &mut Instance {
    instances
        .get_mut(&id)
        .expect("an instance leaves the index before it is removed")
}

/// True if anything outside the matcher refers to the instance's output.
fn is_used(instance: &Instance, unsaved: &Unsaved) -> bool {
    let is_unsaved = || {
        unsaved
            .get(&instance.resume_id)
            .is_some_and(|(_, is_live)| *is_live)
    };
    match Arc::strong_count(&instance.output) {
        2 => !is_unsaved(),
        count => count > 2,
    }
}

fn charge_growth(memory: Option<&dyn MemoryBudget>, previous_bytes: usize, bytes: usize) {
    if let Some(memory) = memory {
        memory.charge(COPIES_PER_RESULT * bytes.saturating_sub(previous_bytes));
    }
}

fn interrupted() -> Error {
    Error::Unavailable("the change stream is not running".to_owned())
}

#[cfg(test)]
mod tests;
