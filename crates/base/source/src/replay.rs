//! Replay a backlog, go live, and recover from history when the ring laps the reader.
//!
//! For sources that keep more history than their ring. Recovery never skips an entry.

use std::collections::VecDeque;

use feed::{Change, Merged, Next, Token};
use wire::{Cursor, GapReason};

/// An entry of a source's history, which the ring carries as a `C`.
pub trait Entry<C>: Sized {
    /// The entry for a change in the ring, or `None` if its content was evicted.
    fn from_change(change: &C) -> Option<Self>;

    /// Its position.
    fn position(&self) -> &Cursor;
}

/// The result of [`Replay::next`].
#[derive(Debug)]
pub enum Step<E> {
    /// The next entry.
    Entry(E),
    /// The reader was lapped. The missed entries follow, from history.
    Recovered,
    /// Entries were lost. Reading continues after the cursor.
    Gap(GapReason, Cursor),
    /// Everything was read.
    Idle,
    /// The feed is closed and everything was read.
    Closed,
}

/// The first entries of a range of history.
#[derive(Debug)]
pub struct Page<E> {
    /// At least one, unless it is the last page.
    pub entries: VecDeque<E>,
    /// True if the range has no more.
    pub is_last: bool,
}

impl<E> From<VecDeque<E>> for Page<E> {
    fn from(entries: VecDeque<E>) -> Self {
        Self {
            entries,
            is_last: true,
        }
    }
}

/// A backlog followed by a live subscription.
#[derive(Debug)]
pub struct Replay<C: Change, E> {
    live: Merged<C>,
    backlog: VecDeque<E>,
    delivered: Cursor,
    /// Where `live` starts, if the entries before it are still to be recovered.
    lapped: Option<Cursor>,
}

impl<C: Change, E: Entry<C>> Replay<C, E> {
    /// Starts after `after`. `backlog` holds every entry from there to the start of `live`.
    pub const fn new(after: Cursor, backlog: VecDeque<E>, live: Merged<C>) -> Self {
        Self {
            live,
            backlog,
            delivered: after,
            lapped: None,
        }
    }

    /// Starts after `after`. If `live` starts later, at `lapped`, the first read recovers the rest.
    pub fn resume(after: Cursor, lapped: Option<Cursor>, live: Merged<C>) -> Self {
        Self {
            lapped,
            ..Self::new(after, VecDeque::new(), live)
        }
    }

    /// Starts earlier, after `after`. `backlog` holds every entry from there to the former start.
    pub fn prepend(&mut self, after: Cursor, backlog: VecDeque<E>) {
        if !backlog.is_empty() {
            self.delivered = after;
            self.backlog = backlog;
        }
    }

    /// Advances by one step. `history(after, upto)` returns all entries in that range, or `None`.
    pub fn next(
        &mut self,
        history: impl FnOnce(&Cursor, &Cursor) -> Option<VecDeque<E>>,
    ) -> Step<E> {
        self.next_paged(|after, upto| history(after, upto).map(Page::from))
    }

    /// Like [`next`](Self::next), for a history that is too long for each reader to hold a copy.
    pub fn next_paged(
        &mut self,
        history: impl FnOnce(&Cursor, &Cursor) -> Option<Page<E>>,
    ) -> Step<E> {
        if let Some(entry) = self.backlog.pop_front() {
            // Scopes may have started at different cursors: only the end is valid for all of them.
            self.delivered = match self.backlog.is_empty() && self.lapped.is_none() {
                true => self.live.position(),
                false => entry.position().clone(),
            };
            return Step::Entry(entry);
        }
        let (reason, upto, is_evicted) = match self.lapped.take() {
            Some(head) => (GapReason::Lapped, head, false),
            None => match self.live.next() {
                Next::Change(slot) => match E::from_change(slot.change()) {
                    Some(entry) => {
                        self.delivered = slot.cursor();
                        return Step::Entry(entry);
                    }
                    None => (GapReason::Lapped, slot.cursor(), true),
                },
                Next::Gap { reason, head } => {
                    // An idle reader's position has moved with the head since its last step.
                    self.delivered.seq = self.delivered.seq.max(self.live.lost_after());
                    (reason, head, false)
                }
                Next::Idle => {
                    self.delivered = self.live.position();
                    return Step::Idle;
                }
                Next::Closed => return Step::Closed,
            },
        };
        if reason == GapReason::Lapped
            && let Some(missed) = history(&self.delivered, &upto)
        {
            self.backlog = missed.entries;
            self.lapped = (!missed.is_last).then_some(upto);
            return Step::Recovered;
        }
        // The entries after an evicted one are probably evicted too: report one gap for all.
        self.delivered = if is_evicted {
            self.live.seek_head()
        } else {
            upto
        };
        Step::Gap(reason, self.delivered.clone())
    }

    /// Everything up to this cursor was returned or is out of scope.
    pub fn position(&self) -> Cursor {
        match self.backlog.is_empty() && self.lapped.is_none() {
            true => self.live.position(),
            false => self.delivered.clone(),
        }
    }

    /// The tokens by which the outlet wakes the reader.
    pub fn tokens(&self) -> impl Iterator<Item = Token> {
        self.live.tokens()
    }
}
