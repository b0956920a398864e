//! The cluster's permanent replication slot.

use database::{Error, Value};
use sha2::{Digest, Sha256};

use crate::client::pool::Pool;
use crate::reader::Malformed;
use crate::text::{self, Fields};

/// Reading every result again is quicker than decoding a longer backlog.
const BACKLOG_BYTES_MAX: i64 = 1 << 30;

const LIST: &str = "
    select slot_name, active, coalesce(pg_current_wal_lsn() - restart_lsn, 0)::int8
    from pg_replication_slots
    where database = current_database() and slot_name ~ '^tidings_cluster_[0-9a-f]{16}$'
    order by 1";

const EVICT: &str =
    "select pg_terminate_backend(active_pid, 5000) from pg_replication_slots where slot_name = $1";

const DROP: &str =
    "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1";

const USABLE_POSITION: &str = "
    select confirmed_flush_lsn from pg_replication_slots
    where slot_name = $1 and wal_status <> 'lost'
        and pg_current_wal_lsn() - confirmed_flush_lsn < $2";

const CONFIRMED: &str = "select confirmed_flush_lsn from pg_replication_slots where slot_name = $1";

/// A cluster's replication slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    /// Its name in `pg_replication_slots`.
    pub name: String,
    /// True while a node reads it.
    pub is_active: bool,
    /// The write-ahead log that Postgres keeps for it.
    pub retained_bytes: u64,
}

/// Slot names are unique among all databases of a server.
pub(super) fn name(cluster: &str, database_oid: u32) -> String {
    let hash = Sha256::digest(format!("{database_oid} {cluster}"));
    format!("tidings_cluster_{}", text::hex(&hash[..8]))
}

/// Lists the slots of all clusters that use this database.
pub(crate) async fn slots(pool: &Pool) -> Result<Vec<Slot>, Error> {
    let rows = pool.query(LIST, &[]).await?;
    let slots = rows.iter().map(|row| Slot {
        name: row.text(0).to_owned(),
        is_active: row.flag(1),
        retained_bytes: row.int(2),
    });
    Ok(slots.collect())
}

/// Ends the process that reads the slot, and waits for that.
pub(crate) async fn evict(pool: &Pool, name: &str) -> Result<(), Error> {
    pool.query(EVICT, &[name.into()]).await?;
    Ok(())
}

/// Drops the slot if it exists, even if it is in use.
pub(crate) async fn drop_slot(pool: &Pool, name: &str) -> Result<(), Error> {
    evict(pool, name).await?;
    pool.query(DROP, &[name.into()]).await?;
    Ok(())
}

/// Disconnects the slot's reader, which may be paused. Returns the slot's position, if it can be
/// continued.
pub(super) async fn take_over(pool: &Pool, name: &str) -> Result<Option<u64>, Error> {
    evict(pool, name).await?;
    let params = [name.into(), Value::Int(BACKLOG_BYTES_MAX)];
    let rows = pool.query(USABLE_POSITION, &params).await?;
    Ok(rows.first().map(|row| row.lsn(0)).transpose()?)
}

/// The position after which the slot's stream starts.
pub(super) async fn confirmed(pool: &Pool, name: &str) -> Result<u64, Error> {
    let rows = pool.query(CONFIRMED, &[name.into()]).await?;
    Ok(rows.first().ok_or(Malformed)?.lsn(0)?)
}
