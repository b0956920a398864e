//! The entries of the log of finite streams, as `docs/formats.md` describes them.
//!
//! Postcard stores no names, so the order of every field and variant here is part of the format.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::format1;
use super::stream::Stream;
use crate::item::{Event, Meta};

/// The first byte of an entry.
const VERSION: u8 = 2;

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Entry {
    /// Lets the writing node recognise its own entry.
    pub(super) ticket: u64,
    pub(super) name: String,
    pub(super) operation: Operation,
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Operation {
    /// Creates the stream. With a [`Proxy`], a backend's response will be published to it.
    Create(Settings, Option<Proxy>),
    Publish(Publication),
    /// Aborts the readers with these labels, unless the idempotency key was used before.
    Disconnect(Meta, Option<Key>),
    /// Applies only if no entry after this sequence number has named the stream.
    Maintain(u64, Maintenance),
}

/// What a node decides from its own clock or its view of the log.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Maintenance {
    Fail,
    Expire,
    /// Stores the whole stream again, so that its earlier entries can be discarded.
    Copy(Box<Stream>),
}

/// What is fixed when a stream is created.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Settings {
    /// Starts each event ID, so that an ID from another stream is never taken for a position.
    pub(super) id: [u8; 6],
    /// The log's epoch. In a later one, the log was restored and may lack the stream's last events.
    pub(super) epoch: String,
    pub(super) idle_ms: u64,
    pub(super) keep_ms: u64,
    pub(super) bytes_max: u64,
}

/// The proxy, as the producer of a stream.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Proxy {
    pub(super) producer: Key,
    /// The first reader's permission to reconnect, and the secret in its event IDs.
    pub(super) reconnect: Option<(Reconnect, u64)>,
}

/// What a node needs to answer the first reader's repeated request, without the backend.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Reconnect {
    /// The digest of the request's method and target, until the reader is disconnected.
    pub request: Option<Key>,
    /// The response's headers that a browser needs again.
    pub headers: Vec<(String, String)>,
    /// The reader's labels.
    pub labels: Meta,
}

/// One request of a producer. It is applied whole or not at all.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Publication {
    /// The epoch of the stream that it is meant for. A later stream of that name refuses it.
    pub stream: Option<String>,
    /// The first publication that names a producer reserves the stream for it.
    pub producer: Option<Key>,
    /// The idempotency key of all parts.
    pub key: Option<Key>,
    /// Without any, it only shows that the producer is alive.
    pub parts: Vec<Part>,
}

/// An event, the stream's end, or both.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Part {
    /// An event whose ID the stream has seen is a repeat.
    pub id: Option<Key>,
    /// What readers receive: one block of [`EventParser`](super::EventParser).
    pub block: Option<String>,
    /// Only the last part of a publication may have it.
    pub end: Option<End>,
}

impl Part {
    /// Encodes `event`.
    pub fn new(id: Option<Key>, event: Option<&Event>, end: Option<End>) -> Self {
        let block = event.map(|event| {
            let mut block = Vec::new();
            wire::sse::message(event.name.as_deref(), None, &event.data, &mut block);
            String::from_utf8(block).expect("it consists of strings")
        });
        Self { id, block, end }
    }
}

impl From<String> for Part {
    fn from(block: String) -> Self {
        Self {
            block: Some(block),
            ..Self::default()
        }
    }
}

/// How a stream ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum End {
    /// It is complete, or was cancelled.
    Close,
    /// It was cut short.
    Fail,
}

/// Stands for an event's ID, an idempotency key or a producer: the start of its SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize, Serialize)]
pub struct Key([u8; 16]);

impl Key {
    /// The key of `bytes`.
    pub fn of(bytes: impl AsRef<[u8]>) -> Self {
        let digest = Sha256::digest(bytes);
        Self(*digest.first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

impl Entry {
    pub(super) fn encode(&self) -> Vec<u8> {
        // Most entries hold one token, and fit without growing.
        let mut bytes = Vec::with_capacity(256);
        bytes.push(VERSION);
        postcard::to_extend(self, &mut bytes).expect("a vector has room for any entry");
        bytes
    }

    /// Returns `None` for an entry that is damaged or of an unknown version.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (1, entry) => format1::decode(entry),
            (&VERSION, entry) => postcard::from_bytes(entry).ok(),
            _ => None,
        }
    }
}

impl Publication {
    /// Ends a stream without a last event.
    pub fn ending(end: End) -> Self {
        let part = Part {
            end: Some(end),
            ..Part::default()
        };
        Self {
            parts: vec![part],
            ..Self::default()
        }
    }

    pub(super) fn end(&self) -> Option<End> {
        self.parts.last()?.end
    }

    pub(super) fn blocks(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().filter_map(|part| part.block.as_deref())
    }

    /// Equal for a request and its retry.
    pub(super) fn digest(&self) -> Key {
        Key::of(postcard::to_vec(self).expect("a vector has room for any publication"))
    }
}
