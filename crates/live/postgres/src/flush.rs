//! Has Postgres flush its write-ahead log, because only flushed WAL is streamed.
//!
//! A commit that has written to the log flushes everything before it, so we commit an empty logical
//! message. A role that may not emit one commits only a transaction ID, which the WAL writer
//! flushes within three times `wal_writer_delay`.

use std::sync::atomic::Ordering;

use database::{Error, Row, Value};

use crate::client::connection::statement;
use crate::client::pool::{MAINTAIN, Pool};
use crate::failure::Failure;
use crate::text::Fields;

const EMIT: &str = "pg_logical_emit_message(true, 'tidings', '')";
const ASSIGN_ID: &str = "pg_current_xact_id()";

/// The commit record follows this position, so the stream will pass it. That is not certain for the
/// result of `pg_logical_emit_message`, which on Aurora can be unrelated to the log.
const POSITION: &str = "
    select case when xid is null then pg_current_wal_flush_lsn()
        else pg_current_wal_insert_lsn() end, xid::xid::text::int8
    from pg_current_xact_id_if_assigned() xid";

/// The variant that [`EMIT`] calls. Postgres 17 added a fourth parameter.
const MISSING_GRANT: &str = "
    select oid::regprocedure::text, quote_ident(current_user) from pg_proc
    where proname = 'pg_logical_emit_message' and pronamespace = 'pg_catalog'::regnamespace
        and proargtypes[2] = 'text'::regtype and not has_function_privilege(oid, 'execute')";

pub(crate) struct Flushed {
    /// A position that the stream will reach without further writes.
    pub(crate) seq: u64,
    /// The ID of our transaction, if it had to write.
    pub(crate) xid: Option<u32>,
}

/// Writes to the log, and returns a position after every earlier commit.
pub(crate) async fn flush(control: &Pool) -> Result<u64, Error> {
    Ok(flush_up_to(control, i64::MAX.cast_unsigned()).await?.seq)
}

/// Writes to the log, unless it is flushed up to `target`.
pub(crate) async fn flush_up_to(control: &Pool, target: u64) -> Result<Flushed, Error> {
    if control.may_emit.load(Ordering::Relaxed) {
        match commit(control, EMIT, target).await {
            Err(failure) if failure.code == "42501" => {
                control.may_emit.store(false, Ordering::Relaxed);
            }
            flushed => return Ok(flushed?),
        }
    }
    Ok(commit(control, ASSIGN_ID, target).await?)
}

async fn commit(control: &Pool, call: &str, target: u64) -> Result<Flushed, Failure> {
    let write = format!(
        "select case when pg_current_wal_flush_lsn() - '0/0' < $1 then {call} end,
            set_config('synchronous_commit', 'local', true)"
    );
    let statements = [
        statement(&write, &[Value::Int(target.cast_signed())]),
        statement(POSITION, &[]),
    ];
    let mut results = control.transact(MAINTAIN, &statements).await?;
    let row = results.pop().unwrap_or_default().concat();
    Ok(Flushed {
        seq: row.lsn(0)?,
        xid: Some(row.int(1) as u32).filter(|xid| *xid > 0),
    })
}

/// The statement that lets the role emit a message, unless it may.
pub(crate) async fn missing_grant(pool: &Pool) -> Result<Option<String>, Error> {
    let [rows] = pool.read([statement(MISSING_GRANT, &[])]).await?;
    let grant = |row: &Row| {
        format!(
            "GRANT EXECUTE ON FUNCTION {} TO {}",
            row.text(0),
            row.text(1)
        )
    };
    Ok(rows.first().map(grant))
}

/// Warns if the role may not emit a message.
pub(crate) async fn privilege_warning(pool: &Pool) -> Result<Option<String>, Error> {
    Ok(missing_grant(pool).await?.map(|grant| {
        format!(
            "the Postgres role may not call pg_logical_emit_message, so some reads wait for the \
             WAL writer; as an administrator, run: {grant};"
        )
    }))
}
