//! The change log and positions in it.
//!
//! | column | meaning |
//! |---|---|
//! | `id` | the position |
//! | `stamp` | a random number, which reveals a position that was reused after a restore |
//! | `source` | the table, or NULL for the marker that follows new triggers |
//! | `delta` | the change in its row count, or NULL if a unique column was assigned |
//! | `k1` to `k8` | the key, in columns without affinity so that values are stored exactly |
//!
//! No column has a constraint, because a statement's conflict clause overrides those in triggers.

use std::time::UNIX_EPOCH;

use rusqlite::Connection;

use crate::error::Result;
use crate::statement::{has_table, integer, select};

/// Tables with a wider primary key are treated as having none.
pub(crate) const KEY_COLUMNS_MAX: usize = 8;
const ENTRIES_KEPT: u64 = 65_536;
const PRUNE_INTERVAL: u64 = 256;

/// Creates the log. A trigger prunes it, so it stays bounded while no server is running.
pub(crate) fn create(db: &Connection) -> Result<()> {
    Ok(db.execute_batch(&format!(
        "CREATE TABLE IF NOT EXISTS _tidings_changes (id INTEGER PRIMARY KEY, \
            stamp INTEGER DEFAULT (random()), source TEXT, delta INTEGER, \
            k1, k2, k3, k4, k5, k6, k7, k8);
        CREATE TRIGGER IF NOT EXISTS _tidings_prune AFTER INSERT ON _tidings_changes \
            WHEN new.id % {PRUNE_INTERVAL} = 0 \
            BEGIN DELETE FROM _tidings_changes WHERE id <= new.id - {ENTRIES_KEPT}; END"
    ))?)
}

pub(crate) fn last_id(db: &Connection) -> Result<u64> {
    Ok(integer(db, "SELECT coalesce(max(id), 0) FROM _tidings_changes")?.cast_unsigned())
}

/// True unless one of our tables was dropped, or never created.
pub(crate) fn exists(db: &Connection) -> Result<bool> {
    Ok(has_table(db, "_tidings_changes")? && has_table(db, "_tidings_meta")?)
}

pub(crate) fn new_history(db: &Connection) -> Result<String> {
    Ok(db.query_row("SELECT lower(hex(randomblob(8)))", [], |row| row.get(0))?)
}

/// The clock in microseconds, as a position.
pub(crate) fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}

/// Advances the position beyond `after` and the time in microseconds. Positions then keep
/// increasing even if a backup was restored while no server ran, which leaves no trace in the file.
pub(crate) fn append_marker(db: &Connection, after: u64) -> Result<()> {
    // The next pruning removes everything before the jump. Delay it for other servers' streams.
    let id = now()
        .max(after)
        .max(last_id(db)?)
        .next_multiple_of(PRUNE_INTERVAL)
        + 1;
    Ok(db.execute_batch(&format!(
        "INSERT INTO _tidings_changes (id) VALUES ({id});
        DELETE FROM _tidings_changes WHERE id <=
            (SELECT id FROM _tidings_changes ORDER BY id DESC LIMIT 1 OFFSET {ENTRIES_KEPT})"
    ))?)
}

/// Advances the position by one, which stands for the writes that no trigger has logged.
pub(crate) fn advance(db: &Connection) -> Result<()> {
    Ok(db.execute_batch("INSERT INTO _tidings_changes DEFAULT VALUES")?)
}

/// A position in one history.
#[derive(Clone, Debug, Default)]
pub(crate) struct Position {
    pub history: String,
    pub id: u64,
    /// That of the log's entry, or `None` if the position is from the clock.
    stamp: Option<i64>,
}

/// How the log relates to a position that was read earlier.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Continuity {
    Complete,
    Pruned,
    Diverged,
}

impl Position {
    /// The end of the log, or the default if the application emptied our tables.
    pub(crate) fn last(db: &Connection) -> Result<Self> {
        let sql = "SELECT history, id, stamp FROM _tidings_meta, _tidings_changes
            WHERE id = (SELECT max(id) FROM _tidings_changes)";
        let (history, id, stamp) = select(db, sql, [])?.pop().unwrap_or_default();
        Ok(Self { history, id, stamp })
    }

    /// Where a stream starts whose predecessor ended here. The first stream of a process passes the
    /// default, and must append a marker.
    pub(crate) fn successor(&self, db: &Connection) -> Result<Self> {
        let last = if exists(db)? {
            Self::last(db)?
        } else {
            Self::default()
        };
        let is_same_history = last.history == self.history;
        let has_diverged = last.history.is_empty()
            || is_same_history && self.is_logged() && self.continuity(db)? == Continuity::Diverged;
        if self.is_logged() && !has_diverged && last.id >= self.id {
            return Ok(last);
        }
        // An unlogged stream has not stored its history yet.
        let history = if !self.is_logged() && !self.history.is_empty() {
            self.history.clone()
        } else if has_diverged {
            new_history(db)?
        } else {
            last.history
        };
        Ok(Self {
            history,
            id: self.id.max(last.id),
            stamp: None,
        })
    }

    pub(crate) const fn is_logged(&self) -> bool {
        self.stamp.is_some()
    }

    pub(crate) fn advance_unlogged(&mut self) {
        self.id = now().max(self.id + 1);
        self.stamp = None;
    }

    pub(crate) fn continuity(&self, db: &Connection) -> Result<Continuity> {
        let sql = "SELECT id, stamp FROM _tidings_changes WHERE id <= ?1 ORDER BY id DESC LIMIT 1";
        Ok(
            match select::<(u64, Option<i64>)>(db, sql, [self.id])?.pop() {
                Some(entry) if entry == (self.id, self.stamp) => Continuity::Complete,
                None if last_id(db)? > self.id => Continuity::Pruned,
                _ => Continuity::Diverged,
            },
        )
    }
}
