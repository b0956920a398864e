//! The recent commits to the tables that recordings read, and how far commits are visible.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use database::identity::Digest;
use database::{Change, Commit, Polled, Row, TableId, Value};
use serde::{Deserialize, Serialize};
use sql::Reach;

use super::unlogged::UnloggedWrites;
use crate::limits::lowered_in_tests;

/// A page subscribes within a minute of its request, or finds its recording gone.
pub(super) const AGE_MAX: Duration = Duration::from_secs(90);

/// The memory for all tables together.
const BYTES_MAX: usize = lowered_in_tests(32 << 20, 4 << 10);

/// A window is judged under the matcher's lock, at about 0.2 µs for each entry.
const WINDOW_LEN_MAX: usize = 5_000;

/// A position whose commits every later read of the application includes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StartPosition {
    /// Positions can be compared only within one history. It is 0 while no stream runs.
    pub history: u64,
    /// The position.
    pub seq: u64,
}

#[derive(Debug, Default)]
pub(crate) struct CommitLog {
    /// Every commit up to it is visible to new snapshots. Postgres streams a commit before that.
    pub(crate) visible: StartPosition,
    tables: BTreeMap<TableId, TableLog>,
    bytes: usize,
    unlogged: UnloggedWrites,
}

#[derive(Debug, Default)]
pub(super) struct TableLog {
    /// The stream has delivered every commit to the table after this position.
    pub(super) covered_since: u64,
    /// The position of the last [`Write::Rewrite`].
    pub(super) rewritten_at: u64,
    /// The position of the last entry that was dropped.
    trimmed_at: u64,
    entries: VecDeque<Entry>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) seq: u64,
    pub(super) write: Write,
    received: Instant,
}

#[derive(Debug)]
pub(super) enum Write {
    Change(Change),
    /// See [`Commit::rewritten`].
    Rewrite(Row),
    /// See [`Commit::patterns_of`].
    Invalidation(Vec<Row>),
}

impl Write {
    fn bytes(&self) -> usize {
        size_of::<Entry>()
            + match self {
                Self::Change(change) => change.bytes(),
                Self::Rewrite(key) => Value::bytes(key),
                Self::Invalidation(rows) => rows.iter().map(|row| Value::bytes(row)).sum(),
            }
    }
}

impl CommitLog {
    /// Forgets all commits, because a stream has ended.
    pub(crate) fn clear(&mut self) {
        self.visible.history = 0;
        self.tables.clear();
        self.bytes = 0;
        self.unlogged = UnloggedWrites::default();
    }

    /// Names the history of a new stream on `database`. The nodes of a cluster share theirs. A
    /// single server takes a new one, since a change of SQLite's schema does not move the position.
    pub(crate) fn begin(&mut self, database: &str, is_clustered: bool) {
        let random = || getrandom::u64().expect("the system provides random numbers");
        let nonce = if is_clustered { 0 } else { random() };
        self.visible.history = Digest::new().string(database).integer(nonce).finish() | 1;
    }

    /// Starts to keep the commits to `table` after `head`.
    pub(crate) fn cover(&mut self, table: TableId, head: u64) {
        self.tables.entry(table).or_insert_with(|| TableLog {
            covered_since: head,
            ..TableLog::default()
        });
    }

    /// Forgets the commits to `tables`, which may be incomplete.
    pub(crate) fn uncover(&mut self, tables: &Polled) {
        let is_listed =
            |table: &TableId, _: &mut TableLog| tables.includes_any([*table].into_iter());
        for (_, log) in self.tables.extract_if(.., is_listed) {
            self.bytes -= log.bytes;
        }
    }

    pub(super) fn table(&self, table: TableId) -> Option<&TableLog> {
        self.tables.get(&table)
    }

    /// True if it has every commit to `table` after `seq`, or has had them.
    pub(super) fn covers(&self, table: TableId, seq: u64) -> bool {
        self.table(table)
            .is_some_and(|log| log.covered_since <= seq)
    }

    /// The position and the rows of each write to a table that was seen after `seq`, unless some
    /// are gone.
    pub(super) fn writes_after(&self, seq: u64, reach: &Reach) -> Option<Vec<(u64, u64)>> {
        let mut writes = Vec::new();
        if !self.covers(reach.id, seq) {
            writes = self
                .unlogged
                .after(seq, reach.id, &reach.table.sql_name())?;
        }
        if let Some(log) = self.table(reach.id) {
            writes.extend(log.after(seq)?.map(|entry| (entry.seq, 1)));
        }
        Some(writes)
    }

    /// The position of the first kept commit that was received at `time` or later.
    pub(crate) fn first_since(&self, time: Instant) -> Option<u64> {
        let positions = self.tables.values().filter_map(|log| {
            let first = log.entries.partition_point(|entry| entry.received < time);
            Some(log.entries.get(first)?.seq)
        });
        positions.min()
    }

    /// Takes the commit that follows the position `before`.
    pub(crate) fn push(&mut self, before: u64, commit: &Commit, received: Instant) {
        if commit.is_visible && self.visible.seq == before {
            self.visible.seq = commit.seq;
        }
        self.unlogged
            .push(commit, |table| self.tables.contains_key(&table));
        if self.tables.is_empty() {
            return;
        }
        let mut add = |table: TableId, write: &dyn Fn() -> Write| {
            if let Some(log) = self.tables.get_mut(&table) {
                self.bytes += log.push(Entry {
                    seq: commit.seq,
                    write: write(),
                    received,
                });
            }
        };
        for table in &commit.invalidated {
            let patterns = commit.patterns_of(*table);
            add(*table, &|| Write::Invalidation(patterns.to_vec()));
        }
        for change in &commit.changes {
            add(change.table, &|| Write::Change(change.clone()));
        }
        for (table, key) in &commit.rewritten {
            add(*table, &|| Write::Rewrite(key.clone()));
        }
        // A busy table must not push out the few commits of the others.
        while self.bytes > BYTES_MAX
            && let Some(largest) = self.tables.values_mut().max_by_key(|log| log.bytes)
        {
            self.bytes -= largest.pop();
        }
    }

    /// Drops the commits that no window can still include.
    pub(crate) fn sweep(&mut self, now: Instant) {
        let is_old = |entry: &Entry| now - entry.received > AGE_MAX;
        for log in self.tables.values_mut() {
            while log.entries.front().is_some_and(is_old) {
                self.bytes -= log.pop();
            }
        }
    }
}

impl TableLog {
    /// The entries after `seq`, unless some are gone or they are too many.
    pub(super) fn after(&self, seq: u64) -> Option<impl Iterator<Item = &Entry>> {
        let first = self.entries.partition_point(|entry| entry.seq <= seq);
        let is_usable = self.trimmed_at <= seq && self.entries.len() - first <= WINDOW_LEN_MAX;
        is_usable.then(|| self.entries.range(first..))
    }

    /// Returns the entry's size.
    fn push(&mut self, entry: Entry) -> usize {
        if matches!(entry.write, Write::Rewrite(_)) {
            self.rewritten_at = entry.seq;
        }
        let bytes = entry.write.bytes();
        self.bytes += bytes;
        self.entries.push_back(entry);
        bytes
    }

    /// Drops the oldest entry, and returns its size.
    fn pop(&mut self) -> usize {
        let Some(entry) = self.entries.pop_front() else {
            return 0;
        };
        self.trimmed_at = entry.seq;
        let bytes = entry.write.bytes();
        self.bytes -= bytes;
        bytes
    }
}
