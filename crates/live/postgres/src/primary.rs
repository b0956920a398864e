//! Notices when `database.url` no longer leads to the server that is being followed.
//!
//! A former primary can stay up after a failover, and its connections stay open. Nothing on them
//! shows that the writes now go elsewhere, so a new connection asks where the URL leads:
//!
//! ```text
//! to the followed server             the stream continues, unless that server is read-only
//! to another primary                 the stream ends, and every connection is replaced
//! to a standby, to another server    the stream continues, because the primary may only be
//! that is read-only, or nowhere      refusing new connections
//! ```
//!
//! That connection also shows whether the database's time zone has changed.

use std::time::Duration;

use database::Error;
use tokio::time::sleep;

use crate::client::connection::statement;
use crate::client::handshake::IS_READ_ONLY;
use crate::client::hosts;
use crate::client::pool::Pool;
use crate::failure::Failure;
use crate::session;
use crate::text::Fields;

/// Each check costs Postgres a process and a login, which take some milliseconds.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Fails if the server of `pool` is read-only.
pub(crate) async fn check_writable(pool: &Pool) -> Result<(), Error> {
    let [rows] = pool.read([statement(IS_READ_ONLY, &[])]).await?;
    if !rows.is_empty() && !pool.address.accepts_read_only() {
        return Err(read_only());
    }
    Ok(())
}

/// Returns when the server with this [ID](database::Catalog::database_id) is no longer the primary,
/// or when its new time zone has been adopted.
pub(crate) async fn until_replaced(pool: &Pool, database_id: &str) -> Error {
    let mut time_zone = pool.address.time_zone.name();
    loop {
        sleep(CHECK_INTERVAL).await;
        match Box::pin(find_replacement(pool, database_id)).await {
            Ok(Some(error)) => return error,
            Ok(None) => {}
            Err(Failure { error, .. }) => tracing::debug!(%error, "cannot look for the primary"),
        }
        let earlier = std::mem::replace(&mut time_zone, pool.address.time_zone.name());
        if earlier.is_some() && earlier != time_zone {
            return Error::Unavailable("the database's time zone has changed".into());
        }
    }
}

async fn find_replacement(pool: &Pool, database_id: &str) -> Result<Option<Error>, Failure> {
    // The last primary can still accept writes after an earlier host has been promoted.
    let mut connection = hosts::choose(&pool.address, 0, &[]).await?;
    connection.timeout = pool.wait_limit();
    let queries = [session::OWN, IS_READ_ONLY, "select pg_is_in_recovery()"];
    connection.queue(&queries.map(|sql| statement(sql, &[])))?;
    let mut response = connection.run(usize::MAX).await?;
    let is_standby = response.pop_row()?.flag(0);
    let is_read_only = !response.pop().is_empty() && !pool.address.accepts_read_only();
    if response.pop_row()?.text(0) == database_id {
        let announced = connection.announced_time_zone.as_deref();
        pool.address.time_zone.adopt(announced);
        return Ok(is_read_only.then(read_only));
    }
    let moved = || Error::Unavailable("`database.url` now leads to another primary".into());
    Ok((!is_standby && !is_read_only).then(moved))
}

fn read_only() -> Error {
    Error::Unavailable(
        "the Postgres server has `default_transaction_read_only`, so it may be a former primary; \
         list the current one in `database.url`, or add `target_session_attrs=any` to that URL to \
         follow a read-only server"
            .into(),
    )
}
