//! Reads snapshots that are consistent with the change stream.
//!
//! A commit reaches the log before it becomes visible, so either the stream or a snapshot can see
//! it first. A read is repeated if it lacks a streamed commit, and then waits for the stream to
//! pass the end of the log.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use database::{Error, Snapshot, Statement, Value, Visibility};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::connection::statement;
use crate::pool::{Pool, READ, lock};
use crate::reader::Malformed;
use crate::text::Fields;

/// After TRUNCATE or a rewrite, a table looks empty to an older snapshot. `pg_class` shows the
/// table's file as of the snapshot, and `pg_relation_filenode` the current one.
const PROBE: &str = "
    select pg_current_snapshot(), pg_current_wal_insert_lsn(),
        exists (select from pg_class
            where oid = any($2) and relfilenode <> pg_relation_filenode(oid)),
        (pg_current_wal_lsn() - restart_lsn)::int8
    from pg_replication_slots where slot_name = $1 and database = current_database()";

/// Only flushed WAL is streamed, and a commit that wrote something flushes all before it.
const FLUSH: &str = "
    select case when pg_current_wal_flush_lsn() - '0/0' < $1
        then pg_logical_emit_message(true, 'tidings', '') else pg_current_wal_flush_lsn() end,
        set_config('synchronous_commit', 'local', true)";

/// How long a read waits for the stream before it has the log flushed.
const FLUSH_DELAY: Duration = Duration::from_millis(3);

const RETRY_DELAY_MAX: Duration = Duration::from_millis(100);

/// Leaves room for the row of [`PROBE`] under a very small result limit.
const RESULT_BYTES_MIN: usize = 64 << 10;

/// What readers know about a stream.
pub(crate) struct Progress {
    pub(crate) slot: String,
    /// The OIDs of the captured relations, as an array.
    relations: Value,
    /// The last position delivered to the sink. It closes when the stream ends.
    position: watch::Receiver<u64>,
    /// Streamed transactions that no snapshot has included yet.
    unseen: Arc<Mutex<Vec<u32>>>,
    /// A position that is known to be flushed. The lock coalesces flushes.
    flushed: tokio::sync::Mutex<u64>,
}

/// A snapshot and the state of the server after it.
pub(crate) struct Sample {
    pub(crate) snapshot: Snapshot,
    pub(crate) retained_bytes: u64,
    wal_end: u64,
    was_rewritten: bool,
}

pub(crate) fn not_running() -> Error {
    Error::Unavailable("the Postgres change stream is not running".into())
}

impl Progress {
    pub(crate) fn new(
        slot: String,
        relations: Value,
        position: watch::Receiver<u64>,
        unseen: Arc<Mutex<Vec<u32>>>,
    ) -> Self {
        Self {
            slot,
            relations,
            position,
            unseen,
            flushed: 0.into(),
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.position.has_changed().is_ok()
    }

    /// Must be called before the transaction is passed to the sink.
    pub(crate) fn record(&self, xid: u32) {
        lock(&self.unseen).push(xid);
    }

    /// Takes a snapshot without reading a table.
    pub(crate) async fn probe(&self, pool: &Pool) -> Result<Sample, Error> {
        self.sample(pool, &[], 0).await
    }

    async fn sample(
        &self,
        pool: &Pool,
        statements: &[Statement],
        limit: usize,
    ) -> Result<Sample, Error> {
        let relations = if statements.is_empty() {
            Value::Null
        } else {
            self.relations.clone()
        };
        let probe = statement(PROBE, &[self.slot.as_str().into(), relations]);
        let all = [statements, &[probe]].concat();
        let mut results = pool
            .transact(READ, &all, limit.max(RESULT_BYTES_MIN))
            .await?;
        let Some(row) = results.pop().and_then(|mut rows| rows.pop()) else {
            let message = "the replication slot is gone, or `database.url` and \
                `database.replication_url` lead to different databases";
            return Err(Error::Unavailable(message.into()));
        };
        if results
            .iter()
            .any(|rows| rows.iter().map(|it| Value::bytes(it)).sum::<usize>() > limit)
        {
            return Err(Error::TooLarge);
        }
        let visibility = parse_snapshot(row.text(0)).ok_or(Malformed)?;
        lock(&self.unseen).retain(|&xid| !visibility.includes(0, xid));
        Ok(Sample {
            snapshot: Snapshot {
                results,
                visibility,
            },
            wal_end: row.lsn(1)?,
            was_rewritten: row.flag(2),
            retained_bytes: row.int(3),
        })
    }

    pub(crate) async fn read(
        &self,
        reads: &Pool,
        control: &Pool,
        statements: &[Statement],
        bytes_max: usize,
    ) -> Result<Snapshot, Error> {
        // A copy, because a later snapshot than ours may remove entries.
        let required = lock(&self.unseen).clone();
        let (mut first_miss, mut delay) = (None, Duration::from_millis(1));
        loop {
            let sample = self.sample(reads, statements, bytes_max).await?;
            let visibility = &sample.snapshot.visibility;
            let problem = match required.iter().find(|&&xid| !visibility.includes(0, xid)) {
                Some(xid) => format!(
                    "transaction {xid} is committed but not visible; check that the standbys in \
                     `synchronous_standby_names` are connected"
                ),
                None if sample.was_rewritten => "a table was truncated during each read".into(),
                None => {
                    return self
                        .reach(control, sample.wal_end)
                        .await
                        .map(|_| sample.snapshot);
                }
            };
            if first_miss.get_or_insert_with(Instant::now).elapsed() > reads.options.timeout {
                return Err(Error::Unavailable(problem));
            }
            sleep(delay).await;
            delay = RETRY_DELAY_MAX.min(delay * 2);
        }
    }

    pub(crate) async fn sync(&self, control: &Pool) -> Result<u64, Error> {
        let target = self.probe(control).await?.wal_end;
        self.reach(control, target).await
    }

    /// Waits until the sink has received everything before `target`.
    async fn reach(&self, control: &Pool, target: u64) -> Result<u64, Error> {
        if let Ok(reached) = timeout(FLUSH_DELAY, self.wait_for(target)).await {
            return reached;
        }
        let flush_and_wait = async {
            let mut flushed = self.flushed.lock().await;
            if target > *flushed && target > *self.position.borrow() {
                *flushed = flush(control, target.cast_signed()).await?;
            }
            drop(flushed);
            self.wait_for(target).await
        };
        timeout(control.wait_limit(), flush_and_wait)
            .await
            .map_err(|_| {
                let lag = target.saturating_sub(*self.position.borrow());
                Error::Unavailable(format!("the Postgres change stream is {lag} bytes behind"))
            })?
    }

    async fn wait_for(&self, target: u64) -> Result<u64, Error> {
        let mut position = self.position.clone();
        let reached = position.wait_for(|&it| it >= target).await.map(|it| *it);
        reached
            .ok()
            .filter(|_| self.is_running())
            .ok_or_else(not_running)
    }
}

/// Writes to the log unless it is flushed up to `target`, and returns a flushed position.
pub(crate) async fn flush(control: &Pool, target: i64) -> Result<u64, Error> {
    let rows = control.query(FLUSH, &[Value::Int(target)]).await?;
    Ok(rows.concat().lsn(0)?)
}

/// Parses `xmin:xmax:xip,...` and drops the epochs.
fn parse_snapshot(text: &str) -> Option<Visibility> {
    let mut ids = text
        .split_terminator([':', ','])
        .map(|it| Some(it.parse::<u64>().ok()? as u32));
    Some(Visibility::Transactions {
        xmax: ids.nth(1)??,
        in_progress: ids.collect::<Option<_>>()?,
    })
}
