//! Encodes a topic's events and presence changes for delivery.

use bytes::Bytes;
use feed::{Encoding, Token};
use source::{Access, Batch, Code, Item, Kind, ReadStatus, Reader};
use wire::Cursor;
use wire::sync::{self, Member, PresenceKind};

use crate::event::{Content, Event, RECORDS};
use crate::member::{Movement, Roster};
use crate::watch::{Next, Watch};

pub(crate) const PRESENCE: &str = "presence";

impl Reader for Watch {
    fn read(&mut self, _: &Access, batch: &mut Batch) -> ReadStatus {
        while !batch.is_full() {
            let (kind, cursor, data) = match self.next() {
                Next::Closed => return ReadStatus::Closed,
                Next::Ended => return ReadStatus::Denied(Code::NotPermitted),
                Next::Gap { reason, cursor } => return ReadStatus::Gap(reason, cursor),
                Next::Idle => return ReadStatus::Idle,
                Next::Roster(roster) => (
                    Kind::Frame(PRESENCE),
                    Self::position(self),
                    roster.to_json(),
                ),
                Next::Event(event) => {
                    let kind = match event.content() {
                        Content::Message(it) if &*it.name == RECORDS => Kind::Frame("records"),
                        Content::Message(_) => Kind::Event,
                        Content::Presence(_) => Kind::Frame(PRESENCE),
                    };
                    (
                        kind,
                        event.cursor().clone(),
                        event.encoded(Encoding::Json, encode),
                    )
                }
            };
            batch.push(Item {
                kind,
                cursor,
                data,
                scope: 0,
            });
        }
        ReadStatus::More
    }

    fn position(&self) -> Cursor {
        self.position()
    }

    fn tokens(&self) -> Vec<Token> {
        vec![self.token()]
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
            sync::event(&message.name, data, cursor, Some(message.at_ms), &mut json);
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
