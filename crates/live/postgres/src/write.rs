//! Runs mutations and operators' scripts.

use std::collections::BTreeSet;
use std::time::Duration;

use database::{Error, ScriptError, ScriptPlace, Write, Written};

use crate::client::connection::{Overflow, statement};
use crate::client::pool::{Lease, Pool, extend_search_path};
use crate::failure::Failure;
use crate::text::Fields;
use crate::{receipts, session, setup, unset};

const RETRIES: u32 = 4;

pub(crate) async fn write(pool: &Pool, write: &Write) -> Result<Written, Error> {
    let needs_receipts = write.key.is_some() || write.outbox.is_some();
    for retry in 0..RETRIES {
        match attempt(pool, write).await {
            Err(failure) if failure.is_conflict() => {
                let millis = getrandom::u64().unwrap_or(0) % (10 << retry);
                tokio::time::sleep(Duration::from_millis(millis)).await;
            }
            Err(failure) if retry == 0 && needs_receipts && receipts::is_missing(&failure) => {
                setup::install_receipts(pool).await?;
            }
            result => return result.map_err(|it| it.error),
        }
    }
    attempt(pool, write).await.map_err(|it| it.error)
}

/// The custom settings that the statements name in `set_config`. Their connection has `''` for
/// those afterwards, so it must not serve a write that expects NULL.
fn own_settings(write: &Write) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for statement in &write.statements {
        let sql = statement.sql.to_ascii_lowercase();
        let calls = sql.split("set_config").skip(1);
        let literals = calls.filter_map(|arguments| arguments.split('\'').nth(1));
        names.extend(
            literals
                .filter(|name| name.contains('.'))
                .map(str::to_owned),
        );
    }
    names
}

/// Begins a transaction on a connection that has had no other settings than those of `write`.
async fn begin<'p>(pool: &'p Pool, write: &Write) -> Result<Lease<'p>, Failure> {
    let mut label = own_settings(write);
    let Some(session) = &write.session else {
        return pool.begin_labelled(&label, "begin", &[]).await;
    };
    label.extend(session.caller_settings.keys().cloned());
    unset::begin_write(pool, &label, &session.unset_settings).await
}

async fn attempt(pool: &Pool, write: &Write) -> Result<Written, Failure> {
    let limit = pool.options.result_bytes;
    let mut connection = begin(pool, write).await?;
    if let Some((key, digest)) = &write.key
        && let Some(receipt) = receipts::claim(&mut connection, key, digest).await?
    {
        connection.rollback().await?;
        return Ok(Written::Repeated(receipt));
    }
    if let Some(caller) = &write.session {
        connection.queue(&session::enter(caller, false)?)?;
    }
    // Our own statements travel with the next round trip.
    let mut queued = connection.queued_count();
    if write.guard.is_some() {
        connection.queue(write.guard.as_slice())?;
        let mut response = connection
            .run(limit)
            .await
            .map_err(|it| it.renumber(queued, 0))?;
        if response.pop().is_empty() {
            connection.rollback().await?;
            return Ok(Written::Denied);
        }
        queued = 0;
    }
    let guard_count = usize::from(write.guard.is_some());
    let mut results = Vec::new();
    let mut has_overflowed = false;
    // A response has one row count, so up to the last required statement, each runs on its own.
    let counted_len = write.required.last().map_or(0, |index| index + 1);
    let (counted, rest) = write.statements.split_at(counted_len);
    for (index, statement) in counted.iter().enumerate() {
        connection.queue(std::slice::from_ref(statement))?;
        let mut response = connection
            .run_with(limit, Overflow::Discard)
            .await
            .map_err(|failure| failure.renumber(queued, guard_count + index))?;
        let rows = response.pop();
        let has_rows = response.changed_rows > 0 || !rows.is_empty() || response.has_overflowed;
        if !has_rows && write.required.contains(&index) {
            connection.rollback().await?;
            return Ok(Written::NoRows(index));
        }
        results.push(rows);
        has_overflowed |= response.has_overflowed;
        queued = 0;
    }
    connection.queue(rest)?;
    connection.queue(&[statement(
        "select pg_current_xact_id()::xid::text::int8",
        &[],
    )])?;
    let mut response = connection
        .run_with(limit, Overflow::Discard)
        .await
        .map_err(|it| it.renumber(queued, guard_count + counted_len))?;
    let xid = response.pop_row()?.int(0);
    has_overflowed |= response.has_overflowed;
    results.extend(response.results.into_iter().skip(queued));
    let rendered = (write.render)((!has_overflowed).then_some(results), xid);
    commit(&mut connection, write, &rendered).await?;
    Ok(Written::Applied(rendered))
}

/// Stores the response and the entry of the outbox under our own role, and commits.
async fn commit(connection: &mut Lease<'_>, write: &Write, response: &str) -> Result<(), Failure> {
    if write.session.is_some() {
        connection.queue(&session::leave_write())?;
    }
    if let Some((key, _)) = &write.key {
        connection.queue(&[receipts::complete(key, response)])?;
    }
    if let Some((id, payload)) = &write.outbox {
        connection.queue(&[receipts::add_to_outbox(id, payload)])?;
    }
    connection.query("commit", &[]).await.map(drop)
}

/// Uses a connection of its own, because a script can change the session's state.
pub(crate) async fn execute(pool: &Pool, script: &str) -> Result<u64, ScriptError> {
    let limit = pool.options.result_bytes;
    let mut connection = pool.connect().await.map_err(Error::from)?;
    if let Some(call) = extend_search_path(&pool.address, false) {
        let sql = format!("select {call}");
        connection
            .script(&sql, usize::MAX)
            .await
            .map_err(Error::from)?;
    }
    let mut prefix = format!(
        "set local statement_timeout = {}; ",
        pool.options.timeout.as_millis()
    );
    let response = match connection.script(&format!("{prefix}{script}"), limit).await {
        // A statement such as VACUUM must be sent alone.
        Err(failure) if failure.code == "25001" && failure.completed == 1 => {
            prefix.clear();
            connection.script(script, limit).await
        }
        response => response,
    };
    let response = response.map_err(|failure| ScriptError {
        place: place(&failure, &prefix, script),
        error: failure.error,
    })?;
    if !connection.is_idle {
        let message = "the script left a transaction open, which was rolled back; add COMMIT";
        return Err(Error::Sql(message.into()).into());
    }
    Ok(response.changed_rows)
}

/// Where `script` failed, which was sent after `prefix`, a statement of ours.
fn place(failure: &Failure, prefix: &str, script: &str) -> Option<ScriptPlace> {
    let Some(position) = failure.position else {
        let index = failure.completed.checked_sub((!prefix.is_empty()).into())?;
        return Some(ScriptPlace::Statement(index));
    };
    let character = position.checked_sub(prefix.chars().count() + 1)?;
    let found = script.char_indices().nth(character);
    Some(ScriptPlace::Offset(found.map_or_else(
        || script.trim_end().len(),
        |(offset, _)| offset,
    )))
}
