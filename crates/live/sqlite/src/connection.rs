//! Opening and pooling connections.

use std::fmt::Display;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use database::Error;
use mutex::lock;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OpenFlags, Transaction, TransactionBehavior};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::{Failure, Result};
use crate::file::{Connector, Handle};
use crate::math;

/// A read that has taken less is left to finish when its pool is drained.
const SLOW_READ: Duration = Duration::from_millis(20);

/// An interrupted statement ends at once, so this is reached only if one cannot be interrupted.
const DRAIN_WAIT: Duration = Duration::from_secs(1);

pub(crate) fn cannot_open(path: &Path, cause: impl Display) -> Error {
    let path = path.display();
    Error::Setup(format!(
        "cannot open the SQLite database {path}: {cause}; check `database.url`"
    ))
}

pub(crate) fn connect(path: &Path, timeout: Duration) -> Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let db = Connection::open_with_flags(path, flags)?;
    set_busy_timeout(&db, timeout)?;
    db.set_prepared_statement_cache_capacity(256);
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
    // On macOS only `fullfsync` flushes the drive's cache. Other systems ignore it.
    db.execute_batch("PRAGMA foreign_keys = ON; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON")?;
    math::register(&db)?;
    Ok(db)
}

fn set_busy_timeout(db: &Connection, timeout: Duration) -> Result<()> {
    Ok(db.busy_timeout(timeout.min(Duration::from_hours(24)))?)
}

/// Runs `job`, or returns `None` if it would wait for a lock. `timeout` is that of `db`.
pub(crate) fn unless_locked<T>(
    db: &Connection,
    timeout: Duration,
    job: impl FnOnce() -> rusqlite::Result<T>,
) -> Result<Option<T>> {
    set_busy_timeout(db, Duration::ZERO)?;
    let outcome = job();
    set_busy_timeout(db, timeout)?;
    match outcome {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) => Ok(None),
        outcome => Ok(Some(outcome?)),
    }
}

/// Takes the write lock, unless another connection has it.
pub(crate) fn try_begin_write(
    db: &Connection,
    timeout: Duration,
) -> Result<Option<Transaction<'_>>> {
    unless_locked(db, timeout, || {
        Transaction::new_unchecked(db, TransactionBehavior::Immediate)
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
    /// A script can change any setting, so its connection is not reused.
    Script,
}

/// A bounded set of connections that are opened on demand.
#[derive(Debug)]
pub(crate) struct Pool {
    connector: Arc<Connector>,
    access: Access,
    timeout: Duration,
    size: u32,
    permits: Arc<Semaphore>,
    /// True while [`run_alone`](Self::run_alone) waits for the connections.
    is_draining: Arc<AtomicBool>,
    idle: Mutex<Vec<Handle>>,
}

impl Pool {
    pub(crate) fn new(
        connector: &Arc<Connector>,
        access: Access,
        size: usize,
        timeout: Duration,
    ) -> Arc<Self> {
        Arc::new(Self {
            connector: Arc::clone(connector),
            access,
            timeout,
            size: size.max(1) as u32,
            permits: Arc::new(Semaphore::new(size.max(1))),
            is_draining: Arc::default(),
            idle: Mutex::default(),
        })
    }

    /// Runs `job` on a blocking thread, and interrupts it after the timeout.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&mut Handle) -> Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        self.lease(|mut lease| job(lease.start_timeout()?)).await
    }

    /// Passes a connection to `job` on a blocking thread. The job may keep it.
    pub(crate) async fn lease<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(Lease) -> Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let acquire = Arc::clone(&self.permits).acquire_owned();
        let Ok(Ok(permit)) = tokio::time::timeout(self.timeout, acquire).await else {
            let message = "no SQLite connection became free within `database.timeout_ms`";
            return Err(Error::Unavailable(message.into()));
        };
        let pool = Arc::clone(self);
        blocking(move || {
            job(Lease {
                db: Some(pool.check_out()?),
                pool,
                _permit: permit,
            })
        })
        .await
    }

    /// Interrupts the [preemptible](Lease::run_preemptible) jobs, and runs `job` while no other
    /// connection is in use. Not cancel safe.
    pub(crate) async fn run_alone(
        self: Arc<Self>,
        job: fn(&Handle) -> Result<()>,
    ) -> Result<(), Error> {
        self.is_draining.store(true, Ordering::Relaxed);
        let acquire = Arc::clone(&self.permits).acquire_many_owned(self.size);
        let acquired = tokio::time::timeout(DRAIN_WAIT, acquire).await;
        self.is_draining.store(false, Ordering::Relaxed);
        let Ok(Ok(permit)) = acquired else {
            return Err(Error::Timeout);
        };
        blocking(move || {
            let mut lease = Lease {
                db: Some(self.check_out()?),
                pool: self,
                _permit: permit,
            };
            job(lease.start_timeout()?)
        })
        .await
    }

    pub(crate) async fn close_idle(&self) {
        let idle = std::mem::take(&mut *lock(&self.idle));
        let _ = tokio::task::spawn_blocking(move || drop(idle)).await;
    }

    fn check_out(&self) -> Result<Handle> {
        let mut idle = std::iter::from_fn(|| lock(&self.idle).pop());
        if let Some(db) = idle.find(|db| db.files().check().is_ok()) {
            return Ok(db);
        }
        let db = self.connector.connect()?;
        db.pragma_update(None, "query_only", self.access == Access::Read)?;
        Ok(db)
    }
}

/// A connection that returns to its pool if it can be reused.
pub(crate) struct Lease {
    db: Option<Handle>,
    pool: Arc<Pool>,
    _permit: OwnedSemaphorePermit,
}

impl Lease {
    /// Returns the connection, whose statements are interrupted once the pool's timeout has passed.
    pub(crate) fn start_timeout(&mut self) -> Result<&mut Handle> {
        let db = self.db.as_mut().expect("present until dropped");
        let started = Instant::now();
        let timeout = self.pool.timeout;
        db.progress_handler(1000, Some(move || started.elapsed() > timeout))?;
        Ok(db)
    }

    /// Runs `job` within the pool's timeout. If it is slow while the pool is drained, it fails with
    /// [`Error::Locked`].
    pub(crate) fn run_preemptible<T>(
        &mut self,
        job: impl FnOnce(&mut Handle) -> Result<T>,
    ) -> Result<T> {
        let db = self.db.as_mut().expect("present until dropped");
        let started = Instant::now();
        let timeout = self.pool.timeout;
        let is_draining = Arc::clone(&self.pool.is_draining);
        let must_stop = move || {
            let elapsed = started.elapsed();
            elapsed > timeout || elapsed > SLOW_READ && is_draining.load(Ordering::Relaxed)
        };
        db.progress_handler(1000, Some(must_stop))?;
        match job(db) {
            Err(Failure(Error::Timeout)) if started.elapsed() <= timeout => {
                Err(Error::Locked.into())
            }
            outcome => outcome,
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Some(db) = self.db.take() else { return };
        if self.pool.access == Access::Read && !db.is_autocommit() {
            // This only releases a lock, so it needs no blocking thread.
            let _ = db.execute_batch("ROLLBACK");
        }
        if db.is_autocommit() && self.pool.access != Access::Script && db.files().check().is_ok() {
            lock(&self.pool.idle).push(db);
        }
    }
}

pub(crate) async fn blocking<T: Send + 'static>(
    job: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T, Error> {
    let joined = tokio::task::spawn_blocking(job).await;
    Ok(joined.map_err(|error| Error::Unavailable(format!("SQLite: {error}")))??)
}
