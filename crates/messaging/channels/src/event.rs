//! What the hub's feed carries: a published event, or a change of a roster.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use feed::{Change, Encoding, Kept};
use serde::{Deserialize, Serialize};
use wire::{Cursor, Seq};

use crate::member::Delta;
use crate::payload::Payload;
use crate::policy::Right;
use crate::topic::{Topic, UNNAMED};

/// A change of a topic, with its position and its encodings. Cloning shares it.
///
/// It keeps its encodings itself, besides its slot in the feed: a history replays it long after
/// the ring has moved on, to many who return at once, and the bytes are the same.
#[derive(Clone)]
pub struct Event(Arc<Inner>);

/// The name of a message that holds a `records` frame. No channel can declare it.
pub(crate) const RECORDS: &str = "$records";

/// The name of a message that makes a topic's readers notice disconnected members. It is neither
/// retained nor delivered.
pub(crate) const DISCONNECT: &str = "$disconnect";

/// The name of a message that takes the place of lost events. It is delivered as a gap.
pub(crate) const GAP: &str = "$gap";

/// The database position of an event that follows every commit before its publication.
pub(crate) const UNKNOWN_POSITION: u64 = u64::MAX;

/// One for each kind of face.
const ENCODINGS: usize = 3;

/// Bytes of an event besides its data: its positions, pointers and counts.
const OVERHEAD_BYTES: usize = 256;

/// How often the data of an event may lie in memory: as itself and in the frames of two faces.
const COPIES: usize = 3;

struct Inner {
    topic: Topic,
    cursor: Cursor,
    content: Content,
    sender: Sender,
    encodings: [OnceLock<Bytes>; ENCODINGS],
}

/// Who published an event. The default is the backend.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Sender {
    /// The verified user id.
    pub actor: Option<Arc<str>>,
    /// The id in the topic's roster.
    pub member: Option<Arc<str>>,
    pub(crate) origin: Origin,
    /// The client that must not receive the event. Never delivered.
    pub exclude: Option<Arc<str>>,
}

/// Distinguishes senders for conflation. Never delivered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    #[default]
    Backend,
    /// An HTTP request with this client id.
    Client(Arc<str>),
    /// The connection with this session id.
    Connection(Arc<str>),
    /// An HTTP request without a client id.
    Unknown,
}

/// What happened.
#[derive(Clone, Debug)]
pub enum Content {
    /// Somebody published.
    Message(Message),
    /// Members came, went or changed.
    Presence(Delta),
}

/// A published event.
#[derive(Clone, Debug)]
pub struct Message {
    /// One of the names that the channel declares.
    pub name: Arc<str>,
    /// Its data.
    pub data: Payload,
    /// When it was published, in milliseconds since 1970.
    pub at_ms: u64,
}

/// A validated event that has no position yet.
#[derive(Clone, Debug)]
pub struct NewEvent {
    pub(crate) topic: Topic,
    pub(crate) message: Message,
    pub(crate) sender: Sender,
    /// The database position that its subscribers' policies must reach before it is delivered.
    pub(crate) follows: Option<u64>,
}

impl NewEvent {
    /// A backend may have just removed a member in its database, at a position that is not known.
    pub(crate) fn follow_all_commits(&mut self) {
        if self.topic.has_policy_query(Right::Join) {
            self.follows.get_or_insert(UNKNOWN_POSITION);
        }
    }
}

impl Event {
    pub(crate) fn new(topic: Topic, cursor: Cursor, content: Content, sender: Sender) -> Self {
        Self(Arc::new(Inner {
            topic,
            cursor,
            content,
            sender,
            encodings: [const { OnceLock::new() }; ENCODINGS],
        }))
    }

    /// Where it happened.
    pub fn topic(&self) -> &Topic {
        &self.0.topic
    }

    /// Its position. It resumes only on a channel with history.
    pub fn cursor(&self) -> &Cursor {
        &self.0.cursor
    }

    /// Its position, if the channel keeps a history to resume from.
    pub fn resumable(&self) -> Option<&Cursor> {
        let keeps = self.topic().declaration().history().is_some();
        keeps.then(|| self.cursor())
    }

    /// What happened.
    pub fn content(&self) -> &Content {
        &self.0.content
    }

    /// Who published it.
    pub fn sender(&self) -> &Sender {
        &self.0.sender
    }

    /// True if it is a message with this name.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.message().is_some_and(|it| &*it.name == name)
    }

    /// True if it takes the place of lost broadcasts, whose topics are unknown.
    pub(crate) fn is_general_gap(&self) -> bool {
        self.is_named(GAP) && self.topic().as_str() == UNNAMED
    }

    /// The message, if it is one.
    pub fn message(&self) -> Option<&Message> {
        match self.content() {
            Content::Message(message) => Some(message),
            Content::Presence(_) => None,
        }
    }

    /// The bytes for one kind of face, made on first use and shared by all watchers, live or
    /// replayed. Nothing of a watcher's rights may enter them.
    pub fn encoded(&self, encoding: Encoding, encode: impl FnOnce(&Self) -> Bytes) -> Bytes {
        let place = match encoding {
            Encoding::Block => 0,
            Encoding::Json => 1,
            Encoding::Sse => 2,
        };
        self.0.encodings[place].get_or_init(|| encode(self)).clone()
    }
}

impl Message {
    /// A message without data, which is never delivered.
    pub(crate) fn internal(name: &str) -> Self {
        Self {
            name: name.into(),
            data: Payload("null".into()),
            at_ms: 0,
        }
    }

    /// Appends the event as JSON: `{"event":…,"data":…,"cursor":…,"at":…}` on one line, with a
    /// cursor if one is given.
    pub fn write_json(&self, cursor: Option<&Cursor>, json: &mut Vec<u8>) {
        // The name and the cursor consist of characters that stand in JSON as they are.
        json.extend_from_slice(b"{\"event\":\"");
        json.extend_from_slice(self.name.as_bytes());
        json.extend_from_slice(b"\",\"data\":");
        json.extend_from_slice(self.data.as_str().as_bytes());
        if let Some(cursor) = cursor {
            json.extend_from_slice(format!(",\"cursor\":\"{cursor}\"").as_bytes());
        }
        json.extend_from_slice(format!(",\"at\":{}}}", self.at_ms).as_bytes());
    }
}

impl Change for Event {
    fn name(&self) -> &str {
        self.0.topic.as_str()
    }

    fn is_broadcast(&self) -> bool {
        self.is_general_gap()
    }

    fn bytes(&self) -> usize {
        Kept::bytes(self)
    }
}

impl Kept for Event {
    fn seq(&self) -> Seq {
        self.0.cursor.seq
    }

    fn bytes(&self) -> usize {
        let data = match self.content() {
            Content::Message(message) => message.data.as_str().len(),
            Content::Presence(delta) if self.topic().declaration().has_incremental_presence() => {
                let metas = delta.members.iter().flat_map(|member| &member.meta);
                metas.map(|meta| meta.as_str().len()).sum()
            }
            // Only the ring has them.
            Content::Presence(_) => 0,
        };
        let actor = self.sender().actor.as_deref().map_or(0, str::len);
        OVERHEAD_BYTES + COPIES * (data + actor)
    }
}

impl fmt::Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Event")
            .field("topic", self.topic())
            .field("cursor", self.cursor())
            .field("content", self.content())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_of_json() {
        let message = Message {
            name: "message".into(),
            data: Payload::parse(b"{ \"text\":\n\"\\u2028\" }").unwrap(),
            at_ms: 7,
        };
        let mut json = Vec::new();
        message.write_json(Some(&"e:9".parse().unwrap()), &mut json);
        let expected = r#"{"event":"message","data":{"text":"\u2028"},"cursor":"e:9","at":7}"#;
        assert_eq!(String::from_utf8(json).unwrap(), expected);
        let mut json = Vec::new();
        message.write_json(None, &mut json);
        let value: serde_json::Value = serde_json::from_slice(&json).unwrap();
        assert_eq!(value["at"], 7);
        assert!(value.get("cursor").is_none());
    }
}
