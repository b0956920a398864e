//! The ID of a recording. It is the capability to subscribe, and holds all that a start needs, so
//! that any node can accept the statements, and pace the page's refetch after a restart.
//!
//! | bytes | contents, big-endian |
//! |--:|---|
//! | 1 | the format, 1 |
//! | 16 | the start position: its history and its sequence number |
//! | 8 | when it was issued, in milliseconds since 1970 |
//! | 1 | a digest of the route, or 0 |
//! | 2 | the usual duration of that route, in milliseconds |
//! | 16 | random |
//! | 4 | a checksum, so that a damaged ID does not wait for its statements |

use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use jiff::Timestamp;
use matcher::StartPosition;
use wire::ContentHash;

const FORMAT: u8 = 1;
const CHECKSUM_LEN: usize = 4;
const LEN: usize = 48;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct RecordingId {
    pub(super) start: StartPosition,
    pub(super) issued_at: Timestamp,
    pub(super) route: u8,
    cost_ms: u16,
    random: u128,
}

impl RecordingId {
    pub(super) fn new(start: StartPosition, now: Timestamp, route: u8, cost: Duration) -> Self {
        let mut random = [0; 16];
        getrandom::fill(&mut random).expect("the system provides random numbers");
        Self {
            start,
            issued_at: now,
            route,
            cost_ms: cost
                .as_micros()
                .div_ceil(1000)
                .try_into()
                .unwrap_or(u16::MAX),
            random: u128::from_be_bytes(random),
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let bytes: [u8; LEN] = URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok()?;
        let (mut fields, stated) = bytes.split_at(LEN - CHECKSUM_LEN);
        if stated != checksum(fields) || fields.get_u8() != FORMAT {
            return None;
        }
        Some(Self {
            start: StartPosition {
                history: fields.get_u64(),
                seq: fields.get_u64(),
            },
            issued_at: Timestamp::from_millisecond(fields.get_i64()).ok()?,
            route: fields.get_u8(),
            cost_ms: fields.get_u16(),
            random: fields.get_u128(),
        })
    }

    /// What a request to its route took when it was issued.
    pub(super) const fn cost(&self) -> Duration {
        Duration::from_millis(self.cost_ms as u64)
    }

    /// Zero if the clock of the node that has issued it is ahead.
    pub(super) fn age(&self) -> Duration {
        let age = Timestamp::now().duration_since(self.issued_at);
        age.try_into().unwrap_or_default()
    }

    /// A number from 0 to 1 that differs among recordings.
    pub(super) fn jitter(&self) -> f64 {
        f64::from(self.random as u16) / f64::from(u16::MAX)
    }
}

pub(super) fn checksum(fields: &[u8]) -> [u8; CHECKSUM_LEN] {
    let hash = ContentHash::of(fields);
    std::array::from_fn(|index| hash.as_bytes()[index])
}

impl fmt::Display for RecordingId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = Vec::with_capacity(LEN);
        bytes.put_u8(FORMAT);
        bytes.put_u64(self.start.history);
        bytes.put_u64(self.start.seq);
        bytes.put_i64(self.issued_at.as_millisecond());
        bytes.put_u8(self.route);
        bytes.put_u16(self.cost_ms);
        bytes.put_u128(self.random);
        bytes.extend(checksum(&bytes));
        f.write_str(&URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl fmt::Debug for RecordingId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RecordingId")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_id_is_read_back_unless_a_character_differs(
            history: u64,
            seq: u64,
            route: u8,
            position in 0..64_usize,
            replacement: char,
        ) {
            let start = StartPosition { history, seq };
            let id = RecordingId::new(start, Timestamp::UNIX_EPOCH, route, Duration::MAX);
            let text = id.to_string();
            prop_assert_eq!(RecordingId::parse(&text), Some(id));

            let mut damaged = text.clone();
            damaged.replace_range(position..=position, &replacement.to_string());
            prop_assert_eq!(RecordingId::parse(&damaged).is_some(), damaged == text);
        }
    }
}
