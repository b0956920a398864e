//! The ID of a recording. It is the capability to subscribe, and holds all that a start needs, so
//! that any node can accept the statements, and pace the page's refetch after a restart.
//!
//! | bytes | contents, big-endian |
//! |--:|---|
//! | 1 | the format, 3 |
//! | 16 | the start position: its history and its sequence number |
//! | 8 | when it was issued, in milliseconds since 1970 |
//! | 1 | the short digest of the route, or 0 |
//! | 2 | the usual duration of that route, in milliseconds |
//! | 1 | format 3: how long the page had been open, in units of 2 s. Otherwise random |
//! | 15 | random |
//! | 8 | from format 2: the position that the replicas had replayed, or 0 |
//! | 1 | from format 2: how many refetches in a row were for an echo or a cached value |
//! | 4 | format 3: the long digest of the route |
//! | 4 | a checksum, so that a damaged ID does not wait for its statements |
//!
//! Only format 3 is issued. Nodes of 0.6.0 issue formats 1 and 2 during a rolling upgrade, so the
//! release after the next can delete those.

use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use database::identity::Digest;
use jiff::Timestamp;
use matcher::StartPosition;
use wire::ContentHash;

const CHECKSUM_LEN: usize = 4;
const FORMAT_1_LEN: usize = 48;
const FORMAT_2_LEN: usize = 57;
const FORMAT_3_LEN: usize = 61;

/// The open time is the first byte of `random`, which nodes of 0.6.0 pass on as it is.
const OPEN_TIME_SHIFT: u32 = 120;
const OPEN_TIME_UNIT_S: u64 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct RecordingId {
    pub(crate) start: StartPosition,
    pub(crate) issued_at: Timestamp,
    pub(crate) route: RouteDigest,
    cost_ms: u16,
    random: u128,
    pub(crate) replayed: Option<u64>,
    pub(crate) idle_repeats: u8,
}

/// What an ID says about its route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RouteDigest {
    /// For pacing, where it bounds the number of routes. Two that collide only share their turns.
    pub(crate) short: u8,
    /// For the mode of a forgotten recording, which must not be that of another route. In a
    /// refetch, it is the route of its [allowance](super::allowance).
    long: Option<u32>,
}

impl RouteDigest {
    /// Matches no route.
    pub(crate) const UNKNOWN: Self = Self {
        short: 0,
        long: Some(0),
    };

    /// Its `short` is never 0.
    pub(crate) fn of(name: &str) -> Self {
        let digest = Digest::new().string(name).finish();
        Self {
            short: (digest % 255) as u8 + 1,
            long: Some((digest >> 32) as u32),
        }
    }

    /// Names the route whose writes a refetch may make, if that is known.
    pub(crate) fn set_long(&mut self, name: Option<&str>) {
        self.long = name.map_or(Self::UNKNOWN, Self::of).long;
    }

    pub(crate) fn has_long(self, name: &str) -> bool {
        self.long == Self::of(name).long
    }

    /// True if it can be the digest of the route `name`.
    pub(crate) fn matches(self, name: &str) -> bool {
        let full = Self::of(name);
        self.short == full.short && (self.long.is_none() || self.long == full.long)
    }
}

impl RecordingId {
    pub(crate) fn new(
        start: StartPosition,
        now: Timestamp,
        route: RouteDigest,
        cost: Duration,
    ) -> Self {
        let mut random = [0; 16];
        getrandom::fill(&mut random[1..]).expect("the system provides random numbers");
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
            replayed: None,
            idle_repeats: 0,
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (mut fields, stated) = bytes.split_last_chunk()?;
        let is_intact = *stated == checksum(fields);
        let format = fields.try_get_u8().ok()?;
        let is_known = matches!(
            (format, bytes.len()),
            (1, FORMAT_1_LEN) | (2, FORMAT_2_LEN) | (3, FORMAT_3_LEN)
        );
        if !is_intact || !is_known {
            return None;
        }
        let mut id = Self {
            start: StartPosition {
                history: fields.get_u64(),
                seq: fields.get_u64(),
            },
            issued_at: Timestamp::from_millisecond(fields.get_i64()).ok()?,
            route: RouteDigest {
                short: fields.get_u8(),
                long: None,
            },
            cost_ms: fields.get_u16(),
            random: fields.get_u128(),
            replayed: fields.try_get_u64().ok().filter(|seq| *seq > 0),
            idle_repeats: fields.try_get_u8().unwrap_or(0),
        };
        id.route.long = fields.try_get_u32().ok();
        (id.format() == format).then_some(id)
    }

    /// An ID keeps the format in which it was read, because nodes identify it by its text.
    const fn format(&self) -> u8 {
        if self.route.long.is_some() {
            3
        } else if self.replayed.is_none() && self.idle_repeats == 0 {
            1
        } else {
            2
        }
    }

    /// Identifies the recording among the nodes of a cluster.
    pub(crate) fn key(&self) -> u64 {
        Digest::new().string(&self.to_string()).finish()
    }

    /// What a request to its route took when it was issued.
    pub(crate) const fn cost(&self) -> Duration {
        Duration::from_millis(self.cost_ms as u64)
    }

    /// Zero if the clock of the node that has issued it is ahead.
    pub(crate) fn age(&self) -> Duration {
        let age = Timestamp::now().duration_since(self.issued_at);
        age.try_into().unwrap_or_default()
    }

    /// How long its page had been open when it was issued, up to 510 s.
    pub(crate) const fn open_time(&self) -> Duration {
        let units = match self.format() {
            3 => (self.random >> OPEN_TIME_SHIFT) as u64,
            _ => 0,
        };
        Duration::from_secs(units * OPEN_TIME_UNIT_S)
    }

    /// Notes that this new ID is for the same page as `replaced`.
    pub(crate) fn continue_page(&mut self, replaced: &Self) {
        let elapsed = self.issued_at.duration_since(replaced.issued_at);
        let open_time = replaced.open_time() + Duration::try_from(elapsed).unwrap_or_default();
        let units = u8::try_from(open_time.as_secs() / OPEN_TIME_UNIT_S).unwrap_or(u8::MAX);
        self.random |= u128::from(units) << OPEN_TIME_SHIFT;
    }

    /// A number from 0 to 1 that differs among recordings.
    pub(crate) fn jitter(&self) -> f64 {
        f64::from(self.random as u16) / f64::from(u16::MAX)
    }
}

pub(crate) fn checksum(fields: &[u8]) -> [u8; CHECKSUM_LEN] {
    let hash = ContentHash::of(fields);
    std::array::from_fn(|index| hash.as_bytes()[index])
}

impl fmt::Display for RecordingId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = Vec::with_capacity(FORMAT_3_LEN);
        bytes.put_u8(self.format());
        bytes.put_u64(self.start.history);
        bytes.put_u64(self.start.seq);
        bytes.put_i64(self.issued_at.as_millisecond());
        bytes.put_u8(self.route.short);
        bytes.put_u16(self.cost_ms);
        bytes.put_u128(self.random);
        if self.format() >= 2 {
            bytes.put_u64(self.replayed.unwrap_or(0));
            bytes.put_u8(self.idle_repeats);
        }
        if let Some(long) = self.route.long {
            bytes.put_u32(long);
        }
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

    /// Release `1955d2f` issued it for a refetch of the route `/notes`.
    #[test]
    fn format_2_is_read_and_written() {
        let text = "AoaOxMhNFc5fABnGKoJFmwEAAAaZIWkMEWoAB5rYIWlh424Wna3XsJA6OqcAAAAAAAAAAAGtOg1L";
        let id = RecordingId {
            start: StartPosition {
                history: 0x868e_c4c8_4d15_ce5f,
                seq: 7_254_760_294_292_225,
            },
            issued_at: Timestamp::from_millisecond(7_254_760_295_441).unwrap(),
            route: RouteDigest {
                long: None,
                ..RouteDigest::of("/notes")
            },
            cost_ms: 7,
            random: 0x9ad8_2169_61e3_6e16_9dad_d7b0_903a_3aa7,
            replayed: None,
            idle_repeats: 1,
        };
        assert_eq!(RecordingId::parse(text), Some(id));
        assert_eq!(id.to_string(), text);
    }

    #[test]
    fn format_3_is_read_and_written() {
        let text =
            "AwAAAAAAAAABAAAAAAAAAAIAAAAAAAAAA2oABAAAAAAAAAAAAAAAAAAAAAUAAAAAAAAABgcNUol8gA5tLw";
        let id = RecordingId {
            start: StartPosition { history: 1, seq: 2 },
            issued_at: Timestamp::from_millisecond(3).unwrap(),
            route: RouteDigest::of("/notes"),
            cost_ms: 4,
            random: 5,
            replayed: Some(6),
            idle_repeats: 7,
        };
        assert_eq!(id.to_string(), text);
        assert_eq!(RecordingId::parse(text), Some(id));
    }

    proptest! {
        #[test]
        fn an_id_is_read_back_unless_a_character_differs(
            history: u64,
            seq: u64,
            short: u8,
            long: Option<u32>,
            replayed in proptest::option::of(1_u64..),
            idle_repeats in 0..3_u8,
            position in 0..64_usize,
            replacement: char,
        ) {
            let start = StartPosition { history, seq };
            let route = RouteDigest { short, long };
            let id = RecordingId::new(start, Timestamp::UNIX_EPOCH, route, Duration::MAX);
            let id = RecordingId { replayed, idle_repeats, ..id };
            let text = id.to_string();
            prop_assert_eq!(RecordingId::parse(&text), Some(id));

            let mut damaged = text.clone();
            damaged.replace_range(position..=position, &replacement.to_string());
            prop_assert_eq!(RecordingId::parse(&damaged).is_some(), damaged == text);
        }
    }
}
