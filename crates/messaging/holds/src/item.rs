//! What is published: an event of ours, or bytes for each kind of hold, as GRIP has them.
//!
//! An item is read from and written as GRIP's JSON, with one format of our own beside its three:
//! `event` is a server-sent event whose id is ours, and reaches every kind of hold. The journal
//! keeps items in the same form.

mod json;

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use thiserror::Error;

use crate::channel::Channel;
use crate::limits::ITEM_ID_LEN_MAX;

pub(crate) use json::HeadersJson;
pub use json::{ItemError, parse_items};

/// What is known of a session or of an item, by name.
pub type Meta = BTreeMap<Box<str>, Box<str>>;

/// What is published to one channel.
#[derive(Clone, Debug)]
pub struct Item {
    /// Where.
    pub channel: Channel,
    /// The publisher's own name for it, by which a repeat is known.
    pub id: Option<Box<str>>,
    /// The digest of an idempotency key. It identifies a repeat of an item without an `id`, but
    /// takes no part in the order of ids, and no hold receives it.
    pub key: Option<Box<str>>,
    /// The item that comes before it.
    pub prev_id: Option<Box<str>>,
    /// It takes no part in the order of ids.
    pub is_unordered: bool,
    /// What filters go by.
    pub meta: Meta,
    /// What each kind of hold is told; at least one.
    pub variants: Vec<Variant>,
}

/// An id that is too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("id exceeds {ITEM_ID_LEN_MAX} bytes")]
pub struct LongId;

/// What one kind of hold is told.
#[derive(Clone, Debug, PartialEq)]
pub enum Variant {
    /// Every kind whose session has all of this: it ends after what was published before.
    End(Meta),
    /// Every kind.
    Event(Event),
    /// A stream of a GRIP hold, and of an M0 hold with ids of ours.
    Stream(StreamAction),
    /// A request that waits for its answer.
    Response(Response),
    /// A WebSocket.
    Socket(SocketAction),
}

/// A server-sent event whose id is ours. Its fields are part of format 1 of finite streams.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Event {
    /// Its name; without one it is a `message`.
    pub name: Option<Box<str>>,
    /// Its data, of any number of lines.
    pub data: Box<str>,
}

impl Event {
    /// Fails if `name` is not one line.
    pub fn new(name: Option<&str>, data: &str) -> serde_json::Result<Self> {
        if name.is_some_and(|name| name.contains(['\r', '\n', '\0'])) {
            return Err(serde::de::Error::custom(
                "event name contains CR, LF or NUL",
            ));
        }
        Ok(Self {
            name: name.map(Into::into),
            data: data.into(),
        })
    }

    /// An event from a JSON publication: string data is unquoted, other JSON is sent as written.
    pub fn from_json(name: Option<&str>, data: &RawValue) -> serde_json::Result<Self> {
        let json = data.get();
        match json.starts_with('"') {
            true => Self::new(name, &serde_json::from_str::<String>(json)?),
            false => Self::new(name, json),
        }
    }
}

/// What becomes of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamAction {
    /// It ends after what was published before.
    Close,
    /// Its back end has news to be asked for.
    Hint,
    /// These bytes are written, after the filters that are named.
    Send {
        /// The bytes.
        content: Bytes,
        /// Filters that change the bytes for each session; those of its channel if it names none.
        filters: Option<Vec<Box<str>>>,
    },
}

/// An answer to requests that wait.
#[derive(Clone, Debug, PartialEq)]
pub struct Response {
    /// The status.
    pub code: u16,
    /// The words beside it.
    pub reason: Option<Box<str>>,
    /// The fields of its head.
    pub headers: Vec<(Box<str>, Box<str>)>,
    /// Its body.
    pub body: ResponseBody,
}

impl Response {
    /// The `code` of a hint. No HTTP status has it.
    const HINT: u16 = 0;

    /// True for GRIP's `hint` action: the back end has the response, and must be asked again.
    pub const fn is_hint(&self) -> bool {
        self.code == Self::HINT
    }
}

/// The body of an answer to requests that wait.
#[derive(Clone, Debug)]
pub enum ResponseBody {
    /// These bytes.
    Bytes(Bytes),
    /// The body that the request would get anyway, changed by a JSON patch.
    Patch(Box<RawValue>),
}

impl PartialEq for ResponseBody {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Bytes(own), Self::Bytes(other)) => own == other,
            (Self::Patch(own), Self::Patch(other)) => own.get() == other.get(),
            (Self::Bytes(_) | Self::Patch(_), _) => false,
        }
    }
}

/// What becomes of a WebSocket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SocketAction {
    /// A message of bytes.
    Binary(Bytes),
    /// It ends.
    Close {
        /// The code of the end.
        code: u16,
        /// The words beside it.
        reason: Box<str>,
    },
    /// A ping with this payload.
    Ping(Bytes),
    /// A pong with this payload.
    Pong(Bytes),
    /// The back end wants to be asked at once.
    Refresh,
    /// A message of text.
    Text(Bytes),
}

fn name(id: &str) -> Result<Option<Box<str>>, LongId> {
    match id.len() {
        0 => Ok(None),
        1..=ITEM_ID_LEN_MAX => Ok(Some(id.into())),
        _ => Err(LongId),
    }
}

impl Item {
    /// One event of ours.
    pub fn event(channel: Channel, name: Option<&str>, data: &str) -> Self {
        let event = Event {
            name: name.map(Into::into),
            data: data.into(),
        };
        Self::new(channel, Variant::Event(event))
    }

    /// An item that every kind of hold receives as `event`.
    pub fn with_event(channel: Channel, event: Event) -> Self {
        Self::new(channel, Variant::Event(event))
    }

    /// The item under its publisher's own name for it. An empty one is none: all items without a
    /// name would be taken for one.
    pub fn named(self, id: &str) -> Result<Self, LongId> {
        Ok(Self {
            id: name(id)?,
            ..self
        })
    }

    /// The end of every hold of `channel` whose session has all of `meta`.
    pub fn end(channel: Channel, meta: Meta) -> Self {
        Self::new(channel, Variant::End(meta))
    }

    fn new(channel: Channel, variant: Variant) -> Self {
        Self {
            channel,
            id: None,
            key: None,
            prev_id: None,
            is_unordered: false,
            meta: Meta::new(),
            variants: vec![variant],
        }
    }

    /// What a repeat of this item has in common with it.
    pub(crate) fn repeat_id(&self) -> Option<&str> {
        self.id.as_deref().or(self.key.as_deref())
    }

    /// The id of the item that must be published before it.
    pub(crate) fn predecessor(&self) -> Option<&str> {
        self.prev_id.as_deref().filter(|_| !self.is_unordered)
    }

    /// True if its publisher says that it comes after `id`.
    pub(crate) fn follows(&self, id: &str) -> bool {
        self.predecessor() == Some(id)
    }

    /// The memory that it takes, about.
    pub(crate) fn bytes(&self) -> usize {
        let ids = [&self.id, &self.key, &self.prev_id].into_iter().flatten();
        let ids: usize = ids.map(|id| id.len()).sum();
        let variants: usize = self.variants.iter().map(Variant::bytes).sum();
        ids + meta_bytes(&self.meta) + variants
    }
}

impl Variant {
    /// True if it closes the holds that receive it.
    pub(crate) const fn closes(&self) -> bool {
        matches!(
            self,
            Self::End(_)
                | Self::Stream(StreamAction::Close)
                | Self::Socket(SocketAction::Close { .. })
        )
    }

    fn bytes(&self) -> usize {
        match self {
            Self::End(session) => meta_bytes(session),
            Self::Event(event) => {
                event.name.as_ref().map_or(0, |name| name.len()) + event.data.len()
            }
            Self::Stream(StreamAction::Send { content, .. }) => content.len(),
            Self::Stream(StreamAction::Close | StreamAction::Hint) => 0,
            Self::Response(response) => {
                let headers = response.headers.iter();
                let headers: usize = headers.map(|(name, value)| name.len() + value.len()).sum();
                headers
                    + match &response.body {
                        ResponseBody::Bytes(bytes) => bytes.len(),
                        ResponseBody::Patch(patch) => patch.get().len(),
                    }
            }
            Self::Socket(action) => match action {
                SocketAction::Binary(bytes)
                | SocketAction::Ping(bytes)
                | SocketAction::Pong(bytes)
                | SocketAction::Text(bytes) => bytes.len(),
                SocketAction::Close { .. } | SocketAction::Refresh => 0,
            },
        }
    }
}

/// True if `session` has all of `wanted`.
pub(crate) fn has_all(session: &Meta, wanted: &Meta) -> bool {
    let has = |(name, value)| session.get(name) == Some(value);
    wanted.iter().all(has)
}

/// Bytes of the names and values of `meta`.
pub(crate) fn meta_bytes(meta: &Meta) -> usize {
    let pairs = meta.iter();
    pairs.map(|(name, value)| name.len() + value.len()).sum()
}
