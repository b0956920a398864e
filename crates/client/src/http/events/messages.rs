//! The JSON bodies of the event log's API.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use wire::Cursor;

/// An event to append, or one that was read.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// The event type.
    #[serde(rename = "type")]
    pub kind: String,
    /// A JSON payload.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    pub data: Option<Box<RawValue>>,
    /// A binary payload. See [`Event::bytes`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_base64: Option<String>,
    /// Any JSON that describes the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub meta: Option<Box<RawValue>>,
    /// When it happened according to the client, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
}

impl Event {
    /// An event with a JSON payload.
    pub fn json(kind: impl Into<String>, data: &impl Serialize) -> serde_json::Result<Self> {
        let (kind, data) = (kind.into(), Some(to_raw_value(data)?));
        Ok(Self {
            kind,
            data,
            ..Self::default()
        })
    }

    /// An event with a binary payload.
    pub fn binary(kind: impl Into<String>, data: &[u8]) -> Self {
        let (kind, data_base64) = (kind.into(), Some(STANDARD.encode(data)));
        Self {
            kind,
            data_base64,
            ..Self::default()
        }
    }

    /// Deserialises the JSON payload.
    pub fn parse<T: DeserializeOwned>(&self) -> serde_json::Result<T> {
        serde_json::from_str(self.data.as_deref().map_or("null", RawValue::get))
    }

    /// The binary payload, if it has one.
    pub fn bytes(&self) -> Option<Vec<u8>> {
        STANDARD.decode(self.data_base64.as_ref()?).ok()
    }
}

/// One entry of an atomic append: a batch, or a guard if it has no events.
#[derive(Clone, Debug, Serialize)]
pub struct Append {
    /// The aggregate, as `ORG/TYPE/ID`.
    pub name: String,
    /// The version that it must have.
    pub expect: Option<u64>,
    /// The batch.
    pub events: Vec<Event>,
}

/// An aggregate after an append, a trim or a delete.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Appended {
    /// The number of its last batch.
    pub version: u64,
    /// How many times it has been created.
    pub incarnation: u64,
    /// The position of the change.
    pub cursor: Cursor,
    /// True if this is the result of an earlier request with the same idempotency key.
    #[serde(default)]
    pub replayed: bool,
}

/// The result of an atomic append.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct AppendedAtomically {
    /// One for each entry that has events, in order.
    pub appends: Vec<Appended>,
    /// A position that includes them all.
    pub cursor: Cursor,
    /// True if this is the result of an earlier request with the same idempotency key.
    pub replayed: bool,
}

/// A page of one aggregate.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct AggregatePage {
    /// The aggregate's incarnation. If it differs between pages, the aggregate was recreated.
    pub incarnation: u64,
    /// Its last version.
    pub version: u64,
    /// Its lowest readable version.
    pub floor: u64,
    /// The position at which the page is true.
    pub cursor: Cursor,
    /// The batches.
    pub batches: Vec<Batch>,
    /// The `from` of the next page, if there is one.
    pub next: Option<u64>,
}

/// The events of one version.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Batch {
    /// The batch's number within the aggregate.
    pub version: u64,
    /// Its position in the shard.
    pub cursor: Cursor,
    /// When it was committed, in RFC 3339.
    pub at: String,
    /// The events, in order.
    pub events: Vec<Event>,
}

/// A kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Op {
    /// An incarnation began. Its first write follows.
    Create,
    /// Batches were appended.
    Write,
    /// The floor was raised.
    Trim,
    /// The aggregate was deleted.
    Delete,
}

impl Op {
    /// The name in scopes and notifications.
    pub const fn as_str(self) -> &'static str {
        ["create", "write", "trim", "delete"][self as usize]
    }
}

/// A page of a shard in commit order.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct LogPage {
    /// The matching changes. It can be empty although there is a next page.
    pub batches: Vec<LogEntry>,
    /// Everything up to here was returned or does not match.
    pub cursor: Cursor,
    /// The shard's newest position.
    pub head: Cursor,
    /// The `since` of the next page, unless this one reaches the head.
    pub next: Option<Cursor>,
}

/// One change in a shard, with its events.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LogEntry {
    /// The position of the change.
    pub cursor: Cursor,
    /// The kind of change.
    pub op: Op,
    /// The aggregate.
    pub name: String,
    /// Its incarnation.
    pub incarnation: u64,
    /// The version of a write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The floor after a trim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_from: Option<u64>,
    /// When it was committed, in RFC 3339.
    pub at: String,
    /// The events of a write.
    pub events: Vec<Event>,
}

/// A page of orgs, types or aggregates.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct ListPage {
    /// Sorted by name.
    pub items: Vec<Listed>,
    /// The position in each shard at which the page is true.
    pub cursors: Vec<Cursor>,
    /// The `after` of the next page, if there is one.
    pub next: Option<String>,
}

/// An org, a type or an aggregate.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Listed {
    /// `ORG`, `ORG/TYPE` or `ORG/TYPE/ID`.
    pub name: String,
    /// An aggregate's incarnation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<u64>,
    /// An aggregate's last version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// An aggregate's lowest readable version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub floor: Option<u64>,
    /// True for a deleted aggregate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
}

/// A change without its events.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Notification {
    /// The position to resume its shard from.
    pub cursor: Cursor,
    /// The kind of change.
    pub op: Op,
    /// The number of `op`.
    pub code: u8,
    /// The aggregate.
    pub name: String,
    /// Its incarnation.
    pub incarnation: u64,
    /// The first version of a write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// The last version of a write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<u64>,
    /// The floor after a trim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_from: Option<u64>,
    /// True if the shard's next notification is from the same atomic append.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more: bool,
}

/// Keeps a JSON `null`, which `Option` would read as absent.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}
