//! Polling one database file for commits.
//!
//! A stream whose log and triggers are in place writes nothing. Otherwise it installs them at a
//! [quiet](crate::quiet) moment. Until then it is *unlogged*: it reports each commit as a change to
//! every table, at a position that it takes from the clock.

mod extension;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use database::{Capture, Commit, Error, Options};
use rusqlite::Connection;

pub(crate) use self::extension::Extension;
use self::extension::Interim;
use crate::catalog;
use crate::changes::ChangeReader;
use crate::checkpoint::Checkpoint;
use crate::connection::try_begin_write;
use crate::error::Result;
use crate::file::Handle;
use crate::install;
use crate::log::{self, Continuity, Position};
use crate::quiet::{Quiet, retry};
use crate::schema::Schema;
use crate::statement::integer;

/// How long a stream delays its start for a quiet moment, so that it need not be unlogged.
const START_WAIT: Duration = Duration::from_secs(1);

pub(crate) struct Follower {
    db: Handle,
    capture: Capture,
    options: Options,
    /// True once the server is stopping, and has removed the triggers for good.
    is_closed: Arc<AtomicBool>,
    schema: Schema,
    state: State,
    interim: Option<Interim>,
    pub(crate) data_version: Option<i64>,
    checkpoint: Checkpoint,
    pub position: Position,
}

enum State {
    Unlogged(Quiet),
    Logged(ChangeReader),
}

/// What remains of a logged stream that a schema change has ended.
#[derive(Debug)]
pub(crate) struct Parked {
    schema: Schema,
    /// It has the numbers of rows at `position`.
    changes: ChangeReader,
    position: Position,
}

impl Follower {
    /// Returns `None` if a transaction keeps the file from being switched to WAL mode.
    pub(crate) fn start(
        mut db: Handle,
        options: Options,
        capture: Capture,
        previous: &Position,
        is_closed: Arc<AtomicBool>,
    ) -> Result<Option<Self>> {
        if let Some(problem) = install::diagnose(&db)?.pop() {
            return Err(Error::Setup(problem).into());
        }
        if !retry(START_WAIT, || install::try_enable_wal(&db, options.timeout))? {
            return Ok(None);
        }
        // A shorter write lock. A power cut can undo an installation only with all later commits.
        db.execute_batch("PRAGMA synchronous = NORMAL")?;
        let snapshot = db.transaction()?;
        if !capture.is_current(&catalog::read(&snapshot)?) {
            return Err(Error::SchemaChanged.into());
        }
        let schema = Schema::read(&snapshot)?;
        let mut position = previous.successor(&snapshot)?;
        let state = if position.is_logged() && install::is_complete(&snapshot, &capture)? {
            State::Logged(ChangeReader::new(
                &snapshot,
                &capture,
                options.transaction_bytes,
            )?)
        } else {
            position.advance_unlogged();
            State::Unlogged(Quiet::new())
        };
        let is_urgent = install::blocks_writes(&snapshot)?;
        snapshot.commit()?;
        db.files().share_with_group()?;
        let mut follower = Self {
            db,
            capture,
            options,
            is_closed,
            schema,
            state,
            interim: None,
            data_version: None,
            checkpoint: Checkpoint::default(),
            position,
        };
        if let State::Unlogged(quiet) = &mut follower.state
            && (is_urgent || quiet.wait(&follower.db, START_WAIT)?)
        {
            retry(START_WAIT, || follower.try_install())?;
        }
        Ok(Some(follower))
    }

    /// Continues the `parked` stream from `seq`, if the log has every change to `capture` since.
    pub(crate) fn resume(
        mut db: Handle,
        options: Options,
        capture: Capture,
        (parked, seq): (&mut Option<Parked>, u64),
        is_closed: Arc<AtomicBool>,
    ) -> Result<Option<Self>> {
        db.execute_batch("PRAGMA synchronous = NORMAL")?;
        let snapshot = db.transaction()?;
        if !capture.is_current(&catalog::read(&snapshot)?) {
            return Err(Error::SchemaChanged.into());
        }
        let schema = Schema::read(&snapshot)?;
        let Some(mut parked) = parked.take().filter(|parked| {
            parked.position.id == seq && schema.explains_versions_since(&parked.schema)
        }) else {
            return Ok(None);
        };
        let last = parked.position.successor(&snapshot)?;
        // A new stream waits longer for a quiet moment to repair triggers than an extension does.
        let mut earlier = capture.clone();
        let is_usable = |id: &usize| capture.catalog.tables[*id].problem.is_none();
        earlier
            .tables
            .extend(parked.changes.tables().filter(is_usable));
        if !last.is_logged()
            || last.history != parked.position.history
            || !install::is_complete(&snapshot, &earlier)?
        {
            return Ok(None);
        }
        parked.changes.retarget(&snapshot, &capture, true)?;
        snapshot.commit()?;
        Ok(Some(Self {
            db,
            capture,
            options,
            is_closed,
            schema,
            state: State::Logged(parked.changes),
            interim: None,
            data_version: None,
            checkpoint: Checkpoint::default(),
            position: parked.position,
        }))
    }

    /// Returns `None` if a table has had no triggers.
    pub(crate) fn park(self) -> Option<Parked> {
        match (self.state, self.interim) {
            (State::Logged(changes), None) => Some(Parked {
                schema: self.schema,
                changes,
                position: self.position,
            }),
            _ => None,
        }
    }

    /// Returns everything that was committed since the last call.
    pub(crate) fn poll(&mut self) -> Result<Option<Commit>> {
        let files = Arc::clone(self.db.files());
        files.check()?;
        if let State::Unlogged(quiet) = &mut self.state
            && quiet.has_come(&self.db)?
            && self.try_install()?
        {
            return Ok(Some(self.invalidation()));
        }
        self.end_interim_if_quiet()?;
        let version = integer(&self.db, "PRAGMA data_version")?;
        if self.data_version.replace(version) == Some(version) {
            self.checkpoint.run_if_due(&self.db);
            return Ok(None);
        }
        self.checkpoint.schedule();
        let db = self.db.unchecked_transaction()?;
        accept_schema(&db, &self.capture, &mut self.schema)?;
        let State::Logged(changes) = &mut self.state else {
            self.position.advance_unlogged();
            return Ok(Some(self.invalidation()));
        };
        let last = Position::last(&db)?;
        let logged = self
            .interim
            .as_ref()
            .map_or(&self.position, |interim| &interim.logged);
        let commit = match logged.continuity(&db)? {
            _ if last.history != logged.history => return Err(files.replaced().into()),
            Continuity::Diverged => return Err(files.replaced().into()),
            Continuity::Complete if last.id == logged.id && self.interim.is_none() => {
                return Ok(None);
            }
            Continuity::Complete => changes.read(&db, logged.id, last.id)?,
            Continuity::Pruned => changes.skip(&db, last.id)?,
        };
        if let Some(interim) = self.interim.take_if(|interim| interim.is_ending) {
            changes.retarget(&db, &self.capture, false)?;
            self.position = last;
            return Ok(Some(interim.invalidation(commit, self.position.id)));
        }
        if let Some(interim) = &mut self.interim {
            self.position.id = self.position.id.max(last.id);
            self.position.advance_unlogged();
            interim.logged = last;
            return Ok(Some(interim.invalidation(commit, self.position.id)));
        }
        self.position = last;
        Ok(Some(commit))
    }

    /// Installs the log and the triggers, and continues at the end of the log. Returns false if
    /// another connection is writing: every read would wait with this thread.
    fn try_install(&mut self) -> Result<bool> {
        self.db.files().check()?;
        let Some(transaction) = try_begin_write(&self.db, self.options.timeout)? else {
            return Ok(false);
        };
        let is_closed = self.is_closed.load(Ordering::Acquire);
        if is_closed || !self.capture.is_current(&catalog::read(&transaction)?) {
            return Err(Error::SchemaChanged.into());
        }
        install::install(&transaction, &self.capture, &self.position.history)?;
        log::append_marker(&transaction, self.position.id)?;
        self.schema = Schema::read(&transaction)?;
        transaction.commit()?;

        // Counting rows can be slow, so it happens after the write lock is released.
        let snapshot = self.db.unchecked_transaction()?;
        accept_schema(&snapshot, &self.capture, &mut self.schema)?;
        let last = Position::last(&snapshot)?;
        if last.history != self.position.history {
            return Err(Error::SchemaChanged.into());
        }
        let changes = ChangeReader::new(&snapshot, &self.capture, self.options.transaction_bytes)?;
        self.state = State::Logged(changes);
        self.position = last;
        self.checkpoint.schedule();
        Ok(true)
    }

    fn invalidation(&self) -> Commit {
        Commit {
            seq: self.position.id,
            invalidated: self.capture.tables.clone(),
            is_visible: true,
            ..Commit::default()
        }
    }
}

/// Updates `accepted`, or fails if the stream cannot continue under the current schema.
fn accept_schema(db: &Connection, capture: &Capture, accepted: &mut Schema) -> Result<()> {
    if integer(db, "PRAGMA schema_version")? != accepted.version {
        let current = Schema::read(db)?;
        if !current.only_extends(accepted)
            || !capture.is_current(&catalog::read(db)?)
            || !install::preempted_tables(db, capture)?.is_empty()
        {
            return Err(Error::SchemaChanged.into());
        }
        *accepted = current;
    }
    Ok(())
}
