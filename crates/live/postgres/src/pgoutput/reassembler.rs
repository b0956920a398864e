//! Holds the transactions that Postgres streams while they run, and returns each at its commit in
//! the messages of protocol version 1. It does no I/O.
//!
//! Postgres streams a transaction in blocks once it outgrows `logical_decoding_work_mem`:
//!
//! ```text
//! from Postgres                                   to the decoder
//! Start 7, Relation a, Insert a, Stop
//! Begin 8, Relation b, Insert b, Commit           the same messages
//! Start 9, Relation a, Insert a, Stop
//! Start 7, Relation b, Insert b (savepoint), Stop
//! Abort 9
//! Commit 7                                        Begin 7, Relation a, Relation b, Truncate b,
//!                                                 Insert a, Commit
//! ```
//!
//! So the code that follows sees only whole transactions, in commit order. Truncate stands for
//! changes to unknown rows, which costs reads but never misses a change. It replaces the changes to
//! a relation:
//!
//! - that a subtransaction has written. Postgres does not report the rollback of one whose changes
//!   it had spilled to disk before it streamed them;
//! - whose description has changed meanwhile;
//! - that takes the most memory, when all open transactions together reach the limit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use database::Error;

use super::truncate_message;
use crate::reader::{Malformed, Reader};

/// The memory that a held change takes beside its message: a list entry and an allocation.
const CHANGE_OVERHEAD_BYTES: usize = 64;

/// Turns version 2 of the `pgoutput` protocol into version 1.
#[derive(Debug, Default)]
pub struct Reassembler {
    /// The body of the last Relation message of each relation, from any transaction. Postgres
    /// omits one only if the relation has not changed since, even if that transaction has aborted.
    relations: BTreeMap<u32, Vec<u8>>,
    open: BTreeMap<u32, Open>,
    /// The transaction whose block is being received.
    block: Option<u32>,
    /// The size of the changes in `open`.
    bytes: usize,
    limit: usize,
    committed: VecDeque<Vec<u8>>,
}

#[derive(Debug, Default)]
struct Open {
    /// The messages of row changes, each with its relation.
    changes: Vec<(u32, Vec<u8>)>,
    /// Each relation that it has described or written, with the size of its part of `changes`.
    bytes: BTreeMap<u32, usize>,
    invalidated: BTreeSet<u32>,
}

impl Reassembler {
    /// Takes the memory limit for the changes of all open transactions together.
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            ..Self::default()
        }
    }

    /// Returns true if `message` belongs to a streamed transaction, and the caller must then
    /// [`pop`](Self::pop) until nothing is left. Any other message is valid in version 1.
    pub fn absorb(&mut self, message: &[u8], is_truncated: bool) -> Result<bool, Error> {
        let mut body = Reader(message);
        match (body.u8()?, self.block) {
            (b'S', None) => self.block = Some(body.u32()?),
            (b'E', Some(_)) => self.block = None,
            // Origin, Type and Message.
            (b'O' | b'Y' | b'M', Some(_)) => {}
            (tag, Some(xid)) => {
                let is_subtransaction = body.u32()? != xid;
                self.add(xid, tag, body, is_subtransaction || is_truncated)?;
            }
            (b'A', None) => {
                let xid = body.u32()?;
                let is_subtransaction = body.u32()? != xid;
                if !is_subtransaction {
                    self.close(xid);
                }
            }
            (b'c', None) => self.commit(body)?,
            (b'R', None) => return Ok(self.describe(body.0).map(|_| false)?),
            (_, None) => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the next message of a streamed transaction that has committed.
    pub fn pop(&mut self) -> Option<Vec<u8>> {
        let message = self.committed.pop_front();
        if message.is_none() {
            self.committed.shrink_to_fit();
        }
        message
    }

    /// Adds a message of a block. `body` follows its transaction ID.
    fn add(
        &mut self,
        xid: u32,
        tag: u8,
        mut body: Reader<'_>,
        must_invalidate: bool,
    ) -> Result<(), Malformed> {
        match tag {
            b'R' => {
                let oid = self.describe(body.0)?;
                let open = self.open.entry(xid).or_default();
                open.bytes.entry(oid).or_default();
            }
            b'I' | b'U' | b'D' => {
                let oid = Reader(body.0).u32()?;
                if must_invalidate {
                    self.invalidate(xid, oid);
                } else {
                    self.hold(xid, oid, tag, body.0);
                }
            }
            b'T' => {
                let count = body.u32()?;
                let _options = body.u8()?;
                for _ in 0..count {
                    self.invalidate(xid, body.u32()?);
                }
            }
            _ => return Err(Malformed),
        }
        Ok(())
    }

    /// Applies the body of a Relation message, and returns the relation.
    fn describe(&mut self, body: &[u8]) -> Result<u32, Malformed> {
        let oid = Reader(body).u32()?;
        let previous = self.relations.insert(oid, body.to_vec());
        if previous.as_deref() != Some(body) {
            for open in self.open.values_mut() {
                if open.bytes.contains_key(&oid) {
                    self.bytes -= open.invalidate(oid);
                }
            }
        }
        Ok(oid)
    }

    fn hold(&mut self, xid: u32, oid: u32, tag: u8, body: &[u8]) {
        let bytes = body.len() + CHANGE_OVERHEAD_BYTES;
        loop {
            let open = self.open.entry(xid).or_default();
            if open.invalidated.contains(&oid) {
                return;
            }
            let held = open.bytes.entry(oid).or_default();
            if self.bytes + bytes <= self.limit {
                *held += bytes;
                self.bytes += bytes;
                open.changes.push((oid, [&[tag], body].concat()));
                return;
            }
            let own = (*held + bytes, xid, oid);
            let (_, xid, oid) = self.parts().fold(own, Ord::max);
            self.invalidate(xid, oid);
        }
    }

    /// The size, transaction and relation of each part of the held changes.
    fn parts(&self) -> impl Iterator<Item = (usize, u32, u32)> {
        self.open.iter().flat_map(|(&xid, open)| {
            let relations = open.bytes.iter();
            relations.map(move |(&oid, &bytes)| (bytes, xid, oid))
        })
    }

    fn invalidate(&mut self, xid: u32, oid: u32) {
        self.bytes -= self.open.entry(xid).or_default().invalidate(oid);
    }

    /// Returns `None` if the transaction has written no published table.
    fn close(&mut self, xid: u32) -> Option<Open> {
        let open = self.open.remove(&xid)?;
        self.bytes -= open.bytes.values().sum::<usize>();
        Some(open)
    }

    fn commit(&mut self, mut body: Reader<'_>) -> Result<(), Malformed> {
        let xid = body.u32()?;
        let commit = [b"C", body.0].concat();
        let _flags = body.u8()?;
        let start = body.take(8)?;
        let _end = body.take(8)?;
        let time = body.take(8)?;
        let Some(open) = self.close(xid) else {
            return Ok(());
        };
        let begin = [b"B", start, time, &xid.to_be_bytes()].concat();
        // Postgres does not repeat these in later transactions.
        let relations = open.bytes.keys().filter_map(|oid| self.relations.get(oid));
        let messages = std::iter::once(begin)
            .chain(relations.map(|body| [b"R", &body[..]].concat()))
            .chain(open.invalidated.into_iter().map(truncate_message))
            .chain(open.changes.into_iter().map(|(_, message)| message))
            .chain([commit]);
        self.committed.extend(messages);
        Ok(())
    }
}

impl Open {
    /// Discards the changes to a relation, and returns their size.
    fn invalidate(&mut self, oid: u32) -> usize {
        if !self.invalidated.insert(oid) {
            return 0;
        }
        let bytes = std::mem::take(self.bytes.entry(oid).or_default());
        if bytes > 0 {
            self.changes.retain(|(relation, _)| *relation != oid);
            self.changes.shrink_to_fit();
        }
        bytes
    }
}
