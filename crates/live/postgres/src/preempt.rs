//! Cancels a read that keeps another session from its lock.
//!
//! ```text
//!   0 ms   a report begins, and locks `orders` against DDL
//! 100 ms   it is slow, so checks begin; one check serves all slow reads
//! 130 ms   ALTER TABLE orders waits for the report, and the application waits behind it
//! 200 ms   a check finds that; the report is cancelled, and fails with `Error::Locked`
//! ```
//!
//! The signal cannot reach another's statement. A pooler gives away a backend only when its
//! transaction ends, and the read sends nothing while it is being cancelled. Nor can it reach a
//! later read of ours, because the connection is then closed.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use database::{Error, Row};
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::client::connection::statement;
use crate::client::pool::Pool;
use crate::failure::Failure;
use crate::text::Fields;

/// The age at which a transaction is slow, and the time between checks. Their sum leaves room
/// within a migration's `lock_timeout`, which is rarely below 500 ms.
const INTERVAL: Duration = Duration::from_millis(100);

/// Returns the row of a [`Backend`].
pub(crate) const IDENTIFY: &str =
    "select pg_backend_pid(), extract(epoch from pg_postmaster_start_time())::text";

/// The backends for which DDL waits. A read's table locks conflict only with exclusive ones, and
/// `CREATE INDEX CONCURRENTLY` waits for the `virtualxid` of each older snapshot.
const BLOCKERS: &str = "
    select distinct unnest(pg_blocking_pids(pid)),
        extract(epoch from pg_postmaster_start_time())::text
    from pg_locks where not granted and (locktype = 'virtualxid'
        or locktype in ('relation', 'object') and mode = 'AccessExclusiveLock')";

const CANCEL: &str = "select pg_cancel_backend($1::int)
    where extract(epoch from pg_postmaster_start_time())::text = $2";

/// A server process.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Backend {
    pub(crate) pid: u64,
    /// After a failover, two of our connections can lead to different servers.
    server_started_at: String,
}

impl Backend {
    pub(crate) fn from_row(row: &Row) -> Self {
        Self {
            pid: row.int(0),
            server_started_at: row.text(1).to_owned(),
        }
    }
}

/// Checks for blocked sessions while any read of a pool is slow.
pub(crate) struct Preemptor {
    control: Arc<Pool>,
    /// When the last check began, and what it found.
    last_check: Mutex<(Instant, Vec<Backend>)>,
}

impl Preemptor {
    pub(crate) fn new(control: Arc<Pool>) -> Self {
        Self {
            control,
            last_check: Mutex::new((Instant::now(), Vec::new())),
        }
    }

    /// Runs until `backend` blocks a session, or its transaction has ended. It is a task, because
    /// abandoning a check would close a control connection.
    async fn watch(self: Arc<Self>, backend: Backend, blocked: oneshot::Sender<()>) {
        while !blocked.is_closed() {
            if self.next_check_finds(&backend).await {
                let _ = blocked.send(());
                return;
            }
        }
    }

    async fn next_check_finds(&self, backend: &Backend) -> bool {
        let asked_at = Instant::now();
        let (began_at, blockers) = &mut *self.last_check.lock().await;
        if *began_at <= asked_at {
            sleep_until(*began_at + INTERVAL).await;
            *began_at = Instant::now();
            // The monitor reports a control connection that fails.
            let checked = self.control.read([statement(BLOCKERS, &[])]).await;
            let [rows] = checked.unwrap_or_default();
            *blockers = rows.iter().map(Backend::from_row).collect();
        }
        blockers.contains(backend)
    }
}

/// The state of one transaction that gives way to other sessions.
pub(crate) struct Preemptible {
    preemptor: Arc<Preemptor>,
    slow_at: Instant,
    /// `None` until the transaction is slow.
    blocked: Option<oneshot::Receiver<()>>,
}

impl Preemptible {
    pub(crate) fn begin(preemptor: &Arc<Preemptor>) -> Self {
        Self {
            preemptor: preemptor.clone(),
            slow_at: Instant::now() + INTERVAL,
            blocked: None,
        }
    }

    /// Awaits a round trip that leaves the transaction of `backend` open. After
    /// [`Error::Locked`], the connection must be closed.
    pub(crate) async fn run<T>(
        &mut self,
        backend: &Backend,
        round_trip: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let round_trip = pin!(round_trip);
        tokio::select! {
            biased;
            outcome = round_trip => return outcome,
            () = self.wait_until_blocking(backend) => {}
        }
        // If this fails, closing the connection ends the read a little later.
        let _ = cancel(&self.preemptor.control, backend).await;
        Err(Error::Locked.into())
    }

    /// Cancel safe.
    async fn wait_until_blocking(&mut self, backend: &Backend) {
        sleep_until(self.slow_at).await;
        let blocked = self
            .blocked
            .get_or_insert_with(|| spawn_watch(self.preemptor.clone(), backend.clone()));
        let _ = blocked.await;
    }
}

fn spawn_watch(preemptor: Arc<Preemptor>, backend: Backend) -> oneshot::Receiver<()> {
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(preemptor.watch(backend, sender));
    receiver
}

type Cancellation<'a> = Pin<Box<dyn Future<Output = Result<Vec<Row>, Failure>> + Send + 'a>>;

/// It is boxed because it makes a round trip within another.
fn cancel<'a>(control: &'a Pool, backend: &'a Backend) -> Cancellation<'a> {
    Box::pin(async move {
        let pid = backend.pid.to_string();
        let params = [&pid, &backend.server_started_at].map(|text| text.as_str().into());
        control.query(CANCEL, &params).await
    })
}
