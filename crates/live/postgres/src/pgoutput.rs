//! Decodes version 1 of the `pgoutput` protocol into commits. It does no I/O.
//!
//! Postgres sends version 2, which the [`Reassembler`] first turns into version 1.

mod reassembler;

use std::collections::BTreeMap;
use std::sync::Arc;

use database::{Change, Commit, Error, Row, Table, TableId, Value, sql_name};

use crate::reader::{Malformed, Reader};
use crate::text;
pub use reassembler::Reassembler;

/// A Truncate message, which a decoder treats as a change to unknown rows of the relation.
pub(crate) fn truncate_message(oid: u32) -> Vec<u8> {
    [&b"T\0\0\0\x01\0"[..], &oid.to_be_bytes()].concat()
}

/// A captured table that includes the rows of a relation: the relation itself, or an ancestor.
#[derive(Clone, Debug)]
pub struct Target {
    pub(crate) id: TableId,
    table: Arc<Table>,
    type_oids: Vec<u32>,
    /// The table's column for each field of a tuple. A partition can order them differently.
    layout: Vec<usize>,
}

/// What a message means for the caller.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// A transaction is complete.
    Commit(Commit),
    /// Changes to a relation without targets follow. It may be a new partition.
    UnknownRelation,
    /// Changes to a captured relation follow. Postgres describes one again after any DDL on it.
    Described,
}

/// Assembles transactions from messages.
#[derive(Debug)]
pub struct Decoder {
    targets: BTreeMap<u32, Vec<Target>>,
    /// The last Relation message of each relation, which Postgres does not repeat.
    relations: BTreeMap<u32, Vec<u8>>,
    limit: usize,
    open: Option<Transaction>,
    /// True if a row change has failed to decode since the targets were set, or if a decoded commit
    /// has not been delivered.
    pub(crate) has_lost_change: bool,
}

#[derive(Debug, Default)]
struct Transaction {
    commit: Commit,
    bytes: usize,
    /// The rows that it has written in each relation without targets.
    uncaptured: BTreeMap<u32, u64>,
}

impl Transaction {
    fn invalidate(&mut self, table: TableId) {
        if self.commit.invalidated.insert(table) {
            let removed = self.commit.changes.extract_if(.., |it| it.table == table);
            self.bytes -= removed.map(|it| it.bytes()).sum::<usize>();
        }
    }
}

impl Decoder {
    /// Takes the targets by relation OID, and the memory limit for the changes of one commit.
    pub const fn new(targets: BTreeMap<u32, Vec<Target>>, limit: usize) -> Self {
        Self {
            targets,
            relations: BTreeMap::new(),
            limit,
            open: None,
            has_lost_change: false,
        }
    }

    /// Continues with other targets.
    pub(crate) fn retarget(&mut self, targets: BTreeMap<u32, Vec<Target>>) {
        self.targets = targets;
        self.has_lost_change = false;
        for (oid, message) in &self.relations {
            for target in self.targets.get_mut(oid).into_iter().flatten() {
                // An outdated message is replaced before the relation's next change.
                if target.describe(Reader(message)).is_err() {
                    target.layout.clear();
                }
            }
        }
    }

    /// True if `message` repeats the last Relation message of its relation.
    pub(crate) fn is_repeated(&self, message: &[u8]) -> bool {
        let mut body = Reader(message);
        matches!((body.u8(), body.u32()), (Ok(b'R'), Ok(oid))
            if self.relations.get(&oid).is_some_and(|it| it == body.0))
    }

    /// True between Begin and Commit.
    pub const fn is_in_transaction(&self) -> bool {
        self.open.is_some()
    }

    /// The ID of the open transaction.
    pub(crate) fn xid(&self) -> Option<u32> {
        self.open.as_ref().map(|open| open.commit.xid)
    }

    fn name_of(&self, oid: u32) -> Option<String> {
        let mut relation = Reader(self.relations.get(&oid)?);
        Some(sql_name(&relation.string().ok()?, &relation.string().ok()?))
    }

    /// Decodes one message. A change that was truncated for its size invalidates its table.
    pub fn decode(&mut self, message: &[u8], is_truncated: bool) -> Result<Option<Event>, Error> {
        let mut body = Reader(message);
        match body.u8()? {
            b'B' if self.open.is_none() => {
                let _lsn_and_time = body.take(16)?;
                self.open.insert(Transaction::default()).commit.xid = body.u32()?;
            }
            b'C' => {
                let open = self.open.take().ok_or(Malformed)?;
                let mut commit = open.commit;
                let counts = open.uncaptured.into_iter();
                let named = counts.filter_map(|(oid, rows)| Some((self.name_of(oid)?, rows)));
                commit.uncaptured = named.collect();
                let _flags_and_start = body.take(9)?;
                commit.seq = body.u64()?;
                return Ok(Some(Event::Commit(commit)));
            }
            b'R' => {
                let oid = body.u32()?;
                self.relations.insert(oid, body.0.to_vec());
                let Some(targets) = self.targets.get_mut(&oid) else {
                    return Ok(Some(Event::UnknownRelation));
                };
                targets
                    .iter_mut()
                    .try_for_each(|it| it.describe(Reader(body.0)))?;
                return Ok(Some(Event::Described));
            }
            tag @ (b'I' | b'U' | b'D') => {
                let open = self.open.as_mut().ok_or(Malformed)?;
                let oid = body.u32()?;
                if !self.targets.contains_key(&oid) {
                    *open.uncaptured.entry(oid).or_default() += 1;
                }
                for target in self.targets.get(&oid).into_iter().flatten() {
                    if is_truncated || target.table.key.is_empty() {
                        open.invalidate(target.id);
                    } else if target.layout.is_empty() && self.relations.contains_key(&oid) {
                        // The table was altered just before it became a target.
                        self.has_lost_change = true;
                        return Err(Error::SchemaChanged);
                    } else if !open.commit.invalidated.contains(&target.id) {
                        let change = target.change(tag, Reader(body.0))?;
                        open.bytes += change.as_ref().map_or(0, Change::bytes);
                        let is_listed = change.is_some() && open.bytes <= self.limit;
                        open.commit.changes.extend(change);
                        if !is_listed {
                            open.invalidate(target.id);
                        }
                    }
                }
            }
            b'T' => {
                let open = self.open.as_mut().ok_or(Malformed)?;
                let (count, _options) = (body.u32()?, body.u8()?);
                for _ in 0..count {
                    for target in self.targets.get(&body.u32()?).into_iter().flatten() {
                        open.invalidate(target.id);
                    }
                }
            }
            // Origin, Type and Message.
            b'O' | b'Y' | b'M' => {}
            _ => return Err(Malformed.into()),
        }
        Ok(None)
    }
}

impl Target {
    /// Takes the declared type of each column, which Relation messages must agree with.
    pub const fn new(id: TableId, table: Arc<Table>, type_oids: Vec<u32>) -> Self {
        Self {
            id,
            table,
            type_oids,
            layout: Vec::new(),
        }
    }

    /// Applies a Relation message.
    fn describe(&mut self, mut body: Reader<'_>) -> Result<(), Error> {
        let Table { columns, key, .. } = &*self.table;
        if key.is_empty() {
            return Ok(());
        }
        let (_schema, _name, _identity) = (body.string()?, body.string()?, body.u8()?);
        self.layout.clear();
        for _ in 0..body.u16()? {
            let is_identity = body.u8()? & 1 == 1;
            let (name, oid, _modifier) = (body.string()?, body.u32()?, body.u32()?);
            let index = columns
                .iter()
                .position(|it| it.name == name)
                .filter(|&it| self.type_oids.get(it) == Some(&oid))
                .filter(|it| is_identity || !key.contains(it));
            self.layout.push(index.ok_or(Error::SchemaChanged)?);
        }
        if (0..columns.len()).any(|it| columns[it].is_captured && !self.layout.contains(&it)) {
            return Err(Error::SchemaChanged);
        }
        Ok(())
    }

    /// Decodes an Insert, Update or Delete. Returns `None` if it lacks a part of the key.
    fn change(&self, tag: u8, mut body: Reader<'_>) -> Result<Option<Change>, Malformed> {
        let tuple_kind = body.u8()?;
        let (old, mut row) = match (tag, tuple_kind, self.tuple(&mut body)?) {
            (b'I' | b'U', b'N', new) => (None, Some(new)),
            (b'D', b'K' | b'O', old) => (Some(old), None),
            (b'U', b'K' | b'O', old) if body.u8()? == b'N' => {
                (Some(old), Some(self.tuple(&mut body)?))
            }
            _ => return Err(Malformed),
        };
        // An old tuple has NULL outside the replica identity, but a TOAST value is never NULL.
        for (new, old) in row.iter_mut().flatten().zip(old.iter().flatten()) {
            if matches!(new, Value::Unchanged) && !matches!(old, Value::Null) {
                new.clone_from(old);
            }
        }
        let key = &self.table.key;
        let lacks_key = |row: &Row| {
            key.iter()
                .any(|&it| matches!(row[it], Value::Unchanged | Value::Null))
        };
        if old.iter().chain(&row).any(lacks_key) {
            return Ok(None);
        }
        let previous = old.as_ref().or(row.as_ref()).filter(|_| tag != b'I');
        let old_key = previous.map(|row| key.iter().map(|&it| row[it].clone()).collect());
        Ok(Some(Change {
            table: self.id,
            old_key,
            old_row: old.filter(|_| tuple_kind == b'O'),
            row,
        }))
    }

    fn tuple(&self, body: &mut Reader<'_>) -> Result<Row, Malformed> {
        if usize::from(body.u16()?) != self.layout.len() {
            return Err(Malformed);
        }
        let mut row: Row = self
            .table
            .columns
            .iter()
            .map(|_| Value::Unchanged)
            .collect();
        for &index in &self.layout {
            let column = &self.table.columns[index];
            let value = match body.u8()? {
                b'n' => Value::Null,
                b'u' => Value::Unchanged,
                b't' => {
                    let length = body.u32()? as usize;
                    text::decode(column.kind, body.take(length)?)?
                }
                _ => return Err(Malformed),
            };
            // Only some versions and publications send generated columns, so no plan uses them.
            if column.is_captured {
                row[index] = value;
            }
        }
        Ok(row)
    }
}
