//! A place that is reserved while its policy is heard, and the seat that comes of it.

use std::fmt;
use std::slice;
use std::sync::Arc;

use auth::Claims;
use feed::Outlet;
use source::Replay;
use wire::{Cursor, GapReason};

use super::{Own, Place, Shared, is_listed};
use crate::member::Roster;
use crate::moment::Now;
use crate::payload::Payload;
use crate::policy::{Decision, Right, Verdict};
use crate::refusal::Refusal;
use crate::seat::Seat;
use crate::topic::Topic;
use crate::watch::Watch;

/// A place that counts against every cap, while its policy is heard. Dropping it gives it back.
pub struct Reservation {
    shared: Arc<Shared>,
    topic: Topic,
    ticket: u32,
    claims: Arc<Claims>,
    identity: u64,
    meta: Option<Payload>,
}

/// A seat that was taken.
#[derive(Debug)]
pub struct Joined {
    /// The topic; its text is what the subscriber is told.
    pub topic: Topic,
    /// Where the watch begins; everything after it is told.
    pub cursor: Cursor,
    /// How it begins.
    pub start: Start,
    /// The members, where they are told of each other.
    pub roster: Option<Arc<Roster>>,
    /// The reading side.
    pub watch: Watch,
}

/// Like [`Joined`], for any number of topics.
pub(crate) struct Entered {
    pub(crate) cursor: Cursor,
    pub(crate) start: Start,
    /// The indexes of the topics that need a gap although the others resume.
    pub(crate) incomplete: Vec<usize>,
    pub(crate) rosters: Vec<Option<Arc<Roster>>>,
    pub(crate) watch: Watch,
}

/// How a watch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// No cursor was given.
    Fresh,
    /// Something after the cursor is gone; the watch begins at the head.
    Gap(GapReason),
    /// Everything after the cursor is told.
    Resumed,
}

impl Reservation {
    pub(super) fn new(shared: Arc<Shared>, topic: Topic, ticket: u32, own: &Own) -> Self {
        Self {
            shared,
            topic,
            ticket,
            claims: own.claims.clone(),
            identity: own.identity,
            meta: None,
        }
    }

    /// What the member will say about itself ([`Payload::parse_meta`]), where it has presence.
    #[must_use]
    pub fn describe(mut self, meta: Option<Payload>) -> Self {
        self.meta = meta;
        self
    }

    /// The topic.
    pub const fn topic(&self) -> &Topic {
        &self.topic
    }

    /// Hears the policy. Locks nothing: a closure of the application may run.
    pub fn decide(&self) -> Decision {
        let policy = self.topic.declaration().join_policy();
        policy.decide(Right::Join, &self.topic, &self.claims, self.identity)
    }

    /// Takes the seat if the verdict allows it, and watches from after `since` or from the head.
    ///
    /// A verdict about a caller who has changed meanwhile counts as undecided.
    pub fn join(
        self,
        verdict: Verdict,
        since: Option<&Cursor>,
        outlet: &Arc<Outlet>,
        now: Now,
    ) -> Result<Joined, Refusal> {
        let memberships = (
            slice::from_ref(&self.topic),
            &[self.confirm(verdict, false)?][..],
        );
        let mut entered = self.shared.enter(memberships, since, 0, outlet, now);
        Ok(Joined {
            topic: self.topic.clone(),
            cursor: entered.cursor,
            start: entered.start,
            roster: entered.rosters.pop().flatten(),
            watch: entered.watch,
        })
    }

    /// Turns the reservation into a membership if the verdict allows it.
    pub(crate) fn confirm(
        &self,
        verdict: Verdict,
        is_observer: bool,
    ) -> Result<Arc<Seat>, Refusal> {
        let hub = &self.shared.hub;
        let mut own = self.shared.own();
        if !own.holds(&self.topic, self.ticket) {
            return Err(Refusal::Dropped);
        }
        if hub.is_draining() {
            hub.counters().refused_leaving.add(1);
            self.shared.vacate(&self.topic, &mut own);
            return Err(Refusal::Leaving);
        }
        let is_stale = own.identity != self.identity || self.topic.is_retired();
        let verdict = if is_stale {
            Verdict::Undecided
        } else {
            verdict
        };
        if let Err(refusal) = hub.permit(verdict) {
            self.shared.vacate(&self.topic, &mut own);
            // The next commit can reverse the denial of a policy that queries the database.
            if verdict == Verdict::Denied && !self.topic.has_policy_query(Right::Join) {
                own.denied.insert(self.topic.clone());
            }
            return Err(refusal);
        }
        let seat = Arc::new(Seat::new(self.meta.clone(), is_observer));
        own.places
            .insert(self.topic.clone(), Place::Taken(seat.clone()));
        Ok(seat)
    }
}

impl Shared {
    /// Enters the room and begins the watch under one lock, so that the roster is the one at the
    /// position from which on deltas are told.
    pub(super) fn enter(
        &self,
        (topics, states): (&[Topic], &[Arc<Seat>]),
        since: Option<&Cursor>,
        last: usize,
        outlet: &Arc<Outlet>,
        now: Now,
    ) -> Entered {
        let (hub, own) = (&self.hub, self.own());
        hub.counters().joined.add(topics.len() as u64);
        let mut rooms = hub.rooms();
        for (topic, state) in topics.iter().zip(states) {
            if is_listed(topic, state) && !state.has_ended() {
                let member = self.member(&own.claims, state, now);
                rooms.enter(self.key, topic, member, now.elapsed);
                hub.announce(&mut rooms, topic, now);
            }
        }
        let followed = hub.timeline().follow(topics, since, last, outlet);
        let roster = |it: &Topic| it.declaration().has_presence().then(|| rooms.roster(it))?;
        let rosters = topics.iter().map(roster).collect();
        drop(rooms);
        let fresh = followed.fresh;
        let (start, cursor, replay) = match (since, followed.missed) {
            // Another node's cursor can be above the head without being ahead of the log.
            (Some(since), Ok(missed)) if since.seq > fresh.seq => (Start::Resumed, fresh, missed),
            (Some(since), Ok(missed)) => (Start::Resumed, since.clone(), missed),
            (None, Ok(_)) => (Start::Fresh, fresh, followed.recent),
            (_, Err(reason)) => {
                hub.counters().gaps.add(1);
                (Start::Gap(reason), fresh, followed.recent)
            }
        };
        hub.counters().gaps.add(followed.incomplete.len() as u64);
        let events = Replay::new(cursor.clone(), replay, followed.subscription);
        Entered {
            cursor,
            start,
            incomplete: followed.incomplete,
            rosters,
            watch: Watch::new(hub, topics, states, events),
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut own = self.shared.own();
        if own.holds(&self.topic, self.ticket) {
            self.shared.vacate(&self.topic, &mut own);
        }
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reservation")
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}
