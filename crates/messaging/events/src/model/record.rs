//! The journal record of one accepted command. `docs/formats.md` describes its bytes.
//!
//! A record states results rather than the command, so replaying it needs no decision. Each of its
//! changes has a sequence number, and the record has the last of them.
//!
//! Retention adds records that have a [`Marker`] in place of changes.

use serde::{Deserialize, Serialize};
use wire::Seq;

use super::Op;
use super::command::IdempotencyKey;
use super::event::{as_bytes, encode};
use super::horizon::Expiry;

const FORMAT: u8 = 1;
const MARKER_FORMAT: u8 = 2;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record<'a> {
    /// The commit time in Unix milliseconds.
    pub(crate) at_ms: i64,
    /// The key, and a digest of the request that used it.
    pub(crate) idempotency: Option<(IdempotencyKey, u64)>,
    /// Empty only with a marker.
    #[serde(borrow)]
    pub(crate) entries: Vec<Entry<'a>>,
    #[serde(skip)]
    pub(crate) marker: Option<Box<Marker>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Marker {
    /// Advances a horizon. It takes one sequence number.
    Expiry(Expiry),
    Skip(Skip),
}

/// Stands for consecutive records that compaction has dropped, and has the time of the last one.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Skip {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The horizons that allow it are recorded up to here. A node that reads a snapshot meets the
    /// skip first, and until it gets here must assume that any aggregate was affected.
    pub(crate) explained_at: u64,
}

/// One change of one aggregate.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Entry<'a> {
    pub(crate) key: &'a str,
    pub(crate) incarnation: u64,
    pub(crate) change: Change<'a>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Change<'a> {
    Create {
        /// The version of the incarnation's first batch.
        floor: u64,
    },
    Write {
        version: u64,
        /// Empty once compacted.
        #[serde(serialize_with = "as_bytes")]
        events: &'a [u8],
    },
    Trim {
        keep_from: u64,
    },
    Delete {
        recreate: bool,
        continues: bool,
    },
}

impl<'a> Record<'a> {
    pub(crate) fn with_marker(at_ms: i64, marker: Marker) -> Self {
        Self {
            at_ms,
            idempotency: None,
            entries: Vec::new(),
            marker: Some(Box::new(marker)),
        }
    }

    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        match &self.marker {
            None => {
                out.push(FORMAT);
                encode(self, out);
            }
            Some(marker) => {
                out.push(MARKER_FORMAT);
                encode(&(self.at_ms, marker), out);
            }
        }
    }

    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        match bytes.split_first()? {
            (&FORMAT, fields) => postcard::from_bytes(fields).ok(),
            (&MARKER_FORMAT, fields) => {
                let (at_ms, marker) = postcard::from_bytes(fields).ok()?;
                Some(Self::with_marker(at_ms, marker))
            }
            _ => None,
        }
    }

    /// The commit time of an encoded record.
    pub(crate) fn time_of(bytes: &[u8]) -> Option<i64> {
        match bytes.split_first()? {
            (&(FORMAT | MARKER_FORMAT), fields) => postcard::from_bytes(fields).ok(),
            _ => None,
        }
    }

    pub(crate) fn skip(&self) -> Option<Skip> {
        match self.marker.as_deref()? {
            Marker::Skip(skip) => Some(*skip),
            Marker::Expiry(_) => None,
        }
    }

    /// Its sequence number if it follows the change `previous`, or `None` if it cannot follow that.
    pub(crate) fn seq_after(&self, previous: u64) -> Option<u64> {
        let last = match self.marker.as_deref() {
            None => previous + self.entries.len() as u64,
            Some(Marker::Expiry(_)) => previous + 1,
            Some(Marker::Skip(skip)) if skip.first > previous + 1 => return None,
            Some(Marker::Skip(skip)) => skip.last,
        };
        (last > previous).then_some(last)
    }

    /// Its first sequence number, given its `last`.
    pub(crate) fn first(&self, last: Seq) -> u64 {
        let len = self.entries.len().max(1) as u64;
        self.skip()
            .map_or_else(|| last.next().get().saturating_sub(len), |skip| skip.first)
    }

    /// The entries with their sequence numbers, given that of the `last` one.
    pub(crate) fn numbered(&self, last: Seq) -> impl Iterator<Item = (Seq, &Entry<'a>)> {
        (self.first(last)..).map(Seq::new).zip(&self.entries)
    }
}

impl Change<'_> {
    pub(crate) const fn op(self) -> Op {
        match self {
            Self::Create { .. } => Op::Create,
            Self::Write { .. } => Op::Write,
            Self::Trim { .. } => Op::Trim,
            Self::Delete { .. } => Op::Delete,
        }
    }
}
