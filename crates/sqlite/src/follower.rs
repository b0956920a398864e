//! Polling one database file for commits. Only the start takes the write lock.

use std::path::PathBuf;

use database::{Capture, Commit, Error, Options};
use rusqlite::{Connection, TransactionBehavior};

use crate::catalog::{self, Schema};
use crate::changes::ChangeReader;
use crate::connection::{FileId, connect, file_id};
use crate::error::Result;
use crate::install;
use crate::log::{Continuity, Position};
use crate::statement::integer;

pub(crate) struct Follower {
    db: Connection,
    path: PathBuf,
    file: FileId,
    capture: Capture,
    schema: Schema,
    changes: ChangeReader,
    data_version: Option<i64>,
    pub position: Position,
}

impl Follower {
    pub(crate) fn start(
        path: PathBuf,
        options: Options,
        capture: Capture,
        previous: &Position,
    ) -> Result<Self> {
        let file = file_id(&path)?;
        let mut db = connect(&path, options.timeout)?;
        if let Some(problem) = install::diagnose(&db)?.pop() {
            return Err(Error::Setup(problem).into());
        }
        install::enable_wal(&db)?;

        let transaction = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
        if !capture.is_current(&catalog::read(&transaction)?) {
            return Err(Error::SchemaChanged.into());
        }
        install::install(&transaction, &capture, previous)?;
        let mut schema = Schema::read(&transaction)?;
        transaction.commit()?;

        // Counting rows can be slow, so it happens after the write lock is released.
        let snapshot = db.transaction()?;
        accept_schema(&snapshot, &capture, &mut schema)?;
        let position = Position::last(&snapshot)?;
        let changes = ChangeReader::new(&snapshot, &capture, options.transaction_bytes)?;
        snapshot.commit()?;
        Ok(Self {
            db,
            path,
            file,
            capture,
            schema,
            changes,
            data_version: None,
            position,
        })
    }

    /// Returns everything that was committed since the last call.
    pub(crate) fn poll(&mut self) -> Result<Option<Commit>> {
        let replaced = || {
            let path = self.path.display();
            Error::Unavailable(format!("{path} was replaced or restored from a backup")).into()
        };
        if file_id(&self.path)? != self.file {
            return Err(replaced());
        }
        let version = integer(&self.db, "PRAGMA data_version")?;
        if self.data_version.replace(version) == Some(version) {
            return Ok(None);
        }
        let db = self.db.transaction()?;
        accept_schema(&db, &self.capture, &mut self.schema)?;
        let last = Position::last(&db)?;
        let commit = match self.position.continuity(&db)? {
            _ if last.history != self.position.history => return Err(replaced()),
            Continuity::Diverged => return Err(replaced()),
            Continuity::Complete if last.id == self.position.id => return Ok(None),
            Continuity::Complete => self.changes.read(&db, self.position.id, last.id)?,
            Continuity::Pruned => self.changes.skip(&db, last.id)?,
        };
        self.position = last;
        Ok(Some(commit))
    }
}

/// Updates `accepted`, or fails if the stream cannot continue under the current schema.
fn accept_schema(db: &Connection, capture: &Capture, accepted: &mut Schema) -> Result<()> {
    if integer(db, "PRAGMA schema_version")? != accepted.version {
        let current = Schema::read(db)?;
        if !current.only_extends(accepted) || !capture.is_current(&catalog::read(db)?) {
            return Err(Error::SchemaChanged.into());
        }
        *accepted = current;
    }
    Ok(())
}
