//! The journal record of one accepted command. `docs/formats.md` describes its bytes.
//!
//! A record states results rather than the command, so replaying it needs no decision. Each of its
//! changes has a sequence number, and the record has the last of them.

use serde::{Deserialize, Serialize};
use wire::Seq;

use super::Op;
use super::command::IdempotencyKey;
use super::event::{as_bytes, encode};

const FORMAT: u8 = 1;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record<'a> {
    /// The commit time in Unix milliseconds.
    pub(crate) at_ms: i64,
    /// The key, and a digest of the request that used it.
    pub(crate) idempotency: Option<(IdempotencyKey, u64)>,
    /// Never empty.
    #[serde(borrow)]
    pub(crate) entries: Vec<Entry<'a>>,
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
    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        encode(self, out);
    }

    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
    }

    /// The commit time of an encoded record.
    pub(crate) fn time_of(bytes: &[u8]) -> Option<i64> {
        postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
    }

    /// The entries with their sequence numbers, given that of the `last` one.
    pub(crate) fn numbered(&self, last: Seq) -> impl Iterator<Item = (Seq, &Entry<'a>)> {
        let first = last.next().get().saturating_sub(self.entries.len() as u64);
        (first..).map(Seq::new).zip(&self.entries)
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
