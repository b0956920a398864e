//! Queues each committed change for the readers that it concerns.
//!
//! Readers are indexed by the org, type and id that they name, so a change costs nothing for the
//! others. A queue that overflows is dropped, and its reader fetches those changes from the
//! journal instead. So the writer never waits, memory is bounded, and nothing is lost.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};

use feed::Notifier;
use mutex::lock;
use source::{Code, Fault};
use wire::Seq;

use super::window::Notice;
use crate::model::{Entry, Op, Record, Scope, segments};
use crate::store::Shard;

/// What one reader wants.
#[derive(Debug)]
pub(super) struct Filter {
    pub(super) scopes: Vec<Scope>,
    /// True if changes are merged within a latency window.
    pub(super) merges: bool,
}

impl Filter {
    /// The last change after `after` that it needs and that may have expired in `shard`.
    pub(super) fn expired_until(&self, shard: &Shard, after: Seq) -> Result<Option<Seq>, Fault> {
        let head = shard.head().get();
        let horizons = shard.state().horizons();
        let concerned = self
            .scopes
            .iter()
            .flat_map(|scope| horizons.for_reader(scope, |op| scope.has_op(op), head));
        let mut expired = None;
        for (name, _, last) in concerned.filter(|(.., last)| *last > after.get()) {
            shard.check_reportable(name)?;
            expired = expired.max(Some(Seq::new(last)));
        }
        Ok(expired)
    }

    /// True if the change is delivered, or can narrow a range that is.
    pub(super) fn needs(&self, entry: &Entry<'_>) -> bool {
        let op = entry.change.op();
        let needs_op = |scope: &Scope| scope.has_op(op) || self.merges && op == Op::Trim;
        self.scopes
            .iter()
            .any(|scope| needs_op(scope) && scope.has_key(entry.key))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Watchers(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Every change up to here was queued.
    head: Seq,
    is_closed: bool,
    /// Why readers cannot be kept up to date.
    failure: Option<Code>,
    next_id: u64,
    queues: HashMap<u64, Queue>,
    /// The readers, by the hash of each pattern of their scopes.
    by_pattern: HashMap<u64, BTreeSet<u64>>,
    /// How many patterns have each combination of wildcards.
    shapes: [usize; 8],
    hasher: RandomState,
}

#[derive(Debug)]
struct Queue {
    filter: Arc<Filter>,
    notifier: Arc<Notifier>,
    capacity: usize,
    /// Changes up to here were queued, or precede the reader.
    last: Seq,
    /// The first change that the reader has not taken.
    first: Option<Seq>,
    /// Empty with a `first` after an overflow.
    notices: Vec<Arc<Notice>>,
    matched: u64,
}

/// The contents of a queue.
pub(super) struct Taken {
    /// Every change that the reader needs up to `head`, unless the queue overflowed.
    pub(super) notices: Vec<Arc<Notice>>,
    /// After an overflow, the first change that was dropped.
    pub(super) dropped_from: Option<Seq>,
    pub(super) head: Seq,
    pub(super) is_closed: bool,
}

impl Watchers {
    pub(crate) fn new(head: Seq) -> Self {
        Self(Mutex::new(State {
            head,
            ..State::default()
        }))
    }

    /// Queues the changes of `records`, each given with its last sequence number.
    pub(crate) fn publish(&self, records: &[(Seq, Record<'_>)]) {
        let (mut state, mut woken) = (lock(&self.0), Vec::new());
        for (last, record) in records {
            if !state.queues.is_empty() {
                for (seq, entry) in record.numbered(*last) {
                    state.enqueue(seq, *last, entry, &mut woken);
                }
            }
            if record.skip().is_some() {
                state.overflow_all(*last, &mut woken);
            }
            state.head = *last;
        }
        drop(state);
        woken.iter().for_each(|notifier| notifier.notify());
    }

    /// Ends every reader once it has read its queue.
    pub(crate) fn close(&self) {
        let mut state = lock(&self.0);
        state.is_closed = true;
        state
            .queues
            .values()
            .for_each(|queue| queue.notifier.notify());
    }

    /// Ends every reader with `failure`, and every new one until this is called with `None`.
    pub(crate) fn interrupt(&self, failure: Option<Code>) {
        let mut state = lock(&self.0);
        state.failure = failure;
        for queue in state.queues.values() {
            queue.notifier.notify();
        }
    }

    pub(super) fn failure(&self) -> Option<Code> {
        lock(&self.0).failure
    }

    /// Adds a reader that has everything up to `after`. Returns its id, and the position after
    /// which changes are queued for it.
    pub(super) fn register(
        &self,
        filter: &Arc<Filter>,
        notifier: &Arc<Notifier>,
        capacity: usize,
        after: Seq,
    ) -> (u64, Seq) {
        let state = &mut *lock(&self.0);
        // Reads see a group just before it is published, so `after` can be above the head.
        let (id, last) = (state.next_id, state.head.max(after));
        state.next_id += 1;
        for pattern in filter.scopes.iter().flat_map(Scope::index_patterns) {
            state.shapes[shape(pattern)] += 1;
            state
                .by_pattern
                .entry(state.hasher.hash_one(pattern))
                .or_default()
                .insert(id);
        }
        let queue = Queue {
            filter: filter.clone(),
            notifier: notifier.clone(),
            capacity,
            last,
            first: None,
            notices: Vec::new(),
            matched: 0,
        };
        state.queues.insert(id, queue);
        (id, last)
    }

    pub(super) fn unregister(&self, id: u64) {
        let state = &mut *lock(&self.0);
        let Some(queue) = state.queues.remove(&id) else {
            return;
        };
        for pattern in queue.filter.scopes.iter().flat_map(Scope::index_patterns) {
            state.shapes[shape(pattern)] -= 1;
            let hash = state.hasher.hash_one(pattern);
            if let Some(ids) = state.by_pattern.get_mut(&hash)
                && ids.remove(&id)
                && ids.is_empty()
            {
                state.by_pattern.remove(&hash);
            }
        }
    }

    pub(super) fn take(&self, id: u64) -> Taken {
        let state = &mut *lock(&self.0);
        let queue = state
            .queues
            .get_mut(&id)
            .expect("a reader is registered until it is dropped");
        Taken {
            dropped_from: queue.first.take().filter(|_| queue.notices.is_empty()),
            notices: std::mem::take(&mut queue.notices),
            head: state.head.max(queue.last),
            is_closed: state.is_closed,
        }
    }

    /// The position of a reader that has delivered everything it took.
    pub(super) fn position(&self, id: u64) -> Seq {
        let state = lock(&self.0);
        let queue = &state.queues[&id];
        queue
            .first
            .map_or_else(|| state.head.max(queue.last), previous)
    }

    /// How many changes have concerned a reader since it registered.
    pub(super) fn matched(&self, id: u64) -> u64 {
        lock(&self.0).queues[&id].matched
    }
}

impl State {
    /// Sends every reader to the journal for the changes up to `last`, which this node never had.
    fn overflow_all(&mut self, last: Seq, woken: &mut Vec<Arc<Notifier>>) {
        for queue in self.queues.values_mut().filter(|queue| queue.last < last) {
            let next = self.head.max(queue.last).next();
            queue.first.get_or_insert(next);
            queue.notices = Vec::new();
            woken.push(queue.notifier.clone());
        }
    }

    fn enqueue(
        &mut self,
        seq: Seq,
        commit: Seq,
        entry: &Entry<'_>,
        woken: &mut Vec<Arc<Notifier>>,
    ) {
        let (names, mut notice) = (segments(entry.key), None);
        for shape in (0..self.shapes.len()).filter(|shape| self.shapes[*shape] > 0) {
            let pattern: [_; 3] =
                std::array::from_fn(|at| (shape >> at & 1 == 1).then_some(names[at]));
            for id in self
                .by_pattern
                .get(&self.hasher.hash_one(pattern))
                .into_iter()
                .flatten()
            {
                let queue = self
                    .queues
                    .get_mut(id)
                    .expect("every indexed reader has a queue");
                if seq <= queue.last || !queue.filter.needs(entry) {
                    continue;
                }
                queue.last = seq;
                queue.matched += 1;
                if queue.first.is_none() {
                    queue.first = Some(seq);
                    woken.push(queue.notifier.clone());
                } else if queue.notices.is_empty() || queue.notices.len() >= queue.capacity {
                    queue.notices = Vec::new();
                    continue;
                }
                let notice =
                    notice.get_or_insert_with(|| Arc::new(Notice::new(seq, commit, entry)));
                queue.notices.push(notice.clone());
            }
        }
    }
}

/// A bit for each segment that a pattern names.
fn shape(pattern: [Option<&str>; 3]) -> usize {
    pattern
        .iter()
        .rev()
        .fold(0, |shape, name| shape << 1 | usize::from(name.is_some()))
}

pub(super) const fn previous(seq: Seq) -> Seq {
    Seq::new(seq.get().saturating_sub(1))
}
