//! The reader's side: one watch's place in the ring.
//!
//! The place is the next change in scope, found as soon as the one before it was read, so that
//! a reader is lapped only by the loss of a change that it was owed. The one exception errs
//! towards telling: changes that are overwritten while a reader passes over them on its way to
//! the next one count as owed, since nobody can tell any more.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use wire::{Cursor, Epoch, GapReason, Seq};

use crate::feed::{Feed, State};
use crate::outlet::{Token, Wakes};
use crate::registration::{Found, Registration};
use crate::ring::Turn;
use crate::scope::{Change, Scope};
use crate::slot::Slot;
use crate::sync::lock;

/// One watch's place in the ring. Dropping it unsubscribes.
pub struct Subscription<C: Change> {
    feed: Feed<C>,
    registration: Arc<Registration>,
    /// The epoch of what it reads; it follows the feed's when the gap of a new epoch is told.
    epoch: Epoch,
    /// It was told of the end.
    ended: bool,
    /// The slots after this turn count it among their readers.
    opened_at: Turn,
    /// Its position before the last gap.
    pub(crate) lost_after: Seq,
}

/// What a subscription finds.
#[derive(Debug)]
pub enum Next<C> {
    /// A change in scope.
    Change(Arc<Slot<C>>),
    /// The feed was closed and everything before was read.
    Closed,
    /// Changes were missed; the subscription continues after `head`.
    Gap {
        /// Why.
        reason: GapReason,
        /// The position to continue from.
        head: Cursor,
    },
    /// Nothing more for now.
    Idle,
}

impl<C: Change> Subscription<C> {
    pub(crate) const fn new(
        feed: Feed<C>,
        registration: Arc<Registration>,
        epoch: Epoch,
        opened_at: Turn,
    ) -> Self {
        Self {
            feed,
            registration,
            epoch,
            ended: false,
            opened_at,
            lost_after: Seq::ZERO,
        }
    }

    /// Its name in the outlet.
    pub fn token(&self) -> Token {
        self.registration.token
    }

    /// What it is told of.
    pub fn scope(&self) -> &Scope {
        &self.registration.scope
    }

    /// The next thing to tell. After `Idle` the outlet names this subscription again when there is
    /// more; before it, it doesn't. After `Closed` there is only `Closed`.
    // Not an iterator's `next`: that one's `None` means the end, and `Idle` doesn't.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Next<C> {
        if self.ended {
            return Next::Closed;
        }
        match self.registration.find() {
            Found::Change(turn) => match self.feed.shared.ring.slot(turn) {
                Some(slot) => {
                    self.seek(turn, slot.seq());
                    if turn > self.opened_at {
                        slot.unread.fetch_sub(1, Ordering::Relaxed);
                    }
                    Next::Change(slot)
                }
                None => self.resync(),
            },
            Found::End => {
                self.ended = true;
                Next::Closed
            }
            Found::Gap => self.resync(),
            Found::Nothing => Next::Idle,
        }
    }

    /// Everything up to here was returned by `next` or does not concern the scope.
    ///
    /// It is the head when nothing is due, so a watch that nothing concerns advances.
    pub fn position(&self) -> Cursor {
        // The feed's lock first: no change can move the head between the two looks.
        let state = lock(&self.feed.shared.state);
        let behind = lock(&self.registration.due).behind();
        Cursor::new(self.epoch.clone(), behind.unwrap_or(state.head))
    }

    /// Finds the first change in scope of a backlog and has the outlet name this subscription.
    pub(crate) fn seek_backlog(&self, wakes: &mut Wakes) {
        if let Found::Change(first) = self.registration.find() {
            let before = lock(&self.registration.due).behind();
            self.seek(first.previous(), before.unwrap_or(Seq::ZERO));
        }
        self.registration.call_if_due(wakes);
    }

    /// Finds the next change in scope after `read`, up to which all was told (`before`).
    fn seek(&self, mut read: Turn, mut before: Seq) {
        let mut last = lock(&self.registration.due).last();
        loop {
            while read < last {
                let next = read.next();
                let Some(slot) = self.feed.shared.ring.slot(next) else {
                    // Overwritten: `next` finds the same and tells it.
                    return lock(&self.registration.due).advance(Some(next), before);
                };
                let change = slot.change();
                if self.registration.scope.contains(change.name()) || change.is_broadcast() {
                    return lock(&self.registration.due).advance(Some(next), before);
                }
                (read, before) = (next, slot.seq());
            }
            let mut due = lock(&self.registration.due);
            if due.last() == last {
                return due.advance(None, before);
            }
            last = due.last();
        }
    }

    /// Takes its place at the head and says why.
    fn resync(&mut self) -> Next<C> {
        let shared = self.feed.shared.clone();
        let mut state = lock(&shared.state);
        self.lost_after = lock(&self.registration.due).behind().unwrap_or(Seq::ZERO);
        let reason = self.restart(&state).unwrap_or(GapReason::Lapped);
        state.stats.count_gap(reason);
        Next::Gap {
            reason,
            head: state.head(),
        }
    }

    /// Takes its place at the head of the feed, whose state this is. Gives the reason of a loss
    /// that was noted and not told.
    pub(crate) fn restart(&mut self, state: &State) -> Option<GapReason> {
        self.epoch = state.epoch.clone();
        lock(&self.registration.due).restart()
    }
}

impl<C: Change> Drop for Subscription<C> {
    fn drop(&mut self) {
        lock(&self.feed.shared.state)
            .index
            .remove(&self.registration);
        let outlet = lock(&self.registration.due).take_outlet();
        if let Some(outlet) = outlet {
            outlet.leave(&self.registration);
        }
    }
}

impl<C: Change> fmt::Debug for Subscription<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("token", &self.registration.token)
            .field("scope", &self.registration.scope)
            .field("epoch", &self.epoch)
            .finish_non_exhaustive()
    }
}
