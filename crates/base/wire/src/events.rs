//! The JSON bodies of the event log's API that the server writes and the client reads.
//!
//! The structs are non-exhaustive, so that a release can add fields. The `server` feature lifts
//! that for the crate that constructs them, and derives their schemas for the OpenAPI document.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::Cursor;

/// The body of one append request.
pub const APPEND_BYTES_MAX: usize = 16 << 20;

/// An event to append, or one that was read.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(
    feature = "server",
    derive(schemars::JsonSchema),
    schemars(rename = "StoredEvent")
)]
#[cfg_attr(not(feature = "server"), non_exhaustive)]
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
    /// A binary payload.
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

/// The events of one version.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(
    feature = "server",
    derive(schemars::JsonSchema),
    schemars(rename = "EventBatch")
)]
#[cfg_attr(not(feature = "server"), non_exhaustive)]
pub struct Batch {
    /// The batch's number within the aggregate.
    pub version: u64,
    /// Its position in the shard.
    #[cfg_attr(feature = "server", schemars(with = "String"))]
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

    /// The number in scopes and notifications.
    pub const fn code(self) -> u8 {
        match self {
            Self::Delete => 0,
            Self::Write => 1,
            Self::Trim => 3,
            Self::Create => 5,
        }
    }
}

/// A page of a shard in commit order.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(schemars::JsonSchema))]
#[cfg_attr(not(feature = "server"), non_exhaustive)]
pub struct LogPage {
    /// The matching changes. It can be empty although there is a next page.
    pub batches: Vec<LogEntry>,
    /// The versions in the page's range that were trimmed or deleted before they were read.
    #[serde(default)]
    pub omitted: Vec<Omitted>,
    /// The position that the page has reached. Every match before it is in `batches` or `omitted`.
    #[cfg_attr(feature = "server", schemars(with = "String"))]
    pub cursor: Cursor,
    /// The shard's newest position.
    #[cfg_attr(feature = "server", schemars(with = "String"))]
    pub head: Cursor,
    /// The `since` of the next page, unless this one reaches the head.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "server", schemars(with = "Option<String>"))]
    pub next: Option<Cursor>,
}

/// Consecutive versions of an aggregate that were trimmed or deleted before they were read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(schemars::JsonSchema))]
#[cfg_attr(not(feature = "server"), non_exhaustive)]
pub struct Omitted {
    /// The aggregate. If `expired`, it can be `ORG/TYPE`.
    pub name: String,
    /// The incarnation that had these versions.
    pub incarnation: u64,
    /// The first version.
    pub from: u64,
    /// The last version, inclusive.
    pub to: u64,
    /// Retention has removed changes of `name` without a trace, which may include deletes. The
    /// incarnation and the versions are then unknown, and 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expired: bool,
}

/// One change in a shard.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(schemars::JsonSchema))]
#[cfg_attr(not(feature = "server"), non_exhaustive)]
pub struct LogEntry {
    /// The position of the change.
    #[cfg_attr(feature = "server", schemars(with = "String"))]
    pub cursor: Cursor,
    /// `write`, or `create`, `trim` or `delete` if the scope asks for them.
    #[cfg_attr(feature = "server", schemars(with = "String"))]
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
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(schemars::JsonSchema))]
#[cfg_attr(not(feature = "server"), non_exhaustive)]
pub struct ListPage {
    /// Sorted by name.
    pub items: Vec<Listed>,
    /// The position at which the page is true, if it comes from one shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "server", schemars(with = "Option<String>"))]
    pub cursor: Option<Cursor>,
    /// The position in each shard that the page comes from.
    #[cfg_attr(feature = "server", schemars(with = "Vec<String>"))]
    pub cursors: Vec<Cursor>,
    /// The `after` of the next page, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// An org, a type or an aggregate.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(schemars::JsonSchema))]
#[cfg_attr(not(feature = "server"), non_exhaustive)]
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
    /// Present for a deleted aggregate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
}

/// Keeps a JSON `null`, which `Option` would read as absent.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}
