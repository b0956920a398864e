//! Polls for what the stream does not report: DDL, changes to the publication, its lag and
//! retained WAL.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use database::{CaptureMode, Error, Health, Row, Value};
use mutex::lock;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use crate::baseline::Baseline;
use crate::client::pool::Pool;
use crate::cluster::Retention;
use crate::delivery::{Delivery, LAG_MAX, LAG_MIN};
use crate::publication::entries;
use crate::text::{self, Fields};
use crate::{extend, views};

const INTERVAL: Duration = Duration::from_millis(500);

const STALL_MAX: Duration = Duration::from_secs(120);

const SLOT_BLOCKERS: &str =
    "select unnest(pg_blocking_pids(active_pid)) from pg_replication_slots where slot_name = $1";

/// The transactions that have written, optionally only those in `$1`.
const WRITERS: &str = "select pid, transactionid from pg_locks
    where locktype = 'transactionid' and mode = 'ExclusiveLock' and granted
        and ($1::xid[] is null or transactionid = any($1))";

pub(crate) struct Monitor<'a> {
    pub(crate) pool: &'a Pool,
    pub(crate) health: &'a Mutex<Health>,
    /// Set by [`database::Database::replan`].
    pub(crate) is_outdated: &'a AtomicBool,
    /// [`database::Database::extend`] replaces it.
    pub(crate) baseline: watch::Sender<Arc<Baseline>>,
    /// True while a table without a replica identity cannot be unpublished.
    pub(crate) must_unpublish: AtomicBool,
}

impl Monitor<'_> {
    pub(crate) fn baseline(&self) -> Arc<Baseline> {
        self.baseline.borrow().clone()
    }

    /// Fails if the schema or the publication has changed.
    pub(crate) async fn check(&self) -> Result<(), Error> {
        let baseline = self.baseline();
        let [relations, definitions, state, members] = baseline.queries();
        let queries = [entries::harmful(), relations, definitions, state, members];
        let [keyless, results @ ..] = self.pool.read(queries).await?;
        let removal = entries::remove_harmful(self.pool, keyless).await;
        if !self
            .must_unpublish
            .swap(removal != Ok(true), Ordering::Relaxed)
            && let Err(error) = removal
        {
            tracing::error!("{error}");
        }
        baseline.compare(results)
    }

    /// Fails if the definition of a locked view has become readable.
    async fn check_locked_views(&self) -> Result<(), Error> {
        let baseline = self.baseline();
        if baseline.locked_views.is_empty() {
            return Ok(());
        }
        let names = text::array(&baseline.capture.names);
        let [views] = self.pool.read([views::list(names)]).await?;
        let mut readable = views.iter().filter(|view| !view.text(1).is_empty());
        if readable.any(|view| baseline.locked_views.contains(&view.oid(0))) {
            return Err(Error::SchemaChanged);
        }
        Ok(())
    }

    /// Completes when a stream that is being started is late. One that waits for a transaction
    /// is late sooner, because that can take hours.
    pub(crate) async fn wait_until_late(&self) {
        for count in 1..=samples_in(LAG_MAX) {
            sleep(INTERVAL).await;
            if count > samples_in(LAG_MIN) && lock(self.health).waiting_for.is_some() {
                break;
            }
        }
    }

    /// Runs beside the stream, or in its place.
    pub(crate) async fn run(&self, delivery: &Delivery) -> Result<Infallible, Error> {
        let mut checked = None;
        let mut retention = Retention::new();
        // The lag is counted in samples, so the time that they take must not space them out.
        let mut samples = interval_at(Instant::now() + INTERVAL, INTERVAL);
        samples.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.report_polling(delivery).await?;
            tokio::select! {
                _ = samples.tick() => {}
                () = delivery.schema_changed.notified() => {}
            }
            let others_bytes = retention.sample(self.pool, delivery).await?;
            let sample = delivery.probe(self.pool).await?;
            lock(self.health).retained_wal_bytes = sample.retained_bytes.max(others_bytes);
            delivery.observe(&sample, self.pool).await?;
            // The catalogs can change only when a transaction completes. A wider baseline may
            // have been read before the last one did.
            let current = Some((sample.visibility, self.baseline().size()));
            if checked != current || self.must_unpublish.load(Ordering::Relaxed) {
                self.check().await?;
                checked = current;
            }
            self.check_locked_views().await?;
            if self.is_outdated.swap(false, Ordering::Relaxed) {
                return Err(Error::SchemaChanged);
            }
        }
    }

    /// Streams the late tables whose locks and writers have ended, and says why others are polled.
    async fn report_polling(&self, delivery: &Delivery) -> Result<(), Error> {
        let stream = delivery.stream();
        let mut late_table = None;
        if let Some(stream) = stream.as_ref().filter(|_| delivery.has_late_tables()) {
            let unpublished = extend::publish_deferred(self.pool, delivery).await?;
            let needed = &self.baseline().publication;
            late_table = stream
                .streamed
                .advance(self.pool, needed)
                .await?
                .or(unpublished);
            delivery.update_late_tables();
        }
        let mut health = lock(self.health);
        health.lag = delivery.lag();
        health.polling_cause = match (stream, &health.waiting_for) {
            _ if self.pool.options.capture == CaptureMode::Poll => None,
            _ if !delivery.is_polling() => late_table,
            (Some(stream), _) if stream.is_held() => {
                Some("a commit is waiting for a synchronous standby".to_owned())
            }
            (Some(_), _) => Some("the change stream is behind the database".to_owned()),
            (None, Some(blocker)) => Some(format!("the change stream must wait for {blocker}")),
            (None, None) => Some("the change stream has not started yet".to_owned()),
        };
        Ok(())
    }

    /// Runs while the slot is being created. Fails if that stalls although nothing blocks it.
    pub(crate) async fn report_blockers(&self, slot: &str) -> Result<Infallible, Error> {
        let mut last_blocked = Instant::now();
        while last_blocked.elapsed() < STALL_MAX {
            sleep(INTERVAL).await;
            let blockers = self.pool.query(SLOT_BLOCKERS, &[slot.into()]).await?;
            if !blockers.is_empty() {
                last_blocked = Instant::now();
            }
            self.report(&blockers);
            self.check().await?;
        }
        Err(Error::Unavailable(
            "creating the replication slot timed out".into(),
        ))
    }

    /// Waits for the current writers. One of them may have committed just before the slot's start,
    /// which the stream omits, without being visible yet.
    pub(crate) async fn wait_for_writers(&self) -> Result<(), Error> {
        let (mut xids, mut delay) = (Value::Null, Duration::from_millis(2));
        loop {
            let writers = self.pool.query(WRITERS, &[xids]).await?;
            self.report(&writers);
            self.check().await?;
            if writers.is_empty() {
                return Ok(());
            }
            xids = text::array(writers.iter().map(|it| it.text(1)));
            sleep(delay).await;
            delay = INTERVAL.min(delay * 2);
        }
    }

    fn report(&self, blockers: &[Row]) {
        lock(self.health).waiting_for = blockers.first().map(describe_blocker);
    }
}

/// How many samples [`Monitor::run`] takes in that time.
pub(crate) fn samples_in(duration: Duration) -> u64 {
    duration.div_duration_f64(INTERVAL).ceil() as u64
}

/// Takes a row that starts with a process ID.
pub(crate) fn describe_blocker(row: &Row) -> String {
    match row.int(0) {
        0 => "a prepared transaction (see pg_prepared_xacts)".to_owned(),
        pid => format!("the open transaction of the Postgres process with pid {pid}"),
    }
}

impl Drop for Monitor<'_> {
    fn drop(&mut self) {
        *lock(self.health) = Health::default();
    }
}
