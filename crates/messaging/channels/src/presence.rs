//! Who is present in one topic, and what of it has been announced.
//!
//! Members come and go at once in `current`; what others are told is `announced`, which follows in
//! steps. A step compares the two for the members that were touched, so that a member who dropped
//! and came back between two steps is no news, and a storm is a few deltas. Newcomers are given
//! the announced roster: with the deltas after it they arrive at the same members and the same
//! total as everybody else.

mod users;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use wire::Seq;

use self::users::UserCounts;
use crate::limits::{ANNOUNCE_INTERVAL, DELTA_MEMBERS_MAX, ROSTER_MAX};
use crate::member::{Delta, Member, Movement, Roster};
use crate::payload::Payload;

type Id = Arc<str>;

#[derive(Default)]
pub(crate) struct Presence {
    current: HashMap<Id, Arc<Member>>,
    announced: HashMap<Id, (Place, Arc<Member>)>,
    /// The announced members, those who are here for longest first.
    by_place: BTreeMap<Place, Arc<Member>>,
    users: UserCounts,
    /// Members that may differ between `current` and `announced`.
    touched: BTreeSet<Id>,
    /// The current members of each client, by generation.
    clients: HashMap<Arc<str>, BTreeSet<(u64, Id)>>,
    places: u64,
    announced_at: Option<Duration>,
    /// The last delta that was announced.
    as_of: Seq,
    /// The announced roster, while nothing changes.
    roster: Option<Arc<Roster>>,
}

/// The order in which members were announced.
type Place = u64;

impl Presence {
    /// `member` came, or is here already and may be somebody else from here on.
    pub(crate) fn enter(&mut self, mut member: Member) {
        self.touched.insert(member.id.clone());
        match self.current.get_mut(&member.id) {
            Some(own) if own.actor == member.actor => {}
            Some(own) => {
                let own = Arc::make_mut(own);
                own.at_ms = own.next_at_ms(member.at_ms);
                own.actor = member.actor;
            }
            None => {
                member.generation = self.newest(&member).map_or(0, |it| it.0.saturating_add(1));
                self.insert(member);
            }
        }
    }

    /// Adds or replaces a member as it is.
    pub(crate) fn insert(&mut self, member: Member) {
        self.leave(&member.id);
        let replaced = self.newest(&member).map(|(_, id)| id.clone());
        self.touched.extend(replaced);
        self.touched.insert(member.id.clone());
        if let Some(client) = &member.client {
            let members = self.clients.entry(client.clone()).or_default();
            members.insert((member.generation, member.id.clone()));
        }
        self.current.insert(member.id.clone(), Arc::new(member));
    }

    pub(crate) fn get(&self, id: &Id) -> Option<&Arc<Member>> {
        self.current.get(id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.current.is_empty()
    }

    /// The generation and id of the member that is listed for the client of `member`.
    fn newest(&self, member: &Member) -> Option<&(u64, Id)> {
        self.clients.get(member.client.as_ref()?)?.last()
    }

    /// Forgets the position of the last delta, which means nothing in a new epoch.
    pub(crate) fn reset_position(&mut self) {
        (self.as_of, self.roster) = (Seq::ZERO, None);
    }

    /// The member `id` went.
    pub(crate) fn leave(&mut self, id: &Id) {
        let Some(member) = self.current.remove(id) else {
            return;
        };
        self.touched.insert(id.clone());
        if let Some(client) = &member.client
            && let Some(members) = self.clients.get_mut(client)
        {
            members.remove(&(member.generation, id.clone()));
            match members.last() {
                Some((_, previous)) => _ = self.touched.insert(previous.clone()),
                None => _ = self.clients.remove(client),
            }
        }
    }

    /// The member `id` says `meta` about itself; false if it said something later already.
    pub(crate) fn update(&mut self, id: &Id, meta: Payload, stamp: u64, at_ms: u64) -> bool {
        match self.current.get_mut(id) {
            Some(member) if member.stamp < stamp => {
                let member = Arc::make_mut(member);
                member.meta = Some(meta);
                member.stamp = stamp;
                member.at_ms = member.next_at_ms(at_ms);
                self.touched.insert(id.clone());
                true
            }
            _ => false,
        }
    }

    /// True if there may be news.
    pub(crate) fn has_news(&self) -> bool {
        !self.touched.is_empty()
    }

    /// True if the last announcement is long enough ago for another.
    pub(crate) fn may_announce(&self, elapsed: Duration) -> bool {
        let next = self.announced_at.map(|at| at + ANNOUNCE_INTERVAL);
        next.is_none_or(|next| elapsed >= next)
    }

    /// Announces the news: each delta is given to `publish`, which says where it was published.
    /// If `is_incremental`, a user who has returned with another `meta` leaves and joins.
    pub(crate) fn announce(
        &mut self,
        elapsed: Duration,
        is_incremental: bool,
        mut publish: impl FnMut(Delta) -> Seq,
    ) {
        let mut transitions = self.settle_all();
        let mut steps = Vec::new();
        if is_incremental {
            steps.push((Movement::Leave, self.users.split_returns(&mut transitions)));
        }
        // Joins come first, so that a user who changes sockets never appears to be away.
        for movement in [Movement::Join, Movement::Update, Movement::Leave] {
            let alike = transitions.extract_if(.., |change| change.movement() == movement);
            steps.push((movement, alike.collect()));
        }
        for (movement, alike) in steps {
            for chunk in alike.chunks(DELTA_MEMBERS_MAX) {
                self.as_of = publish(Delta {
                    movement,
                    members: chunk.iter().filter_map(Transition::latest).collect(),
                    users: self.users.apply(chunk),
                });
                self.announced_at = Some(elapsed);
                self.roster = None;
            }
        }
    }

    /// Brings the roster up to date without deltas.
    pub(crate) fn announce_silently(&mut self) {
        let transitions = self.settle_all();
        self.users.apply(&transitions);
        self.roster = None;
    }

    fn settle_all(&mut self) -> Vec<Transition> {
        let touched = std::mem::take(&mut self.touched);
        touched.iter().filter_map(|id| self.settle(id)).collect()
    }

    /// Makes the announced member `id` equal to the current one, unless it already is.
    fn settle(&mut self, id: &Id) -> Option<Transition> {
        let is_listed = |it: &&Arc<Member>| self.newest(it).is_none_or(|(_, own)| own == id);
        let after = self.current.get(id).filter(is_listed).cloned();
        if after.as_ref() == self.announced.get(id).map(|(_, member)| member) {
            return None;
        }
        let (place, before) = self.announced.remove(id).unzip();
        let place = place.unwrap_or_else(|| {
            self.places += 1;
            self.places
        });
        match &after {
            Some(member) => {
                self.by_place.insert(place, member.clone());
                self.announced.insert(id.clone(), (place, member.clone()));
            }
            None => _ = self.by_place.remove(&place),
        }
        Some(Transition { before, after })
    }

    /// The announced members.
    pub(crate) fn roster(&mut self) -> Arc<Roster> {
        let cached = self.roster.take();
        let roster = cached.unwrap_or_else(|| Arc::new(self.list(ROSTER_MAX)));
        self.roster.insert(roster).clone()
    }

    pub(crate) fn complete_roster(&self) -> Roster {
        self.list(usize::MAX)
    }

    fn list(&self, members_max: usize) -> Roster {
        let members = Vec::from_iter(self.by_place.values().take(members_max).cloned());
        Roster {
            users: self.users.of(&members),
            members,
            total: self.announced.len(),
            total_users: self.users.len(),
            as_of: self.as_of,
            encoded: OnceLock::new(),
        }
    }

    /// The current members, whether or not they have been announced.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.current.values().map(|member| &**member)
    }
}

/// How one announced member changes. It exists on at least one side.
struct Transition {
    before: Option<Arc<Member>>,
    after: Option<Arc<Member>>,
}

impl Transition {
    const fn movement(&self) -> Movement {
        match (&self.before, &self.after) {
            (None, _) => Movement::Join,
            (_, None) => Movement::Leave,
            _ => Movement::Update,
        }
    }

    fn latest(&self) -> Option<Arc<Member>> {
        self.after.as_ref().or(self.before.as_ref()).cloned()
    }
}

#[cfg(test)]
mod tests;
