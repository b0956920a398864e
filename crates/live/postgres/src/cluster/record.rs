//! The records of the cluster's log, and their assembly from `pgoutput` messages. It does no I/O.
//!
//! A record holds every transaction in a range of positions, in version 1 of the protocol. It does
//! not depend on earlier records, or on the schema and configuration of the server that wrote it.

use std::collections::{BTreeMap, BTreeSet};

use database::Error;
use serde::{Deserialize, Serialize};

use crate::pgoutput::{Reassembler, truncate_message};
use crate::reader::{Malformed, Reader};

/// Its origin identifies the database, its timeline and the start of its server.
pub type Record = row_log::Record<Transaction>;

/// One committed transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// Its ID.
    pub xid: u32,
    /// The position after it.
    pub seq: u64,
    /// From Begin to Commit, with a Relation message before the first change to each relation.
    /// It stands twice if Postgres sent it in this transaction, as it does after DDL.
    pub messages: Vec<Vec<u8>>,
}

impl row_log::Transaction for Transaction {
    const FORMAT: u8 = 1;
}

/// Collects the messages of a replication connection into consecutive records.
#[derive(Debug)]
pub struct Assembler {
    record: Record,
    reassembler: Reassembler,
    /// The last Relation message of each relation, which Postgres does not repeat.
    relations: BTreeMap<u32, Vec<u8>>,
    limit: usize,
    open: Option<Open>,
}

#[derive(Debug, Default)]
struct Open {
    xid: u32,
    /// Each message, with its relation if it is a row change.
    messages: Vec<(Option<u32>, Vec<u8>)>,
    bytes: usize,
    described: BTreeSet<u32>,
    /// The relations whose row changes were replaced by a Truncate message.
    invalidated: BTreeSet<u32>,
}

impl Assembler {
    /// Starts after the position `from`. `limit` bounds the row changes of one transaction.
    pub fn new(origin: String, from: u64, limit: usize) -> Self {
        Self {
            record: Record::at(origin, from),
            reassembler: Reassembler::new(limit),
            relations: BTreeMap::new(),
            limit,
            open: None,
        }
    }

    /// Adds a message. A change that was truncated for its size invalidates its relation.
    pub fn push(&mut self, message: &[u8], is_truncated: bool) -> Result<(), Error> {
        if !self.reassembler.absorb(message, is_truncated)? {
            return self.add(message, is_truncated);
        }
        while let Some(message) = self.reassembler.pop() {
            self.add(&message, false)?;
        }
        Ok(())
    }

    /// Adds a message of protocol version 1.
    fn add(&mut self, message: &[u8], is_truncated: bool) -> Result<(), Error> {
        let mut body = Reader(message);
        match (body.u8()?, &mut self.open) {
            (b'B', None) => {
                let _lsn_and_time = body.take(16)?;
                self.open = Some(Open {
                    xid: body.u32()?,
                    messages: vec![(None, message.to_vec())],
                    ..Open::default()
                });
            }
            (b'R', Some(open)) => {
                let oid = body.u32()?;
                self.relations.insert(oid, message.to_vec());
                open.described.insert(oid);
                open.messages
                    .extend(std::iter::repeat_n((None, message.to_vec()), 2));
            }
            (b'I' | b'U' | b'D', Some(open)) => {
                let oid = body.u32()?;
                if open.described.insert(oid) {
                    let relation = self.relations.get(&oid).ok_or(Malformed)?;
                    open.messages.push((None, relation.clone()));
                }
                if is_truncated || open.bytes + message.len() > self.limit {
                    open.invalidate(oid);
                } else if !open.invalidated.contains(&oid) {
                    open.bytes += message.len();
                    open.messages.push((Some(oid), message.to_vec()));
                }
            }
            (b'T', Some(open)) => open.messages.push((None, message.to_vec())),
            (b'C', Some(_)) => {
                let _flags_and_start = body.take(9)?;
                self.commit(body.u64()?, message)?;
            }
            // Origin, Type and Message.
            (b'O' | b'Y' | b'M', _) => {}
            _ => return Err(Malformed.into()),
        }
        Ok(())
    }

    /// Notes that Postgres has sent every commit up to `seq`.
    pub fn advance(&mut self, seq: u64) {
        if self.open.is_none() {
            self.record.to = self.record.to.max(seq);
        }
    }

    /// Returns everything that was committed since the last call.
    pub fn take(&mut self) -> Record {
        self.record.take()
    }

    /// True if the next record would advance the position.
    pub const fn has_progress(&self) -> bool {
        self.record.has_progress()
    }

    fn commit(&mut self, seq: u64, message: &[u8]) -> Result<(), Malformed> {
        let open = self.open.take().filter(|_| seq > self.record.to);
        let Open { xid, messages, .. } = open.ok_or(Malformed)?;
        let messages = messages.into_iter().map(|it| it.1);
        let messages = Vec::from_iter(messages.chain([message.to_vec()]));
        self.record.to = seq;
        let transaction = Transaction { xid, seq, messages };
        self.record.transactions.push(transaction);
        Ok(())
    }
}

impl Open {
    fn invalidate(&mut self, oid: u32) {
        if self.invalidated.insert(oid) {
            let removed = self.messages.extract_if(.., |it| it.0 == Some(oid));
            self.bytes -= removed.map(|it| it.1.len()).sum::<usize>();
            self.messages.push((None, truncate_message(oid)));
        }
    }
}
