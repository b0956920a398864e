//! Counts the rows that are written in tables whose changes the commit log does not keep yet.
//!
//! That cannot show a page to be current, since the stream lacks some of those writes. But it can
//! show that someone else has written:
//!
//! ```text
//! position 10   the first request that reads `photos` starts
//! commit 11     writes 3 rows of `photos`    the request reports 3, so its `unsure` is unconfirmed
//! commit 12     writes 1 row of `photos`     with this one, it is an ordinary `unsure`
//! ```

use std::collections::VecDeque;

use database::{Commit, TableId};

/// The window of a request is a second or so, and this suffices for as many commits in it.
const ENTRIES_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct UnloggedWrites {
    entries: VecDeque<Entry>,
    /// The position of the last entry that was dropped.
    trimmed_at: u64,
}

#[derive(Debug)]
struct Entry {
    seq: u64,
    table: WrittenTable,
    rows: u64,
}

#[derive(Debug)]
enum WrittenTable {
    Captured(TableId),
    /// See [`Commit::uncaptured`].
    Named(String),
}

impl UnloggedWrites {
    /// Takes the writes of `commit` to each table, unless that `is_logged`.
    pub(super) fn push(&mut self, commit: &Commit, is_logged: impl Fn(TableId) -> bool) {
        let runs = commit
            .changes
            .chunk_by(|left, right| left.table == right.table);
        let captured = runs
            .map(|run| (run[0].table, run.len() as u64))
            .chain(commit.invalidated.iter().map(|table| (*table, 1)))
            .filter(|(table, _)| !is_logged(*table))
            .map(|(table, rows)| (WrittenTable::Captured(table), rows));
        let named = commit.uncaptured.iter();
        let named = named.map(|(name, rows)| (WrittenTable::Named(name.clone()), *rows));
        for (table, rows) in captured.chain(named) {
            if self.entries.len() >= ENTRIES_MAX
                && let Some(oldest) = self.entries.pop_front()
            {
                self.trimmed_at = oldest.seq;
            }
            let seq = commit.seq;
            self.entries.push_back(Entry { seq, table, rows });
        }
    }

    /// The position and the rows of each write to a table after `seq`, unless some are gone.
    pub(super) fn after(&self, seq: u64, id: TableId, sql_name: &str) -> Option<Vec<(u64, u64)>> {
        let first = self.entries.partition_point(|entry| entry.seq <= seq);
        let own = self
            .entries
            .range(first..)
            .filter(|entry| match &entry.table {
                WrittenTable::Captured(table) => *table == id,
                WrittenTable::Named(name) => name.eq_ignore_ascii_case(sql_name),
            });
        (self.trimmed_at <= seq).then(|| own.map(|entry| (entry.seq, entry.rows)).collect())
    }
}
