//! The publisher's side: the head moves, the ring takes the change, the concerned are called.
//!
//! Everything that changes what is true of the feed happens under one lock: publishing,
//! subscribing, dropping a subscription, skipping, closing and beginning a new epoch. So a change
//! is either before a subscription's first position or told to it, and a position never overtakes
//! a change. Readers don't take that lock to read, only to learn of the head.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use wire::{Cursor, Epoch, GapReason, Seq};

use crate::index::Index;
use crate::outlet::{Outlet, Wakes};
use crate::registration::Registration;
use crate::ring::{Ring, Turn};
use crate::scope::{Change, Scope};
use crate::skips::Skips;
use crate::slot::Slot;
use crate::stats::Stats;
use crate::subscription::Subscription;
use crate::sync::{Mutex, lock};

/// The ring. A cheap handle: clones share it.
pub struct Feed<C> {
    pub(crate) shared: Arc<Shared<C>>,
}

pub(crate) struct Shared<C> {
    pub(crate) ring: Ring<C>,
    pub(crate) state: Mutex<State>,
}

pub(crate) struct State {
    pub(crate) epoch: Epoch,
    pub(crate) head: Seq,
    /// Every change above the floor lies in the ring; of those below some are gone.
    floor: Seq,
    skips: Skips,
    /// The turn of the newest change.
    turn: Turn,
    /// How many changes lie in the ring.
    kept: usize,
    /// What they cost, and what they may.
    bytes: usize,
    bytes_max: usize,
    /// How many of the newest changes [`Feed::check_lag`] has not examined, and their cost.
    unchecked: usize,
    unchecked_bytes: usize,
    /// Up to this turn, a change can be due to a subscription that its slot does not count.
    uncounted: Turn,
    closed: bool,
    pub(crate) index: Index,
    pub(crate) stats: Stats,
}

impl<C> Clone for Feed<C> {
    fn clone(&self) -> Self {
        Self {
            shared: self.shared.clone(),
        }
    }
}

impl<C> fmt::Debug for Feed<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = lock(&self.shared.state);
        f.debug_struct("Feed")
            .field("head", &state.head())
            .field("floor", &state.floor)
            .field("closed", &state.closed)
            .finish_non_exhaustive()
    }
}

impl<C: Change> Feed<C> {
    /// An empty ring of `ring_len` slots that continues after `head`.
    ///
    /// # Panics
    ///
    /// If `ring_len` is no power of two; [`RING_LEN`](crate::RING_LEN) is the usual one.
    pub fn new(epoch: Epoch, head: Seq, ring_len: usize) -> Self {
        Self::bounded(epoch, head, ring_len, usize::MAX)
    }

    /// The same for changes that carry content: the oldest go also while all together cost more
    /// than `bytes_max`. The newest always stays.
    ///
    /// # Panics
    ///
    /// If `ring_len` is no power of two.
    pub fn bounded(epoch: Epoch, head: Seq, ring_len: usize, bytes_max: usize) -> Self {
        let state = State {
            epoch,
            head,
            floor: head,
            skips: Skips::new(C::SKIP_MIN, head),
            turn: Turn::ZERO,
            kept: 0,
            bytes: 0,
            bytes_max,
            unchecked: 0,
            unchecked_bytes: 0,
            uncounted: Turn::ZERO,
            closed: false,
            index: Index::default(),
            stats: Stats::default(),
        };
        Self {
            shared: Arc::new(Shared {
                ring: Ring::new(ring_len),
                state: Mutex::new(state),
            }),
        }
    }

    /// Gives `change` the next place and wakes the watches that it concerns.
    ///
    /// After [`close`](Self::close) a change still takes its place, so that positions stay true,
    /// and reaches whoever has not been told of the end.
    pub fn publish(&self, change: C) -> Seq {
        let mut wakes = Wakes::default();
        let mut state = lock(&self.shared.state);
        let seq = state.head.next();
        let evicted = state.place(&self.shared.ring, seq, change, &mut wakes);
        drop(state);
        drop(evicted);
        seq
    }

    /// Puts `change` at the source's own place, above the head; places between are empty, not lost.
    pub fn publish_at(&self, seq: Seq, change: C) -> Result<(), StaleSeq> {
        let mut wakes = Wakes::default();
        let mut state = lock(&self.shared.state);
        if seq <= state.head {
            return Err(StaleSeq);
        }
        let evicted = state.place(&self.shared.ring, seq, change, &mut wakes);
        drop(state);
        drop(evicted);
        Ok(())
    }

    /// True if a subscription has yet to read a change that now enters the oldest quarter of the
    /// ring, by count or by bytes. A source that calls this before it publishes each `next` learns
    /// of every unread change once, while [`slots`](Self::slots) still has it.
    pub fn check_lag(&self, next: &C) -> bool {
        let ring = &self.shared.ring;
        let mut state = lock(&self.shared.state);
        let bytes_max = (state.bytes_max / 4 * 3).saturating_sub(next.bytes());
        let mut is_lagging = false;
        while (state.unchecked >= ring.len() / 4 * 3 || state.unchecked_bytes > bytes_max)
            && let Some(slot) = ring.last(state.turn, state.unchecked).next()
        {
            state.unchecked -= 1;
            state.unchecked_bytes -= slot.change().bytes();
            is_lagging = is_lagging || state.is_unread(&slot);
        }
        is_lagging
    }

    /// The changes in the ring, oldest first.
    pub fn slots(&self) -> Vec<Arc<Slot<C>>> {
        let state = lock(&self.shared.state);
        self.shared.ring.last(state.turn, state.kept).collect()
    }

    /// Moves the head to `to` over changes that nobody can name: every watch is told a gap of
    /// reason `hole`, in place of what it had not read, and a cursor below `to` is too old.
    ///
    /// Does nothing if the head is at `to` or above.
    pub fn skip(&self, to: Seq) {
        let mut wakes = Wakes::default();
        let mut state = lock(&self.shared.state);
        if to > state.head {
            state.lose(&self.shared.ring, GapReason::Hole, to, &mut wakes);
        }
        drop(state);
    }

    /// Ends every subscription once it has read what is there, later subscriptions too.
    pub fn close(&self) {
        let mut wakes = Wakes::default();
        let mut state = lock(&self.shared.state);
        state.closed = true;
        for registration in state.index.iter() {
            registration.mark_closed(&mut wakes);
        }
        drop(state);
    }

    /// Begins a new epoch: every watch is told a gap of reason `epoch`, in place of what it had
    /// not read.
    pub fn restart(&self, epoch: Epoch, head: Seq) {
        let mut wakes = Wakes::default();
        let mut state = lock(&self.shared.state);
        state.lose(&self.shared.ring, GapReason::Epoch, head, &mut wakes);
        state.epoch = epoch;
        drop(state);
    }

    /// The position of the newest change.
    pub fn head(&self) -> Cursor {
        lock(&self.shared.state).head()
    }

    /// Returns the oldest cursor that can be resumed from, and the sequence number of the newest
    /// change after it, or that of the cursor if there is none.
    pub fn retained(&self) -> (Cursor, Seq) {
        let state = lock(&self.shared.state);
        let newest = self.shared.ring.slot(state.turn);
        let newest = newest.map_or(state.floor, |slot| slot.seq());
        (Cursor::new(state.epoch.clone(), state.floor), newest)
    }

    /// Moves the head to `to`, if that is ahead, over positions that hold no change.
    pub fn advance(&self, to: Seq) {
        let mut state = lock(&self.shared.state);
        state.head = state.head.max(to);
        state.skips.record(to..=to);
    }

    /// What the feed has done so far.
    pub fn stats(&self) -> Stats {
        let state = lock(&self.shared.state);
        Stats {
            subscriptions: state.index.len(),
            ..state.stats
        }
    }

    /// Follows `scope` from after `since`, or from the head.
    ///
    /// Every change in scope after that is told, or a gap is. A cursor of another epoch, above the
    /// head, among skipped numbers, or from before the oldest change that is kept is refused with
    /// the reason.
    ///
    /// # Panics
    ///
    /// If a prefix doesn't end in `/` or `?`: it would miss changes without a word.
    pub fn subscribe(
        &self,
        scope: Scope,
        since: Option<&Cursor>,
        outlet: &Arc<Outlet>,
    ) -> Result<Subscription<C>, Refused> {
        assert!(
            !scope.is_prefix() || scope.text().ends_with(['/', '?']),
            "a prefix ends in a slash or a question mark"
        );
        let mut wakes = Wakes::default();
        let mut state = lock(&self.shared.state);
        if let Some(reason) = since.and_then(|since| state.refusal(since)) {
            state.stats.count_refusal(reason);
            return Err(Refused {
                reason,
                head: state.head(),
            });
        }
        let registration = Arc::new(Registration::new(state.index.shared_scope(scope), outlet));
        let since = since.map_or(state.head, |since| since.seq);
        let has_backlog = since < state.head && state.kept > 0;
        if has_backlog {
            let first = self.shared.ring.first_above(since, state.turn, state.kept);
            registration.mark_backlog(first, state.turn, since);
            state.uncounted = state.turn;
        }
        if state.closed {
            registration.mark_closed(&mut wakes);
        }
        state.index.insert(registration.clone());
        let epoch = state.epoch.clone();
        let turn = state.turn;
        drop(state);
        let subscription = Subscription::new(self.clone(), registration, epoch, turn);
        if has_backlog {
            subscription.seek_backlog(&mut wakes);
        }
        Ok(subscription)
    }
}

/// What left the ring for a change: the one in its place, and those that together were too much.
type Evicted<C> = (Option<Arc<Slot<C>>>, Vec<Arc<Slot<C>>>);

impl State {
    pub(crate) fn head(&self) -> Cursor {
        Cursor::new(self.epoch.clone(), self.head)
    }

    /// Puts `change` in the ring and calls the watches that it concerns. Gives what it displaced,
    /// to be dropped without the lock.
    fn place<C: Change>(
        &mut self,
        ring: &Ring<C>,
        seq: Seq,
        change: C,
        wakes: &mut Wakes,
    ) -> Evicted<C> {
        let turn = self.turn.next();
        let cursor = Cursor::new(self.epoch.clone(), seq);
        let slot = Arc::new(Slot::new(turn, cursor, change));
        // Asked for before anything moves, so that a name which panics changes nothing.
        let name = slot.change().name();
        let displaced = ring.put(slot.clone());
        let bytes = slot.change().bytes();
        self.kept += 1;
        self.bytes += bytes;
        self.unchecked += 1;
        self.unchecked_bytes += bytes;
        self.forget(displaced.as_deref());
        self.turn = turn;
        let mut heavy = Vec::new();
        while self.bytes > self.bytes_max
            && self.kept > 1
            && let Some(oldest) = ring.take_oldest(turn, self.kept)
        {
            self.forget(Some(&*oldest));
            heavy.push(oldest);
        }
        let before = self.head;
        self.head = seq;
        self.skips.record(seq..=seq);
        let mut touched = 0;
        let mut mark = |registration: &Arc<Registration>| {
            registration.mark_change(turn, before, wakes);
            touched += 1;
        };
        if slot.change().is_broadcast() {
            self.index.iter().for_each(&mut mark);
        } else {
            self.index.visit_concerned(name, &mut mark);
        }
        slot.unread.fetch_add(touched, Ordering::Relaxed);
        self.stats.published += 1;
        self.stats.touched += touched;
        (displaced, heavy)
    }

    /// The slot's count spares most calls the index. It stays too high if a subscription ends.
    fn is_unread<C: Change>(&self, slot: &Slot<C>) -> bool {
        if slot.unread.load(Ordering::Relaxed) == 0 && slot.turn() > self.uncounted {
            return false;
        }
        let is_due = |reader: &Arc<Registration>| lock(&reader.due).includes(slot.turn());
        if slot.change().is_broadcast() {
            return self.index.iter().any(is_due);
        }
        let mut is_unread = false;
        let visit = |reader: &Arc<Registration>| is_unread = is_unread || is_due(reader);
        self.index.visit_concerned(slot.change().name(), visit);
        is_unread
    }

    /// Takes note that the oldest change has left the ring.
    fn forget<C: Change>(&mut self, oldest: Option<&Slot<C>>) {
        if let Some(oldest) = oldest {
            self.floor = oldest.seq();
            self.skips.forget_below(self.floor);
            self.kept -= 1;
            self.bytes -= oldest.change().bytes();
            self.unchecked = self.unchecked.min(self.kept);
            self.unchecked_bytes = self.unchecked_bytes.min(self.bytes);
        }
    }

    /// Moves to `head` over a loss that concerns everyone.
    fn lose<C>(&mut self, ring: &Ring<C>, reason: GapReason, head: Seq, wakes: &mut Wakes) {
        for registration in self.index.iter() {
            registration.mark_gap(reason, self.head, wakes);
        }
        ring.clear();
        self.kept = 0;
        self.bytes = 0;
        self.unchecked = 0;
        self.unchecked_bytes = 0;
        self.head = head;
        self.floor = head;
        self.skips.restart(head);
    }

    /// Why `since` can't be resumed from, if it can't.
    fn refusal(&self, since: &Cursor) -> Option<GapReason> {
        if since.epoch != self.epoch {
            Some(GapReason::Epoch)
        } else if since.seq > self.head || self.skips.contains(since.seq) {
            Some(GapReason::Ahead)
        } else if since.seq < self.floor {
            Some(GapReason::TooOld)
        } else {
            None
        }
    }
}

/// The place was not above the head.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("sequence number must be greater than the last one published")]
pub struct StaleSeq;

/// A cursor that can't be resumed from.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot resume from the cursor: {reason}")]
pub struct Refused {
    /// Why.
    pub reason: GapReason,
    /// Where to go on from after a rebuild.
    pub head: Cursor,
}
