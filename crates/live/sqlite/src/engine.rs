//! The implementation of [`Database`].

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use database::{
    Capture, CaptureMode, Catalog, Database, Description, Error, Health, Mutations, Options,
    ReadTransaction, Reads, Receipt, ScriptError, Session, Sink, Snapshot, Statement, Table,
    Visibility, Write, Written,
};
use mutex::lock;
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::connection::{Access, Pool, blocking, cannot_open};
use crate::error::Result;
use crate::file::{Connector, Handle, require_one_name};
use crate::follower::{Follower, Parked};
use crate::log::{self, Position};
use crate::polling::Polling;
use crate::quiet::Quiet;
use crate::stream::Streams;
use crate::transaction::{Transaction, take_snapshot};
use crate::wal::WalLimit;
use crate::{catalog, install, reads, script, statement, tools, write};

/// How long a stopping server waits for a quiet moment to remove its triggers.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

const WAL_IS_LATE: &str = "the change stream must wait for an open transaction, which keeps the \
    SQLite database from being switched to WAL mode";

/// A SQLite database file, which other processes may also write.
#[derive(Debug)]
pub struct Sqlite {
    name: String,
    connector: Arc<Connector>,
    options: Options,
    readers: Arc<Pool>,
    /// SQLite allows one writer, and a queue is faster and fairer than retrying its lock.
    writer: Arc<Pool>,
    scripts: Arc<Pool>,
    streams: Arc<Streams>,
    wal_limit: WalLimit,
    polling: Arc<Polling>,
    is_closed: Arc<AtomicBool>,
}

impl Sqlite {
    /// Opens an existing database without changing it.
    pub fn open(path: &Path, options: Options) -> Result<Self, Error> {
        let path = std::path::absolute(path).map_err(|error| cannot_open(path, error))?;
        require_one_name(&path)?;
        let connector = Arc::new(Connector::new(path.clone(), options.timeout));
        let is_wal = connector
            .connect()
            .and_then(|db| install::is_wal(&db))
            .map_err(|error| cannot_open(&path, error.0))?;
        // Outside WAL mode, the overlapping reads of one process would keep writers out for good.
        let blocks_writers = options.capture == CaptureMode::Poll && !is_wal;
        let readers = if blocks_writers {
            1
        } else {
            options.connections
        };
        let pool = |access, size| Pool::new(&connector, access, size, options.timeout);
        let resolved = path.canonicalize().unwrap_or(path);
        let name = resolved.file_name().unwrap_or_default();
        Ok(Self {
            name: name.to_string_lossy().into_owned(),
            readers: pool(Access::Read, readers),
            writer: pool(Access::Write, 1),
            scripts: pool(Access::Script, 1),
            streams: Arc::default(),
            wal_limit: WalLimit::default(),
            polling: Arc::default(),
            is_closed: Arc::default(),
            connector,
            options,
        })
    }

    /// Opens a database, and creates an empty one if the file is missing.
    pub fn create(path: &Path, options: Options) -> Result<Self, Error> {
        Connection::open(path).map_err(|error| cannot_open(path, error))?;
        Self::open(path, options)
    }

    /// Runs a stream, which starts at `resumed_at` if that is given. Returns `None` if it cannot.
    async fn stream(
        &self,
        capture: Capture,
        resumed_at: Option<u64>,
        sink: Arc<dyn Sink>,
    ) -> Option<Error> {
        let connector = Arc::clone(&self.connector);
        let is_closed = Arc::clone(&self.is_closed);
        let options = self.options;
        let start = move |previous: &Position, parked: &mut Option<Parked>| {
            if let Some(seq) = resumed_at {
                let db = connector.connect()?;
                return Follower::resume(db, options, capture, (parked, seq), is_closed);
            }
            *parked = None;
            Follower::start(connector.connect()?, options, capture, previous, is_closed)
        };
        let error = Arc::clone(&self.streams).follow(start, sink).await?;
        Some(self.end(error).await)
    }

    async fn end(&self, error: Error) -> Error {
        // If the file was replaced, these would keep its old WAL index in use.
        self.readers.close_idle().await;
        self.writer.close_idle().await;
        if self.is_closed.load(Ordering::Acquire) {
            return std::future::pending().await;
        }
        error
    }

    fn uses_triggers(&self) -> bool {
        self.options.capture == CaptureMode::Stream
    }
}

#[async_trait]
impl Database for Sqlite {
    fn name(&self) -> &str {
        &self.name
    }

    async fn catalog(&self) -> Result<Catalog, Error> {
        self.readers
            .run(|db| catalog::read(&*db.transaction()?))
            .await
    }

    async fn indexes(&self, table: &Table) -> Result<Vec<Vec<String>>, Error> {
        let name = table.name.clone();
        self.readers
            .run(move |db| catalog::indexes(&*db.transaction()?, &name))
            .await
    }

    async fn keys(&self, table: &Table) -> Result<database::Keys, Error> {
        let name = table.name.clone();
        self.readers
            .run(move |db| catalog::keys(&*db.transaction()?, &name))
            .await
    }

    async fn update_rules(&self, table: &Table) -> Result<Vec<String>, Error> {
        let name = table.name.clone();
        self.readers
            .run(move |db| catalog::update_rules(&*db.transaction()?, &name))
            .await
    }

    async fn describe(&self, sql: &str) -> Result<Description, Error> {
        let sql = sql.to_owned();
        let describe = move |db: &mut Handle| {
            // No write compiles while our triggers lack their table, yet a server must start in
            // order to repair that. Readers run no triggers, so the setting can stay.
            let are_intact = !install::blocks_writes(db)?;
            db.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, are_intact)?;
            statement::describe(db, &sql)
        };
        self.readers.run(describe).await
    }

    async fn reads(&self, _: &Session, sql: &str, _: &Description) -> Result<Option<Reads>, Error> {
        let sql = sql.to_owned();
        self.readers
            .run(move |db| reads::probe(db, &sql).map(Some))
            .await
    }

    async fn diagnose(&self, capture: &Capture) -> Result<Vec<String>, Error> {
        if !self.uses_triggers() && !capture.needs_receipts {
            return Ok(Vec::new());
        }
        self.readers.run(|db| install::diagnose(db)).await
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        let capture = self.options.capture;
        self.readers
            .run(move |db| tools::warnings(db, capture))
            .await
    }

    async fn follow(&self, capture: Capture, sink: Arc<dyn Sink>) -> Error {
        if self.uses_triggers()
            && let Some(error) = self.stream(capture.clone(), None, Arc::clone(&sink)).await
        {
            return error;
        }
        let polling = Arc::clone(&self.polling);
        let connector = Arc::clone(&self.connector);
        let Err(error) = polling.follow(connector, self.options, capture, sink).await;
        self.end(error).await
    }

    async fn resume(&self, capture: Capture, seq: u64, sink: Arc<dyn Sink>) -> Option<Error> {
        if !self.uses_triggers() {
            return None;
        }
        self.stream(capture, Some(seq), sink).await
    }

    async fn extend(&self, capture: Capture) -> Result<(), Error> {
        if let Some(poller) = self.polling.current() {
            return blocking(move || lock(&poller).extend(capture)).await;
        }
        self.streams
            .current()?
            .extend(capture, self.options.timeout)
            .await
    }

    async fn sync(&self) -> Result<u64, Error> {
        if let Some(poller) = self.polling.current() {
            return blocking(move || lock(&poller).sync()).await;
        }
        self.streams.current()?.sync(self.options.timeout).await
    }

    async fn read(&self, statements: Vec<Statement>) -> Result<Snapshot, Error> {
        self.read_up_to(statements, self.options.result_bytes).await
    }

    async fn begin_read<'a>(&'a self) -> Result<Box<dyn ReadTransaction + 'a>, Error> {
        self.wal_limit.enforce(&self.connector, &self.readers).await;
        if let Some(poller) = self.polling.current() {
            let start = move |db: &Connection| lock(&poller).begin_read(db);
            let mut transaction = Transaction::begin(&self.readers, start).await?;
            // Every commit moves a poller's position.
            if let Visibility::UpTo(position) = *transaction.visibility() {
                transaction.data_version = Some(position);
            }
            return Ok(Box::new(transaction));
        }
        let stream = self.streams.current()?;
        let version = self.streams.data_version();
        let transaction = loop {
            let unlogged = stream.unlogged_position();
            let start = move |db: &Connection| {
                take_snapshot(db)?;
                unlogged.map_or_else(|| log::last_id(db), Ok)
            };
            let transaction = Transaction::begin(&self.readers, start).await;
            // A later poll by the same stream also proves that it accepts the snapshot's schema.
            stream.sync(self.options.timeout).await?;
            // Otherwise the snapshot's position is of the wrong kind for the commits around it.
            if unlogged.is_some() == stream.unlogged_position().is_some() {
                break transaction;
            }
        };
        let mut transaction = transaction?;
        // The stream has polled before and after the snapshot, and found no commit in between.
        transaction.data_version = (self.streams.data_version() == version).then_some(version);
        Ok(Box::new(transaction))
    }

    fn mutations(&self) -> Result<&dyn Mutations, Error> {
        Ok(self)
    }

    async fn execute(&self, script: &str) -> Result<u64, ScriptError> {
        let script = script.to_owned();
        self.scripts
            .run(move |db| Ok(script::execute(db, &script)))
            .await?
    }

    async fn uninstall(&self) -> Result<Vec<String>, Error> {
        self.writer.run(|db| install::uninstall(db)).await
    }

    async fn unused_tables(&self, capture: &Capture) -> Result<Vec<String>, Error> {
        let triggers = self
            .readers
            .run(|db| install::installed_triggers(db))
            .await?;
        let mut tables: BTreeSet<_> = triggers.into_iter().map(|(_, table, _)| table).collect();
        for id in capture.tables.iter().filter(|_| self.uses_triggers()) {
            tables.remove(&capture.catalog.tables[*id].name);
        }
        Ok(tables.into_iter().collect())
    }

    async fn uninstall_table(&self, table: &str) -> Result<(), Error> {
        let table = table.to_owned();
        let uninstall = move |db: &mut Handle| install::drop_triggers(db, |name| name == table);
        self.writer.run(uninstall).await
    }

    /// Removes the triggers. No tool can then break the application's writes by dropping the log.
    async fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        if !self.uses_triggers() {
            return;
        }
        let removed = self.writer.run(|db| {
            if install::installed_triggers(db)?.is_empty() {
                return Ok(true);
            }
            let is_quiet = Quiet::new().wait(db, CLOSE_WAIT)?;
            if is_quiet {
                install::drop_triggers(db, |_| true)?;
            }
            Ok(is_quiet)
        });
        match removed.await {
            Ok(true) => {}
            Ok(false) => tracing::info!("the SQLite database is busy, so its triggers stay"),
            Err(error) => tracing::warn!(%error, "cannot remove the SQLite triggers"),
        }
    }

    fn generation(&self) -> Option<String> {
        None
    }

    fn health(&self) -> Health {
        let is_late = self.uses_triggers() && self.polling.current().is_some();
        Health {
            lag: self.streams.lag(),
            polling_cause: is_late.then(|| WAL_IS_LATE.to_owned()),
            ..Health::default()
        }
    }
}

#[async_trait]
impl Mutations for Sqlite {
    async fn write(&self, write: Write) -> Result<Written, Error> {
        let bytes_max = self.options.result_bytes;
        let poller = self.polling.current();
        let apply = move |db: &mut Handle| {
            let written = write::apply(db, &write, bytes_max, poller.is_some())?;
            // The head must pass the write's transaction ID, even if the file is unchanged.
            if let Some(poller) = poller {
                lock(&poller).advance();
            }
            Ok(written)
        };
        let written = self.writer.run(apply).await?;
        if let Ok(stream) = self.streams.current() {
            stream.wake();
        }
        Ok(written)
    }

    async fn receipt(&self, key: &str) -> Result<Option<Receipt>, Error> {
        let key = key.to_owned();
        self.readers.run(move |db| write::receipt(db, &key)).await
    }

    /// A cluster cannot use SQLite, so no other server competes for the lock.
    async fn try_lock(&self, _: &str, _: u64, _: Duration) -> Result<bool, Error> {
        Ok(true)
    }

    async fn unlock(&self, _: &str, _: u64) -> Result<(), Error> {
        Ok(())
    }

    async fn outbox(&self) -> Result<Vec<String>, Error> {
        self.readers.run(|db| write::outbox(db)).await
    }

    async fn clear_outbox(&self, ids: Vec<String>) -> Result<(), Error> {
        self.writer
            .run(move |db| write::clear_outbox(db, &ids))
            .await
    }
}
