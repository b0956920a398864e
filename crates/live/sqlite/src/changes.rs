//! Turning log entries into row changes.
//!
//! REPLACE deletes conflicting rows without firing delete triggers. A trigger that looked them up
//! would name the unique columns, and DROP COLUMN would then fail on those columns. Instead, the
//! table's rows are counted, and it is invalidated if the log does not explain the count.

use std::collections::BTreeMap;
use std::sync::Arc;

use database::{Capture, Change, Commit, Row, Statement, Table, TableId, Value, sql_name};
use rusqlite::Connection;
use rusqlite::types::ValueRef;

use crate::catalog;
use crate::error::Result;
use crate::statement::{self, decode, integer};

/// How often one key is listed in [`Commit::rewritten`].
const REWRITES_MAX: usize = 16;

/// A captured table.
#[derive(Debug)]
struct Source {
    id: TableId,
    table: Arc<Table>,
    lookup: Arc<str>,
    /// The number of rows, if REPLACE can delete a row whose key is not logged.
    count: Option<i64>,
    pending: Pending,
}

/// The entries of one table since the last commit.
#[derive(Debug, Default)]
struct Pending {
    /// How often each key was written.
    keys: BTreeMap<Row, usize>,
    delta: i64,
    may_have_replaced: bool,
    is_invalidated: bool,
}

#[derive(Debug)]
pub(crate) struct ChangeReader {
    sources: BTreeMap<String, Source>,
    bytes_max: usize,
}

impl ChangeReader {
    /// Starts at the snapshot of the caller's transaction.
    pub(crate) fn new(db: &Connection, capture: &Capture, bytes_max: usize) -> Result<Self> {
        let mut reader = Self {
            sources: BTreeMap::new(),
            bytes_max,
        };
        reader.retarget(db, capture, false)?;
        Ok(reader)
    }

    /// Continues with the tables of `capture`. If the reader `is_behind` the caller's snapshot, its
    /// next commit invalidates the new ones and counts them again.
    pub(crate) fn retarget(
        &mut self,
        db: &Connection,
        capture: &Capture,
        is_behind: bool,
    ) -> Result<()> {
        let mut sources = BTreeMap::new();
        for &id in &capture.tables {
            let table = &capture.catalog.tables[id];
            if self
                .sources
                .get(&table.name)
                .is_some_and(|source| source.id == id)
            {
                continue;
            }
            let is_counted = !catalog::conflict_columns(db, table)?.is_empty();
            let source = Source {
                id,
                table: Arc::clone(table),
                lookup: catalog::lookup_sql(db, table)?.into(),
                count: is_counted.then(|| count(db, table)).transpose()?,
                pending: Pending {
                    may_have_replaced: is_behind,
                    is_invalidated: is_behind,
                    ..Pending::default()
                },
            };
            sources.insert(table.name.clone(), source);
        }
        self.sources
            .retain(|_, source| capture.tables.contains(&source.id));
        self.sources.extend(sources);
        Ok(())
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = TableId> {
        self.sources.values().map(|source| source.id)
    }

    /// Returns the net effect of the entries after `after`, of which the last is `seq`.
    pub(crate) fn read(&mut self, db: &Connection, after: u64, seq: u64) -> Result<Commit> {
        let mut commit = Commit {
            seq,
            is_visible: true,
            uncaptured: self.scan(db, after)?,
            ..Commit::default()
        };
        let mut budget = self.bytes_max;
        for source in self.sources.values_mut() {
            let rewritten = source.pending.keys.iter().flat_map(|(key, count)| {
                let repeats = (1..*count).take(REWRITES_MAX);
                repeats.map(|_| (source.id, key.clone()))
            });
            let rewritten = Vec::from_iter(rewritten);
            if let Some(changes) = source.take_changes(db, &mut budget)? {
                commit.changes.extend(changes);
                commit.rewritten.extend(rewritten);
            } else {
                commit.invalidated.insert(source.id);
            }
        }
        Ok(commit)
    }

    /// Skips to `seq` by invalidating every table.
    pub(crate) fn skip(&mut self, db: &Connection, seq: u64) -> Result<Commit> {
        for source in self.sources.values_mut() {
            source.pending.is_invalidated = true;
            source.pending.may_have_replaced = true;
        }
        self.read(db, seq, seq)
    }

    /// Returns [`Commit::uncaptured`], for the tables that have triggers from an earlier run.
    fn scan(&mut self, db: &Connection, after: u64) -> Result<BTreeMap<String, u64>> {
        let sql = "SELECT k1, k2, k3, k4, k5, k6, k7, k8, source, delta FROM _tidings_changes
            WHERE id > ?1 AND source IS NOT NULL";
        let mut statement = db.prepare_cached(sql)?;
        let mut entries = statement.query([after])?;
        let mut bytes = 0;
        let mut uncaptured = BTreeMap::new();
        while let Some(entry) = entries.next()? {
            let (name, delta): (String, Option<i64>) = (entry.get(8)?, entry.get(9)?);
            let Some(Source { table, pending, .. }) = self.sources.get_mut(&name) else {
                let rows = uncaptured.entry(sql_name("main", &name)).or_default();
                *rows += u64::from(delta.is_some());
                continue;
            };
            pending.delta += delta.unwrap_or(0);
            pending.may_have_replaced |= delta.is_none_or(|delta| delta > 0);
            let key = (0..table.key.len()).map(|at| key_part(entry.get_ref(at).ok()?));
            // An entry without a delta only accompanies that of the same update.
            let writes = usize::from(delta.is_some());
            match key.collect::<Option<Row>>() {
                Some(key) if let Some(count) = pending.keys.get_mut(&key) => *count += writes,
                Some(key) if !key.is_empty() && bytes <= self.bytes_max => {
                    bytes += Value::bytes(&key);
                    pending.keys.insert(key, writes);
                }
                _ => pending.is_invalidated = true,
            }
        }
        Ok(uncaptured)
    }
}

impl Source {
    /// Returns `None` if the changes cannot be listed within `budget` bytes.
    fn take_changes(&mut self, db: &Connection, budget: &mut usize) -> Result<Option<Vec<Change>>> {
        let mut pending = std::mem::take(&mut self.pending);
        if let Some(expected) = &mut self.count {
            *expected += pending.delta;
            if pending.may_have_replaced {
                let actual = count(db, &self.table)?;
                pending.is_invalidated |= actual != *expected;
                *expected = actual;
            }
        }
        if pending.is_invalidated {
            return Ok(None);
        }
        let (mut changes, mut bytes) = (Vec::new(), 0);
        for key in pending.keys.into_keys() {
            let lookup = Statement {
                sql: Arc::clone(&self.lookup),
                params: key.into(),
            };
            let change = Change {
                table: self.id,
                row: statement::run(db, &lookup, usize::MAX)?.pop(),
                old_key: Some(lookup.params.into()),
                old_row: None,
            };
            bytes += change.bytes();
            if bytes > *budget {
                return Ok(None);
            }
            changes.push(change);
        }
        *budget -= bytes;
        Ok(Some(changes))
    }
}

fn count(db: &Connection, table: &Table) -> Result<i64> {
    let sql = format!("SELECT count(*) FROM {}", table.sql_name());
    // SQLite counts the smallest index, which may need a collation of the application.
    integer(db, &sql).or_else(|_| integer(db, &format!("{sql} NOT INDEXED")))
}

/// Returns `None` for a value that cannot identify a row.
fn key_part(value: ValueRef<'_>) -> Option<Value> {
    match value {
        ValueRef::Null => None,
        ValueRef::Text(text) => str::from_utf8(text).ok().map(Value::from),
        other => Some(decode(other)),
    }
}
