//! Events, and the encoding of a batch of them.

use std::convert::Infallible;

use serde::{Deserialize, Serialize, Serializer};

type DecodeError = postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>;

/// The tags and lengths of a typical encoded event.
const FRAMING_BYTES: usize = 8;

/// One event. Every field is stored and returned as given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event<'a> {
    /// The event type.
    pub kind: &'a str,
    /// The payload.
    pub data: Data<'a>,
    /// A JSON value that describes the event.
    pub meta: Option<&'a str>,
    /// When it happened according to the client, in RFC 3339.
    pub time: Option<&'a str>,
}

/// An event's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Data<'a> {
    /// The text of a valid JSON value.
    Json(&'a str),
    /// Arbitrary bytes.
    Binary(#[serde(serialize_with = "as_bytes")] &'a [u8]),
}

/// The encoded events of one batch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Events(pub(crate) Vec<u8>);

impl Events {
    /// Appends `event`.
    pub fn push(&mut self, event: &Event<'_>) {
        let data = match event.data {
            Data::Json(text) => text.len(),
            Data::Binary(bytes) => bytes.len(),
        };
        // The encoder writes field by field, which would grow the buffer several times.
        self.0.reserve(FRAMING_BYTES + event.kind.len() + data);
        encode(event, &mut self.0);
    }

    /// True if there are no events.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Decodes the events in `bytes`.
    pub(crate) fn decode(mut bytes: &[u8]) -> Result<Vec<Event<'_>>, DecodeError> {
        let mut events = Vec::new();
        while !bytes.is_empty() {
            let (event, rest) = postcard::take_from_bytes(bytes)?;
            events.push(event);
            bytes = rest;
        }
        Ok(events)
    }
}

/// Appends `value` in the postcard encoding.
pub(crate) fn encode(value: &impl Serialize, out: &mut Vec<u8>) {
    postcard::to_extend(value, out)
        .expect("stored types have known lengths, and a Vec accepts any");
}

/// Copies the bytes at once. Serde's default visits them one by one.
pub(crate) fn as_bytes<S: Serializer>(bytes: &&[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}
