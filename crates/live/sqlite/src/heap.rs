//! The limit on SQLite's heap, which holds the values that a statement builds on its way.

use database::Error;
use rusqlite::Connection;

use crate::error::Failure;

/// Leaves room beside the page caches: 2 MiB for each connection, and 8 MiB for the search index.
const HEAP_BYTES_MIN: u64 = 32 << 20;

/// Limits the heap that all connections of this process share to half of `budget_bytes`. A budget
/// of 0 sets no limit. SQLite cannot raise the limit again.
pub fn limit_heap(budget_bytes: u64) -> Result<(), Error> {
    if budget_bytes == 0 {
        return Ok(());
    }
    let heap_bytes = (budget_bytes / 2).max(HEAP_BYTES_MIN);
    let db = Connection::open_in_memory().map_err(Failure::from)?;
    let set = db.pragma_update(None, "hard_heap_limit", heap_bytes);
    Ok(set.map_err(Failure::from)?)
}

/// Classifies an error of a query or mutation. One that exhausts the heap would do so again, so it
/// must not be retried as if the database were unavailable.
pub(crate) fn statement_failure(error: rusqlite::Error) -> Failure {
    if error.sqlite_error_code() != Some(rusqlite::ErrorCode::OutOfMemory) {
        return error.into();
    }
    let message = "the statement needs more memory than SQLite may use; compute smaller values, \
        or raise limits.memory_bytes";
    Failure(Error::Sql(message.to_owned()))
}
