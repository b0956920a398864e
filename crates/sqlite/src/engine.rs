//! The implementation of [`Database`].

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use database::{
    Capture, Catalog, Database, Description, Error, Health, Options, Receipt, Sink, Snapshot,
    Statement, Visibility, Write, Written,
};
use rusqlite::Connection;

use crate::connection::{Access, Pool, cannot_open, connect, file_id};
use crate::error::Result;
use crate::follower::Follower;
use crate::log::{self, Position};
use crate::stream::Streams;
use crate::{catalog, install, statement, write};

/// A SQLite database file, which other processes may also write.
#[derive(Debug)]
pub struct Sqlite {
    path: PathBuf,
    options: Options,
    readers: Arc<Pool>,
    /// SQLite allows one writer, and a queue is faster and fairer than retrying its lock.
    writer: Arc<Pool>,
    scripts: Arc<Pool>,
    streams: Arc<Streams>,
}

impl Sqlite {
    /// Opens an existing database without changing it.
    pub fn open(path: &Path, options: Options) -> Result<Self, Error> {
        let path = std::path::absolute(path).map_err(|error| cannot_open(path, error))?;
        file_id(&path)?;
        connect(&path, options.timeout).map_err(|error| cannot_open(&path, error.0))?;
        let pool = |access, size| Pool::new(&path, access, size, options.timeout);
        Ok(Self {
            readers: pool(Access::Read, options.connections),
            writer: pool(Access::Write, 1),
            scripts: pool(Access::Script, 1),
            streams: Arc::default(),
            path,
            options,
        })
    }

    /// Opens a database, and creates an empty one if the file is missing.
    pub fn create(path: &Path, options: Options) -> Result<Self, Error> {
        Connection::open(path).map_err(|error| cannot_open(path, error))?;
        Self::open(path, options)
    }
}

#[async_trait]
impl Database for Sqlite {
    async fn catalog(&self) -> Result<Catalog, Error> {
        self.readers
            .run(|db| catalog::read(&*db.transaction()?))
            .await
    }

    async fn describe(&self, sql: &str) -> Result<Description, Error> {
        let sql = sql.to_owned();
        self.readers
            .run(move |db| statement::describe(db, &sql))
            .await
    }

    async fn diagnose(&self, _: &Capture) -> Result<Vec<String>, Error> {
        self.readers.run(|db| install::diagnose(db)).await
    }

    async fn follow(&self, capture: Capture, sink: Arc<dyn Sink>) -> Error {
        let (path, options) = (self.path.clone(), self.options);
        let start = move |previous: &Position| Follower::start(path, options, capture, previous);
        let error = Arc::clone(&self.streams).follow(start, sink).await;
        // If the file was replaced, these would keep its old WAL index in use.
        self.readers.close_idle();
        self.writer.close_idle();
        error
    }

    async fn sync(&self) -> Result<u64, Error> {
        self.streams.current()?.sync(self.options.timeout).await
    }

    async fn read(&self, statements: Vec<Statement>) -> Result<Snapshot, Error> {
        self.read_up_to(statements, self.options.result_bytes).await
    }

    async fn read_up_to(
        &self,
        statements: Vec<Statement>,
        bytes_max: usize,
    ) -> Result<Snapshot, Error> {
        let stream = self.streams.current()?;
        let read = move |db: &mut Connection| {
            let db = db.transaction()?;
            let results = statements
                .iter()
                .map(|it| statement::run(&db, it, bytes_max));
            Ok(Snapshot {
                visibility: Visibility::UpTo(log::last_id(&db)?),
                results: results.collect::<Result<_>>()?,
            })
        };
        let snapshot = self.readers.run(read).await;
        // A later poll by the same stream also proves that it accepts the snapshot's schema.
        stream.sync(self.options.timeout).await?;
        snapshot
    }

    async fn write(&self, write: Write) -> Result<Written, Error> {
        let bytes_max = self.options.result_bytes;
        let written = self
            .writer
            .run(move |db| write::apply(db, &write, bytes_max))
            .await?;
        if let Ok(stream) = self.streams.current() {
            stream.wake();
        }
        Ok(written)
    }

    async fn receipt(&self, key: &str) -> Result<Option<Receipt>, Error> {
        let key = key.to_owned();
        self.readers.run(move |db| write::receipt(db, &key)).await
    }

    async fn execute(&self, script: &str) -> Result<u64, Error> {
        let script = script.to_owned();
        self.scripts
            .run(move |db| statement::execute(db, &script))
            .await
    }

    async fn uninstall(&self) -> Result<Vec<String>, Error> {
        self.writer.run(install::uninstall).await
    }

    fn health(&self) -> Health {
        Health::default()
    }
}
