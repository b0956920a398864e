//! What the matcher and the readers of one result share.
//!
//! The matcher updates every output that a commit affects, then advances the head, then wakes the
//! readers. A result that is not stale is therefore valid at the head without being touched.
//! Position 0 means "no rows yet".

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use database::identity::Digest;
use database::{Commit, Saved};
use futures_channel::oneshot;
use mutex::lock;
use source::{Code, Fault};
use wire::{Cursor, Seq};

use crate::observer::{Observer, Subscriber};
use crate::query::Query;
use crate::results::change_log::{ChangeLog, Edit};
use crate::results::guard::Unguarded;
use crate::results::history::{History, Patch};
use crate::results::reader::Readers;
use crate::results::record::Record;
use crate::results::{cursor, frame};
use crate::routing::Id;

/// The rows of one result, and its readers.
#[derive(Debug)]
pub struct Output {
    /// Its instance.
    pub id: Id,
    pub(crate) observer: Arc<dyn Observer>,
    /// The number of its [`OutputGuard`](crate::OutputGuard)s.
    pub(super) guards: AtomicUsize,
    pub(super) unguarded: Unguarded,
    pub(super) state: Mutex<State>,
}

#[derive(Debug)]
pub(super) struct State {
    head: Arc<AtomicU64>,
    pub(super) query: Arc<Query>,
    /// See [`Loaded::identity`].
    pub(super) identity: Option<NonZeroU64>,
    pub(super) history: History,
    /// A shape has its rows here, and an empty history.
    log: Option<Box<ChangeLog>>,
    /// Where a stale result has stopped: at 0 before its first read.
    stale_at: Option<u64>,
    /// True if its stream has ended since its last read. DDL can change rows within one position.
    is_outdated: bool,
    /// True if the next read corrects rows that other servers can still have.
    is_contradicted: bool,
    pub(super) is_lagging: bool,
    /// True if a subscriber that resumes may believe that it lags.
    pub(super) has_lagged: bool,
    pub(super) failure: Option<Box<Fault>>,
    /// The length of the last [`Output::snapshot`].
    snapshot_len: u32,
    /// The requests that wait for a shape.
    waiters: u32,
    pub(super) readers: Readers,
    /// Dropping one completes a call of [`Output::changed`].
    listeners: Vec<oneshot::Sender<()>>,
}

/// A result that was read from the database.
pub(crate) struct Loaded<'a> {
    pub(crate) query: &'a Arc<Query>,
    /// Identifies the database.
    pub(crate) database: &'a str,
    /// Identifies the result in a cluster.
    pub(crate) identity: Option<u64>,
    /// True if every server has the same rows at each position, so that they can share an epoch.
    pub(crate) is_exact: bool,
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
        unguarded: Unguarded,
        observer: Arc<dyn Observer>,
    ) -> Self {
        let state = State {
            head,
            log: query
                .is_shape()
                .then(|| ChangeLog::new(&query.plan.key).into()),
            query,
            identity: None,
            history: History::default(),
            stale_at: Some(0),
            is_outdated: false,
            is_contradicted: false,
            is_lagging: false,
            has_lagged: false,
            failure: None,
            snapshot_len: 0,
            waiters: 0,
            readers: Readers::default(),
            listeners: Vec::new(),
        };
        Self {
            id,
            observer,
            guards: AtomicUsize::new(0),
            unguarded,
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
        state.identity = loaded.identity.and_then(NonZeroU64::new);
        let shared = loaded.identity.filter(|_| loaded.is_exact);
        let may_have_hole = loaded.saved.is_some() || shared.is_some();
        if let Some((history, until)) = loaded.saved {
            (state.history, before) = (history, until);
            state.history.add_hole(until, seq);
            state.has_lagged |= state.history.has_lagged;
        } else if shared.is_some() {
            // Another server may have delivered the states that this read skips.
            state.history.add_hole(before, seq);
        }
        let definition = Digest::new()
            .integer(loaded.query.definition)
            .string(loaded.database)
            .finish();
        let definition = shared.map_or(definition, |identity| {
            Digest::new().integer(definition).integer(identity).finish()
        });
        let must_leave = std::mem::take(&mut state.is_contradicted) && shared.is_some();
        let continues = state.history.definition == definition && seq >= before && !must_leave;
        let patch = continues.then(|| state.history.update(loaded.records, seq));
        // One cursor must never stand for two different lists.
        let patch = patch.filter(|patch| seq > before || patch.is_empty());
        state.query = loaded.query.clone();
        let is_unchanged = patch.as_ref().is_some_and(Patch::is_empty);
        if patch.is_some() {
            state.readers.note_stall(before);
        }
        match patch {
            Some(patch) => state.enqueue(&patch, before, seq, loaded.is_grouped),
            None => {
                // Rows that contradict the history of a shared epoch must leave that epoch.
                let is_shared = shared.is_some() && state.history.definition != definition;
                let epoch = cursor::new_epoch(loaded.database, is_shared.then_some(definition));
                state.history = History::new(epoch, definition, loaded.records, seq);
                state.readers.stop_following();
            }
        }
        state.stale_at = loaded.is_stale.then_some(seq);
        let is_first_lag = state.has_lagged && !state.history.has_lagged;
        state.history.has_lagged = state.has_lagged;
        Applied {
            has_changed_rows: !is_unchanged,
            has_changed_history: may_have_hole || !is_unchanged || is_first_lag,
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
        state.readers.advance_idle(position);
        *state.stale_at.insert(position)
    }

    pub(crate) fn mark_outdated(&self) {
        lock(&self.state).is_outdated = true;
    }

    /// Has the next read begin an epoch of its own, so that a subscriber who comes from a server
    /// with the wrong rows gets a snapshot.
    pub(crate) fn leave_shared_epoch(&self) {
        lock(&self.state).is_contradicted = true;
    }

    /// True while it does not follow its writes at once.
    pub fn is_lagging(&self) -> bool {
        lock(&self.state).is_lagging
    }

    pub(crate) fn set_lagging(&self, is_lagging: bool) {
        let mut state = lock(&self.state);
        let has_changed = std::mem::replace(&mut state.is_lagging, is_lagging) != is_lagging;
        // The frames of a channel's records have no such flag.
        if has_changed && !state.query.is_channel() {
            state.has_lagged = true;
            state.readers.announce_lag();
        }
    }

    pub(crate) fn fail(&self, fault: Fault) {
        lock(&self.state).failure = Some(Box::new(fault));
        self.wake();
    }

    pub(crate) fn wake(&self) {
        let mut state = lock(&self.state);
        state.readers.wake();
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
                state if state.has_reached(seq) => return Ok(()),
                state => state.changed(),
            };
            changed.await;
        }
    }

    /// True if [`reached`](Self::reached) need not wait.
    pub fn has_reached(&self, seq: u64) -> bool {
        lock(&self.state).has_reached(seq)
    }

    /// Encodes all rows, as a frame. In a cluster, any server that has them resumes its cursor.
    pub fn snapshot(&self) -> Bytes {
        let mut state = lock(&self.state);
        let own = state.cursor(state.position());
        let json = frame::snapshot(&state, &own, cursor::portable(&state).as_ref());
        state.snapshot_len = json.len().try_into().unwrap_or(u32::MAX);
        json
    }

    /// True once a request or a current subscriber has its rows.
    pub(crate) fn is_sent(&self) -> bool {
        let state = lock(&self.state);
        state.snapshot_len > 0 || state.readers.has_sent_rows()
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

    fn has_reached(&self, seq: u64) -> bool {
        (!self.is_outdated || seq == 0) && self.stale_at.is_none_or(|at| at >= seq.max(1))
    }

    pub(super) fn position(&self) -> u64 {
        self.stale_at
            .unwrap_or_else(|| self.deliverable().max(self.history.changed_at))
    }

    /// A patch beyond this is part of a commit that other results are still applying.
    pub(super) fn deliverable(&self) -> u64 {
        self.stale_at
            .unwrap_or_else(|| self.head.load(Ordering::Acquire))
    }

    pub(super) fn cursor(&self, seq: u64) -> Cursor {
        Cursor::new(self.history.epoch.clone(), Seq::new(seq))
    }

    fn enqueue(&mut self, patch: &Patch, before: u64, seq: u64, is_grouped: bool) {
        if patch.is_empty() {
            return;
        }
        let mut readers = std::mem::take(&mut self.readers);
        readers.enqueue(before, seq, is_grouped, || {
            frame::patch(self, patch, seq, is_grouped)
        });
        self.readers = readers;
    }
}
