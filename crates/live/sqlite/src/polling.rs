//! Follows a database without triggers, and without writing to it: every table is polled.
//!
//! `PRAGMA data_version` shows that another connection has committed, but not what. Each time it
//! does, the sink receives an empty commit, at a position from the clock. Checks and the starts of
//! reads take turns, so a snapshot is never older than a check that has returned its position:
//!
//! ```text
//! a sync   finds commit A                                   position 100
//! a read   finds nothing new, and its snapshot has A        position 100
//! a read   finds nothing new, but its snapshot has B too    position 130
//! a sync   finds B, or more                                 position 140
//! ```

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use database::{Capture, CaptureMode, Commit, Error, Options, Polled, Sink};
use mutex::lock;
use rusqlite::Connection;

use crate::checkpoint::Checkpoint;
use crate::connection::blocking;
use crate::error::Result;
use crate::file::{Connector, Handle};
use crate::statement::integer;
use crate::stream::stopped;
use crate::{catalog, install, log, transaction};

/// The longest time for which a commit or a schema change goes unnoticed, unless a read finds it.
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// The state that is shared by successive pollers.
#[derive(Debug, Default)]
pub(crate) struct Polling {
    /// The file stores no position, so no other process can compare its positions with ours.
    history: OnceLock<String>,
    last_position: AtomicU64,
    current: Mutex<Weak<Mutex<Poller>>>,
}

/// One call of [`Polling::follow`]. Its methods block.
pub(crate) struct Poller {
    db: Handle,
    capture: Capture,
    options: Options,
    sink: Arc<dyn Sink>,
    polling: Arc<Polling>,
    /// A call that has waited for a connection can outlive [`Polling::follow`].
    has_ended: Arc<AtomicBool>,
    position: u64,
    data_version: i64,
    /// The last one at which `capture` was current.
    schema_version: Option<i64>,
    checkpoint: Checkpoint,
}

/// Ends a poller when it is dropped.
struct EndGuard {
    polling: Arc<Polling>,
    poller: Weak<Mutex<Poller>>,
    has_ended: Arc<AtomicBool>,
}

impl Drop for EndGuard {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Release);
        let mut current = lock(&self.polling.current);
        if current.ptr_eq(&self.poller) {
            *current = Weak::new();
        }
    }
}

impl Polling {
    pub(crate) fn current(&self) -> Option<Arc<Mutex<Poller>>> {
        lock(&self.current).upgrade()
    }

    /// Runs until an error occurs. With [`CaptureMode::Stream`] it also ends, as after a schema
    /// change, once it has switched the file to WAL mode.
    pub(crate) async fn follow(
        self: Arc<Self>,
        connector: Arc<Connector>,
        options: Options,
        capture: Capture,
        sink: Arc<dyn Sink>,
    ) -> Result<Infallible, Error> {
        let open = move || Poller::open(connector.connect()?, options, capture, sink, self);
        let poller = Arc::new(Mutex::new(blocking(open).await?));
        let _guard = lock(&poller).start(Arc::downgrade(&poller));
        loop {
            tokio::time::sleep(options.poll_interval.min(CHECK_INTERVAL_MAX)).await;
            let poller = Arc::clone(&poller);
            blocking(move || lock(&poller).tick()).await?;
        }
    }
}

impl Poller {
    fn open(
        db: Handle,
        options: Options,
        capture: Capture,
        sink: Arc<dyn Sink>,
        polling: Arc<Polling>,
    ) -> Result<Self> {
        let history = log::new_history(&db)?;
        polling.history.get_or_init(|| history);
        let data_version = data_version(&db)?;
        let mut schema_version = None;
        accept_schema(&*db.unchecked_transaction()?, &capture, &mut schema_version)?;
        Ok(Self {
            db,
            capture,
            options,
            sink,
            polling,
            has_ended: Arc::default(),
            position: 0,
            data_version,
            schema_version,
            checkpoint: Checkpoint::default(),
        })
    }

    fn start(&mut self, poller: Weak<Mutex<Self>>) -> EndGuard {
        lock(&self.polling.current).clone_from(&poller);
        self.position = self.next_position();
        let history = self.polling.history.get().expect("`open` has set it");
        self.sink.set_polled(Polled::All);
        self.sink.start(history, self.position);
        EndGuard {
            polling: Arc::clone(&self.polling),
            poller,
            has_ended: Arc::clone(&self.has_ended),
        }
    }

    fn tick(&mut self) -> Result<()> {
        self.sync()?;
        self.checkpoint.run_if_due(&self.db);
        if self.options.capture == CaptureMode::Stream
            && install::try_enable_wal(&self.db, self.options.timeout)?
        {
            return Err(Error::SchemaChanged.into());
        }
        Ok(())
    }

    /// Returns a position that includes every commit so far.
    pub(crate) fn sync(&mut self) -> Result<u64> {
        if self.has_ended.load(Ordering::Acquire) {
            return Err(stopped().into());
        }
        self.db.files().check()?;
        let version = data_version(&self.db)?;
        if version != self.data_version {
            let snapshot = self.db.unchecked_transaction()?;
            accept_schema(&snapshot, &self.capture, &mut self.schema_version)?;
            snapshot.commit()?;
            self.data_version = version;
            self.checkpoint.schedule();
            self.advance();
        }
        Ok(self.position)
    }

    /// Takes a snapshot on `reader`, and returns its position.
    ///
    /// No other connection is used once the snapshot exists. Outside WAL mode, that one could wait
    /// for a writer that waits for the snapshot.
    pub(crate) fn begin_read(&mut self, reader: &Connection) -> Result<u64> {
        let version = data_version(reader)?;
        let position = self.sync()?;
        transaction::take_snapshot(reader)?;
        if data_version(reader)? == version {
            return Ok(position);
        }
        accept_schema(reader, &self.capture, &mut self.schema_version)?;
        Ok(self.advance())
    }

    pub(crate) fn extend(&mut self, capture: Capture) -> Result<()> {
        let snapshot = self.db.unchecked_transaction()?;
        let mut version = None;
        accept_schema(&snapshot, &capture, &mut version)?;
        self.schema_version = version;
        self.capture = capture;
        Ok(())
    }

    /// Delivers an empty commit, and returns its position.
    pub(crate) fn advance(&mut self) -> u64 {
        self.position = self.next_position();
        self.sink.commit(Commit {
            seq: self.position,
            is_visible: true,
            ..Commit::default()
        });
        self.position
    }

    fn next_position(&self) -> u64 {
        let last = &self.polling.last_position;
        last.fetch_max(log::now(), Ordering::AcqRel);
        last.fetch_add(1, Ordering::AcqRel) + 1
    }
}

fn data_version(db: &Connection) -> Result<i64> {
    integer(db, "PRAGMA data_version")
}

/// Updates `accepted`, or fails if `capture` is out of date in the transaction of `snapshot`.
fn accept_schema(
    snapshot: &Connection,
    capture: &Capture,
    accepted: &mut Option<i64>,
) -> Result<()> {
    let version = Some(integer(snapshot, "PRAGMA schema_version")?);
    if version != *accepted && !capture.is_current(&catalog::read(snapshot)?) {
        return Err(Error::SchemaChanged.into());
    }
    *accepted = version;
    Ok(())
}
