//! One place in the feed for several scopes at once.
//!
//! Changes come in their order, each once however many of the scopes it is in, so that one
//! position says where all of them stand. A loss in one scope is a loss of all: they go on from
//! one head.

use std::sync::Arc;

use wire::{Cursor, GapReason, Seq};

use crate::feed::{Feed, Refused};
use crate::outlet::{Outlet, Token};
use crate::scope::{Change, Scope};
use crate::slot::Slot;
use crate::subscription::{Next, Subscription};
use crate::sync::lock;

/// One place in the feed for several scopes. Dropping it unsubscribes.
#[derive(Debug)]
pub struct Merged<C: Change> {
    feed: Feed<C>,
    parts: Vec<Part<C>>,
}

#[derive(Debug)]
struct Part<C: Change> {
    subscription: Subscription<C>,
    /// The next change, read and not yet told, with the position before it; only beside others.
    ahead: Option<(Arc<Slot<C>>, Cursor)>,
    is_closed: bool,
}

impl<C: Change> Merged<C> {
    /// Follows `scopes` from after `since`, or from the head.
    pub fn open(
        feed: &Feed<C>,
        scopes: impl IntoIterator<Item = Scope>,
        since: Option<&Cursor>,
        outlet: &Arc<Outlet>,
    ) -> Result<Self, Refused> {
        // Several scopes begin at one place.
        let head = feed.head();
        let since = since.unwrap_or(&head);
        let parts = scopes.into_iter().map(|scope| {
            Ok(Part {
                subscription: feed.subscribe(scope, Some(since), outlet)?,
                ahead: None,
                is_closed: false,
            })
        });
        Ok(Self {
            parts: parts.collect::<Result<_, Refused>>()?,
            feed: feed.clone(),
        })
    }

    /// Follows `scopes` from the head; a new epoch that begins meanwhile is where it begins.
    pub fn open_at_head(feed: &Feed<C>, scopes: &[Scope], outlet: &Arc<Outlet>) -> Self {
        loop {
            if let Ok(merged) = Self::open(feed, scopes.iter().cloned(), None, outlet) {
                return merged;
            }
        }
    }

    /// Its names in the outlet, which stay the same.
    pub fn tokens(&self) -> impl Iterator<Item = Token> {
        self.parts.iter().map(|part| part.subscription.token())
    }

    /// Everything up to here was returned by `next` or is in none of the scopes.
    pub fn position(&self) -> Cursor {
        let positions = self.parts.iter().map(|part| match &part.ahead {
            Some((_, before)) => before.clone(),
            None => part.subscription.position(),
        });
        // All are of one epoch, but while a new one is being told.
        positions
            .min_by_key(|position| position.seq)
            .unwrap_or_else(|| self.feed.head())
    }

    /// After a gap of the reason `lapped`, the position that it had reached before.
    pub fn lost_after(&self) -> Seq {
        let positions = self.parts.iter().map(|part| part.subscription.lost_after);
        positions.min().unwrap_or(Seq::ZERO)
    }

    /// The next thing to tell, as of a [`Subscription`].
    // Not an iterator's `next`: that one's `None` means the end, and `Idle` doesn't.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Next<C> {
        if let [part] = &mut self.parts[..] {
            return part.subscription.next();
        }
        if let Some((reason, reached)) = self.look_ahead() {
            let lost_after = self.position().seq.min(reached);
            for part in &mut self.parts {
                part.subscription.lost_after = lost_after;
            }
            let head = self.seek_head();
            return Next::Gap { reason, head };
        }
        let Some(first) = self.parts.iter().filter_map(Part::seq_ahead).min() else {
            let is_closed = self.parts.iter().all(|part| part.is_closed);
            return if is_closed { Next::Closed } else { Next::Idle };
        };
        let mut due = None;
        for part in &mut self.parts {
            if part.seq_ahead() == Some(first) {
                due = part.ahead.take().map(|(slot, _)| slot);
            }
        }
        due.map_or(Next::Idle, Next::Change)
    }

    /// Passes over everything that is due and goes on from the head, which it gives.
    pub fn seek_head(&mut self) -> Cursor {
        // What is dropped is foreign code, so not under the feed's lock.
        for part in &mut self.parts {
            part.ahead = None;
        }
        let state = lock(&self.feed.shared.state);
        for part in &mut self.parts {
            part.subscription.restart(&state);
        }
        state.head()
    }

    /// Reads one change ahead in each scope that has one; gives the reason if one lost some, and
    /// the position that it had reached.
    ///
    /// A scope that had none may have got one while another was read, with a smaller place than
    /// the other's. Changes are noted in their order, so a second look finds it.
    fn look_ahead(&mut self) -> Option<(GapReason, Seq)> {
        for _ in 0..2 {
            for part in &mut self.parts {
                if part.ahead.is_some() {
                    continue;
                }
                let before = part.subscription.position();
                match part.subscription.next() {
                    Next::Change(slot) => part.ahead = Some((slot, before)),
                    Next::Closed => part.is_closed = true,
                    Next::Gap { reason, .. } => return Some((reason, before.seq)),
                    Next::Idle => {}
                }
            }
        }
        None
    }
}

impl<C: Change> Part<C> {
    fn seq_ahead(&self) -> Option<Seq> {
        self.ahead.as_ref().map(|(slot, _)| slot.seq())
    }
}
