//! Adds tables to a running stream, in steps between its polls that never wait for a lock.
//!
//! The triggers need a [quiet](crate::quiet) moment. None comes while the caller itself has an open
//! transaction, so after a short wait the stream covers the tables without them, in an [`Interim`]:
//!
//! ```text
//! commit                     position     the sink receives
//! writes `old`               from log     the changed rows
//!   (`new` is added)         from clock   `new` is invalidated
//! writes `new`               from clock   `new` is invalidated
//! writes `old`               from clock   both are invalidated
//!   (triggers are created)   from log     `new` is invalidated
//! ```

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use database::{Capture, Commit, Error, TableId};
use tokio::sync::oneshot;

use super::{Follower, State, accept_schema};
use crate::catalog;
use crate::connection::try_begin_write;
use crate::error::Result;
use crate::install;
use crate::log::{self, Position};
use crate::quiet::Quiet;
use crate::schema::Schema;
use crate::statement::integer;

/// How long a caller waits for the triggers.
const WAIT_MAX: Duration = Duration::from_millis(700);

/// One call of [`database::Database::extend`].
pub(crate) struct Extension {
    capture: Capture,
    reply: oneshot::Sender<Result<(), Error>>,
    quiet: Quiet,
    deadline: Instant,
    /// The `schema_version` at which `capture` was current, but lacked triggers.
    checked_version: Option<i64>,
}

impl Extension {
    pub(crate) fn new(capture: Capture, reply: oneshot::Sender<Result<(), Error>>) -> Self {
        Self {
            capture,
            reply,
            quiet: Quiet::for_request(),
            deadline: Instant::now() + WAIT_MAX,
            checked_version: None,
        }
    }
}

/// The time in which a logged stream has `tables` without triggers.
pub(super) struct Interim {
    tables: BTreeSet<TableId>,
    quiet: Quiet,
    /// How far the log has been read.
    pub(super) logged: Position,
    /// True once the triggers exist. The next commit ends the interim.
    pub(super) is_ending: bool,
}

impl Interim {
    /// A snapshot can be ahead of a position from the clock, so no row change may be applied to it.
    pub(super) fn invalidation(&self, mut commit: Commit, seq: u64) -> Commit {
        commit
            .invalidated
            .extend(commit.changes.drain(..).map(|change| change.table));
        commit.invalidated.extend(&self.tables);
        Commit {
            seq,
            is_visible: true,
            ..commit
        }
    }
}

impl Follower {
    /// Replies to `extension`, or returns it if it must wait.
    pub(crate) fn extend(&mut self, mut extension: Extension) -> Option<Extension> {
        let outcome = match self.advance(&mut extension) {
            Ok(false) => return Some(extension),
            Ok(true) => Ok(()),
            Err(failure) => Err(failure.into()),
        };
        let _ = extension.reply.send(outcome);
        None
    }

    /// Returns true when `extension` is complete.
    fn advance(&mut self, extension: &mut Extension) -> Result<bool> {
        let capture = &extension.capture;
        let may_wait = Instant::now() < extension.deadline;
        if may_wait && extension.checked_version == Some(self.schema.version) {
            if extension.quiet.has_come(&self.db)? {
                self.try_repair(capture)?;
            }
            return Ok(false);
        }
        let snapshot = self.db.unchecked_transaction()?;
        accept_schema(&snapshot, &self.capture, &mut self.schema)?;
        if !capture.is_current(&catalog::read(&snapshot)?) {
            return Err(Error::SchemaChanged.into());
        }
        let tables = &capture.tables - &self.capture.tables;
        match (&mut self.state, &mut self.interim) {
            (State::Unlogged(_), _) => {}
            (_, Some(interim)) => interim.tables.extend(tables),
            (State::Logged(changes), None) if install::repairs(&snapshot, capture)?.is_empty() => {
                let is_behind = log::last_id(&snapshot)? != self.position.id;
                changes.retarget(&snapshot, capture, is_behind)?;
            }
            _ if may_wait => {
                extension.checked_version = Some(self.schema.version);
                return Ok(false);
            }
            _ => {
                self.data_version = None;
                self.interim = Some(Interim {
                    tables,
                    quiet: Quiet::for_request(),
                    logged: self.position.clone(),
                    is_ending: false,
                });
            }
        }
        self.capture = capture.clone();
        Ok(true)
    }

    pub(super) fn end_interim_if_quiet(&mut self) -> Result<()> {
        if let Some(mut interim) = self.interim.take() {
            interim.is_ending =
                interim.quiet.has_come(&self.db)? && self.try_repair(&self.capture.clone())?;
            self.interim = Some(interim);
        }
        Ok(())
    }

    /// Installs the triggers, unless another connection is writing or has changed the schema.
    fn try_repair(&mut self, capture: &Capture) -> Result<bool> {
        let Some(transaction) = try_begin_write(&self.db, self.options.timeout)? else {
            return Ok(false);
        };
        if self.is_closed.load(Ordering::Acquire) {
            return Err(Error::Unavailable("the server is stopping".into()).into());
        }
        if integer(&transaction, "PRAGMA schema_version")? != self.schema.version {
            return Ok(false);
        }
        transaction.execute_batch(&install::repairs(&transaction, capture)?.join(";"))?;
        if self.position.is_logged() {
            log::advance(&transaction)?;
        } else {
            log::append_marker(&transaction, self.position.id)?;
        }
        let schema = Schema::read(&transaction)?;
        transaction.commit()?;
        self.schema = schema;
        // A connection's own commit does not change its `data_version`.
        self.data_version = None;
        Ok(true)
    }
}
