//! Reads one topic, or several at one position.
//!
//! What the ring has lost is recovered from the topic's history or the overflow, or else reported
//! as a gap. On a channel with presence, the roster follows in either case.

use std::collections::VecDeque;
use std::sync::Arc;

use feed::{Outlet, Token};
use source::{Code, Entry, Replay, Step};
use wire::{Cursor, Epoch, GapReason, Seq};

use crate::event::{Content, DISCONNECT, Event, GAP};
use crate::hub::Hub;
use crate::member::Roster;
use crate::reader::{Audience, Prefetched, PrefetchedEvents};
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
    pub(crate) hub: Hub,
    /// One, except for a stream with several scopes.
    pub(crate) topics: Vec<Topic>,
    /// The subscriber's membership of each topic. A cohort's reader has none.
    memberships: Vec<Arc<Seat>>,
    events: Replay<Event, Event>,
    /// The epoch that the subscriber knows.
    epoch: Epoch,
    /// The position before events that a suspension discarded, until their gap is reported.
    suspended_at: Option<Cursor>,
    /// The rosters of the topics from this index on are delivered next.
    next_roster: usize,
    /// For each topic, presence changes up to here are included in the last roster.
    rosters_as_of: Vec<Seq>,
    /// A member may have been disconnected since this was last reset.
    pub(crate) saw_disconnect: bool,
    pub(crate) audience: Audience,
    pub(crate) prefetched: Option<Box<Prefetched>>,
    pub(crate) prefetched_events: Option<Box<PrefetchedEvents>>,
}

impl Watch {
    pub(crate) fn new(
        hub: &Hub,
        topics: &[Topic],
        memberships: &[Arc<Seat>],
        events: Replay<Event, Event>,
    ) -> Self {
        Self {
            epoch: events.position().epoch,
            hub: hub.clone(),
            topics: topics.into(),
            memberships: memberships.into(),
            events,
            suspended_at: None,
            next_roster: topics.len(),
            rosters_as_of: vec![Seq::ZERO; topics.len()],
            saw_disconnect: false,
            audience: Audience::default(),
            prefetched: None,
            prefetched_events: None,
        }
    }

    /// Continues after a position that was delivered live.
    pub(crate) fn resume(
        hub: &Hub,
        topics: &[Topic],
        memberships: &[Arc<Seat>],
        from: &Cursor,
        outlet: &Arc<Outlet>,
    ) -> Self {
        let (live, lapped) = hub.timeline().resume(topics, from, outlet);
        let events = Replay::resume(from.clone(), lapped, live);
        Self::new(hub, topics, memberships, events)
    }

    /// Starts earlier, after `after`. `events` are those from there to its present position.
    pub(crate) fn prepend(&mut self, after: &Cursor, mut events: VecDeque<Event>) {
        let disconnects = self.memberships.iter();
        for at in disconnects.filter_map(|state| state.disconnected_at.get()) {
            events.retain(|event| event.cursor().seq <= at.seq);
        }
        self.events.prepend(after.clone(), events);
    }

    /// The token by which the outlet wakes it.
    pub fn token(&self) -> Token {
        self.events.tokens().next().expect("it has a scope")
    }

    pub(crate) fn all_tokens(&self) -> Vec<Token> {
        self.events.tokens().collect()
    }

    /// The topic that it reads.
    pub const fn topic(&self) -> &Topic {
        &self.topics.as_slice()[0]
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
        self.next_in_topic().1
    }

    /// Like [`next`](Self::next), with the index of an event's or a roster's topic.
    pub(crate) fn next_in_topic(&mut self) -> (usize, Next) {
        loop {
            if let Some(next) = self.check_memberships() {
                return (0, next);
            }
            while let Some(topic) = self.topics.get(self.next_roster) {
                let index = self.next_roster;
                self.next_roster += 1;
                if !topic.declaration().has_incremental_presence()
                    && let Some(roster) = self.hub.roster(topic)
                {
                    self.rosters_as_of[index] = roster.as_of;
                    return (index, Next::Roster(roster));
                }
            }
            let history = |after: &Cursor, upto: &Cursor| {
                // A disconnected member gets nothing from after its disconnect.
                let disconnects = self.memberships.iter();
                let disconnects = disconnects.filter_map(|state| state.disconnected_at.get());
                let last = disconnects.fold(upto.seq, |last, at| last.min(at.seq));
                (after.epoch == upto.epoch)
                    .then(|| self.hub.timeline().recover(&self.topics, after, last))?
            };
            match self.events.next_paged(history) {
                // The event may have been published after the reload.
                Step::Entry(event) if self.is_retired() => {
                    let before = Seq::new(event.cursor().seq.get() - 1);
                    self.suspended_at = Some(Cursor::new(event.cursor().epoch.clone(), before));
                }
                Step::Entry(event) if event.is_named(DISCONNECT) => self.saw_disconnect = true,
                Step::Entry(event) if event.is_general_gap() && self.is_logged() => {}
                Step::Entry(event) if event.is_named(GAP) => {
                    return (0, self.loss(GapReason::Hole, event.cursor().clone()));
                }
                Step::Entry(event) => {
                    let index = self
                        .topics
                        .iter()
                        .position(|topic| topic.covers(event.topic()));
                    let index = index.expect("the feed returns only subscribed topics");
                    // Members still leave after a reload has disabled presence.
                    let is_outdated = matches!(event.content(), Content::Presence(_))
                        && (event.cursor().seq <= self.rosters_as_of[index]
                            || !self.topics[index].declaration().has_presence());
                    if !is_outdated {
                        return (index, Next::Event(event));
                    }
                }
                Step::Idle => return (0, Next::Idle),
                Step::Closed => return (0, Next::Closed),
                Step::Gap(_, at) if at.epoch != self.epoch => {
                    return (0, self.loss(GapReason::Epoch, at));
                }
                Step::Gap(reason, at) => return (0, self.loss(reason, at)),
                Step::Recovered => {
                    self.hub.counters().recovered.add(1);
                    self.record_loss();
                }
            }
        }
    }

    fn is_retired(&self) -> bool {
        self.topics.iter().any(Topic::is_retired)
    }

    /// True if none of its topics depends on broadcasts.
    fn is_logged(&self) -> bool {
        self.topics.iter().all(Topic::needs_log)
    }

    /// Delivers the rosters again before anything else.
    pub(crate) const fn repeat_rosters(&mut self) {
        self.next_roster = 0;
    }

    /// Why it returned [`Next::Ended`].
    pub(crate) fn end_code(&self) -> Code {
        let mut ended = self.memberships.iter().filter_map(|it| it.end_code());
        // Otherwise a reload has ended it.
        ended.next().unwrap_or(Code::PolicyUndecided)
    }

    /// What an ended or suspended membership returns in place of events.
    fn check_memberships(&mut self) -> Option<Next> {
        let is_suspended = self.memberships.iter().any(|it| it.is_suspended());
        let is_over = |state: &Arc<Seat>| match state.disconnected_at.get() {
            Some(at) if !is_suspended => {
                let position = self.events.position();
                position.epoch != at.epoch || position.seq >= at.seq
            }
            _ => state.has_ended(),
        };
        if self.memberships.iter().any(is_over) || self.is_retired() {
            return Some(Next::Ended);
        }
        if is_suspended {
            return Some(self.discard());
        }
        let gaps = self.memberships.iter().filter(|it| it.take_gap()).count();
        (gaps > 0).then(|| match self.discard() {
            Next::Idle => self.gap(GapReason::Revoked, self.events.position()),
            closed => closed,
        })
    }

    /// A gap that the subscriber's permission has not caused.
    fn loss(&mut self, reason: GapReason, cursor: Cursor) -> Next {
        self.hub.counters().losses.add((!self.is_logged()).into());
        self.gap(reason, cursor)
    }

    fn gap(&mut self, reason: GapReason, cursor: Cursor) -> Next {
        self.suspended_at = None;
        self.epoch = cursor.epoch.clone();
        self.record_loss();
        self.hub.counters().gaps.add(1);
        Next::Gap { reason, cursor }
    }

    /// Presence changes and disconnects are not retained, so any loss may include some.
    fn record_loss(&mut self) {
        self.repeat_rosters();
        self.saw_disconnect = true;
        self.hub.record_loss();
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
