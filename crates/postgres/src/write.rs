//! Runs mutations and operators' scripts.

use std::time::Duration;

use database::{Error, Write, Written};

use crate::connection::statement;
use crate::failure::Failure;
use crate::pool::{PREAMBLE, Pool};
use crate::text::Fields;
use crate::{receipts, setup};

const RETRIES: u32 = 4;

pub(crate) async fn write(pool: &Pool, write: &Write) -> Result<Written, Error> {
    for retry in 0..RETRIES {
        match attempt(pool, write).await {
            Err(failure) if failure.is_conflict() => {
                let millis = getrandom::u64().unwrap_or(0) % (10 << retry);
                tokio::time::sleep(Duration::from_millis(millis)).await;
            }
            Err(failure) if retry == 0 && write.key.is_some() && receipts::is_missing(&failure) => {
                setup::install_receipts(pool).await?;
            }
            result => return result.map_err(|it| it.error),
        }
    }
    attempt(pool, write).await.map_err(|it| it.error)
}

async fn attempt(pool: &Pool, write: &Write) -> Result<Written, Failure> {
    let limit = pool.options.result_bytes;
    let mut connection = pool.begin("begin").await?;
    // The preamble travels with the first round trip.
    let mut queued = PREAMBLE;
    if let Some((key, digest)) = &write.key {
        if let Some(receipt) = receipts::claim(&mut connection, key, digest).await? {
            connection.rollback().await?;
            return Ok(Written::Repeated(receipt));
        }
        queued = 0;
    }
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
    connection.queue(&write.statements)?;
    connection.queue(&[statement(
        "select pg_current_xact_id()::xid::text::int8",
        &[],
    )])?;
    let mut response = connection
        .run(limit)
        .await
        .map_err(|it| it.renumber(queued, write.guard.is_some().into()))?;
    let xid = response.pop_row()?.int(0);
    let rendered = (write.render)(response.results.into_iter().skip(queued).collect(), xid);
    if let Some((key, _)) = &write.key {
        connection.queue(&[receipts::complete(key, &rendered)])?;
    }
    connection.query("commit", &[]).await?;
    Ok(Written::Applied(rendered))
}

/// Uses a connection of its own, because a script can change the session's state.
pub(crate) async fn execute(pool: &Pool, script: &str) -> Result<u64, Error> {
    let limit = pool.options.result_bytes;
    let mut connection = pool.connect().await?;
    let millis = pool.options.timeout.as_millis();
    let limited = format!("set local statement_timeout = {millis}; {script}");
    let response = match connection.script(&limited, limit).await {
        // A statement such as VACUUM must be sent alone.
        Err(failure) if failure.code == "25001" && failure.completed == 1 => {
            connection.script(script, limit).await
        }
        response => response,
    };
    let response = response.map_err(|it| it.error)?;
    if !connection.is_idle {
        let message = "the script left a transaction open, which was rolled back; add COMMIT";
        return Err(Error::Sql(message.into()));
    }
    Ok(response.changed_rows)
}
