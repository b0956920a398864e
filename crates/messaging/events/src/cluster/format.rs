//! The records of a shard's stream, and the rules for their order. No I/O.
//!
//! `docs/formats.md` describes the bytes.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use serde::{Deserialize, Serialize};

use crate::model::{Record, as_bytes, encode};

const FORMAT: u8 = 1;

/// Far above the largest part, which is a batch and one more record.
const PART_BYTES_MAX: u64 = 128 << 20;

/// One record of a shard's stream.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Entry<'a> {
    /// Makes `node` the writer.
    Claim { node: u64 },
    /// Commands that were accepted together.
    Group {
        after: Tail,
        #[serde(borrow)]
        commits: Vec<Commit<'a>>,
    },
    /// A migration begins. Nodes that had opened the empty log must stop.
    Import,
}

/// An accepted command.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Commit<'a> {
    pub(super) ticket: Ticket,
    /// As in the journal.
    #[serde(serialize_with = "as_bytes")]
    pub(super) record: &'a [u8],
}

/// Identifies a command within the cluster. Migrated commands have the default.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Ticket {
    pub(super) node: u64,
    pub(super) number: u64,
}

/// The last change of a history. Its commit time distinguishes histories of equal length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tail {
    pub(super) seq: u64,
    pub(super) at_ms: i64,
}

/// The writer of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) node: u64,
    pub(super) term: u64,
}

/// The state of a stream after some of its records.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// The stream sequence of the last of them.
    pub(super) offset: u64,
    pub(super) tail: Tail,
    pub(super) claim: Option<Claim>,
}

/// Consecutive journal records of a snapshot. It follows a group without commits, in one record.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotPart<'a> {
    /// The position that the whole snapshot reaches.
    pub(super) base: Position,
    /// The change before the part.
    pub(super) after: Tail,
    /// Its last change.
    pub(super) tail: Tail,
    #[serde(serialize_with = "as_bytes")]
    deflated: &'a [u8],
}

impl<'a> SnapshotPart<'a> {
    pub(super) fn encode(base: Position, after: Tail, tail: Tail, records: &[Vec<u8>]) -> Vec<u8> {
        let mut plain = Vec::new();
        for record in records {
            encode(&record.len(), &mut plain);
            plain.extend_from_slice(record);
        }
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::new(3));
        let deflated = encoder.write_all(&plain).and_then(|()| encoder.finish());
        pack(&SnapshotPart {
            base,
            after,
            tail,
            deflated: &deflated.expect("a Vec accepts any bytes"),
        })
    }

    /// The part in a stream's `record`, if it has one.
    pub(super) fn of(record: &'a [u8]) -> Option<Self> {
        let entry = record.strip_prefix(&[FORMAT])?;
        let (_, rest) = postcard::take_from_bytes::<Entry<'_>>(entry).ok()?;
        unpack(rest)
    }

    pub(super) fn records(&self) -> Option<Vec<Vec<u8>>> {
        let mut plain = Vec::new();
        let mut decoder = DeflateDecoder::new(self.deflated).take(PART_BYTES_MAX);
        decoder.read_to_end(&mut plain).ok()?;
        let mut records = Vec::new();
        let mut unread = &plain[..];
        while !unread.is_empty() {
            let (record, rest) = postcard::take_from_bytes::<&[u8]>(unread).ok()?;
            records.push(record.to_vec());
            unread = rest;
        }
        Some(records)
    }
}

impl Position {
    /// Moves past `entry`, which is at `offset`. Returns its commits, each with the tail after it.
    pub(super) fn advance<'a>(
        &mut self,
        offset: u64,
        entry: Entry<'a>,
    ) -> Result<Vec<(Commit<'a>, Tail)>, String> {
        let mut numbered = Vec::new();
        match entry {
            Entry::Claim { node } => self.claim = Some(Claim { node, term: offset }),
            Entry::Group { after, .. } if after != self.tail => {
                let seq = self.tail.seq;
                return Err(format!("message {offset} does not continue change {seq}"));
            }
            Entry::Group { commits, .. } => {
                for commit in commits {
                    let record = Record::decode(commit.record).ok_or_else(|| unreadable(offset))?;
                    let seq = record.seq_after(self.tail.seq);
                    self.tail = Tail {
                        seq: seq.ok_or_else(|| unreadable(offset))?,
                        at_ms: record.at_ms,
                    };
                    numbered.push((commit, self.tail));
                }
            }
            Entry::Import => {}
        }
        self.offset = offset;
        Ok(numbered)
    }
}

/// Encodes a stream record or a message between nodes.
pub(super) fn pack(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![FORMAT];
    encode(value, &mut bytes);
    bytes
}

/// Decodes the result of [`pack`], unless it has another format.
pub(super) fn unpack<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
}

pub(super) fn unreadable(offset: u64) -> String {
    format!("message {offset} is invalid, or from a newer release")
}
