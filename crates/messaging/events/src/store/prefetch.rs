//! Looks up the aggregates of queued commands on a second thread.
//!
//! A lookup in the tree takes longer than the rest of an append. So the prefetch thread starts on
//! the next group while the writer syncs the current one, and continues while the writer decides
//! it. The writer never waits for it: when a result is missing, it takes over the next lookup.
//!
//! A result cannot be stale. Only the writer changes aggregates, and it reads a group's results
//! before it applies that group. Lookups that start during the previous group skip its aggregates,
//! and are discarded if anything else runs between the two groups.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use super::shard::Shard;
use crate::model::{Aggregate, Command, Lookup, Transaction};

/// Waking the prefetch thread takes about as long as this many lookups in the tree.
const LOOKUPS_MIN: u64 = 8;

/// A group has one job for the commands queued before the previous sync, and one for the rest.
const JOBS_MAX: usize = 2;

/// The writer's side of the lookups for one shard.
#[derive(Default)]
pub(super) struct Prefetcher {
    /// The lookups for the group that is being decided, or else for the next one, in order.
    batches: Vec<Arc<Batch>>,
    /// Each job that is queued or running holds a clone.
    jobs: Arc<()>,
    /// The number of commands in the latest group.
    group_len: u64,
    /// Recent lookups in the tree, and the number of commands that needed them.
    miss_rate: (u64, u64),
}

/// The lookups for consecutive commands: one for the first aggregate of each.
struct Batch {
    slots: Vec<Slot>,
    /// The first slot that no thread has claimed.
    next: AtomicUsize,
}

struct Slot {
    key: Option<Box<str>>,
    found: OnceLock<Aggregate>,
}

impl Prefetcher {
    /// Starts the remaining lookups of a group, unless recent aggregates were in memory.
    pub(super) fn begin_group(&mut self, shard: &Arc<Shard>, commands: &[Command]) {
        let previous = std::mem::replace(&mut self.group_len, commands.len() as u64);
        self.miss_rate = (shard.index.take_misses().min(previous), previous);
        let started = self.batches.first().map_or(0, |batch| batch.slots.len());
        let rest = commands.get(started..).unwrap_or_default();
        if self.should_start(rest.len()) {
            self.start(shard, rest.iter().map(Slot::new).collect());
        }
    }

    /// Passes the aggregate of the group's command `at` to `transaction`, if it is in a batch.
    pub(super) fn preload(
        &self,
        mut at: usize,
        committed: &dyn Lookup,
        transaction: &mut Transaction<'_>,
    ) {
        for batch in &self.batches {
            match batch.slots.get(at) {
                None => at -= batch.slots.len(),
                Some(Slot { key: None, .. }) => return,
                Some(Slot {
                    key: Some(key),
                    found,
                }) => {
                    while found.get().is_none() && batch.look_up_next(committed) {}
                    if let Some(aggregate) = found.get() {
                        transaction.preload(key, *aggregate);
                    }
                    return;
                }
            }
        }
    }

    /// Starts the lookups for the commands that are queued behind the group in `transaction`.
    pub(super) fn look_ahead(&mut self, shard: &Arc<Shard>, transaction: &Transaction<'_>) {
        if self.miss_rate.0 == 0 {
            return;
        }
        let slots = shard.queue.peek(|commands| {
            let slots = || Vec::from_iter(commands.iter().map(Slot::new));
            self.should_start(commands.len()).then(slots)
        });
        if let Some(mut slots) = slots {
            for slot in &mut slots {
                slot.key.take_if(|key| transaction.contains(key));
            }
            self.start(shard, slots);
        }
    }

    /// Forgets all results.
    pub(super) fn clear(&mut self) {
        self.batches.clear();
    }

    /// The miss rate predicts the lookups. The number of misses does not, because a large group
    /// often follows a small one.
    fn should_start(&self, commands: usize) -> bool {
        let (misses, sample_len) = self.miss_rate;
        commands as u64 * misses / sample_len.max(1) >= LOOKUPS_MIN
            && Arc::strong_count(&self.jobs) <= JOBS_MAX
    }

    fn start(&mut self, shard: &Arc<Shard>, slots: Vec<Slot>) {
        let batch = Arc::new(Batch {
            slots,
            next: AtomicUsize::new(0),
        });
        self.batches.push(batch.clone());
        let (owned, job) = (shard.clone(), self.jobs.clone());
        shard.workers.prefetch.run(move || {
            while batch.look_up_next(&owned.index) {}
            drop(job);
        });
    }
}

impl Batch {
    /// Returns false if every slot is claimed. The writer repeats a failed lookup and reports it.
    fn look_up_next(&self, committed: &dyn Lookup) -> bool {
        let Some(slot) = self.slots.get(self.next.fetch_add(1, Ordering::Relaxed)) else {
            return false;
        };
        if let Some(Ok(aggregate)) = slot.key.as_ref().map(|key| committed.aggregate(key)) {
            slot.found.get_or_init(|| aggregate);
        }
        true
    }
}

impl Slot {
    fn new(command: &Command) -> Self {
        Self {
            key: command.keys().next().map(Box::from),
            found: OnceLock::new(),
        }
    }
}
