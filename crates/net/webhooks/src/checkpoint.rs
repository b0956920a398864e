//! What is stored for a webhook: a line of JSON, and then the bodies of its last messages.

use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use source::Since;
use ulid::Ulid;
use wire::Cursor;

use crate::error::Error;

const FORMAT: u32 = 2;

/// A quarter of the default `max_payload` of NATS. Only a very large row exceeds it.
const STORED_BODY_BYTES_MAX: usize = 256 << 10;

/// The content of a request, which is the same in every attempt.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Message {
    pub(crate) id: String,
    pub(crate) created_ms: i64,
    pub(crate) item_count: u64,
    #[serde(skip)]
    pub(crate) body: Bytes,
}

impl Message {
    pub(crate) fn new(webhook: &str, items: &[String], now: Timestamp) -> Self {
        let body = format!(
            r#"{{"type":{},"timestamp":"{now:.3}","data":[{}]}}"#,
            json!(webhook),
            items.join(",")
        );
        Self {
            id: format!("msg_{}", Ulid::generate()),
            created_ms: now.as_millisecond(),
            item_count: items.len() as u64,
            body: body.into(),
        }
    }

    /// The JSON of each item, or none if the stored body is damaged.
    pub(crate) fn items(&self) -> Vec<String> {
        #[derive(Deserialize)]
        struct Body<'a> {
            #[serde(borrow)]
            data: Vec<&'a RawValue>,
        }
        let body = serde_json::from_slice::<Body<'_>>(&self.body);
        let items = body.into_iter().flat_map(|body| body.data);
        items.map(|item| item.get().to_owned()).collect()
    }

    /// A message that takes the place of this one. It has another body, and so another ID.
    pub(crate) fn with_items(&self, webhook: &str, items: &[String]) -> Self {
        let created = Timestamp::from_millisecond(self.created_ms).unwrap_or_default();
        Self::new(webhook, items, created)
    }
}

/// How far a webhook has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Checkpoint {
    /// It has never run, and starts with the next change.
    New,
    /// The receiver has everything up to the cursor, except perhaps for the messages. There are
    /// several if one was divided.
    At(Cursor, Vec<Message>),
    /// It has run, but its position is unknown. It starts with a gap.
    Lost,
}

#[derive(Deserialize)]
struct Version {
    format: u32,
}

#[derive(Deserialize, Serialize)]
struct Header {
    format: u32,
    /// The scope and claims that the cursor belongs to.
    selection: Value,
    is_new: bool,
    cursor: Option<String>,
    message: Option<Message>,
    body_bytes: usize,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    later: Vec<LaterMessage>,
}

#[derive(Deserialize, Serialize)]
struct LaterMessage {
    message: Message,
    body_bytes: usize,
}

impl Checkpoint {
    pub(crate) fn since(&self) -> Since {
        match self {
            Self::At(cursor, _) => Since::After(cursor.clone()),
            Self::New | Self::Lost => Since::Head,
        }
    }

    pub(crate) fn has_other_epoch_than(&self, other: &Cursor) -> bool {
        matches!(self, Self::At(cursor, _) if cursor.epoch != other.epoch)
    }

    /// Messages that are too large to store count as lost until they have been accepted.
    pub(crate) fn encode(&self, selection: &Value, bytes_max: usize) -> Bytes {
        let (cursor, messages) = match self {
            Self::At(cursor, messages) => (Some(cursor.to_string()), &messages[..]),
            Self::New | Self::Lost => (None, &[][..]),
        };
        let later = messages.iter().skip(1).map(|message| LaterMessage {
            message: message.clone(),
            body_bytes: message.body.len(),
        });
        let header = Header {
            format: FORMAT,
            selection: selection.clone(),
            is_new: *self == Self::New,
            cursor,
            message: messages.first().cloned(),
            body_bytes: messages.first().map_or(0, |message| message.body.len()),
            later: later.collect(),
        };
        let mut bytes = serde_json::to_vec(&header).expect("a header is valid JSON");
        bytes.push(b'\n');
        let body_bytes: usize = messages.iter().map(|message| message.body.len()).sum();
        let fits = body_bytes <= STORED_BODY_BYTES_MAX && bytes.len() + body_bytes <= bytes_max;
        if !fits && !messages.is_empty() {
            return Self::Lost.encode(selection, bytes_max);
        }
        for message in messages {
            bytes.extend_from_slice(&message.body);
        }
        bytes.into()
    }

    /// Returns `Lost` if `bytes` are damaged, or were stored for another selection.
    pub(crate) fn decode(bytes: &Bytes, selection: &Value) -> Result<Self, Error> {
        let Some(line_len) = bytes.iter().position(|byte| *byte == b'\n') else {
            return Ok(Self::Lost);
        };
        let line = &bytes[..line_len];
        if let Ok(Version { format }) = serde_json::from_slice(line)
            && format > FORMAT
        {
            return Err(Error::NewerFormat(format));
        }
        let Ok(header) = serde_json::from_slice::<Header>(line) else {
            return Ok(Self::Lost);
        };
        let messages = header.messages(bytes.slice(line_len + 1..));
        let cursor = header.cursor.and_then(|text| text.parse().ok());
        Ok(match (cursor, messages) {
            (Some(cursor), Some(messages)) if header.selection == *selection => {
                Self::At(cursor, messages)
            }
            (None, _) if header.is_new => Self::New,
            _ => Self::Lost,
        })
    }
}

impl Header {
    /// Returns `None` unless `bodies` has exactly the stated lengths.
    fn messages(&self, mut bodies: Bytes) -> Option<Vec<Message>> {
        let first = self.message.iter().map(|first| (first, self.body_bytes));
        let later = self.later.iter();
        let mut messages = Vec::new();
        for (message, len) in first.chain(later.map(|later| (&later.message, later.body_bytes))) {
            messages.push(Message {
                body: (len <= bodies.len()).then(|| bodies.split_to(len))?,
                ..message.clone()
            });
        }
        bodies.is_empty().then_some(messages)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXTURE: &[u8] = include_bytes!("../testdata/format-1");

    fn selection() -> Value {
        json!({ "claims": {}, "scope": "channel:room?id=1" })
    }

    fn decode(bytes: &[u8]) -> Result<Checkpoint, Error> {
        Checkpoint::decode(&Bytes::copy_from_slice(bytes), &selection())
    }

    fn message(id: &str, lines: &str) -> Message {
        let items = Vec::from_iter(lines.lines().map(str::to_owned));
        let mut message = Message::new("rooms", &items, "2027-01-02T10:00:00Z".parse().unwrap());
        message.id = id.to_owned();
        message
    }

    fn with_items(lines: &str) -> Checkpoint {
        let messages = vec![message("msg_1", lines)];
        Checkpoint::At("c04e1b9a77d2:9".parse().unwrap(), messages)
    }

    #[test]
    fn format_1_is_read_and_a_checkpoint_is_read_back() {
        let checkpoint = with_items("{\"event\":\"a\"}\n{\"event\":\"b\"}\n");
        assert_eq!(decode(FIXTURE).unwrap(), checkpoint);
        for checkpoint in [checkpoint, Checkpoint::New, Checkpoint::Lost] {
            let stored = checkpoint.encode(&selection(), usize::MAX);
            assert_eq!(decode(&stored).unwrap(), checkpoint);
        }
    }

    #[test]
    fn format_2_has_the_parts_of_a_divided_request() {
        let fixture = include_bytes!("../testdata/format-2");
        let parts = vec![message("msg_2", "1\n2"), message("msg_3", "3")];
        let checkpoint = Checkpoint::At("c04e1b9a77d2:9".parse().unwrap(), parts);
        assert_eq!(decode(fixture).unwrap(), checkpoint);
        assert_eq!(checkpoint.encode(&selection(), fixture.len()), fixture[..]);
        let too_large = checkpoint.encode(&selection(), fixture.len() - 1);
        assert_eq!(decode(&too_large).unwrap(), Checkpoint::Lost);
        for len in 0..fixture.len() {
            assert_eq!(decode(&fixture[..len]).unwrap(), Checkpoint::Lost);
        }
    }

    #[test]
    fn a_damaged_checkpoint_is_never_taken_for_a_new_one() {
        for index in 0..FIXTURE.len() {
            assert_eq!(decode(&FIXTURE[..index]).unwrap(), Checkpoint::Lost);
            for bit in 0..8 {
                let mut flipped = FIXTURE.to_vec();
                flipped[index] ^= 1 << bit;
                assert!(!matches!(decode(&flipped), Ok(Checkpoint::New)));
            }
        }
    }

    #[test]
    fn the_cursor_does_not_pass_a_message_that_is_too_large_to_store() {
        let stored =
            with_items(&"1".repeat(STORED_BODY_BYTES_MAX)).encode(&selection(), usize::MAX);
        assert_eq!(decode(&stored).unwrap(), Checkpoint::Lost);
    }

    #[test]
    fn a_later_format_is_refused() {
        let decoded = decode(b"{\"format\":3}\n");
        assert!(matches!(decoded, Err(Error::NewerFormat(3))));
    }
}
