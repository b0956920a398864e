//! Asks the standbys how far they have replayed the log. `pg_stat_replication` on the primary would
//! hide that from a plain role.

use database::Error;

use crate::client::connection::statement;
use crate::client::pool::Pool;
use crate::text::Fields;

/// After a failover, a listed server can be the primary, which has every commit.
const POSITION: &str = "
    select case when pg_is_in_recovery() then pg_last_wal_replay_lsn()
        else pg_current_wal_lsn() end";

/// The least position of `replicas`, unless there are none.
pub(crate) async fn replayed_position(replicas: &[Pool]) -> Result<Option<u64>, Error> {
    let mut positions = Vec::new();
    for replica in replicas {
        let [rows] = replica.read([statement(POSITION, &[])]).await?;
        positions.push(rows.concat().lsn(0)?);
    }
    Ok(positions.into_iter().min())
}
