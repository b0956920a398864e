//! What the matcher and the readers of one result share.
//!
//! The matcher updates every output that a commit affects, then advances the head, then wakes the
//! readers. A result that is not stale is therefore valid at the head without being touched.
//!
//! A cohort's reader receives every patch. A reader that is catching up gets one patch from its
//! position to the present, so a slow subscriber holds no memory. Position 0 means "no rows yet".

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use database::identity::Digest;
use database::{Commit, Saved};
use feed::{Notifier, Outlet, Token};
use futures_channel::oneshot;
use mutex::lock;
use source::{Access, Batch, Code, Fault, Item, Kind, ReadStatus, Reader, Since, Start};
use wire::{Cursor, Epoch, GapReason, Seq};

use crate::observer::{Observer, Subscriber};
use crate::query::Query;
use crate::results::change_log::{ChangeLog, Edit};
use crate::results::frame;
use crate::results::guard::OutputGuard;
use crate::results::history::{History, Patch};
use crate::results::record::Record;
use crate::routing::Id;

/// A cohort that is further behind gets a snapshot.
const QUEUE_BYTES_MAX: usize = 4 << 20;

/// The rows of one result, and its readers.
#[derive(Debug)]
pub struct Output {
    /// Its instance.
    pub id: Id,
    pub(crate) observer: Arc<dyn Observer>,
    /// The number of its [`OutputGuard`]s.
    pub(super) guards: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    head: Arc<AtomicU64>,
    query: Arc<Query>,
    history: History,
    /// A shape has its rows here, and an empty history.
    log: Option<Box<ChangeLog>>,
    /// Where a stale result has stopped: at 0 before its first read.
    stale_at: Option<u64>,
    /// True if its stream has ended since its last read. DDL can change rows within one position.
    is_outdated: bool,
    failure: Option<Box<Fault>>,
    /// The length of the last [`Output::snapshot`].
    snapshot_len: u32,
    /// The requests that wait for a shape.
    waiters: u32,
    readers: BTreeMap<u32, Box<Slot>>,
    /// Dropping one completes a call of [`Output::changed`].
    listeners: Vec<oneshot::Sender<()>>,
}

#[derive(Debug)]
struct Slot {
    notifier: Notifier,
    position: Cursor,
    is_shared: bool,
    /// True if `queue` has every patch after `position`.
    is_following: bool,
    /// Where it had stopped for a commit that affected other results too, but has not changed it.
    stalled_at: Option<Seq>,
    queue: VecDeque<Queued>,
    queue_bytes: usize,
}

#[derive(Clone, Debug)]
struct Queued {
    seq: u64,
    data: Bytes,
    is_grouped: bool,
}

/// A result that was read from the database.
pub(crate) struct Loaded<'a> {
    pub(crate) query: &'a Arc<Query>,
    /// Identifies the database.
    pub(crate) database: &'a str,
    /// Identifies the result in a cluster, if its cursors are valid on every server.
    pub(crate) identity: Option<u64>,
    pub(crate) records: &'a [Arc<Record>],
    pub(crate) seq: u64,
    pub(crate) is_stale: bool,
    pub(crate) is_grouped: bool,
    /// The stored history and the position up to which it is complete.
    pub(crate) saved: Option<(History, u64)>,
}

/// What a read has changed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Applied {
    pub(crate) has_changed_rows: bool,
    pub(crate) has_changed_history: bool,
}

impl Output {
    pub(crate) fn new(
        id: Id,
        query: Arc<Query>,
        head: Arc<AtomicU64>,
        observer: Arc<dyn Observer>,
    ) -> Self {
        let state = State {
            head,
            log: query
                .is_shape()
                .then(|| ChangeLog::new(&query.plan.key).into()),
            query,
            history: History::default(),
            stale_at: Some(0),
            is_outdated: false,
            failure: None,
            snapshot_len: 0,
            waiters: 0,
            readers: BTreeMap::new(),
            listeners: Vec::new(),
        };
        Self {
            id,
            observer,
            guards: AtomicUsize::new(0),
            state: Mutex::new(state),
        }
    }

    /// Applies a commit. Returns true if the rows changed.
    pub(crate) fn update(&self, records: &[Arc<Record>], seq: u64, is_grouped: bool) -> bool {
        let mut state = lock(&self.state);
        let before = state.position();
        let patch = state.history.update(records, seq);
        state.enqueue(&patch, before, seq, is_grouped);
        !patch.is_empty()
    }

    /// Applies a commit to a shape.
    pub(crate) fn append(&self, edits: Vec<Edit>, commit: &Commit) {
        if let Some(log) = &mut lock(&self.state).log {
            log.apply(edits, commit.seq, commit.xid);
        }
        self.wake();
    }

    /// Calls `read` with a shape's log and its position.
    pub fn read_log<T>(&self, read: impl FnOnce(&ChangeLog, u64) -> T) -> Result<T, Fault> {
        let state = lock(&self.state);
        match (&state.failure, &state.log) {
            (Some(fault), _) => Err(Fault::clone(fault)),
            (_, Some(log)) => Ok(read(log, state.position().max(log.changed_at()))),
            (_, None) => Err(Code::Internal.into()),
        }
    }

    /// Completes at the next change, read or failure after this call.
    pub fn changed(&self) -> impl Future<Output = ()> + use<> {
        lock(&self.state).changed()
    }

    /// Counts a subscriber in the statistics of its query.
    pub fn subscriber(&self) -> Subscriber {
        Subscriber::new(self.observer.clone())
    }

    pub(crate) fn is_guarded(&self) -> bool {
        self.guards.load(Ordering::Relaxed) > 0
    }

    /// Applies a read. Cursors stay valid unless the definition or the database is another.
    pub(crate) fn load(&self, loaded: Loaded<'_>) -> Applied {
        let (state, seq) = (&mut *lock(&self.state), loaded.seq);
        let mut before = state.position();
        state.is_outdated = false;
        if let Some(log) = &mut state.log {
            let changed_at = log.changed_at();
            log.replace(loaded.records, seq.max(before));
            state.stale_at = loaded.is_stale.then_some(seq.max(before));
            return Applied {
                has_changed_rows: log.changed_at() != changed_at,
                has_changed_history: false,
            };
        }
        let may_have_hole = loaded.saved.is_some() || loaded.identity.is_some();
        if let Some((history, until)) = loaded.saved {
            (state.history, before) = (history, until);
            state.history.add_hole(until, seq);
        } else if loaded.identity.is_some() {
            // Another server may have delivered the states that this read skips.
            state.history.add_hole(before, seq);
        }
        let definition = Digest::new()
            .integer(loaded.query.definition)
            .string(loaded.database)
            .finish();
        let definition = loaded.identity.map_or(definition, |identity| {
            Digest::new().integer(definition).integer(identity).finish()
        });
        let continues = state.history.definition == definition && seq >= before;
        let patch = continues.then(|| state.history.update(loaded.records, seq));
        // One cursor must never stand for two different lists.
        let patch = patch.filter(|patch| seq > before || patch.is_empty());
        state.query = loaded.query.clone();
        let is_unchanged = patch.as_ref().is_some_and(Patch::is_empty);
        if loaded.is_grouped && is_unchanged {
            for slot in state.readers.values_mut() {
                slot.stalled_at.get_or_insert_with(|| Seq::new(before));
            }
        }
        match patch {
            Some(patch) => state.enqueue(&patch, before, seq, loaded.is_grouped),
            None => {
                // Rows that contradict the history of a shared epoch must leave that epoch.
                let is_shared = loaded.identity.is_some() && state.history.definition != definition;
                let epoch = new_epoch(loaded.database, is_shared.then_some(definition));
                state.history = History::new(epoch, definition, loaded.records, seq);
                state
                    .readers
                    .values_mut()
                    .for_each(|it| it.stop_following());
            }
        }
        state.stale_at = loaded.is_stale.then_some(seq);
        Applied {
            has_changed_rows: !is_unchanged,
            has_changed_history: may_have_hole || !is_unchanged,
        }
    }

    /// Counts a request that waits for a shape, until the guard is dropped.
    pub fn waiter(&self) -> Waiter<'_> {
        lock(&self.state).waiters += 1;
        Waiter(self)
    }

    /// The query as it was planned for the last read.
    pub fn query(&self) -> Arc<Query> {
        lock(&self.state).query.clone()
    }

    pub(crate) fn is_awaited(&self) -> bool {
        lock(&self.state).waiters > 0
    }

    /// True if it waits for a read.
    pub fn is_stale(&self) -> bool {
        lock(&self.state).stale_at.is_some()
    }

    /// True if it has a row, with the position at which it has stopped if it is stale.
    pub fn has_rows(&self) -> Result<(bool, Option<u64>), Code> {
        let state = lock(&self.state);
        match &state.failure {
            Some(fault) => Err(fault.code),
            None => Ok((!state.history.rows.is_empty(), state.stale_at)),
        }
    }

    /// Stops the position, and returns it.
    pub(crate) fn mark_stale(&self) -> u64 {
        let mut state = lock(&self.state);
        let position = state.position();
        for slot in state.readers.values_mut().filter(|it| it.is_idle()) {
            slot.position.seq = Seq::new(position);
        }
        *state.stale_at.insert(position)
    }

    pub(crate) fn mark_outdated(&self) {
        lock(&self.state).is_outdated = true;
    }

    pub(crate) fn fail(&self, fault: Fault) {
        lock(&self.state).failure = Some(Box::new(fault));
        self.wake();
    }

    pub(crate) fn wake(&self) {
        let mut state = lock(&self.state);
        for slot in state.readers.values() {
            slot.notifier.notify();
        }
        let listeners = std::mem::take(&mut state.listeners);
        // The tasks that wake up need the lock.
        drop(state);
        drop(listeners);
    }

    /// Waits until the rows include every commit up to `seq`, which the head has reached.
    pub async fn reached(&self, seq: u64) -> Result<(), Fault> {
        loop {
            let changed = match &mut *lock(&self.state) {
                State {
                    failure: Some(fault),
                    ..
                } => return Err(Fault::clone(fault)),
                state if state.is_outdated && seq > 0 => state.changed(),
                state if state.stale_at.is_none_or(|at| at >= seq.max(1)) => return Ok(()),
                state => state.changed(),
            };
            changed.await;
        }
    }

    /// Encodes all rows, as a frame.
    pub fn snapshot(&self) -> Bytes {
        let mut state = lock(&self.state);
        let json = frame::snapshot(&state.query, &state.history, state.position());
        state.snapshot_len = json.len().try_into().unwrap_or(u32::MAX);
        json
    }

    /// True once a request or a current subscriber has its rows.
    pub(crate) fn is_sent(&self) -> bool {
        let state = lock(&self.state);
        state.snapshot_len > 0
            || state
                .readers
                .values()
                .any(|slot| slot.position.seq > Seq::ZERO)
    }

    /// The length of the last [`snapshot`](Self::snapshot), or 0.
    pub fn snapshot_len(&self) -> u64 {
        lock(&self.state).snapshot_len.into()
    }

    /// Its history, in the form that is stored.
    pub fn saved(&self, is_open: bool) -> Saved {
        let state = lock(&self.state);
        Saved {
            data: state.history.encode(),
            until: state.position(),
            is_open,
        }
    }
}

impl OutputGuard {
    /// Opens a subscriber's reader. Unless it resumes, its first item is a snapshot.
    pub fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> (OutputReader, Start) {
        let mut state = lock(&self.state);
        let seq = since.cursor().map_or(0, |it| it.seq.get());
        let gap = match since {
            Since::Malformed => Some(GapReason::Malformed),
            _ if seq == 0 => None,
            Since::After(cursor) if cursor.epoch != state.history.epoch => Some(GapReason::Epoch),
            _ if seq > state.position() => Some(GapReason::Ahead),
            _ => (!state.history.covers(seq)).then_some(GapReason::TooOld),
        };
        let is_resumed = seq > 0 && gap.is_none();
        let cursor = state.cursor(if is_resumed { seq } else { 0 });
        let reader = self.attach(&mut state, cursor.clone(), false, outlet);
        (
            reader,
            Start {
                cursor,
                gap,
                is_resumed,
                snapshots: Vec::new(),
            },
        )
    }

    /// Opens a cohort's reader at the current position.
    pub fn open_shared(&self, outlet: &Arc<Outlet>) -> OutputReader {
        let mut state = lock(&self.state);
        let position = state.cursor(state.position());
        self.attach(&mut state, position, true, outlet)
    }

    fn attach(
        &self,
        state: &mut State,
        position: Cursor,
        is_shared: bool,
        outlet: &Arc<Outlet>,
    ) -> OutputReader {
        let notifier = Notifier::new(outlet);
        let (id, token) = (
            state.readers.last_key_value().map_or(0, |(id, _)| id + 1),
            notifier.token(),
        );
        let is_following = is_shared && position.seq > Seq::ZERO;
        let slot = Slot {
            notifier,
            position,
            is_shared,
            stalled_at: None,
            is_following,
            queue: VecDeque::new(),
            queue_bytes: 0,
        };
        state.readers.insert(id, Box::new(slot));
        OutputReader {
            output: self.clone(),
            id,
            token,
        }
    }
}

/// A request that waits for a shape.
#[derive(Debug)]
pub struct Waiter<'a>(&'a Output);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).waiters -= 1;
    }
}

impl State {
    fn changed(&mut self) -> impl Future<Output = ()> + use<> {
        // Removing the abandoned ones only before the list grows keeps a call O(1) on average.
        if self.listeners.len() == self.listeners.capacity() {
            self.listeners.retain(|listener| !listener.is_canceled());
            self.listeners.reserve(self.listeners.len());
        }
        let (sender, receiver) = oneshot::channel();
        self.listeners.push(sender);
        async { _ = receiver.await }
    }

    fn position(&self) -> u64 {
        self.stale_at.unwrap_or_else(|| {
            self.head
                .load(Ordering::Acquire)
                .max(self.history.changed_at)
        })
    }

    fn cursor(&self, seq: u64) -> Cursor {
        Cursor::new(self.history.epoch.clone(), Seq::new(seq))
    }

    fn item(&self, kind: &'static str, seq: u64, data: Bytes) -> Item {
        Item {
            kind: Kind::Frame(kind),
            cursor: self.cursor(seq),
            data,
            scope: 0,
        }
    }

    fn enqueue(&mut self, patch: &Patch, before: u64, seq: u64, is_grouped: bool) {
        let mut data = None;
        let encode = || {
            frame::patch(
                &self.query,
                self.history.epoch.as_str(),
                patch,
                seq,
                is_grouped,
            )
        };
        for slot in self
            .readers
            .values_mut()
            .filter(|it| it.is_following && !patch.is_empty())
        {
            if slot.queue_bytes > QUEUE_BYTES_MAX {
                slot.stop_following();
                continue;
            }
            if slot.is_idle() {
                slot.position.seq = Seq::new(before);
            }
            let data = data.get_or_insert_with(encode).clone();
            slot.queue_bytes += data.len();
            slot.queue.push_back(Queued {
                seq,
                data,
                is_grouped,
            });
        }
    }

    fn read(&self, slot: &mut Slot, batch: &mut Batch) -> ReadStatus {
        // A patch beyond the head is part of a commit that other results are still applying.
        let head = self
            .stale_at
            .unwrap_or_else(|| self.head.load(Ordering::Acquire));
        while let Some(queued) = slot.queue.pop_front_if(|it| it.seq <= head) {
            slot.queue_bytes -= queued.data.len();
            slot.position.seq = Seq::new(queued.seq);
            batch.is_grouped |= queued.is_grouped;
            batch.push(self.item("patch", queued.seq, queued.data));
            if batch.is_full() {
                return ReadStatus::More;
            }
        }
        batch.stalled_at = slot.stalled_at.take();
        if let Some(fault) = &self.failure {
            return ReadStatus::Denied(fault.code);
        }
        if slot.position.epoch != self.history.epoch {
            slot.position = self.cursor(0);
            return ReadStatus::Gap(GapReason::Epoch, self.cursor(0));
        }
        let (from, to) = (slot.position.seq.get(), self.position());
        if !slot.is_following && from < to {
            // The members of a cohort are at different positions, so no one patch fits them all.
            if slot.is_shared || !self.history.covers(from) {
                batch.push(self.item(
                    "snapshot",
                    to,
                    frame::snapshot(&self.query, &self.history, to),
                ));
            } else if from < self.history.changed_at {
                let patch = frame::patch(
                    &self.query,
                    self.history.epoch.as_str(),
                    &self.history.since(from),
                    to,
                    false,
                );
                batch.push(self.item("patch", to, patch));
            }
            (slot.position.seq, slot.is_following) = (Seq::new(to), slot.is_shared);
        }
        ReadStatus::Idle
    }
}

impl Slot {
    /// True if it is at the result's position.
    fn is_idle(&self) -> bool {
        self.is_following && self.queue.is_empty()
    }

    fn stop_following(&mut self) {
        (self.is_following, self.queue, self.queue_bytes) = (false, VecDeque::new(), 0);
    }
}

/// Reads the frames of one result.
#[derive(Debug)]
pub struct OutputReader {
    output: OutputGuard,
    id: u32,
    token: Token,
}

impl OutputReader {
    /// Adds the next frames to `batch`.
    pub fn next(&self, batch: &mut Batch) -> ReadStatus {
        let mut state = lock(&self.output.state);
        let mut slot = state
            .readers
            .remove(&self.id)
            .expect("a reader has a slot until it is dropped");
        let status = state.read(&mut slot, batch);
        state.readers.insert(self.id, slot);
        status
    }
}

impl Reader for OutputReader {
    fn read(&mut self, _: &Access, batch: &mut Batch) -> ReadStatus {
        self.next(batch)
    }

    fn position(&self) -> Cursor {
        let state = lock(&self.output.state);
        match &state.readers[&self.id] {
            slot if slot.is_idle() => state.cursor(state.position()),
            slot => slot.position.clone(),
        }
    }

    fn tokens(&self) -> Vec<Token> {
        vec![self.token]
    }
}

impl Drop for OutputReader {
    fn drop(&mut self) {
        lock(&self.output.state).readers.remove(&self.id);
    }
}

fn new_epoch(database: &str, shared: Option<u64>) -> Epoch {
    let random = || getrandom::u64().expect("the system provides random numbers");
    Epoch::new(&format!(
        "{database}.{:012x}",
        shared.unwrap_or_else(random) >> 16
    ))
    .expect("hex digits and a dot are valid")
}
