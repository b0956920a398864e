//! What is stored for a webhook: a line of JSON, and then the body of its last message, if any.

use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use source::Since;
use ulid::Ulid;
use wire::Cursor;

use crate::error::Error;

const FORMAT: u32 = 1;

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
}

/// How far a webhook has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Checkpoint {
    /// It has never run, and starts with the next change.
    New,
    /// The receiver has everything up to the cursor, except perhaps for the message.
    At(Cursor, Option<Message>),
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
}

impl Checkpoint {
    pub(crate) fn since(&self) -> Since {
        match self {
            Self::At(cursor, _) => Since::After(cursor.clone()),
            Self::New | Self::Lost => Since::Head,
        }
    }

    /// A message that is too large to store counts as lost until it has been accepted.
    pub(crate) fn encode(&self, selection: &Value) -> Bytes {
        let (cursor, message) = match self {
            Self::At(_, Some(message)) if message.body.len() > STORED_BODY_BYTES_MAX => {
                (None, None)
            }
            Self::At(cursor, message) => (Some(cursor.to_string()), message.as_ref()),
            Self::New | Self::Lost => (None, None),
        };
        let body = message.map_or(&[][..], |message| &message.body);
        let header = Header {
            format: FORMAT,
            selection: selection.clone(),
            is_new: *self == Self::New,
            cursor,
            message: message.cloned(),
            body_bytes: body.len(),
        };
        let line = serde_json::to_vec(&header).expect("a header is valid JSON");
        [&line[..], b"\n", body].concat().into()
    }

    /// Returns `Lost` if `bytes` are damaged, or were stored for another selection.
    pub(crate) fn decode(bytes: &Bytes, selection: &Value) -> Result<Self, Error> {
        let Some(line_len) = bytes.iter().position(|byte| *byte == b'\n') else {
            return Ok(Self::Lost);
        };
        let line = &bytes[..line_len];
        let body = bytes.slice(line_len + 1..);
        if let Ok(Version { format }) = serde_json::from_slice(line)
            && format > FORMAT
        {
            return Err(Error::NewerFormat(format));
        }
        let Ok(header) = serde_json::from_slice::<Header>(line) else {
            return Ok(Self::Lost);
        };
        let is_usable = header.selection == *selection && header.body_bytes == body.len();
        let message = header.message.map(|message| Message { body, ..message });
        Ok(match header.cursor.and_then(|text| text.parse().ok()) {
            Some(cursor) if is_usable => Self::At(cursor, message),
            None if header.is_new => Self::New,
            _ => Self::Lost,
        })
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

    fn with_items(lines: &str) -> Checkpoint {
        let items = Vec::from_iter(lines.lines().map(str::to_owned));
        let mut message = Message::new("rooms", &items, "2027-01-02T10:00:00Z".parse().unwrap());
        message.id = "msg_1".to_owned();
        Checkpoint::At("c04e1b9a77d2:9".parse().unwrap(), Some(message))
    }

    #[test]
    fn format_1_is_read_and_written() {
        let checkpoint = with_items("{\"event\":\"a\"}\n{\"event\":\"b\"}\n");
        assert_eq!(decode(FIXTURE).unwrap(), checkpoint);
        assert_eq!(checkpoint.encode(&selection()), FIXTURE);
        for empty in [Checkpoint::New, Checkpoint::Lost] {
            assert_eq!(decode(&empty.encode(&selection())).unwrap(), empty);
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
        let stored = with_items(&"1".repeat(STORED_BODY_BYTES_MAX)).encode(&selection());
        assert_eq!(decode(&stored).unwrap(), Checkpoint::Lost);
    }

    #[test]
    fn a_later_format_is_refused() {
        let decoded = decode(b"{\"format\":2}\n");
        assert!(matches!(decoded, Err(Error::NewerFormat(2))));
    }
}
