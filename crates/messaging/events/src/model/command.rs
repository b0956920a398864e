//! What a writer asks for.

use serde::{Deserialize, Serialize};
use wire::ContentHash;

use super::event::Events;
use super::key::Key;

/// One atomic change to the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Appends batches to aggregates of one shard, if every expectation holds.
    Append {
        /// In the order in which they apply. An aggregate may appear more than once.
        appends: Vec<Append>,
        /// Identifies retries.
        idempotency: Option<IdempotencyKey>,
    },
    /// Makes the versions below `keep_from` unreadable.
    Trim {
        /// The aggregate.
        key: Key,
        /// The version that it must have.
        expect: Option<u64>,
        /// The new floor.
        keep_from: u64,
    },
    /// Makes all versions unreadable.
    Delete {
        /// The aggregate.
        key: Key,
        /// The version that it must have.
        expect: Option<u64>,
        /// Whether a later append may start a new incarnation.
        recreate: bool,
        /// Whether that incarnation continues the version numbers instead of starting at 1.
        continues: bool,
    },
}

/// A batch for one aggregate, or a guard if it has no events.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Append {
    /// The aggregate.
    pub key: Key,
    /// The version that it must have. 0 means that it must not exist.
    pub expect: Option<u64>,
    /// The batch.
    pub events: Events,
}

/// `CLIENT:SEQUENCE`, or an opaque key, within the namespace of one caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    pub(crate) client: [u8; 16],
    pub(crate) sequence: Option<u64>,
}

impl Command {
    /// An append to one aggregate, without an idempotency key.
    pub fn append(key: Key, expect: Option<u64>, events: Events) -> Self {
        Self::Append {
            appends: vec![Append {
                key,
                expect,
                events,
            }],
            idempotency: None,
        }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        let (appends, single) = match self {
            Self::Append { appends, .. } => (&appends[..], None),
            Self::Trim { key, .. } | Self::Delete { key, .. } => (&[][..], Some(key)),
        };
        appends
            .iter()
            .map(|it| &it.key)
            .chain(single)
            .map(Key::as_str)
    }

    /// Roughly the memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        let events = match self {
            Self::Append { appends, .. } => appends.iter().map(|it| it.events.0.len()).sum(),
            Self::Trim { .. } | Self::Delete { .. } => 0,
        };
        events
            + self
                .keys()
                .map(|key| key.len() + size_of::<Self>())
                .sum::<usize>()
    }
}

impl IdempotencyKey {
    /// Reads the `key` that the caller `owner` sent. A key in double quotes ends in no number, so
    /// it is always opaque.
    pub fn new(owner: &str, key: &str) -> Self {
        let numbered = key.rsplit_once(':').and_then(|(client, digits)| {
            let sequence: u64 = digits.parse().ok()?;
            (sequence.to_string() == digits).then_some((client, Some(sequence)))
        });
        let (client, sequence) = numbered.unwrap_or((key, None));
        let digest = ContentHash::of(format!("{owner}\n{client}").as_bytes());
        Self {
            client: std::array::from_fn(|at| digest.as_bytes()[at]),
            sequence,
        }
    }
}
