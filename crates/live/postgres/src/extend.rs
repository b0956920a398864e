//! Adds tables to a running stream.
//!
//! Each write to a new table must either reach the sink, or be in every later snapshot:
//!
//! ```text
//! Tidings          publish ── wait for A ── sync ── replace the baseline
//! A        write ──────────────── commit
//! B                    write ────────────────── commit
//! C                    write ─────────────────────────────────────────── commit
//! ```
//!
//! Postgres omits A's write, which precedes the publication, so we wait until A is visible. It
//! sends B's, and the decoder drops it, but snapshots include every transaction that the stream has
//! begun. C is decoded with the new targets. Only the last step affects the stream, and it cannot
//! fail.
//!
//! If A outlasts a short wait, the table is *late*: its results are polled, and the monitor goes on
//! waiting for A. So is a table that a lock keeps out of the publication, until the monitor has
//! published it and waited likewise.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use database::{Capture, Error, Row, TableId, Value};
use mutex::lock;
use tokio::time::{Instant, sleep};

use crate::baseline::Baseline;
use crate::client::pool::Pool;
use crate::delivery::Delivery;
use crate::monitor::describe_blocker;
use crate::publication::{self, Fingerprint, is_published};
use crate::setup;
use crate::snapshot::not_running;
use crate::text::{self, Fields};
use crate::views::Views;

const WAIT_MAX: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The transactions that may have written the relations in `$1`, optionally only those in `$2`.
/// A transaction keeps its locks until it is visible.
const WRITERS: &str = "
    with held as materialized (select * from pg_locks where granted)
    select own.pid, own.transactionid, written.relation::regclass::text
    from held own join held written using (virtualtransaction)
    where own.locktype = 'transactionid' and own.mode = 'ExclusiveLock'
        and written.relation = any($1) and ($2::xid[] is null or own.transactionid = any($2))
        and written.mode in ('RowExclusiveLock', 'AccessExclusiveLock')
        and written.database = (select oid from pg_database where datname = current_database())";

pub(crate) async fn extend(
    pool: &Pool,
    views: &Views,
    delivery: &Delivery,
    capture: Capture,
) -> Result<(), Error> {
    let _update = delivery.baseline_update.lock().await;
    let earlier = delivery.baseline.borrow().clone();
    let needs_receipts = capture.needs_receipts && !earlier.capture.needs_receipts;
    let mut wider = Baseline::load(pool, views, capture).await?;
    if needs_receipts || wider.capture.tables != earlier.capture.tables {
        wider.publication = setup::install(pool, &wider.coverage, needs_receipts)
            .await?
            .publication;
        if let Some(stream) = delivery.stream() {
            let streamed = &stream.streamed;
            streamed.wait_briefly(pool, &earlier, &wider).await?;
        }
        // Skips what was written to the new tables under an older schema.
        delivery.sync(pool).await?;
        wider.compare(pool.read(wider.queries()).await?)?;
    } else {
        wider.publication.clone_from(&earlier.publication);
    }
    wider.check_extends(&earlier)?;
    delivery.baseline.send_replace(Arc::new(wider));
    delivery.update_late_tables();
    delivery.is_running().then_some(()).ok_or_else(not_running)
}

/// Publishes the tables that were locked at their first use. Returns why one still is not.
pub(crate) async fn publish_deferred(
    pool: &Pool,
    delivery: &Delivery,
) -> Result<Option<String>, Error> {
    if delivery.baseline.borrow().is_published() {
        return Ok(None);
    }
    // An extension can be waiting for the monitor to begin polling.
    let Ok(_update) = delivery.baseline_update.try_lock() else {
        return Ok(Some("a table is not published yet".to_owned()));
    };
    let earlier = delivery.baseline.borrow().clone();
    let installed = setup::install(pool, &earlier.coverage, false).await?;
    if installed.publication != earlier.publication {
        let later = earlier.with_publication(installed.publication);
        later.compare(pool.read(later.queries()).await?)?;
        later.check_extends(&earlier)?;
        delivery.baseline.send_replace(Arc::new(later));
    }
    Ok(installed.delay)
}

/// The members of the publication for which a slot has every commit that is not visible yet.
pub(crate) struct Streamed {
    state: Vec<Row>,
    members: Mutex<BTreeSet<Row>>,
    waits: tokio::sync::Mutex<Vec<Wait>>,
}

/// Waits for the transactions that may have written some relations before they were published.
struct Wait {
    members: Vec<Row>,
    /// The transactions that remain, as an array. It is NULL until they have been listed, and later
    /// writers do not prolong the wait.
    xids: Value,
    has_refreshed: bool,
}

impl Streamed {
    /// Starts with all that is published. The caller must then wait for all current writers.
    pub(crate) async fn load(pool: &Pool) -> Result<Arc<Self>, Error> {
        let [state, members] = pool.read(publication::whole_fingerprint()).await?;
        Ok(Arc::new(Self {
            state,
            members: Mutex::new(members.into_iter().filter(is_published).collect()),
            waits: tokio::sync::Mutex::default(),
        }))
    }

    /// True if it has each of those members that is published.
    pub(crate) fn covers(&self, [state, needed]: &Fingerprint) -> bool {
        *state == self.state && !self.missing(needed).iter().any(is_published)
    }

    fn missing(&self, needed: &[Row]) -> Vec<Row> {
        let members = lock(&self.members);
        needed
            .iter()
            .filter(|member| !members.contains(*member))
            .cloned()
            .collect()
    }

    /// The tables of `baseline` that it lacks.
    pub(crate) fn late_tables(&self, baseline: &Baseline) -> BTreeSet<TableId> {
        let missing = self.missing(&baseline.publication[1]);
        let targets = &baseline.coverage.targets;
        let late = missing
            .iter()
            .filter_map(|member| targets.get(&member.oid(0)));
        late.flatten().map(|target| target.id).collect()
    }

    /// Adds the members of `needed` whose earlier writers have ended. Describes what another one
    /// still waits for.
    pub(crate) async fn advance(
        &self,
        pool: &Pool,
        [_, needed]: &Fingerprint,
    ) -> Result<Option<String>, Error> {
        let mut waits = self.waits.lock().await;
        let mut members = self.missing(needed);
        members.retain(is_published);
        members.retain(|member| waits.iter().all(|wait| !wait.members.contains(member)));
        if !members.is_empty() {
            waits.push(Wait {
                members,
                xids: Value::Null,
                has_refreshed: false,
            });
        }
        let mut cause = None;
        for index in (0..waits.len()).rev() {
            match waits[index].blocker(pool).await {
                Ok(Some(blocker)) => cause = Some(blocker),
                Ok(None) => lock(&self.members).extend(waits.remove(index).members),
                Err(error) => {
                    waits.remove(index);
                    return Err(error);
                }
            }
        }
        Ok(cause)
    }

    /// Gives the writers of the tables that `wider` adds to `earlier` a moment to end.
    async fn wait_briefly(
        &self,
        pool: &Pool,
        earlier: &Baseline,
        wider: &Baseline,
    ) -> Result<(), Error> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let writer = self.advance(pool, &wider.publication).await?;
            let is_added = self
                .late_tables(wider)
                .is_subset(&self.late_tables(earlier));
            if is_added || writer.is_none() || Instant::now() >= deadline {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Wait {
    /// Describes a writer that it still waits for.
    async fn blocker(&mut self, pool: &Pool) -> Result<Option<String>, Error> {
        let oids = text::array(self.members.iter().map(|member| member.oid(0)));
        loop {
            let params = [oids.clone(), self.xids.clone()];
            let writers = pool.query(WRITERS, &params).await?;
            if let Some(writer) = writers.first() {
                self.xids = text::array(writers.iter().map(|writer| writer.text(1)));
                return Ok(Some(format!(
                    "the first use of {} must wait for {}",
                    writer.text(2),
                    describe_blocker(writer)
                )));
            }
            if self.has_refreshed {
                return Ok(None);
            }
            match publication::refresh_senders(pool).await {
                Ok(true) => {}
                Ok(false) => return Ok(None),
                Err(Error::Locked) => {
                    return Ok(Some(
                        "the first use of a table must wait for a lock".to_owned(),
                    ));
                }
                Err(error) => return Err(error),
            }
            self.has_refreshed = true;
            self.xids = Value::Null;
        }
    }
}
