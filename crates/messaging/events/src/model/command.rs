//! What a writer asks for.

use serde::{Deserialize, Serialize};
use wire::ContentHash;

use super::event::Events;
use super::horizon::Expiry;
use super::key::Key;

/// One atomic change to the log: writes to aggregates of one shard, if every expectation holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// In the order in which they apply. An aggregate may appear more than once.
    pub writes: Vec<Write>,
    /// Identifies retries.
    pub idempotency: Option<IdempotencyKey>,
}

/// What a command does to one aggregate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The aggregate.
    pub key: Key,
    /// The state that it must have.
    pub expect: Expect,
    /// How it changes.
    pub effect: Effect,
}

/// The conditions of a write. In both, 0 means that the aggregate must not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expect {
    /// The version that the aggregate must have.
    pub version: Option<u64>,
    /// The incarnation that it must have.
    pub incarnation: Option<u64>,
}

/// How a write changes its aggregate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// Changes nothing, and only checks the expectation.
    Guard,
    /// Appends a batch.
    Append(Events),
    /// Makes the versions below `keep_from` unreadable.
    Trim {
        /// The new floor.
        keep_from: u64,
    },
    /// Makes all versions unreadable.
    Delete {
        /// Whether a later append may start a new incarnation.
        recreate: bool,
        /// Whether that incarnation continues the version numbers instead of starting at 1.
        continues: bool,
    },
    /// Advances the retention horizon that the aggregate belongs to. Only the log itself does that,
    /// in a command of its own.
    Expire(Box<Expiry>),
}

/// `CLIENT:SEQUENCE`, or an opaque key, within the namespace of one caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    pub(crate) client: [u8; 16],
    pub(crate) sequence: Option<u64>,
}

impl Command {
    /// An append to one aggregate, without an idempotency key.
    pub fn append(key: Key, version: Option<u64>, events: Events) -> Self {
        Write::new(key, version, Effect::append(events)).into()
    }

    /// The writes other than guards. The command's result has one version for each.
    pub fn changes(&self) -> impl Iterator<Item = &Write> {
        (self.writes.iter()).filter(|write| write.effect != Effect::Guard)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.writes.iter().map(|write| write.key.as_str())
    }

    pub(crate) fn has_events(&self) -> bool {
        (self.writes.iter()).any(|write| matches!(write.effect, Effect::Append(_)))
    }

    /// Roughly the memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        let bytes = |write: &Write| {
            let events = match &write.effect {
                Effect::Append(events) => events.0.len(),
                Effect::Guard | Effect::Trim { .. } | Effect::Delete { .. } | Effect::Expire(_) => {
                    0
                }
            };
            size_of::<Write>() + write.key.as_str().len() + events
        };
        self.writes.iter().map(bytes).sum()
    }
}

impl From<Write> for Command {
    fn from(write: Write) -> Self {
        Self {
            writes: vec![write],
            idempotency: None,
        }
    }
}

impl Write {
    /// A write that expects `version`, in any incarnation.
    pub const fn new(key: Key, version: Option<u64>, effect: Effect) -> Self {
        let expect = Expect {
            version,
            incarnation: None,
        };
        Self {
            key,
            expect,
            effect,
        }
    }
}

impl Effect {
    /// An append, or a guard if there are no `events`.
    pub fn append(events: Events) -> Self {
        match events.is_empty() {
            true => Self::Guard,
            false => Self::Append(events),
        }
    }

    /// A delete with the options of the HTTP API, where `continue` implies `recreate`.
    pub fn delete(recreate: Option<bool>, continues: bool) -> Result<Self, &'static str> {
        match (recreate, continues) {
            (Some(false), true) => Err("`continue` contradicts `recreate=false`"),
            _ => Ok(Self::Delete {
                recreate: recreate.unwrap_or(continues),
                continues,
            }),
        }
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
