//! Encodes a topic's events and presence changes for delivery.

use std::any::Any;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use feed::{Encoding, Token};
use serde::Serialize;
use source::{Access, Batch, Item, Kind, ReadStatus, Reader};
use wire::Cursor;
use wire::sync::{self, Member, PresenceKind};

use crate::bridge::Codec;
use crate::event::{Content, Event, Origin, RECORDS};
use crate::hub::Hub;
use crate::member::{Movement, Roster};
use crate::topic::Topic;
use crate::watch::{Next, Watch};

pub(crate) const PRESENCE: &str = "presence";

/// Room for the other members of a backend's event, including a cursor.
const ENVELOPE_LEN: usize = 80;

/// What distinguishes the events of one reader from those of its topics.
#[derive(Clone, Debug, Default)]
pub(crate) struct Audience {
    /// The subscriber's client id. A cohort has none.
    pub(crate) client: Option<Arc<str>>,
    /// Observers bypass the policy, so they receive no database records.
    pub(crate) is_observer: bool,
    /// True if `ROSTER_MAX` does not apply.
    pub(crate) has_complete_rosters: bool,
    /// Replaces our JSON.
    pub(crate) codec: Option<&'static Codec>,
}

impl Audience {
    fn includes(&self, event: &Event) -> bool {
        let is_excluded = self.client.is_some() && self.client == event.sender().exclude;
        !(is_excluded || self.is_observer && event.is_named(RECORDS))
    }
}

/// The index in a batch of the latest event with each [`ConflationKey`].
type Latest = HashMap<ConflationKey, usize>;

/// The topic, the event name, the user and the origin.
type ConflationKey = (feed::Scope, Arc<str>, Option<Arc<str>>, Origin);

/// The part of the next batch that a throttled cohort has already taken from the ring.
#[derive(Debug)]
pub(crate) struct Prefetched {
    /// The position before it.
    after: Cursor,
    batch: Batch,
    latest: Latest,
    status: ReadStatus,
}

/// The events of a prefetched batch, which outlast its delivery. A member that cannot take the
/// batch as it is reads them again, and the ring does not keep what has been read.
#[derive(Debug)]
pub(crate) struct PrefetchedEvents {
    /// The position before them.
    after: Cursor,
    events: Vec<Event>,
}

impl Reader for Watch {
    fn read(&mut self, _: &Access, batch: &mut Batch) -> ReadStatus {
        if self.prefetched.is_none() {
            self.prefetched_events = None;
            return self.fill(batch, &mut Latest::new());
        }
        let prefetched = self.fill_prefetched();
        *batch = prefetched.batch;
        prefetched.status
    }

    fn prefetch(&mut self) {
        let prefetched = self.fill_prefetched();
        let Prefetched { batch, status, .. } = &*prefetched;
        if batch.span().is_some() || batch.is_selective || *status != ReadStatus::Idle {
            self.prefetched = Some(prefetched);
        }
    }

    fn prefetched(&self) -> Option<&dyn Any> {
        Some(self)
    }

    fn position(&self) -> Cursor {
        self.prefetched
            .as_ref()
            .map_or_else(|| self.position(), |it| it.after.clone())
    }

    fn tokens(&self) -> Vec<Token> {
        self.all_tokens()
    }
}

impl Watch {
    /// All events from `after` to the position that it has read to, and that position. Returns
    /// `None` unless it has prefetched them.
    pub(crate) fn prefetched_after(&self, after: &Cursor) -> Option<(VecDeque<Event>, Cursor)> {
        let prefetched = self.prefetched_events.as_ref()?;
        let end = Self::position(self);
        let is_within = prefetched.after.epoch == after.epoch
            && (prefetched.after.seq..end.seq).contains(&after.seq);
        let events = prefetched.events.iter();
        let later = events.filter(|event| event.cursor().seq > after.seq);
        is_within.then(|| (later.cloned().collect(), end))
    }

    /// Takes the prefetched batch, or starts one, and adds what is available.
    fn fill_prefetched(&mut self) -> Box<Prefetched> {
        let mut next = self.prefetched.take().unwrap_or_else(|| {
            let after = Self::position(self);
            self.prefetched_events = Some(Box::new(PrefetchedEvents {
                after: after.clone(),
                events: Vec::new(),
            }));
            Box::new(Prefetched {
                after,
                batch: Batch::default(),
                latest: Latest::new(),
                status: ReadStatus::Idle,
            })
        });
        if next.status == ReadStatus::Idle {
            next.status = self.fill(&mut next.batch, &mut next.latest);
        }
        next
    }

    fn fill(&mut self, batch: &mut Batch, latest: &mut Latest) -> ReadStatus {
        let status = loop {
            if batch.is_full() {
                break ReadStatus::More;
            }
            match self.next_in_topic() {
                (_, Next::Closed) => break ReadStatus::Closed,
                (_, Next::Ended) => break ReadStatus::Denied(self.end_code()),
                (_, Next::Gap { reason, cursor }) => {
                    // A member that leaves must find the gap too.
                    self.prefetched_events = None;
                    break ReadStatus::Gap(reason, cursor);
                }
                (_, Next::Idle) => break ReadStatus::Idle,
                (scope, Next::Roster(roster)) => {
                    let cursor = Self::position(self);
                    let topic = &self.topics[scope];
                    for data in roster_frames(&self.hub, topic, &roster, &self.audience) {
                        batch.push(Item {
                            kind: Kind::Frame(PRESENCE),
                            cursor: cursor.clone(),
                            data,
                            scope,
                        });
                    }
                }
                (_, Next::Event(event)) if !self.audience.includes(&event) => {}
                (scope, Next::Event(event)) => {
                    let mut item = item(&event, scope, self.audience.codec);
                    if self.topics[scope].is_wildcard() {
                        item.data = with_topic(&item.data, event.topic());
                    }
                    let index = batch.push(item);
                    batch.excluded.extend(event.sender().exclude.clone());
                    if let Some(key) = conflation_key(&event)
                        && let Some(previous) = latest.insert(key, index)
                    {
                        batch.supersede(previous);
                    }
                    if let Some(prefetched) = &mut self.prefetched_events {
                        prefetched.events.push(event);
                    }
                }
            }
        };
        batch.is_selective |=
            std::mem::take(&mut self.saw_disconnect) || !batch.excluded.is_empty();
        status
    }
}

fn item(event: &Event, scope: usize, codec: Option<&Codec>) -> Item {
    Item {
        kind: match event.content() {
            Content::Message(_) if event.is_named(RECORDS) => Kind::Frame("records"),
            Content::Message(_) => Kind::Event,
            Content::Presence(_) => Kind::Frame(PRESENCE),
        },
        cursor: event.cursor().clone(),
        data: codec.map_or_else(|| event.to_json(), |codec| codec.encode(event)),
        scope,
    }
}

/// Within a topic, an event replaces an undelivered one with the same key.
fn conflation_key(event: &Event) -> Option<ConflationKey> {
    let (name, sender) = (&event.message()?.name, event.sender());
    let is_identified = sender.actor.is_some() || sender.origin != Origin::Unknown;
    let is_conflated = event.topic().declaration().conflated().contains(&**name);
    (is_conflated && is_identified).then(|| {
        (
            event.topic().feed_scope(),
            name.clone(),
            sender.actor.clone(),
            sender.origin.clone(),
        )
    })
}

/// The `presence` objects that replace what a subscriber knows of the members of `topic`.
///
/// A wildcard's own `roster` is empty, and clears those of all its topics. The topics that have
/// members follow. Their rosters, and complete ones, may include changes that are delivered next,
/// which does no harm.
pub(crate) fn roster_frames(
    hub: &Hub,
    topic: &Topic,
    roster: &Roster,
    audience: &Audience,
) -> Vec<Bytes> {
    let encode = |topic: &Topic, roster: &Roster| {
        let needs_more = audience.has_complete_rosters && roster.members.len() < roster.total;
        let complete = needs_more.then(|| hub.rooms().complete_roster(topic));
        complete.flatten().as_ref().unwrap_or(roster).to_json()
    };
    if !topic.is_wildcard() {
        return vec![encode(topic, roster)];
    }
    let occupied = hub.rooms().rosters(topic);
    let named = occupied
        .iter()
        .map(|(topic, roster)| with_topic(&encode(topic, roster), topic));
    let reset = with_topic(&roster.to_json(), topic);
    [reset].into_iter().chain(named).collect()
}

fn with_topic(object: &[u8], topic: &Topic) -> Bytes {
    let mut object = object.to_vec();
    add_member(&mut object, "topic", topic.scope());
    object.into()
}

/// Adds a member to a JSON object that has others.
pub(crate) fn add_member(object: &mut Vec<u8>, name: &str, value: impl Serialize) {
    object.pop();
    object.extend_from_slice(format!(r#","{name}":"#).as_bytes());
    serde_json::to_writer(&mut *object, &value).expect("all keys are strings");
    object.push(b'}');
}

impl Event {
    /// The object that subscribers receive, without `scope`.
    pub fn to_json(&self) -> Bytes {
        self.encoded(Encoding::Json, encode)
    }
}

fn encode(event: &Event) -> Bytes {
    let mut json = Vec::new();
    match event.content() {
        Content::Message(message) if &*message.name == RECORDS => {
            let members = message.data.as_str().trim_start_matches('{');
            json = format!(r#"{{"cursor":"{}",{members}"#, event.cursor()).into();
        }
        Content::Message(message) => {
            let keeps = event.topic().declaration().history().is_some();
            let cursor = keeps.then(|| event.cursor());
            let data = message.data.as_str();
            json.reserve(message.name.len() + data.len() + ENVELOPE_LEN);
            sync::event(&message.name, data, cursor, Some(message.at_ms), &mut json);
            let sender = event.sender();
            for (name, value) in [("actor", &sender.actor), ("member", &sender.member)] {
                value.iter().for_each(|it| add_member(&mut json, name, it));
            }
        }
        Content::Presence(delta) => {
            let kind = match delta.movement {
                Movement::Join => PresenceKind::Join,
                Movement::Leave => PresenceKind::Leave,
                Movement::Update => PresenceKind::Update,
            };
            let members = delta.members.iter();
            let members: Vec<_> = members.map(|member| to_wire(member)).collect();
            sync::presence(kind, &members, None, &mut json);
            if !delta.users.is_empty() {
                add_member(&mut json, "users", &delta.users);
            }
        }
    }
    json.into()
}

impl Roster {
    /// The `presence` object that lists these members, without `scope`.
    pub fn to_json(&self) -> Bytes {
        self.encoded(|roster| {
            let members: Vec<_> = roster
                .members
                .iter()
                .map(|member| to_wire(member))
                .collect();
            let mut json = Vec::new();
            sync::presence(PresenceKind::Sync, &members, Some(roster.total), &mut json);
            if roster.total_users > 0 {
                add_member(&mut json, "users", &roster.users);
                add_member(&mut json, "total_users", roster.total_users);
            }
            json.into()
        })
    }
}

fn to_wire(member: &crate::member::Member) -> Member<'_> {
    Member {
        id: &member.id,
        actor: member.actor.as_deref(),
        // It was validated as JSON on arrival.
        meta: member
            .meta
            .as_ref()
            .and_then(|meta| serde_json::from_str(meta.as_str()).ok()),
        at: member.at_ms,
    }
}
