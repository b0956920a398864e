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

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use database::{Capture, Error, Row, Value};
use mutex::lock;
use tokio::time::{Instant, sleep};

use crate::baseline::Baseline;
use crate::client::pool::Pool;
use crate::monitor::describe_blocker;
use crate::publication::{self, Fingerprint};
use crate::setup;
use crate::snapshot::{Progress, not_running};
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
    progress: &Progress,
    capture: Capture,
) -> Result<(), Error> {
    let earlier = progress.baseline.borrow().clone();
    let needs_receipts = capture.needs_receipts && !earlier.capture.needs_receipts;
    let mut wider = Baseline::load(pool, views, capture).await?;
    if needs_receipts || wider.capture.tables != earlier.capture.tables {
        wider.publication = setup::install(pool, &wider.coverage, needs_receipts).await?;
        progress.streamed.add(pool, &wider.publication).await?;
        // Skips what was written to the new tables under an older schema.
        progress.sync(pool).await?;
        wider.compare(pool.read(wider.queries()).await?)?;
    } else {
        wider.publication.clone_from(&earlier.publication);
    }
    wider.check_extends(&earlier)?;
    progress.baseline.send_replace(Arc::new(wider));
    progress.is_running().then_some(()).ok_or_else(not_running)
}

/// The members of the publication for which a slot has every commit that is not visible yet.
pub(crate) struct Streamed {
    state: Vec<Row>,
    members: Mutex<BTreeSet<Row>>,
    /// The waits that timed out. A retry continues them, so later writers cannot starve it.
    waits: Mutex<BTreeMap<Vec<Row>, Wait>>,
}

#[derive(Default)]
struct Wait {
    /// The transactions that remain, as an array, once they have been listed.
    xids: Option<Value>,
    has_refreshed: bool,
    /// Retries do not wait again, because other statements cannot be planned meanwhile.
    deadline: Option<Instant>,
}

impl Streamed {
    /// Starts with all that is published. The caller must then wait for all current writers.
    pub(crate) async fn load(pool: &Pool) -> Result<Arc<Self>, Error> {
        let [state, members] = pool.read(publication::whole_fingerprint()).await?;
        Ok(Arc::new(Self {
            state,
            members: Mutex::new(members.into_iter().collect()),
            waits: Mutex::default(),
        }))
    }

    pub(crate) fn covers(&self, [state, needed]: &Fingerprint) -> bool {
        *state == self.state && self.missing(needed).is_empty()
    }

    fn missing(&self, needed: &[Row]) -> Vec<Row> {
        let members = lock(&self.members);
        needed
            .iter()
            .filter(|member| !members.contains(*member))
            .cloned()
            .collect()
    }

    /// Waits for the transactions that may have written a table before it was published.
    async fn add(&self, pool: &Pool, [_, needed]: &Fingerprint) -> Result<(), Error> {
        let missing = self.missing(needed);
        if missing.is_empty() {
            return Ok(());
        }
        let oids = text::array(missing.iter().map(|member| member.oid(0)));
        let mut wait = lock(&self.waits).remove(&missing).unwrap_or_default();
        let deadline = *wait
            .deadline
            .get_or_insert_with(|| Instant::now() + WAIT_MAX);
        loop {
            let params = [oids.clone(), wait.xids.take().unwrap_or(Value::Null)];
            let writers = pool.query(WRITERS, &params).await?;
            let Some(writer) = writers.first() else {
                if wait.has_refreshed || !publication::refresh_senders(pool).await? {
                    break;
                }
                wait.has_refreshed = true;
                continue;
            };
            wait.xids = Some(text::array(writers.iter().map(|writer| writer.text(1))));
            if Instant::now() >= deadline {
                lock(&self.waits).insert(missing, wait);
                return Err(Error::Unavailable(format!(
                    "the first use of {} must wait for {}; retry when it has ended",
                    writer.text(2),
                    describe_blocker(writer)
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        lock(&self.waits).retain(|members, _| !members.iter().any(|row| missing.contains(row)));
        lock(&self.members).extend(missing);
        Ok(())
    }
}
