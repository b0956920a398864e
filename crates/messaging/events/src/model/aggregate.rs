//! What the index knows about one aggregate.

use serde::{Deserialize, Deserializer, Serialize};
use wire::Seq;

use super::record::{Change, Entry};

/// Versions per chunk. Larger chunks mean fewer index entries, but more bytes rewritten per append.
const CHUNK_LEN: usize = 8;

/// The state of an aggregate. The default is one that never existed.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Aggregate {
    pub(crate) incarnation: u64,
    pub(crate) version: u64,
    /// The lowest readable version.
    pub(crate) floor: u64,
    pub(crate) deleted: Option<Deletion>,
    /// The sequence number of its last change.
    pub(crate) seq: u64,
    /// An estimate of its readable payload bytes.
    bytes: u64,
    /// The chunk of the current version. Earlier chunks are index entries of their own.
    pub(crate) chunk: Chunk,
    /// The floor that the last create or trim set, or 0 in an index that predates this field.
    /// Compacted writes raise only `floor`.
    #[serde(deserialize_with = "zero_if_absent")]
    requested_floor: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Deletion {
    pub(crate) recreate: bool,
    pub(crate) continues: bool,
}

/// The sequence numbers of consecutive versions.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) number: u64,
    seqs: [u64; CHUNK_LEN],
}

/// The side effects of a change.
#[derive(Default)]
pub(super) struct Applied {
    /// A chunk that is complete and must be stored.
    pub(super) completed: Option<Chunk>,
    /// Payload bytes that became unreadable.
    pub(super) garbage_bytes: u64,
}

impl Aggregate {
    pub(crate) const fn is_live(&self) -> bool {
        self.incarnation > 0 && self.deleted.is_none()
    }

    /// True if it has a readable batch. Replaying a compacted journal passes other live states.
    pub(crate) const fn has_batches(&self) -> bool {
        self.is_live() && self.floor <= self.version
    }

    /// 0 if it is missing or deleted.
    pub(super) const fn live_incarnation(&self) -> u64 {
        if self.is_live() { self.incarnation } else { 0 }
    }

    /// 0 if it is missing or deleted.
    pub(super) const fn live_version(&self) -> u64 {
        if self.is_live() { self.version } else { 0 }
    }

    /// True unless the batch was trimmed or deleted.
    pub(crate) const fn is_readable(&self, incarnation: u64, version: u64) -> bool {
        self.is_live() && incarnation == self.incarnation && version >= self.floor
    }

    pub(super) fn apply(&mut self, entry: &Entry<'_>, seq: Seq) -> Applied {
        let mut applied = Applied::default();
        if entry.incarnation != self.incarnation {
            // Unless this is its create, retention has dropped that.
            *self = Self {
                incarnation: entry.incarnation,
                floor: 1,
                ..Self::default()
            };
        }
        match entry.change {
            Change::Create { floor } => {
                *self = Self {
                    incarnation: entry.incarnation,
                    version: floor.saturating_sub(1),
                    floor,
                    requested_floor: floor,
                    chunk: Chunk::containing(floor),
                    ..Self::default()
                };
            }
            Change::Write { version, events } => {
                let chunk = Chunk::containing(version);
                if chunk.number != self.chunk.number {
                    applied.completed = Some(std::mem::replace(&mut self.chunk, chunk));
                }
                self.chunk.seqs[Chunk::slot(version)] = seq.get();
                if version > self.version + 1 {
                    // Retention has dropped the versions in between.
                    self.floor = self.floor.max(version);
                }
                self.version = version;
                self.bytes += events.len() as u64;
                if events.is_empty() {
                    // It was compacted. The trim or delete follows, unless a repair discarded it.
                    if self.requested_floor == 0 {
                        self.requested_floor = self.floor;
                    }
                    self.floor = version + 1;
                }
            }
            Change::Trim { keep_from } => {
                let batches = (self.version + 1).saturating_sub(self.floor).max(1);
                let trimmed = keep_from.saturating_sub(self.floor).min(batches);
                applied.garbage_bytes = self.bytes / batches * trimmed;
                self.floor = self.floor.max(keep_from);
                self.requested_floor = keep_from;
            }
            Change::Delete {
                recreate,
                continues,
            } => {
                applied.garbage_bytes = self.bytes;
                // Nodes must list the same floor, whether or not they read compacted writes.
                if self.requested_floor > 0 {
                    self.floor = self.requested_floor;
                }
                self.deleted = Some(Deletion {
                    recreate,
                    continues,
                });
            }
        }
        self.bytes -= applied.garbage_bytes;
        self.seq = seq.get();
        applied
    }
}

/// For the last field of a value, because postcard has no optional fields.
fn zero_if_absent<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    u64::deserialize(deserializer).or(Ok(0))
}

impl Chunk {
    pub(crate) const fn number_of(version: u64) -> u64 {
        version.saturating_sub(1) / CHUNK_LEN as u64
    }

    /// The sequence number of `version`, which must be in this chunk.
    pub(crate) const fn seq_of(&self, version: u64) -> Seq {
        Seq::new(self.seqs[Self::slot(version)])
    }

    /// The chunk's last version, and its sequence number.
    pub(crate) const fn last(&self) -> (u64, u64) {
        let version = (self.number + 1) * CHUNK_LEN as u64;
        (version, self.seqs[CHUNK_LEN - 1])
    }

    const fn containing(version: u64) -> Self {
        Self {
            number: Self::number_of(version),
            seqs: [0; CHUNK_LEN],
        }
    }

    const fn slot(version: u64) -> usize {
        (version.saturating_sub(1) % CHUNK_LEN as u64) as usize
    }
}
