//! The readers of a result, and the frames that each is due.
//!
//! A cohort's reader receives every patch. A reader that is catching up gets one patch from its
//! position to the present, so a slow subscriber holds no memory.
//!
//! Snapshots and patches report whether the result lags. A change of that flag is also sent as a
//! heartbeat, which every client accepts. A subscriber that leaves its cohort or its connection may
//! have missed one, so each resume repeats it, unless the result has never lagged.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use feed::{Notifier, Outlet, Token};
use mutex::lock;
use source::{Access, Batch, Item, Kind, ReadStatus, Reader, Since, Snapshot, Start};
use wire::{Cursor, GapReason, Seq};

use crate::results::guard::OutputGuard;
use crate::results::history::Patch;
use crate::results::output::State;
use crate::results::{cursor, frame};

/// A cohort that is further behind gets a snapshot.
const QUEUE_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct Readers(BTreeMap<u32, Box<Slot>>);

#[derive(Debug)]
struct Slot {
    notifier: Notifier,
    position: Cursor,
    is_shared: bool,
    /// True if `queue` has every patch after `position`.
    is_following: bool,
    /// True if its subscribers may not know whether the result lags.
    is_lag_due: bool,
    /// Where it had stopped before its last read.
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

/// Reads the frames of one result.
#[derive(Debug)]
pub struct OutputReader {
    output: OutputGuard,
    id: u32,
    token: Token,
}

impl OutputGuard {
    /// Opens a subscriber's reader. Unless it resumes, its first item is a snapshot.
    pub fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> (OutputReader, Start) {
        let mut state = lock(&self.state);
        let requested = since.cursor().filter(|cursor| cursor.seq > Seq::ZERO);
        let resumed = match requested {
            Some(requested) => cursor::resume(&state, requested),
            None if *since == Since::Malformed => Err(GapReason::Malformed),
            None => Ok(0),
        };
        let seq = resumed.unwrap_or(0);
        let mut start = Start {
            cursor: state.cursor(seq),
            gap: resumed.err(),
            is_resumed: seq > 0,
            snapshots: Vec::new(),
        };
        if start.is_resumed && requested != Some(&start.cursor) {
            // Clients take a heartbeat in another epoch for a gap, but follow a patch there.
            start.snapshots.push(Snapshot {
                kind: "patch",
                data: frame::patch(&state, &Patch::default(), seq, false),
                scope: 0,
            });
        }
        let mut slot = Slot::new(start.cursor.clone(), false, outlet);
        slot.is_lag_due = state.has_lagged;
        (self.attach(&mut state, slot), start)
    }

    /// Opens a cohort's reader at the current position.
    pub fn open_shared(&self, outlet: &Arc<Outlet>) -> OutputReader {
        let mut state = lock(&self.state);
        let slot = Slot::new(state.cursor(state.position()), true, outlet);
        self.attach(&mut state, slot)
    }

    fn attach(&self, state: &mut State, slot: Slot) -> OutputReader {
        let slots = &mut state.readers.0;
        let id = slots.last_key_value().map_or(0, |(id, _)| id + 1);
        let token = slot.notifier.token();
        slots.insert(id, Box::new(slot));
        OutputReader {
            output: self.clone(),
            id,
            token,
        }
    }
}

impl Readers {
    pub(super) fn wake(&self) {
        for slot in self.0.values() {
            slot.notifier.notify();
        }
    }

    /// Has each of them report whether the result lags.
    pub(super) fn announce_lag(&mut self) {
        for slot in self.0.values_mut() {
            slot.is_lag_due = true;
        }
        self.wake();
    }

    pub(super) fn has_sent_rows(&self) -> bool {
        self.0.values().any(|slot| slot.position.seq > Seq::ZERO)
    }

    /// Notes that the result had stopped at `seq`. A page may be waiting for it to move on.
    pub(super) fn note_stall(&mut self, seq: u64) {
        for slot in self.0.values_mut() {
            slot.stalled_at.get_or_insert_with(|| Seq::new(seq));
        }
    }

    /// Moves those that have read everything to the result's position, which is `seq`.
    pub(super) fn advance_idle(&mut self, seq: u64) {
        for slot in self.0.values_mut().filter(|slot| slot.is_idle()) {
            slot.position.seq = Seq::new(seq);
        }
    }

    pub(super) fn stop_following(&mut self) {
        for slot in self.0.values_mut() {
            slot.stop_following();
        }
    }

    /// Queues the patch from `before` to `seq` for the cohorts.
    pub(super) fn enqueue(
        &mut self,
        before: u64,
        seq: u64,
        is_grouped: bool,
        encode: impl Fn() -> Bytes,
    ) {
        let mut data = None;
        for slot in self.0.values_mut().filter(|slot| slot.is_following) {
            if slot.queue_bytes > QUEUE_BYTES_MAX {
                slot.stop_following();
                continue;
            }
            if slot.is_idle() {
                slot.position.seq = Seq::new(before);
            }
            let data = data.get_or_insert_with(&encode).clone();
            slot.queue_bytes += data.len();
            slot.queue.push_back(Queued {
                seq,
                data,
                is_grouped,
            });
        }
    }
}

impl Slot {
    fn new(position: Cursor, is_shared: bool, outlet: &Arc<Outlet>) -> Self {
        Self {
            notifier: Notifier::new(outlet),
            is_following: is_shared && position.seq > Seq::ZERO,
            position,
            is_shared,
            is_lag_due: false,
            stalled_at: None,
            queue: VecDeque::new(),
            queue_bytes: 0,
        }
    }

    /// True if it is at the result's position.
    fn is_idle(&self) -> bool {
        self.is_following && self.queue.is_empty()
    }

    fn stop_following(&mut self) {
        (self.is_following, self.queue, self.queue_bytes) = (false, VecDeque::new(), 0);
    }

    fn read(&mut self, state: &State, batch: &mut Batch) -> ReadStatus {
        batch.stalled_at = self.stalled_at.take();
        let deliverable = state.deliverable();
        while let Some(queued) = self.queue.pop_front_if(|next| next.seq <= deliverable) {
            self.queue_bytes -= queued.data.len();
            self.position.seq = Seq::new(queued.seq);
            batch.is_grouped |= queued.is_grouped;
            batch.push(item("patch", state.cursor(queued.seq), queued.data));
            if batch.is_full() {
                return ReadStatus::More;
            }
        }
        if let Some(fault) = &state.failure {
            return ReadStatus::Denied(fault.code);
        }
        if self.position.epoch != state.history.epoch {
            self.position = state.cursor(0);
            return ReadStatus::Gap(GapReason::Epoch, state.cursor(0));
        }
        let position = state.position();
        if !self.is_following && self.position.seq.get() < position {
            self.catch_up(state, position, batch);
        }
        // A queued patch has the flag of its own time, so the heartbeat must follow it.
        if self.is_lag_due && self.queue.is_empty() && position > 0 {
            // A cohort's members can skip a batch of patches, so it gets a batch of its own.
            if batch.span().is_some() {
                return ReadStatus::More;
            }
            self.is_lag_due = false;
            let cursor = state.cursor(position);
            let data = frame::lag(&cursor, state.is_lagging);
            batch.push(item("beat", cursor, data));
        }
        ReadStatus::Idle
    }

    /// Brings it to the result's position, which is `to`, with at most one frame.
    fn catch_up(&mut self, state: &State, to: u64, batch: &mut Batch) {
        let from = self.position.seq.get();
        let cursor = state.cursor(to);
        // The members of a cohort are at different positions, so no one patch fits them all.
        if self.is_shared || !state.history.covers(from) {
            let data = frame::snapshot(state, &cursor, None);
            batch.push(item("snapshot", cursor, data));
            self.is_lag_due &= self.is_shared;
        } else if from < state.history.changed_at {
            let data = frame::patch(state, &state.history.since(from), to, false);
            batch.push(item("patch", cursor, data));
            self.is_lag_due = false;
        }
        self.position.seq = Seq::new(to);
        self.is_following = self.is_shared;
    }
}

fn item(kind: &'static str, cursor: Cursor, data: Bytes) -> Item {
    Item {
        kind: Kind::Frame(kind),
        cursor,
        data,
        scope: 0,
    }
}

impl OutputReader {
    /// Adds the next frames to the empty `batch`.
    pub fn next(&self, batch: &mut Batch) -> ReadStatus {
        let mut state = lock(&self.output.state);
        let slot = state.readers.0.remove(&self.id);
        let mut slot = slot.expect("a reader has a slot until it is dropped");
        let status = slot.read(&state, batch);
        state.readers.0.insert(self.id, slot);
        status
    }
}

impl Reader for OutputReader {
    fn read(&mut self, _: &Access, batch: &mut Batch) -> ReadStatus {
        self.next(batch)
    }

    fn position(&self) -> Cursor {
        let state = lock(&self.output.state);
        match &state.readers.0[&self.id] {
            // The position stays before a read until a batch has reported that read.
            slot if slot.is_idle() => {
                state.cursor(slot.stalled_at.map_or_else(|| state.position(), Seq::get))
            }
            slot => slot.position.clone(),
        }
    }

    fn tokens(&self) -> Vec<Token> {
        vec![self.token]
    }
}

impl Drop for OutputReader {
    fn drop(&mut self) {
        lock(&self.output.state).readers.0.remove(&self.id);
    }
}
