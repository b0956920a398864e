//! The settings of the pools for reads and for our own queries.

use std::sync::Arc;

use database::{Error, Options};

use crate::client::address::Address;
use crate::client::connection::statement;
use crate::client::pool::Pool;
use crate::text::Fields;

/// The stream ignores row-level security, so a read that it would filter must fail. A read that
/// waited for a lock would keep its connection from the queries on other tables.
const READ_SETTINGS: &[(&str, &str)] = &[("row_security", "off"), ("lock_timeout", "10ms")];

/// Planning the monitor's catalog queries costs more than running them. The catalogs are in memory,
/// where index scans are cheaper than the planner assumes.
pub(crate) const CONTROL_SETTINGS: &[(&str, &str)] = &[
    ("plan_cache_mode", "force_generic_plan"),
    ("random_page_cost", "1"),
];

/// Returns a row if a limit applies to us.
const CONNECTION_LIMIT: &str = "select lowest from pg_roles, pg_database,
        least(nullif(rolconnlimit, -1), nullif(datconnlimit, -1)) lowest
    where rolname = session_user and datname = current_database() and not rolsuper and lowest >= 0";

pub(crate) fn read_pool(address: &Address, options: Options, control: &Arc<Pool>) -> Pool {
    let pool = Pool::new(address, options, READ_SETTINGS);
    pool.with_sessions().with_preemption(control.clone())
}

/// Reports a role or a database that admits fewer connections than the pools can open.
pub(crate) async fn limit_warning(
    control: &Pool,
    options: Options,
) -> Result<Option<String>, Error> {
    // Those for reads, for writes and for our own queries, and one that checks for a failover.
    let needed = 2 * options.connections + control.options.connections + 1;
    let [rows] = control.read([statement(CONNECTION_LIMIT, &[])]).await?;
    let limit = rows.first().map(|row| row.int(0));
    Ok(limit.filter(|limit| *limit < needed as u64).map(|limit| {
        format!(
            "Postgres admits {limit} connections of this role to this database, but Tidings can \
             need {needed}; raise that `CONNECTION LIMIT`, or lower `database.connections`"
        )
    }))
}
