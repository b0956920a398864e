//! The operations of a database engine.

use std::collections::BTreeSet;
use std::fmt::{self, Debug};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;

use crate::catalog::{Catalog, Function, Keys, Table};
use crate::error::{Error, ScriptError};
use crate::reads::{Reads, RoleReads};
use crate::session::Session;
use crate::stream::{Capture, Sink, Visibility};
use crate::value::{Row, Type, Value};

/// How long an idempotency key prevents a second write.
pub const RECEIPT_RETENTION: Duration = Duration::from_hours(7 * 24);

/// How long an entry stays in the outbox if no server removes it. Receipts and entries share a
/// table, whose index on the expiry finds the entries.
pub const OUTBOX_RETENTION: Duration = Duration::from_hours(365 * 24);

/// How often [`Database::read`] starts again, as it must after a concurrent TRUNCATE.
const READ_RETRIES: usize = 4;

/// A SQL database. Every future can be dropped, and all but `follow` complete in bounded time.
#[async_trait]
pub trait Database: Debug + Send + Sync {
    /// The name of the Postgres database, or that of the SQLite file without its directory.
    fn name(&self) -> &str {
        ""
    }

    /// In Postgres, the time zone in which SQL is evaluated. It is known once a stream has started.
    fn time_zone(&self) -> Option<String> {
        None
    }

    /// Reads the schema, with the tables in a stable order.
    async fn catalog(&self) -> Result<Catalog, Error>;

    /// The columns of each valid index of `table`, up to its first expression. The primary key
    /// counts as an index.
    async fn indexes(&self, _table: &Table) -> Result<Vec<Vec<String>>, Error> {
        Ok(Vec::new())
    }

    /// The unique indexes and foreign keys of `table`. They need not include [`Table::key`].
    async fn keys(&self, _table: &Table) -> Result<Keys, Error> {
        Ok(Keys::default())
    }

    /// The SQL by which the database can change further columns when a row of `table` is updated.
    /// Each text is a `CREATE TABLE`, a `CREATE TRIGGER` with its body, or a body alone, such as
    /// `SET NEW.total = price * count` for a generated column. It can be incomplete.
    async fn update_rules(&self, _table: &Table) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    /// The application's functions that a statement can call, and that may have effects. Only a
    /// database without stored functions can keep the default.
    async fn functions(&self) -> Result<Vec<Function>, Error> {
        Ok(Vec::new())
    }

    /// Validates a statement without running it.
    async fn describe(&self, sql: &str) -> Result<Description, Error>;

    /// Like [`describe`](Self::describe), with the search path and the settings of `session`.
    async fn describe_in(&self, session: &Session, sql: &str) -> Result<Description, Error> {
        if !session.search_path.is_empty() || !session.settings.is_empty() {
            return Err(Error::Sql("only Postgres has a search path".into()));
        }
        self.describe(sql).await
    }

    /// What the described SELECT reads without row policies, or `None` if the database cannot say.
    /// Fails with [`Error::Sql`] if the session's role may not run it, and with [`Error::Setup`] if
    /// the database forbids the question. Changes nothing.
    ///
    /// Postgres takes at most 100 parameters here and in [`reads_as`](Self::reads_as), and none of
    /// a pseudo-type.
    async fn reads(
        &self,
        _: &Session,
        _sql: &str,
        _: &Description,
    ) -> Result<Option<Reads>, Error> {
        Ok(None)
    }

    /// What the described SELECT reads when it [runs as](ReadTransaction::run_as) the session's
    /// role. Fails with [`Error::Sql`] if the role may not run it.
    async fn reads_as(&self, _: &Session, _sql: &str, _: &Description) -> Result<RoleReads, Error> {
        Err(no_row_security())
    }

    /// Like [`reads_as`](Self::reads_as) for a SELECT of the tables of a write. It includes their
    /// policies for every command, and the role need not be able to read them.
    async fn writes_as(&self, _: &Session, _sql: &str) -> Result<RoleReads, Error> {
        Err(no_row_security())
    }

    /// A role that Tidings can assume, that has privileges on all of `tables`, and to which their
    /// row policies apply. With `is_for_writes`, it can also change one of them.
    async fn restricted_role(
        &self,
        _tables: &[&Table],
        _is_for_writes: bool,
    ) -> Result<Option<String>, Error> {
        Ok(None)
    }

    /// Lists what would prevent [`follow`](Self::follow), each with its fix. Changes nothing.
    async fn diagnose(&self, capture: &Capture) -> Result<Vec<String>, Error>;

    /// Lists what does not prevent capture, but can surprise the application. Changes nothing.
    async fn warnings(&self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    /// Describes a lock that keeps reads from a table: the table, the holder and the fix.
    async fn lock_holder(&self) -> Result<Option<String>, Error> {
        Ok(None)
    }

    /// Installs what `capture` needs and streams changes until an error occurs. It never
    /// reconnects or skips a change: the caller starts a new stream and reads its results again.
    async fn follow(&self, capture: Capture, sink: Arc<dyn Sink>) -> Error;

    /// Like [`follow`](Self::follow), but starts at `seq`, where the last stream has ended with
    /// [`Error::SchemaChanged`]. That stream covered each table of `capture`, with the same ID and
    /// definition.
    ///
    /// Returns `None`, without calling the sink, if a change to one of them can have been lost.
    async fn resume(&self, _capture: Capture, _seq: u64, _sink: Arc<dyn Sink>) -> Option<Error> {
        None
    }

    /// Widens the running stream to `capture`, a superset of what it covers, whose catalog has the
    /// [same IDs](Catalog::with_ids_of). Calls must come one at a time.
    ///
    /// After success, the sink receives every commit to the new tables that a later snapshot lacks,
    /// or has learned that they are [polled](Sink::set_polled).
    /// After a failure or a cancellation the stream continues, and may report the new tables too.
    async fn extend(&self, _capture: Capture) -> Result<(), Error> {
        Err(Error::Setup(
            "this database cannot capture further tables; restart the server".into(),
        ))
    }

    /// Has the stream end soon with [`Error::SchemaChanged`], after which the next one starts
    /// without waiting for open transactions. Only an engine that reports [`Error::Locked`] needs
    /// it.
    fn replan(&self) {}

    /// Waits until the sink has received every commit that was visible before the call, and
    /// returns a position at or after them. Fails if no stream is running.
    async fn sync(&self) -> Result<u64, Error>;

    /// Waits until every later snapshot, on any connection, includes the commits that were passed
    /// to the sink before the call. Fails if no stream is running.
    async fn wait_until_visible(&self) -> Result<(), Error> {
        self.read(Vec::new()).await.map(drop)
    }

    /// What every later snapshot on each listed replica includes. Returns `None` if no replica is
    /// listed, and fails unless all of them report a position in this database's log.
    async fn replayed(&self) -> Result<Option<Replayed>, Error> {
        Ok(None)
    }

    /// Takes a connection and a read-only snapshot. Fails if no stream is running.
    ///
    /// The snapshot includes every commit that was passed to the sink before the call. On return,
    /// the sink has received every commit that the snapshot includes.
    async fn begin_read<'a>(&'a self) -> Result<Box<dyn ReadTransaction + 'a>, Error>;

    /// Like [`begin_read`](Self::begin_read), but can run the statements of `ahead` in the round
    /// trip that takes the snapshot. It then fails if one of them does.
    async fn begin_read_ahead<'a>(
        &'a self,
        _ahead: &mut ReadAhead,
    ) -> Result<Box<dyn ReadTransaction + 'a>, Error> {
        self.begin_read().await
    }

    /// Runs `statements` in a [transaction](Self::begin_read) of their own.
    async fn read(&self, statements: Vec<Statement>) -> Result<Snapshot, Error>;

    /// Like [`read`](Self::read), with `bytes_max` in place of [`Options::result_bytes`].
    async fn read_up_to(
        &self,
        statements: Vec<Statement>,
        bytes_max: usize,
    ) -> Result<Snapshot, Error> {
        self.read_in(None, statements, bytes_max).await
    }

    /// Like [`read_up_to`](Self::read_up_to), in `session` unless that is our own.
    async fn read_in(
        &self,
        session: Option<Session>,
        statements: Vec<Statement>,
        bytes_max: usize,
    ) -> Result<Snapshot, Error> {
        let sessions = std::iter::repeat(session.map(Arc::new));
        let statements = Vec::from_iter(sessions.zip(statements));
        let mut retries = 0;
        loop {
            let mut transaction = self.begin_read().await?;
            let visibility = transaction.visibility().clone();
            let attempt = async {
                let results = transaction.run_as(statements.clone(), bytes_max).await?;
                transaction.finish().await?;
                Ok(Snapshot {
                    results,
                    visibility,
                })
            };
            match attempt.await {
                Err(Error::Unavailable(_)) if retries < READ_RETRIES => retries += 1,
                outcome => return outcome,
            }
        }
    }

    /// The transactions that are visible now, by the IDs that their writers see. On return, the
    /// sink has received them all.
    async fn visible_transactions(&self) -> Result<Visibility, Error> {
        Ok(self.read(Vec::new()).await?.visibility)
    }

    /// Fails if this database cannot run mutations.
    fn mutations(&self) -> Result<&dyn Mutations, Error> {
        Err(Error::Sql(
            "mutations need Postgres or SQLite; write from the application".into(),
        ))
    }

    /// Runs an operator's SQL script, in one transaction unless it has its own, and returns the
    /// number of rows that it changed.
    async fn execute(&self, script: &str) -> Result<u64, ScriptError>;

    /// Removes everything that Tidings installed, and returns a description of each object.
    async fn uninstall(&self) -> Result<Vec<String>, Error>;

    /// The tables whose changes are recorded although `capture` does not list them. It can list
    /// tables that have a problem.
    async fn unused_tables(&self, _capture: &Capture) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    /// Stops recording the changes of one of the [`unused_tables`](Self::unused_tables).
    async fn uninstall_table(&self, _table: &str) -> Result<(), Error> {
        Ok(())
    }

    /// Closes the idle connections, and the others once they are idle. Later calls reconnect.
    fn disconnect(&self) {}

    /// Called when the server stops. No stream runs afterwards.
    async fn close(&self) {}

    /// The state of the stream when it was last sampled.
    fn health(&self) -> Health;

    /// In a cluster, a value that two servers share only if their streams agree about the rows at
    /// every position. It describes the stream that started last.
    fn generation(&self) -> Option<String>;

    /// Like [`generation`](Self::generation), but only for these of the [`Capture::names`].
    fn generation_of(&self, _names: &BTreeSet<String>) -> Option<String> {
        self.generation()
    }
}

/// What a [`Database`] must provide for mutations: writes, their receipts and their outbox.
#[async_trait]
pub trait Mutations: Send + Sync {
    /// Runs a write in one transaction. Of concurrent writes with one key, only one is applied.
    async fn write(&self, write: Write) -> Result<Written, Error>;

    /// Looks up the receipt of an earlier write.
    async fn receipt(&self, key: &str) -> Result<Option<Receipt>, Error>;

    /// Takes the lock `name` for `owner`, among all servers of a cluster, until it is unlocked or
    /// `duration` has passed. Returns false if it is taken. A single server always gets it.
    async fn try_lock(&self, name: &str, owner: u64, duration: Duration) -> Result<bool, Error>;

    /// Releases a lock, if `owner` still has it.
    async fn unlock(&self, name: &str, owner: u64) -> Result<(), Error>;

    /// The payloads of some entries of the outbox, oldest first.
    async fn outbox(&self) -> Result<Vec<String>, Error>;

    /// Removes entries from the outbox.
    async fn clear_outbox(&self, ids: Vec<String>) -> Result<(), Error>;
}

fn no_row_security() -> Error {
    Error::Sql("only Postgres has row-level security; remove the role, and filter in SQL".into())
}

/// A read-only snapshot. It can be dropped at any time, but on Postgres, dropping one that is still
/// open closes its connection.
#[async_trait]
pub trait ReadTransaction: Send {
    /// The commits that the snapshot includes.
    fn visibility(&self) -> &Visibility;

    /// A number that two snapshots of one stream share only if every relation has the same rows in
    /// both, also those that cannot be streamed. `None` if the database cannot tell.
    fn data_version(&self) -> Option<u64> {
        None
    }

    /// Returns the rows of each statement. `bytes_max` and the timeout apply to each separately.
    /// An error or a cancellation ends the transaction, and later calls fail.
    async fn run(
        &mut self,
        statements: Vec<Statement>,
        bytes_max: usize,
    ) -> Result<Vec<Vec<Row>>, Error>;

    /// Like [`run`](Self::run), but a statement that has a session runs in it.
    async fn run_as(
        &mut self,
        statements: Vec<(Option<Arc<Session>>, Statement)>,
        bytes_max: usize,
    ) -> Result<Vec<Vec<Row>>, Error> {
        if statements.iter().any(|(session, _)| session.is_some()) {
            return Err(no_row_security());
        }
        let statements = statements.into_iter().map(|(_, statement)| statement);
        self.run(statements.collect(), bytes_max).await
    }

    /// Ends the transaction. Its rows are valid only if this succeeds.
    async fn finish(self: Box<Self>) -> Result<(), Error>;
}

/// The statements that a transaction is likely to run first, and their outcome.
#[derive(Debug, Default)]
pub struct ReadAhead {
    /// As for [`ReadTransaction::run_as`].
    pub statements: Vec<(Option<Arc<Session>>, Statement)>,
    /// The largest result of each.
    pub bytes_max: usize,
    /// The time allowed for all together.
    pub time_max: Duration,
    /// The rows of each in the transaction's snapshot, if they have run in it.
    pub results: Option<Vec<Vec<Row>>>,
    /// How long they have run, also if one has failed.
    pub elapsed: Duration,
}

/// Limits that protect the database and the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The most concurrent reads and, separately, concurrent writes.
    pub connections: usize,
    /// The time allowed for a statement, including waits for locks.
    pub timeout: Duration,
    /// The largest result of one statement, by [`Value::bytes`].
    pub result_bytes: usize,
    /// The memory for the changes of one commit. Beyond it, their tables are invalidated.
    pub transaction_bytes: usize,
    /// How changes are found.
    pub capture: CaptureMode,
    /// How often a polled result is read.
    pub poll_interval: Duration,
}

/// How an engine finds changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CaptureMode {
    /// By its change stream. Results are polled only while that is late.
    #[default]
    Stream,
    /// It installs no stream, and [every table](crate::Polled::All) is polled.
    Poll,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            connections: 4,
            timeout: Duration::from_secs(10),
            result_bytes: 16 << 20,
            transaction_bytes: 16 << 20,
            capture: CaptureMode::Stream,
            poll_interval: Duration::from_secs(5),
        }
    }
}

/// The parameters and result columns of a statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// The type of each parameter.
    pub params: Vec<Type>,
    /// In Postgres, the name of each parameter's type in SQL.
    pub param_type_names: Vec<String>,
    /// The name and type of each column.
    pub columns: Vec<(String, Type)>,
    /// In Postgres, each parameter's base type or element type, such as `int4`.
    pub param_base_types: Vec<String>,
    /// The same for each column.
    pub column_base_types: Vec<String>,
}

/// SQL and the values of its numbered parameters. Postgres receives them as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// One statement that uses every parameter.
    pub sql: Arc<str>,
    /// The values.
    pub params: Vec<Value>,
}

/// The result of a read.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The rows of each statement.
    pub results: Vec<Vec<Row>>,
    /// The commits that they include.
    pub visibility: Visibility,
}

/// Builds a write's response from the rows that each statement returned and the transaction ID.
/// The rows are `None` if they exceed [`Options::result_bytes`].
pub type Render = Box<dyn Fn(Option<Vec<Vec<Row>>>, u64) -> String + Send + Sync>;

/// One transaction.
pub struct Write {
    /// An idempotency key and a digest of the request, committed together with the response.
    pub key: Option<(String, String)>,
    /// The role and the settings of the guard and the statements. Only an engine that has
    /// [`Database::writes_as`] receives one.
    pub session: Option<Session>,
    /// Runs after the key is checked, and denies the write unless it returns a row.
    pub guard: Option<Statement>,
    /// The statements, possibly none.
    pub statements: Vec<Statement>,
    /// The indexes of the statements that must change or return a row, in ascending order.
    /// Rows that triggers change do not count.
    pub required: Vec<usize>,
    /// The ID and payload of an entry to add to the outbox: work that must follow the commit.
    pub outbox: Option<(String, String)>,
    /// Called before the commit.
    pub render: Render,
}

impl Debug for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Write").finish_non_exhaustive()
    }
}

/// The outcome of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    /// It was committed, with this response.
    Applied(String),
    /// Nothing was written, because the key was used before.
    Repeated(Receipt),
    /// Nothing was written, because the guard returned no row.
    Denied,
    /// Nothing was written, because the [required](Write::required) statement with this index had
    /// no row. The key remains unused.
    NoRows(usize),
}

/// What is stored under an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The digest of the request.
    pub digest: String,
    /// The response.
    pub response: String,
}

/// How far the slowest replica has come.
#[derive(Clone, Copy, Debug)]
pub struct Replayed {
    /// It has the commits up to this position.
    pub position: u64,
    /// It has those that were flushed by this time. At first, that is when the server started.
    pub as_of: Instant,
    /// The age of the oldest write that it is known to lack.
    pub lag: Duration,
}

/// The state of a stream.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// The write-ahead log that Postgres keeps for the replication slot.
    pub retained_wal_bytes: u64,
    /// What the start of the stream is waiting for.
    pub waiting_for: Option<String>,
    /// True if this server reads the replication slot of a cluster.
    pub is_leader: bool,
    /// The connections that were opened to Postgres.
    pub logins: u64,
    /// The age of the oldest commit that the stream has not delivered.
    pub lag: Duration,
    /// Why tables are [polled](crate::Polled) that should be streamed.
    pub polling_cause: Option<String>,
}
