//! The topics that are followed on this node: how many seats each has, and who is present.
//!
//! A topic is here from the first reservation to the last seat. Reservations count like seats, so
//! that no speed of a policy lets more topics in than there is room for. Members are present
//! by a lease of their socket, one for all its topics: a beat costs one renewal, and the sweep
//! touches only what has run out or has news.
//!
//! In a cluster the members of other nodes are here too. They have no lease, and their topics do
//! not count against the limit. On a channel that tracks occupancy without presence, each node has
//! one member, its *stand-in*, which carries its number of subscriptions.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use wire::Seq;

use crate::format::NodeId;
use crate::limits::{LEASE, RENEWAL_INTERVAL};
use crate::member::{Delta, Member, Roster};
use crate::payload::Payload;
use crate::presence::Presence;
use crate::topic::Topic;

/// Names a socket on this node.
pub(crate) type SocketKey = u64;

pub(crate) struct Rooms {
    topics: HashMap<Topic, Room>,
    /// The topics that have holders.
    held: usize,
    topics_max: usize,
    leases: HashMap<SocketKey, Lease>,
    /// The leases by the time at which they run out.
    deadlines: BTreeSet<(Duration, SocketKey)>,
    /// The channels whose wildcard is held.
    observed: HashSet<String>,
    /// Topics whose rosters have news.
    news: HashSet<Topic>,
    /// In a cluster, the local members whose state is still to be sent to the other nodes.
    unsent: Option<HashSet<MemberKey>>,
    /// The ID of this node's stand-ins.
    node: NodeId,
    /// The topics whose occupancy is tracked, and may have changed.
    changed: HashSet<Topic>,
}

/// Who subscribes to a topic, on all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Occupancy {
    /// The number of subscriptions.
    pub subscriptions: usize,
    /// The IDs of their users, on a channel with presence.
    pub users: BTreeSet<Arc<str>>,
}

/// A topic and the id of one of its members.
pub(crate) type MemberKey = (Topic, Arc<str>);

#[derive(Default)]
struct Room {
    /// Memberships and reservations; none only if another node has members.
    holders: usize,
    presence: Presence,
}

struct Lease {
    id: Arc<str>,
    renewed: Duration,
    topics: HashSet<Topic>,
}

/// There is no room for another topic.
pub(crate) struct Full;

impl Rooms {
    pub(crate) fn new(topics_max: usize, node: Option<NodeId>) -> Self {
        Self {
            topics: HashMap::new(),
            held: 0,
            unsent: node.is_some().then(HashSet::new),
            node: node.unwrap_or_default(),
            changed: HashSet::new(),
            topics_max,
            leases: HashMap::new(),
            deadlines: BTreeSet::new(),
            observed: HashSet::new(),
            news: HashSet::new(),
        }
    }

    /// Counts one more holder of `topic`, and returns the copy that its holders share.
    pub(crate) fn hold(&mut self, topic: &Topic) -> Result<Topic, Full> {
        if self.topics.get(topic).is_none_or(|it| it.holders == 0) {
            if self.held >= self.topics_max {
                return Err(Full);
            }
            self.held += 1;
        }
        let (mut shared, mut room) = self
            .topics
            .remove_entry(topic)
            .unwrap_or_else(|| (topic.clone(), Room::default()));
        if shared.is_retired() {
            shared = topic.clone();
        }
        if topic.is_wildcard() {
            self.observed.insert(topic.declaration().name().to_owned());
        }
        room.holders += 1;
        self.topics.insert(shared.clone(), room);
        self.record_occupancy_change(&shared);
        Ok(shared)
    }

    /// Counts one holder less; the last one takes the topic along.
    pub(crate) fn release(&mut self, topic: &Topic) {
        let Some(room) = self.topics.get_mut(topic) else {
            return;
        };
        room.holders -= 1;
        if room.holders == 0 {
            self.held -= 1;
            if topic.is_wildcard() {
                self.observed.remove(topic.declaration().name());
            }
            self.remove_if_unused(topic);
        }
        self.record_occupancy_change(topic);
    }

    fn record_occupancy_change(&mut self, topic: &Topic) {
        self.mark_changed(topic);
        if let Some(unsent) = &mut self.unsent
            && topic.declaration().has_stand_ins()
        {
            unsent.insert((topic.clone(), self.node.clone()));
        }
    }

    fn mark_changed(&mut self, topic: &Topic) {
        if topic.declaration().tracks_occupancy() {
            self.changed.insert(topic.clone());
        }
    }

    /// Takes the topics whose occupancy may have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> Vec<Topic> {
        std::mem::take(&mut self.changed).into_iter().collect()
    }

    pub(crate) fn occupancy(&self, topic: &Topic) -> Occupancy {
        let mut occupancy = Occupancy::default();
        let Some(room) = self.topics.get(topic) else {
            return occupancy;
        };
        if !topic.declaration().has_presence() {
            occupancy.subscriptions = room.holders;
        }
        for member in room.presence.members() {
            occupancy.subscriptions += member.subscriptions;
            occupancy.users.extend(member.actor.clone());
        }
        occupancy
    }

    /// The topics that have subscribers on this node, or members on any.
    pub(crate) fn all_topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.keys()
    }

    fn is_observed(&self, topic: &Topic) -> bool {
        self.observed.contains(topic.declaration().name())
    }

    fn remove_if_unused(&mut self, topic: &Topic) {
        let is_unused = |room: &Room| room.holders == 0 && room.presence.is_empty();
        // The channel's observers have yet to learn that the last member has left.
        let is_awaited = self.is_observed(topic) && self.news.contains(topic);
        if !is_awaited && self.topics.get(topic).is_some_and(is_unused) {
            self.topics.remove(topic);
            self.news.remove(topic);
        }
    }

    /// Records the state of another node's member, or that it has left.
    pub(crate) fn set_remote(&mut self, (topic, id): &MemberKey, member: Option<Member>) {
        let presence = &mut self.topics.entry(topic.clone()).or_default().presence;
        match member {
            Some(member) => presence.insert(member),
            None => presence.leave(id),
        }
        self.news.insert(topic.clone());
        self.mark_changed(topic);
        self.remove_if_unused(topic);
    }

    /// Queues every local member to be sent to the other nodes again.
    pub(crate) fn resend_all(&mut self) {
        if let Some(unsent) = &mut self.unsent {
            for lease in self.leases.values() {
                unsent.extend(lease.topics.iter().map(|it| (it.clone(), lease.id.clone())));
            }
            for (topic, room) in &self.topics {
                if room.holders > 0 && topic.declaration().has_stand_ins() {
                    unsent.insert((topic.clone(), self.node.clone()));
                }
            }
        }
    }

    /// Takes up to `max` local members that changed, each with its state unless it has left.
    pub(crate) fn take_unsent(&mut self, max: usize) -> Vec<(MemberKey, Option<Arc<Member>>)> {
        let Some(unsent) = &mut self.unsent else {
            return Vec::new();
        };
        let keys = unsent.extract_if(|_| true).take(max);
        let changes = keys.map(|key| {
            let room = self.topics.get(&key.0);
            let member = room.and_then(|room| match key.0.declaration().has_stand_ins() {
                true if room.holders == 0 => None,
                true => Some(Member::stand_in(self.node.clone(), room.holders).into()),
                false => room.presence.get(&key.1).cloned(),
            });
            (key, member)
        });
        let changes = changes.collect();
        if unsent.is_empty() {
            unsent.shrink_to(SPARE_MIN);
        }
        changes
    }

    pub(crate) fn unsent(&self) -> usize {
        self.unsent.as_ref().map_or(0, HashSet::len)
    }

    /// Forgets the positions of all deltas, for a new epoch.
    pub(crate) fn reset_positions(&mut self) {
        for room in self.topics.values_mut() {
            room.presence.reset_position();
        }
    }

    /// `member`, which is the socket `key`, is present in `topic`.
    pub(crate) fn enter(&mut self, key: SocketKey, topic: &Topic, member: Member, now: Duration) {
        let lease = self.leases.entry(key).or_insert_with(|| {
            self.deadlines.insert((now + LEASE, key));
            Lease {
                id: member.id.clone(),
                renewed: now,
                topics: HashSet::new(),
            }
        });
        lease.topics.insert(topic.clone());
        self.change(topic, &member.id.clone(), |presence| presence.enter(member));
    }

    /// The socket `key` is no longer present in `topic`.
    pub(crate) fn exit(&mut self, key: SocketKey, topic: &Topic) {
        let Some(lease) = self.leases.get_mut(&key) else {
            return;
        };
        lease.topics.remove(topic);
        let (id, renewed, is_last) = (lease.id.clone(), lease.renewed, lease.topics.is_empty());
        if is_last {
            self.leases.remove(&key);
            self.deadlines.remove(&(renewed + LEASE, key));
        }
        self.change(topic, &id, |presence| presence.leave(&id));
    }

    /// The socket `key` is alive. False if it is present nowhere, or its lease ran out.
    pub(crate) fn renew(&mut self, key: SocketKey, now: Duration) -> bool {
        let Some(lease) = self.leases.get_mut(&key) else {
            return false;
        };
        if now >= lease.renewed + RENEWAL_INTERVAL {
            self.deadlines.remove(&(lease.renewed + LEASE, key));
            lease.renewed = now;
            self.deadlines.insert((now + LEASE, key));
        }
        true
    }

    /// The socket `key` says `meta` about itself in `topic`; false if that came too late.
    pub(crate) fn update(
        &mut self,
        key: SocketKey,
        topic: &Topic,
        meta: Payload,
        stamp: u64,
        at_ms: u64,
    ) -> bool {
        let id = self.leases.get(&key).map(|lease| lease.id.clone());
        let room = self.topics.get_mut(topic);
        let (Some(id), Some(room)) = (id, room) else {
            return false;
        };
        let is_news = room.presence.update(&id, meta, stamp, at_ms);
        if is_news {
            self.change(topic, &id, |_| {});
        }
        is_news
    }

    /// Takes the sockets whose leases ran out, or with `all` any, at most `max`; says how many.
    pub(crate) fn expire(&mut self, now: Duration, all: bool, max: usize) -> usize {
        let mut expired = 0;
        while expired < max {
            let Some((deadline, key)) = self.deadlines.first().copied() else {
                break;
            };
            if deadline > now && !all {
                break;
            }
            self.deadlines.remove(&(deadline, key));
            if let Some(lease) = self.leases.remove(&key) {
                for topic in &lease.topics {
                    self.change(topic, &lease.id, |presence| presence.leave(&lease.id));
                }
            }
            expired += 1;
        }
        expired
    }

    /// Announces the news of `topic`, if it is time.
    pub(crate) fn announce(
        &mut self,
        topic: &Topic,
        now: Duration,
        publish: impl FnMut(Delta) -> Seq,
    ) {
        let is_observed = self.is_observed(topic);
        let channel = topic.declaration();
        let is_batched = !channel.has_incremental_presence();
        let room = self.topics.get_mut(topic);
        match room.filter(|room| room.presence.has_news()) {
            // Nobody here receives its deltas, so they need no position.
            Some(room) if room.holders == 0 && !is_observed => room.presence.announce_silently(),
            Some(room) if channel.has_stand_ins() => room.presence.announce_silently(),
            Some(room) if is_batched && !room.presence.may_announce(now) => return,
            Some(room) => room.presence.announce(now, !is_batched, publish),
            None => {}
        }
        if self.news.remove(topic) {
            self.remove_if_unused(topic);
        }
    }

    /// The topics with news.
    pub(crate) fn with_news(&self) -> Vec<Topic> {
        self.news.iter().cloned().collect()
    }

    /// The announced roster of `topic`, if anybody follows it.
    pub(crate) fn roster(&mut self, topic: &Topic) -> Option<Arc<Roster>> {
        let presence = &mut self.topics.get_mut(topic)?.presence;
        Some(match topic.declaration().has_incremental_presence() {
            true => presence.complete_roster().into(),
            false => presence.roster(),
        })
    }

    /// Like [`roster`](Self::roster), without a limit on its length.
    pub(crate) fn complete_roster(&self, topic: &Topic) -> Option<Roster> {
        Some(self.topics.get(topic)?.presence.complete_roster())
    }

    /// The announced rosters of the topics that `wildcard` covers, except the empty ones.
    pub(crate) fn rosters(&mut self, wildcard: &Topic) -> Vec<(Topic, Arc<Roster>)> {
        let rooms = self.topics.iter_mut();
        let covered = rooms.filter(|(topic, _)| wildcard.covers(topic));
        let rosters = covered.map(|(topic, room)| (topic.clone(), room.presence.roster()));
        rosters.filter(|(_, roster)| roster.total > 0).collect()
    }

    /// Gives back memory after a storm.
    pub(crate) fn shrink(&mut self) {
        if self.topics.capacity() > SPARE_FACTOR * self.topics.len() + SPARE_MIN {
            self.topics.shrink_to(2 * self.topics.len());
        }
        if self.leases.capacity() > SPARE_FACTOR * self.leases.len() + SPARE_MIN {
            self.leases.shrink_to(2 * self.leases.len());
        }
    }

    /// Each subscribed topic with the number of its subscriptions.
    pub(crate) fn subscribed(&self) -> impl Iterator<Item = (&Topic, usize)> {
        self.topics
            .iter()
            .filter(|(_, room)| room.holders > 0)
            .map(|(topic, room)| (topic, room.holders))
    }

    /// The subscribed topics whose declaration is retired.
    pub(crate) fn retired_topics(&self) -> Vec<Topic> {
        let topics = self.subscribed().map(|(topic, _)| topic);
        topics.filter(|topic| topic.is_retired()).cloned().collect()
    }

    pub(crate) const fn topics(&self) -> usize {
        self.held
    }

    pub(crate) fn present(&self) -> usize {
        self.leases.len()
    }

    fn change(&mut self, topic: &Topic, id: &Arc<str>, change: impl FnOnce(&mut Presence)) {
        if let Some(unsent) = &mut self.unsent {
            unsent.insert((topic.clone(), id.clone()));
        }
        if let Some(room) = self.topics.get_mut(topic) {
            change(&mut room.presence);
            self.news.insert(topic.clone());
        }
        self.mark_changed(topic);
    }
}

/// A map is shrunk when it has this many times the room that it needs.
const SPARE_FACTOR: usize = 8;

/// Room that a map may keep whatever it needs.
const SPARE_MIN: usize = 64;
