//! The stream of committed changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::catalog::{Catalog, Table, TableId};
use crate::value::{Row, Value};

/// What a stream must cover.
#[derive(Clone, Debug)]
pub struct Capture {
    /// The schema that table IDs and rows refer to.
    pub catalog: Arc<Catalog>,
    /// The tables whose changes are needed. None is a view or has a problem.
    pub tables: BTreeSet<TableId>,
    /// The unqualified names, in ASCII lower case, of all tables, views, functions and types that
    /// the configuration uses, including those that do not exist.
    pub names: BTreeSet<String>,
    /// True if writes need the table of receipts.
    pub needs_receipts: bool,
}

impl Capture {
    /// True if a stream for this capture delivers all that is `needed`.
    pub fn covers(&self, needed: &Self) -> bool {
        self.tables.is_superset(&needed.tables)
            && self.names.is_superset(&needed.names)
            && (self.needs_receipts || !needed.needs_receipts)
    }

    /// True if `current` agrees with the catalog about every name in use.
    pub fn is_current(&self, current: &Catalog) -> bool {
        self.used_tables(&self.catalog) == self.used_tables(current)
    }

    /// True if a plan that needs this capture is valid with `catalog` too.
    pub fn is_unchanged(&self, catalog: &Catalog) -> bool {
        let known = &self.catalog;
        let is_same_table = |id: &usize| known.tables.get(*id) == catalog.tables.get(*id);
        let is_same_definition =
            |name: &String| known.definitions.get(name) == catalog.definitions.get(name);
        self.is_current(catalog)
            && self.tables.iter().all(is_same_table)
            && self.names.iter().all(is_same_definition)
    }

    fn used_tables<'a>(&self, catalog: &'a Catalog) -> Vec<&'a Arc<Table>> {
        let mut tables = Vec::from_iter(catalog.tables.iter().filter(|table| {
            !table.is_placeholder() && self.names.contains(&table.name.to_ascii_lowercase())
        }));
        tables.sort_by_key(|&table| (&table.schema, &table.name));
        tables
    }
}

/// Receives a stream. Calls come one at a time, from any thread, and do no I/O.
pub trait Sink: Send + Sync {
    /// Called first. Every commit after `seq` will follow, and every snapshot from now on includes
    /// the earlier ones.
    ///
    /// `history` identifies the database and its timeline. Within one history, `seq` is positive
    /// and not less than any position of an earlier stream.
    fn start(&self, history: &str, seq: u64);

    /// Delivers the next commit. An empty one only advances the position.
    fn commit(&self, commit: Commit);

    /// From now on, commits can lack the changes to `polled`, and have all changes to other tables.
    /// It can precede [`start`](Self::start). Without a call, nothing is polled.
    fn set_polled(&self, polled: Polled);
}

/// The captured tables whose changes the stream cannot deliver at present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Polled {
    /// These tables, which are usually none.
    Tables(BTreeSet<TableId>),
    /// Every table. Commits are empty, and each snapshot is [`Visibility::UpTo`] one of them. Its
    /// rows can be newer than that position, but not older.
    All,
}

impl Default for Polled {
    fn default() -> Self {
        Self::Tables(BTreeSet::new())
    }
}

impl Polled {
    /// True if a statement that reads `tables` must be polled.
    pub fn includes_any(&self, mut tables: impl Iterator<Item = TableId>) -> bool {
        match self {
            Self::Tables(polled) => !polled.is_empty() && tables.any(|id| polled.contains(&id)),
            Self::All => true,
        }
    }
}

/// One transaction or, in SQLite, the net effect of consecutive transactions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    /// The position after it, which is greater than the previous one.
    pub seq: u64,
    /// The Postgres transaction ID, or 0.
    pub xid: u32,
    /// True if any later snapshot that includes the earlier commits includes it too, also one of
    /// the application. That holds in SQLite, and for a commit that only advances the position.
    /// Postgres and MySQL stream a transaction before it is visible.
    pub is_visible: bool,
    /// Row changes, in order.
    pub changes: Vec<Change>,
    /// Tables with further changes that are not listed, as after TRUNCATE or above
    /// [`Options::transaction_bytes`](crate::Options::transaction_bytes).
    pub invalidated: BTreeSet<TableId>,
    /// For some of those tables, what is known of the unlisted changes, as after a MySQL cascade.
    /// Each such row has matched one pattern before, and matches one after unless it is deleted.
    /// A pattern has [`Value::Unchanged`] for any value. Dropping an entry only costs reads.
    pub patterns: BTreeMap<TableId, Vec<Row>>,
    /// In SQLite, a key for each write after its first, up to a limit. A reader may have seen
    /// values between those writes, which no change shows.
    pub rewritten: Vec<(TableId, Row)>,
    /// How many rows it has written in tables that are not captured, by [`Table::sql_name`]. These
    /// are only the writes that the engine receives anyway, so others can be missing.
    pub uncaptured: BTreeMap<String, u64>,
}

impl Commit {
    /// The [`patterns`](Self::patterns) of an invalidated table. Without any, all rows can differ.
    pub fn patterns_of(&self, table: TableId) -> &[Row] {
        self.patterns.get(&table).map_or(&[], Vec::as_slice)
    }

    /// The approximate memory that its changes and patterns use.
    pub fn bytes(&self) -> usize {
        let patterns = self.patterns.values().flatten();
        let changes = self.changes.iter().map(Change::bytes);
        changes.chain(patterns.map(|row| Value::bytes(row))).sum()
    }
}

/// Removes the row with `old_key`, if there is one, and then adds `row`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The table.
    pub table: TableId,
    /// The previous primary key, even if it is the same. `None` only for a certain insert.
    pub old_key: Option<Row>,
    /// The previous row, in MySQL, or if the Postgres table has `REPLICA IDENTITY FULL`. Columns
    /// that are not captured are [`Value::Unchanged`].
    pub old_row: Option<Row>,
    /// Every column of the table, or `None` for a delete. A key column is never
    /// [`Value::Unchanged`].
    pub row: Option<Row>,
}

impl Change {
    /// The approximate memory that it uses.
    pub fn bytes(&self) -> usize {
        let rows = self.old_key.iter().chain(&self.old_row).chain(&self.row);
        size_of::<Self>() + rows.map(|row| Value::bytes(row)).sum::<usize>()
    }
}

/// The commits that a snapshot includes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// Exactly those up to this position.
    UpTo(u64),
    /// Those up to some position in this range, which MySQL does not reveal. A commit in it is
    /// *uncertain*, and counts as both missing and included.
    Between {
        /// It includes every commit up to here, and so all that the sink had before the read began.
        lower: u64,
        /// It includes none after this. The sink has reached it when the read has begun.
        upper: u64,
    },
    /// Postgres makes transactions visible in an order that can differ from that of its log.
    Transactions {
        /// The first transaction ID that had not completed, without its epoch.
        xmax: u32,
        /// Earlier IDs that were in progress.
        in_progress: Vec<u32>,
    },
}

impl Visibility {
    /// True if the snapshot includes all of the commit at `seq` with the ID `xid`.
    pub fn includes(&self, seq: u64, xid: u32) -> bool {
        match self {
            Self::UpTo(last) | Self::Between { lower: last, .. } => seq <= *last,
            Self::Transactions { xmax, in_progress } => {
                xid.wrapping_sub(*xmax).cast_signed() < 0 && !in_progress.contains(&xid)
            }
        }
    }

    /// False if the snapshot includes nothing of `commit`, which follows the position `before`.
    /// In SQLite, a commit can merge transactions from both sides of the snapshot.
    pub fn may_include(&self, before: u64, commit: &Commit) -> bool {
        match self {
            Self::UpTo(last) | Self::Between { upper: last, .. } => before < *last,
            Self::Transactions { .. } => self.includes(commit.seq, commit.xid),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_ids_wrap_around() {
        for xmax in [4, 1 << 31, u32::MAX] {
            let in_progress = vec![xmax.wrapping_sub(6)];
            let snapshot = Visibility::Transactions { xmax, in_progress };
            let seen =
                [-7, -6, -1, 0, 5].map(|it| snapshot.includes(0, xmax.wrapping_add_signed(it)));
            assert_eq!(seen, [true, false, true, false, false]);
        }
    }
}
