//! The JSON formats of log entries and of messages between nodes (`docs/formats.md`).
//!
//! Unknown members are ignored, so that neighbouring versions can run together.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::declaration::Declarations;
use crate::event::{Message, NewEvent, Origin, Sender};
use crate::keys::Key;
use crate::member::Member;
use crate::payload::Payload;
use crate::topic::Topic;

const VERSION: u32 = 1;

/// Identifies one process of a cluster.
pub(crate) type NodeId = Arc<str>;

/// The header of every entry and message.
#[derive(Deserialize, Serialize)]
pub(crate) struct Envelope<T> {
    v: u32,
    /// The sender.
    pub(crate) node: NodeId,
    /// For a message, how many it has sent. For an entry, the request that awaits replies, or 0.
    pub(crate) n: u64,
    /// For a message, how many `events` messages preceded it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) events_sent: Option<u64>,
    pub(crate) body: T,
}

/// An entry of the log.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Entry {
    Publish {
        events: Vec<EventJson>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<Key>,
    },
    Clear {
        topic: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<Key>,
    },
    Disconnect {
        user: String,
        /// `None` for every tenant.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        tenant: Option<String>,
        target: Target,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<Key>,
    },
    /// Begins a block of sequence numbers, and names the channels that the sender logs.
    Reserve { channels: Vec<String> },
    /// Reports events that are missing from the log.
    Gap {
        /// The topics whose events nobody received. `None` if there are too many to list.
        topics: Option<Vec<String>>,
        /// The channels whose events were only broadcast. Older cursors cannot be resumed.
        channels: Vec<String>,
    },
}

/// The topics that a disconnect applies to.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// Every topic of the channels with these names.
    Channels(Vec<String>),
    /// The topic with this canonical scope.
    Topic(String),
}

/// A message to all nodes. It is not stored.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Broadcast {
    Heartbeat {
        /// The nodes whose members the sender needs.
        wants: Vec<NodeId>,
    },
    Shutdown {},
    Events {
        events: Vec<EventJson>,
        /// Completed when the sender receives its own message.
        request: Option<u64>,
    },
    Members(Vec<MemberJson>),
    /// All of the sender's members follow, up to `SnapshotEnd`.
    SnapshotStart {},
    SnapshotEnd {},
    ListTopics {
        request: u64,
        channels: Vec<String>,
        after: String,
        limit: usize,
    },
    /// Asks for the member changes that are waiting for a sweep.
    FlushMembers {
        request: u64,
    },
    FindSender {
        request: u64,
        topic: String,
        client: String,
        fingerprint: Arc<str>,
    },
    Reply {
        to: NodeId,
        request: u64,
        reply: Reply,
    },
}

/// A node's response to a request. Only `Topics` is followed by more.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    Topics(Vec<(String, usize)>),
    Count(usize),
    Sender {
        actor: Option<Arc<str>>,
        member: Option<Arc<str>>,
    },
    Done,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct EventJson {
    topic: String,
    event: Arc<str>,
    data: Data,
    at: u64,
    origin: Origin,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    actor: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    member: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exclude: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    follows: Option<u64>,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct MemberJson {
    pub(crate) topic: String,
    pub(crate) id: Arc<str>,
    /// Absent if the member has left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    state: Option<MemberState>,
}

#[derive(Deserialize, Serialize)]
struct MemberState {
    actor: Option<Arc<str>>,
    /// JSON in a string, because `null` is a valid value.
    meta: Option<Arc<str>>,
    at: u64,
    client: Option<Arc<str>>,
    generation: u64,
    /// Only for the stand-in of a node. Otherwise it is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subscriptions: Option<usize>,
}

/// A payload that is embedded unchanged. The node that published it has checked its bounds.
struct Data(Payload);

pub(crate) fn encode(
    node: &NodeId,
    n: u64,
    events_sent: Option<u64>,
    body: &impl Serialize,
) -> Bytes {
    let envelope = Envelope {
        v: VERSION,
        node: node.clone(),
        n,
        events_sent,
        body,
    };
    let json = serde_json::to_vec(&envelope).expect("keys are strings and payloads are JSON");
    json.into()
}

/// Returns `None` for an unreadable header or another version, and no body for an unknown kind.
pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<Envelope<Option<T>>> {
    let Envelope::<&RawValue> {
        v,
        node,
        n,
        events_sent,
        body,
    } = serde_json::from_slice(bytes).ok()?;
    (v == VERSION).then(|| Envelope {
        v,
        node,
        n,
        events_sent,
        body: serde_json::from_str(body.get()).ok(),
    })
}

/// The topic with the canonical scope `text`, if this node declares it.
pub(crate) fn topic(declarations: &Declarations, text: &str) -> Option<Topic> {
    let scope: wire::ChannelScope = text.strip_prefix("channel:")?.parse().ok()?;
    let declaration = declarations.get(scope.name())?;
    // After a parameter is removed, the topics that differed in it must not merge.
    let has_same_params = scope.params().count() == declaration.params().count();
    Topic::of(declaration, &scope).filter(|_| has_same_params)
}

impl Target {
    pub(crate) fn contains(&self, topic: &Topic) -> bool {
        match self {
            Self::Channels(names) => names.iter().any(|it| it == topic.declaration().name()),
            Self::Topic(scope) => scope == topic.as_str(),
        }
    }
}

impl EventJson {
    pub(crate) fn new(event: NewEvent) -> Self {
        Self {
            topic: event.topic.to_string(),
            event: event.message.name,
            data: Data(event.message.data),
            at: event.message.at_ms,
            origin: event.sender.origin,
            actor: event.sender.actor,
            member: event.sender.member,
            exclude: event.sender.exclude,
            follows: event.follows,
        }
    }

    /// Returns `None` if this node does not declare the topic. An event name that it does not
    /// declare is delivered: the configuration may differ during a rollout.
    pub(crate) fn into_event(self, declarations: &Declarations) -> Option<NewEvent> {
        let is_unsafe = |c: char| c.is_control() || matches!(c, '$' | '"' | '\\');
        let topic = topic(declarations, &self.topic).filter(|_| !self.event.contains(is_unsafe))?;
        let mut event = NewEvent {
            topic,
            message: Message {
                name: self.event,
                data: self.data.0,
                at_ms: self.at,
            },
            sender: Sender {
                actor: self.actor,
                member: self.member,
                origin: self.origin,
                exclude: self.exclude,
            },
            follows: self.follows,
        };
        // Entries that earlier releases stored have no position.
        if event.sender.origin == Origin::Backend {
            event.follow_all_commits();
        }
        Some(event)
    }

    /// The bytes of its members that have no small limit.
    pub(crate) fn size(&self) -> usize {
        self.topic.len() + self.data.0.as_str().len() + self.actor.as_deref().map_or(0, str::len)
    }
}

impl MemberJson {
    pub(crate) fn new(topic: &Topic, id: Arc<str>, member: Option<&Member>) -> Self {
        let state = member.map(|it| MemberState {
            actor: it.actor.clone(),
            meta: it.meta.clone().map(|meta| meta.0),
            at: it.at_ms,
            client: it.client.clone(),
            generation: it.generation,
            subscriptions: (it.subscriptions != 1).then_some(it.subscriptions),
        });
        let topic = topic.to_string();
        Self { topic, id, state }
    }

    pub(crate) fn into_member(self) -> Option<Member> {
        let state = self.state?;
        let parse = |meta: Arc<str>| Payload::parse(meta.as_bytes()).ok();
        Some(Member {
            id: self.id,
            actor: state.actor,
            meta: state.meta.and_then(parse),
            at_ms: state.at,
            stamp: 0,
            client: state.client,
            generation: state.generation,
            subscriptions: state.subscriptions.unwrap_or(1),
        })
    }

    /// The bytes of its members that have no small limit.
    pub(crate) fn size(&self) -> usize {
        let strings = self.state.iter().flat_map(|it| [&it.actor, &it.meta]);
        self.topic.len() + strings.flatten().map(|it| it.len()).sum::<usize>()
    }
}

impl Serialize for Data {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let json = serde_json::from_str::<&RawValue>(self.0.as_str());
        json.map_err(serde::ser::Error::custom)?
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = <&RawValue>::deserialize(deserializer)?;
        Ok(Self(Payload::unchecked(json)))
    }
}
