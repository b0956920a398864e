//! Copying a database that is in use, and preparing a copy to replace it.

use std::path::Path;
use std::time::Duration;

use database::Error;
use rusqlite::Connection;
use rusqlite::backup::{Backup, StepResult};

use crate::connection::{cannot_open, connect};
use crate::error::Result;
use crate::file::{Connector, require_one_name};
use crate::statement::has_table;

/// Copies the database at `source` into the empty file `target`, in one read transaction. In WAL
/// mode, writers do not wait for it. `timeout` limits the wait for a lock.
pub fn backup(source: &Path, target: &Path, timeout: Duration) -> Result<(), Error> {
    require_one_name(source)?;
    let connected = Connector::new(source.to_owned(), timeout).connect();
    let db = connected.map_err(|error| cannot_open(source, error.0))?;
    let copy = || -> Result<StepResult> {
        let mut copy = Connection::open(target)?;
        copy.execute_batch("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF")?;
        // Smaller steps would start again after every write.
        let result = Backup::new(&db, &mut copy)?.step(-1)?;
        Ok(result)
    };
    match copy()? {
        StepResult::Done => Ok(()),
        _ => Err(Error::Unavailable(
            "the SQLite database stayed locked for `database.timeout_ms`".into(),
        )),
    }
}

/// Makes the next server that follows the database at `path` start a new history, in which no
/// earlier cursor is valid.
pub fn reset_history(path: &Path) -> Result<(), Error> {
    let reset = || -> Result<()> {
        let db = connect(path, Duration::ZERO)?;
        if has_table(&db, "_tidings_meta")? {
            db.execute_batch("UPDATE _tidings_meta SET history = lower(hex(randomblob(8)))")?;
        }
        Ok(())
    };
    Ok(reset()?)
}
