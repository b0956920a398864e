//! Reads one topic.
//!
//! What the ring has lost is recovered from the topic's history, or reported as a gap if the
//! channel is declared to report gaps. On a channel with presence, any loss is followed by the
//! roster.

use std::sync::Arc;

use feed::{Outlet, Token};
use source::{Entry, Replay, Step};
use wire::{Cursor, GapReason, Seq};

use crate::event::{Content, Event};
use crate::hub::Hub;
use crate::member::Roster;
use crate::seat::Seat;
use crate::topic::Topic;

/// What a watch finds.
#[derive(Debug)]
pub enum Next {
    /// The hub was closed and everything before was read.
    Closed,
    /// The seat is gone: the subscriber left or may not any more. There is nothing after it.
    Ended,
    /// Something happened.
    Event(Event),
    /// Something was missed; the watch continues after `cursor`.
    Gap {
        /// Why.
        reason: GapReason,
        /// The position to continue from.
        cursor: Cursor,
    },
    /// Nothing more for now.
    Idle,
    /// The members from here on, in place of what was known of them.
    Roster(Arc<Roster>),
}

/// A reader of one topic. Dropping it does not leave the topic.
#[derive(Debug)]
pub struct Watch {
    hub: Hub,
    topic: Topic,
    membership: Arc<Seat>,
    events: Replay<Event, Event>,
    /// The position before events that a suspension discarded, until their gap is reported.
    suspended_at: Option<Cursor>,
    /// The roster is delivered next.
    pub(crate) needs_roster: bool,
    /// Presence changes up to here are included in the last roster.
    roster_as_of: Seq,
}

impl Watch {
    pub(crate) fn new(
        hub: &Hub,
        topic: &Topic,
        membership: Arc<Seat>,
        events: Replay<Event, Event>,
    ) -> Self {
        Self {
            hub: hub.clone(),
            topic: topic.clone(),
            membership,
            events,
            suspended_at: None,
            needs_roster: false,
            roster_as_of: Seq::ZERO,
        }
    }

    /// Continues after a position that was delivered live.
    pub(crate) fn resume(
        hub: &Hub,
        topic: &Topic,
        membership: Arc<Seat>,
        from: &Cursor,
        outlet: &Arc<Outlet>,
    ) -> Self {
        let (live, lapped) = hub.timeline().resume(topic, from, outlet);
        let events = Replay::resume(from.clone(), lapped, live);
        Self::new(hub, topic, membership, events)
    }

    /// The token by which the outlet wakes it.
    pub fn token(&self) -> Token {
        self.events.tokens().next().expect("it has one scope")
    }

    /// The topic that it reads.
    pub const fn topic(&self) -> &Topic {
        &self.topic
    }

    /// Everything in the topic up to this cursor was returned.
    pub fn position(&self) -> Cursor {
        self.suspended_at
            .clone()
            .unwrap_or_else(|| self.events.position())
    }

    /// Returns the next item. After `Idle`, the outlet wakes the watch when there is more. It is
    /// not woken by [`Socket::settle`](crate::Socket::settle), `recheck` or `identify`: read it
    /// then.
    // `Idle` is not the end, so this is not an iterator.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Next {
        loop {
            if self.membership.has_ended() {
                return Next::Ended;
            }
            if self.membership.is_suspended() {
                return self.discard();
            }
            if self.membership.take_gap() {
                return match self.discard() {
                    Next::Idle => self.gap(GapReason::Revoked, self.events.position()),
                    closed => closed,
                };
            }
            if std::mem::take(&mut self.needs_roster)
                && let Some(roster) = self.hub.roster(&self.topic)
            {
                self.roster_as_of = roster.as_of;
                return Next::Roster(roster);
            }
            let (declaration, timeline) = (self.topic.declaration(), self.hub.timeline());
            let history = |after: &Cursor, upto: &Cursor| {
                declaration.history()?;
                timeline.between(&self.topic, after.seq, upto.seq)
            };
            match self.events.next(history) {
                Step::Entry(event) if self.is_in_roster(&event) => continue,
                Step::Entry(event) => return Next::Event(event),
                Step::Idle => return Next::Idle,
                Step::Closed => return Next::Closed,
                Step::Gap(reason, at) if declaration.tells_gaps() => return self.gap(reason, at),
                Step::Gap(..) => self.hub.counters().losses.add(1),
                Step::Recovered => self.hub.counters().recovered.add(1),
            }
            self.needs_roster = true;
            self.hub.record_loss();
        }
    }

    fn is_in_roster(&self, event: &Event) -> bool {
        matches!(event.content(), Content::Presence(_)) && event.cursor().seq <= self.roster_as_of
    }

    fn gap(&mut self, reason: GapReason, cursor: Cursor) -> Next {
        (self.suspended_at, self.needs_roster) = (None, true);
        self.hub.record_loss();
        self.hub.counters().gaps.add(1);
        Next::Gap { reason, cursor }
    }

    /// Skips everything that is available.
    fn discard(&mut self) -> Next {
        self.suspended_at = Some(self.position());
        loop {
            match self.events.next(|_, _| None) {
                Step::Idle => return Next::Idle,
                Step::Closed => return Next::Closed,
                _ => {}
            }
        }
    }
}

impl Entry<Self> for Event {
    fn from_change(event: &Self) -> Option<Self> {
        Some(event.clone())
    }

    fn position(&self) -> &Cursor {
        self.cursor()
    }
}
