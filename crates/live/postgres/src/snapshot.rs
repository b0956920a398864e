//! Reads snapshots that are consistent with the change stream.
//!
//! A commit reaches the log before it becomes visible, so either the stream or a snapshot can see
//! it first. A snapshot is taken again if it lacks a streamed commit. The reader then waits for
//! the stream to pass the end of the log, or only its flushed part if [`Delivered`] proves that
//! the rest has no commit of the snapshot.
//!
//! A round trip costs Postgres more than a small statement, so the first statements of a read can
//! go with the snapshot. Their rows count only once it has passed both tests.
//!
//! With a synchronous standby, a logged commit stays invisible until the standby has it, and a
//! failover can undo it until then. The stream therefore waits at each commit:
//!
//! ```text
//! commits 11, 12 and 13 arrive
//! a snapshot lacks 11             nothing is delivered
//! the next includes 11 and 12     both are delivered, and 13 waits for a further snapshot
//! ```

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use database::{Error, ReadAhead, Row, Statement, Visibility};
use mutex::lock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::baseline::Baseline;
use crate::client::connection::statement;
use crate::client::pool::{Lease, Pool, READ};
use crate::delivered::{Delivered, XidSnapshot};
use crate::extend::Streamed;
use crate::flush::flush_up_to;
use crate::reader::Malformed;
use crate::session;
use crate::text::Fields;

pub(crate) const SNAPSHOT: &str =
    "select pg_current_snapshot(), pg_current_wal_insert_lsn(), pg_current_wal_flush_lsn()";

/// Like [`SNAPSHOT`]. Without logical replication, some providers hide the positions of the log.
pub(crate) const SNAPSHOT_WITHOUT_LOG: &str = "select pg_current_snapshot(), '0/0', '0/0'";

/// Like [`SNAPSHOT`], but returns a row only on the server that has the slot.
const PROBE: &str = "
    select pg_current_snapshot(), pg_current_wal_insert_lsn(), pg_current_wal_flush_lsn(),
        (pg_current_wal_lsn() - restart_lsn)::int8,
        current_setting('synchronous_standby_names') <> ''
    from pg_replication_slots where slot_name = $1 and database = current_database()";

/// How long a read waits for the stream before it has the log flushed.
const FLUSH_DELAY: Duration = Duration::from_millis(3);

const RETRY_DELAY_MAX: Duration = Duration::from_millis(100);

/// A commit becomes visible microseconds after it is streamed, unless it waits for a standby.
const VISIBILITY_WAIT_MAX: Duration = Duration::from_millis(100);

/// What readers know about a stream.
pub(crate) struct Progress {
    pub(crate) slot: String,
    pub(crate) streamed: Arc<Streamed>,
    /// The last position delivered to the sink. It closes when the stream ends.
    position: watch::Receiver<u64>,
    /// Streamed transactions that no snapshot has included yet.
    unseen: Arc<Mutex<Vec<u32>>>,
    /// True if the last read that needed one of those took its first snapshot too early. With a
    /// synchronous standby most do, and reading ahead would run their statements twice.
    is_visibility_late: AtomicBool,
    /// True if commits waited for a synchronous standby at the last [`probe`](Self::probe).
    has_standby: AtomicBool,
    /// With a synchronous standby, the last snapshot.
    latest: Mutex<Option<Visibility>>,
    /// True during [`wait_for_standby`](Self::wait_for_standby).
    is_held: AtomicBool,
    pub(crate) delivered: Mutex<Delivered>,
    /// The snapshot that preceded the last successful [`verify_after`](Self::verify_after).
    verified: Mutex<Option<Visibility>>,
    /// A position that is known to be flushed. The lock coalesces flushes.
    flushed: tokio::sync::Mutex<u64>,
}

/// A snapshot and the state of the server after it.
pub(crate) struct Sample {
    pub(crate) visibility: Visibility,
    snapshot: XidSnapshot,
    pub(crate) retained_bytes: u64,
    pub(crate) wal_end: u64,
    pub(crate) wal_flushed: u64,
}

impl Sample {
    /// Takes the rows of [`SNAPSHOT`] or [`PROBE`].
    pub(crate) fn parse(rows: &[Row]) -> Result<Self, Error> {
        let Some(row) = rows.first() else {
            let message = "the replication slot is gone; Tidings creates another. If this \
                repeats, `database.url` and `database.replication_url` may lead to different \
                databases";
            return Err(Error::Unavailable(message.into()));
        };
        let snapshot = XidSnapshot::parse(row.text(0)).ok_or(Malformed)?;
        Ok(Self {
            visibility: snapshot.visibility(),
            snapshot,
            wal_end: row.lsn(1)?,
            wal_flushed: row.lsn(2)?,
            retained_bytes: row.int(3),
        })
    }

    /// See [`XidSnapshot::completed`].
    pub(crate) const fn completed(&self) -> u64 {
        self.snapshot.completed()
    }
}

pub(crate) fn not_running() -> Error {
    Error::Unavailable("the Postgres change stream is not running".into())
}

fn not_visible(xid: u32) -> Error {
    Error::Unavailable(format!(
        "transaction {xid} is committed but not visible; check that the standbys in \
         `synchronous_standby_names` are connected"
    ))
}

impl Progress {
    pub(crate) fn new(
        slot: String,
        streamed: Arc<Streamed>,
        position: watch::Receiver<u64>,
        unseen: Arc<Mutex<Vec<u32>>>,
    ) -> Self {
        Self {
            slot,
            streamed,
            delivered: Mutex::default(),
            verified: Mutex::default(),
            position,
            unseen,
            is_visibility_late: false.into(),
            has_standby: false.into(),
            latest: Mutex::default(),
            is_held: false.into(),
            flushed: 0.into(),
        }
    }

    fn is_running(&self) -> bool {
        self.position.has_changed().is_ok()
    }

    /// Must be called before the transaction's changes are decoded.
    pub(crate) fn record(&self, xid: u32) {
        lock(&self.unseen).push(xid);
    }

    /// Takes a snapshot without reading a table.
    pub(crate) async fn probe(&self, pool: &Pool) -> Result<Sample, Error> {
        let [rows] = pool.read([self.probe_statement()]).await?;
        let has_standby = rows.first().is_some_and(|row| row.flag(4));
        self.has_standby.store(has_standby, Ordering::Relaxed);
        self.sample(&rows)
    }

    /// With a synchronous standby, waits until the streamed transaction `xid` is visible. Returns
    /// the snapshot that shows that, if it had to take one.
    pub(crate) async fn wait_for_standby(
        &self,
        control: &Pool,
        xid: u32,
    ) -> Result<Option<Sample>, Error> {
        let includes = |latest: &Visibility| latest.includes(0, xid);
        if !self.has_standby.load(Ordering::Relaxed)
            || lock(&self.latest).as_ref().is_some_and(includes)
        {
            return Ok(None);
        }
        self.is_held.store(true, Ordering::Relaxed);
        let sample = self.sample_with(control, &[xid]).await;
        self.is_held.store(false, Ordering::Relaxed);
        sample.map(Some)
    }

    /// True while the stream waits for a synchronous standby.
    pub(crate) fn is_held(&self) -> bool {
        self.is_held.load(Ordering::Relaxed)
    }

    fn probe_statement(&self) -> Statement {
        statement(PROBE, &[self.slot.as_str().into()])
    }

    /// Fails if the schema has changed, in the streamed transaction `xid` or before it.
    pub(crate) async fn verify_after(
        &self,
        control: &Pool,
        baseline: &Baseline,
        xid: Option<u32>,
    ) -> Result<(), Error> {
        if let Some(xid) = xid {
            self.wait_for_standby(control, xid).await?;
        }
        let deadline = Instant::now() + VISIBILITY_WAIT_MAX;
        loop {
            let queries = [statement(SNAPSHOT, &[]), baseline.revision.query.clone()];
            let [snapshot, revision] = control.read(queries).await?;
            let visibility = self.sample(&snapshot)?.visibility;
            if xid.is_none_or(|xid| visibility.includes(0, xid)) || Instant::now() >= deadline {
                baseline.verify(control, revision).await?;
                *lock(&self.verified) = Some(visibility);
                return Ok(());
            }
            sleep(FLUSH_DELAY).await;
        }
    }

    /// True if the schema was found unchanged after `xid`. One check thus serves a whole backlog.
    pub(crate) fn is_verified_after(&self, xid: u32) -> bool {
        lock(&self.verified)
            .as_ref()
            .is_some_and(|visibility| visibility.includes(0, xid))
    }

    /// Fixes the snapshot of a new transaction. Also returns the rows of the `further` statements,
    /// which share its round trip.
    pub(crate) async fn take_snapshot(
        &self,
        connection: &mut Lease<'_>,
        further: &[Statement],
    ) -> Result<(Sample, Vec<Vec<Row>>), Error> {
        let is_verified = connection.verified_slot.as_ref() == Some(&self.slot);
        let query = if is_verified {
            statement(SNAPSHOT, &[])
        } else {
            self.probe_statement()
        };
        connection.queue_prepared(&[query])?;
        connection.queue_prepared(further)?;
        let mut response = connection.run(usize::MAX).await?;
        let first_further = response.results.len().saturating_sub(further.len());
        let results = response.results.split_off(first_further);
        let sample = self.sample(&response.pop())?;
        if connection.has_session && !is_verified {
            connection.verified_slot = Some(self.slot.clone());
        }
        Ok((sample, results))
    }

    /// A connection whose slot is verified has a session, and so a known process to preempt.
    fn can_read_ahead(&self, connection: &Lease<'_>, ahead: &ReadAhead) -> bool {
        let lacking = || connection.pool.known_settings.lacking(&ahead.statements);
        !ahead.statements.is_empty()
            && connection.verified_slot.as_ref() == Some(&self.slot)
            && lacking().iter().all(|settings| settings.is_empty())
    }

    /// Fixes the snapshot of a new transaction, and returns the rows of `ahead` in it.
    async fn read_ahead(
        &self,
        connection: &mut Lease<'_>,
        ahead: &mut ReadAhead,
    ) -> Result<(Sample, Vec<Vec<Row>>), Error> {
        connection.queue_prepared(&[statement(SNAPSHOT, &[])])?;
        let began = Instant::now();
        let run = session::run_after_queued(connection, &ahead.statements, ahead.bytes_max);
        let outcome = timeout(ahead.time_max, run).await;
        ahead.elapsed = began.elapsed();
        let (snapshot, results) = outcome.map_err(|_| Error::Timeout)??;
        Ok((self.sample(&snapshot)?, results))
    }

    /// Like [`Sample::parse`], and notes which streamed transactions have become visible.
    pub(crate) fn sample(&self, rows: &[Row]) -> Result<Sample, Error> {
        let sample = Sample::parse(rows)?;
        lock(&self.unseen).retain(|&xid| !sample.visibility.includes(0, xid));
        if self.has_standby.load(Ordering::Relaxed) {
            *lock(&self.latest) = Some(sample.visibility.clone());
        }
        Ok(sample)
    }

    pub(crate) async fn begin_read<'a>(
        &self,
        reads: &'a Pool,
        control: &Pool,
        ahead: &mut ReadAhead,
    ) -> Result<(Lease<'a>, Visibility), Error> {
        // A copy, because a later snapshot than ours may remove entries.
        let required = lock(&self.unseen).clone();
        let (mut first_miss, mut delay) = (None, Duration::from_millis(1));
        loop {
            let mut connection = reads.begin(READ).await?;
            let may_miss = !required.is_empty() && self.is_visibility_late.load(Ordering::Relaxed);
            let is_promising = first_miss.is_none() && !may_miss;
            let (sample, results) = if is_promising && self.can_read_ahead(&connection, ahead) {
                let (sample, results) = self.read_ahead(&mut connection, ahead).await?;
                (sample, Some(results))
            } else {
                (self.take_snapshot(&mut connection, &[]).await?.0, None)
            };
            let is_missing = |xid: &&u32| !sample.visibility.includes(0, **xid);
            let missing = required.iter().find(is_missing);
            if first_miss.is_none() && !required.is_empty() {
                self.is_visibility_late
                    .store(missing.is_some(), Ordering::Relaxed);
            }
            let Some(xid) = missing else {
                // Another node of a cluster may have reported any flushed position to a client.
                let reach = Box::pin(self.reach(control, &sample, sample.wal_flushed));
                if results.is_some() {
                    // The statements hold their locks meanwhile.
                    connection.give_way(async { Ok(reach.await?) }).await?;
                } else {
                    reach.await?;
                }
                ahead.results = results;
                return Ok((connection, sample.visibility));
            };
            connection.rollback().await?;
            drop(connection);
            if first_miss.get_or_insert_with(Instant::now).elapsed() > reads.options.timeout {
                return Err(not_visible(*xid));
            }
            sleep(delay).await;
            delay = RETRY_DELAY_MAX.min(delay * 2);
        }
    }

    /// Runs no statement if earlier snapshots have included every streamed transaction.
    pub(crate) async fn wait_until_visible(&self, control: &Pool) -> Result<(), Error> {
        let unseen = lock(&self.unseen).clone();
        if !unseen.is_empty() {
            self.sample_with(control, &unseen).await?;
        }
        Ok(())
    }

    /// Takes snapshots until one includes the streamed transactions `xids`.
    async fn sample_with(&self, control: &Pool, xids: &[u32]) -> Result<Sample, Error> {
        let deadline = Instant::now() + control.options.timeout;
        let mut delay = Duration::from_millis(1);
        loop {
            let [rows] = control.read([statement(SNAPSHOT, &[])]).await?;
            let sample = self.sample(&rows)?;
            let is_missing = |xid: &&u32| !sample.visibility.includes(0, **xid);
            match xids.iter().find(is_missing) {
                None => return Ok(sample),
                Some(xid) if Instant::now() > deadline => return Err(not_visible(*xid)),
                Some(_) => sleep(delay).await,
            }
            delay = RETRY_DELAY_MAX.min(delay * 2);
        }
    }

    /// Waits until the sink has every commit of the snapshot, and everything before `minimum`.
    pub(crate) async fn reach(
        &self,
        control: &Pool,
        sample: &Sample,
        minimum: u64,
    ) -> Result<u64, Error> {
        let target = sample.wal_end;
        if let Ok(reached) = timeout(FLUSH_DELAY, self.wait_for(sample, minimum)).await {
            return reached;
        }
        let flush_and_wait = async {
            let mut flushed = self.flushed.lock().await;
            if target > *flushed && target > *self.position.borrow() {
                let commit = flush_up_to(control, target).await?;
                *flushed = commit.seq;
                // This transaction is not streamed, and has nothing for the sink.
                if let Some(xid) = commit.xid {
                    lock(&self.delivered).record(xid);
                }
            }
            drop(flushed);
            self.wait_for(sample, minimum).await
        };
        timeout(control.wait_limit(), flush_and_wait)
            .await
            .map_err(|_| {
                let lag = target.saturating_sub(*self.position.borrow());
                Error::Unavailable(format!("the Postgres change stream is {lag} bytes behind"))
            })?
    }

    async fn wait_for(&self, sample: &Sample, minimum: u64) -> Result<u64, Error> {
        let is_reached = |&seq: &u64| {
            seq >= sample.wal_end
                || (seq >= minimum && lock(&self.delivered).covers(&sample.snapshot))
        };
        let mut position = self.position.clone();
        let reached = position.wait_for(is_reached).await.map(|seq| *seq);
        let seq = reached
            .ok()
            .filter(|_| self.is_running())
            .ok_or_else(not_running)?;
        lock(&self.delivered).advance(&sample.snapshot);
        Ok(seq)
    }
}
