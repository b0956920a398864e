//! The objects that Tidings adds to the application's database.
//!
//! The application's own SQLite library parses and runs them, so they avoid recent syntax.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use database::{Capture, Error, quote};
use rusqlite::{Connection, TransactionBehavior};

use crate::connection::unless_locked;
use crate::error::Result;
use crate::log;
use crate::statement::{has_table, integer, select};
use crate::triggers::Triggers;
use crate::{catalog, write};

const FORMAT_VERSION: i64 = 1;

/// Lists what prevents an installation.
pub(crate) fn diagnose(db: &Connection) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    let path = db.path().unwrap_or_default();
    if db.is_readonly("main")? {
        problems.push(format!(
            "{path} is read-only; give Tidings write access to the file and its directory"
        ));
    }
    if has_table(db, "_tidings_meta")?
        && let Some((version,)) =
            select::<(i64,)>(db, "SELECT version FROM _tidings_meta", [])?.pop()
        && version != FORMAT_VERSION
    {
        problems.push(format!(
            "the change log in {path} has format version {version}, but this server supports \
             version {FORMAT_VERSION}; upgrade Tidings"
        ));
    }
    Ok(problems)
}

pub(crate) fn is_wal(db: &Connection) -> Result<bool> {
    Ok(reports_wal(db, "PRAGMA journal_mode")?)
}

fn reports_wal(db: &Connection, sql: &str) -> rusqlite::Result<bool> {
    db.query_row(sql, [], |row| Ok(row.get::<_, String>(0)? == "wal"))
}

/// Switches to WAL mode. Returns false if another connection is in a transaction.
pub(crate) fn try_enable_wal(db: &Connection, timeout: Duration) -> Result<bool> {
    if is_wal(db)? {
        return Ok(true);
    }
    let path = db.path().unwrap_or_default();
    let switch = || reports_wal(db, "PRAGMA journal_mode = WAL");
    let Some(has_switched) = unless_locked(db, timeout, switch)? else {
        return Ok(false);
    };
    if !has_switched {
        let message = format!("cannot switch {path} to WAL mode; move it to a local file system");
        return Err(Error::Setup(message).into());
    }
    tracing::info!(
        path,
        "switched the SQLite database to WAL mode, so reads do not block writes"
    );
    Ok(true)
}

/// Installs or repairs what `capture` needs, in the caller's transaction.
pub(crate) fn install(db: &Connection, capture: &Capture, history: &str) -> Result<()> {
    log::create(db)?;
    db.execute_batch("CREATE TABLE IF NOT EXISTS _tidings_meta (version INTEGER, history TEXT)")?;
    db.execute("DELETE FROM _tidings_meta", [])?;
    db.execute(
        "INSERT INTO _tidings_meta VALUES (?1, ?2)",
        (FORMAT_VERSION, history),
    )?;
    if capture.needs_receipts {
        write::create_receipts(db)?;
    }
    Ok(repairs(db, capture)?
        .iter()
        .try_for_each(|sql| db.execute_batch(sql))?)
}

/// True if the triggers are as [`install`] leaves them.
pub(crate) fn is_complete(db: &Connection, capture: &Capture) -> Result<bool> {
    let sql = "SELECT count(*) FROM sqlite_schema WHERE name = '_tidings_prune'";
    Ok(integer(db, sql)? == 1 && repairs(db, capture)?.is_empty())
}

/// True if a tool has dropped the log but not the triggers that write to it.
pub(crate) fn blocks_writes(db: &Connection) -> Result<bool> {
    Ok(!has_table(db, "_tidings_changes")? && !installed_triggers(db)?.is_empty())
}

/// The name, table and definition of each of our triggers on the application's tables.
pub(crate) fn installed_triggers(db: &Connection) -> Result<Vec<(String, String, String)>> {
    let sql = "SELECT name, tbl_name, sql FROM sqlite_schema
        WHERE type = 'trigger' AND name GLOB '_tidings_*_*'";
    select(db, sql, [])
}

/// The captured tables on which a trigger of the application is newer than one of ours.
///
/// SQLite fires the newest trigger first. A FAIL in it keeps the row and skips the older triggers.
pub(crate) fn preempted_tables(db: &Connection, capture: &Capture) -> Result<BTreeSet<String>> {
    let sql = "SELECT lower(tbl_name) FROM sqlite_schema WHERE type = 'trigger' GROUP BY 1
        HAVING max(rowid) FILTER (WHERE name NOT GLOB '_tidings_*_*')
            > min(rowid) FILTER (WHERE name GLOB '_tidings_*_*')";
    let found = select::<(String,)>(db, sql, [])?;
    let names = capture
        .tables
        .iter()
        .map(|id| &capture.catalog.tables[*id].name);
    Ok(names
        .filter(|name| found.contains(&(name.to_ascii_lowercase(),)))
        .cloned()
        .collect())
}

/// Drops our triggers on the tables that `is_selected`.
pub(crate) fn drop_triggers(db: &mut Connection, is_selected: impl Fn(&str) -> bool) -> Result<()> {
    let db = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    for (name, table, _) in installed_triggers(&db)? {
        if is_selected(&table) {
            db.execute_batch(&format!("DROP TRIGGER {}", quote(&name)))?;
        }
    }
    Ok(db.commit()?)
}

/// The statements that correct the triggers. Those on tables that only another server captures
/// stay.
pub(crate) fn repairs(db: &Connection, capture: &Capture) -> Result<Vec<String>> {
    let installed = installed_triggers(db)?;
    let mut missing = BTreeMap::new();
    let mut captured = BTreeSet::new();
    for table in capture.tables.iter().map(|id| &capture.catalog.tables[*id]) {
        let conflict_columns = catalog::conflict_columns(db, table)?;
        missing.extend(Triggers::new(table, &conflict_columns).all());
        captured.insert(&table.name);
    }
    let preempted = preempted_tables(db, capture)?;
    let mut statements = Vec::new();
    for (name, table, definition) in installed {
        let was_renamed = name.splitn(4, '_').last() != Some(&table);
        if missing.get(&name) == Some(&definition) && !preempted.contains(&table) {
            missing.remove(&name);
        } else if was_renamed || captured.contains(&table) {
            statements.push(format!("DROP TRIGGER {}", quote(&name)));
        }
    }
    statements.extend(missing.into_values());
    Ok(statements)
}

pub(crate) fn uninstall(db: &mut Connection) -> Result<Vec<String>> {
    let db = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let sql = "SELECT type, name FROM sqlite_schema
        WHERE type IN ('trigger', 'table') AND name GLOB '_tidings_*' ORDER BY type DESC, name";
    let mut removed = Vec::new();
    for (kind, name) in select::<(String, String)>(&db, sql, [])? {
        db.execute_batch(&format!("DROP {kind} {}", quote(&name)))?;
        removed.push(format!("{kind} {name}"));
    }
    db.commit()?;
    Ok(removed)
}
