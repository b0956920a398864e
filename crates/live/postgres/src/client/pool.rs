//! A bounded pool of SQL connections, and the settings of every transaction.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use database::{Error, Options, Row, Statement, Value};
use mutex::lock;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

use super::address::Address;
use super::connection::{Connection, Stale, statement};
use super::hosts::connect;
use super::logins::Idle;
use crate::failure::Failure;
use crate::preempt::{Backend, IDENTIFY, Preemptible, Preemptor};
use crate::reader::Malformed;
use crate::unset::KnownSettings;

pub(crate) const READ: &str = "begin isolation level repeatable read, read only";
pub(crate) const MAINTAIN: &str = "begin isolation level read committed, read write";

/// The number of statements that [`Pool::begin`] queues on a connection without a session.
const PREAMBLE: usize = 2;

/// How much longer than the statement timeout a working server may take to respond.
const GRACE: Duration = Duration::from_secs(5);

/// Firewalls silently drop connections that are idle for a few minutes.
const IDLE_MAX: Duration = Duration::from_secs(120);

/// The connections that a pool keeps open for each one that can be in use. Two labels that take
/// turns under full load then need no new connection.
const OPEN_PER_PERMIT: usize = 2;

/// Returns a statement that fixes the text form of values and applies `more` settings.
/// `time_zone` is an expression in SQL.
pub(crate) fn settings(
    address: &Address,
    time_zone: &str,
    is_local: bool,
    more: &[(&str, &str)],
) -> String {
    let fixed = [
        ("DateStyle", "ISO, MDY"),
        ("IntervalStyle", "postgres"),
        ("extra_float_digits", "3"),
        ("bytea_output", "hex"),
        ("standard_conforming_strings", "on"),
        ("log_parameter_max_length_on_error", "0"),
        ("jit", "off"),
    ];
    let call = |(name, value): &(&str, &str)| {
        format!("set_config('{name}', {}, {is_local}), ", literal(value))
    };
    let mut calls: String = fixed.iter().chain(more).map(call).collect();
    calls += &format!("set_config('TimeZone', {time_zone}, {is_local}), ");
    calls.extend(extend_search_path(address, is_local).map(|call| call + ", "));
    // The last one frees the locks of abandoned statements, on the systems that support it.
    format!(
        "select from (select {calls} case when version() ~ 'linux|darwin|bsd' then \
         set_config('client_connection_check_interval', '250ms', {is_local}) end) settings"
    )
}

/// Returns a call that adds the URL's schema to the search path, if it has one.
pub(crate) fn extend_search_path(address: &Address, is_local: bool) -> Option<String> {
    let schemas = literal(&address.first_schemas()?);
    let own = "nullif(current_setting('search_path'), '')";
    Some(format!(
        "set_config('search_path', concat_ws(', ', {schemas}, {own}), {is_local})"
    ))
}

/// Quotes a string, whatever the value of `standard_conforming_strings`.
pub(crate) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

pub(crate) struct Pool {
    pub(crate) address: Address,
    pub(crate) options: Options,
    /// The settings of a transaction and of a session. Their parameter is the time zone.
    settings: Arc<str>,
    session_settings: String,
    /// True if direct connections keep their settings and prepared statements.
    uses_sessions: AtomicBool,
    /// True if other connections keep their prepared statements too, but not their settings.
    pub(crate) always_prepares: AtomicBool,
    /// False once Postgres has refused a logical message, until the pool is cleared.
    pub(crate) may_emit: AtomicBool,
    /// The number of calls of [`clear`](Self::clear).
    generation: AtomicU64,
    preemptor: Option<Arc<Preemptor>>,
    /// The pools for [callers who lack a setting](crate::unset): at our address, and at the direct
    /// one, if there is one.
    pub(crate) spares: Vec<Self>,
    pub(crate) known_settings: KnownSettings,
    permits: Semaphore,
    idle: Arc<Idle>,
}

impl Pool {
    /// The settings in `more` override the defaults.
    pub(crate) fn new(address: &Address, options: Options, more: &[(&str, &str)]) -> Self {
        let millis = |limit: Duration| limit.as_millis().clamp(1, i32::MAX as u128).to_string();
        let statement_limit = millis(options.timeout);
        // Shorter, so that waiting for a migration is not taken for a slow statement.
        let lock_limit = millis(options.timeout / 2);
        let limits = [
            ("statement_timeout", &*statement_limit),
            ("lock_timeout", &*lock_limit),
            ("idle_in_transaction_session_timeout", "30s"),
        ];
        let more = [&limits[..], more].concat();
        Self {
            address: address.clone(),
            options,
            settings: settings(address, "$1", true, &more).into(),
            session_settings: settings(address, "$1", false, &more),
            uses_sessions: false.into(),
            always_prepares: false.into(),
            may_emit: true.into(),
            generation: 0.into(),
            preemptor: None,
            spares: Vec::new(),
            known_settings: KnownSettings::default(),
            permits: Semaphore::new(options.connections.clamp(1, Semaphore::MAX_PERMITS)),
            idle: address.logins.add_pool(),
        }
    }

    /// Keeps settings and prepared statements on connections that do not lead to a pooler.
    pub(crate) fn with_sessions(mut self) -> Self {
        self.uses_sessions = true.into();
        self
    }

    /// Has `control` cancel each transaction that keeps another session from its lock.
    pub(crate) fn with_preemption(mut self, control: Arc<Self>) -> Self {
        self.settings = format!("{IDENTIFY} from ({}) applied", self.settings).into();
        self.preemptor = Some(Arc::new(Preemptor::new(control)));
        self
    }

    /// The limit for a wait that the server's statement timeout does not cover.
    pub(crate) const fn wait_limit(&self) -> Duration {
        self.options.timeout.saturating_add(GRACE)
    }

    /// True if spare connections can bypass a pooler.
    pub(crate) const fn has_direct_address(&self) -> bool {
        self.spares.len() > 1
    }

    /// Opens a connection that is not part of the pool.
    pub(crate) async fn connect(&self) -> Result<Connection, Failure> {
        let has_connected = &self.address.has_connected;
        let mut connection = match connect(&self.address, &[]).await {
            // A password is being rotated, or a proxy reports an outage as an internal error.
            Err(failure) if has_connected.load(Ordering::Relaxed) => {
                return Err(Error::Unavailable(failure.error.to_string()).into());
            }
            connected => connected?,
        };
        has_connected.store(true, Ordering::Relaxed);
        connection.timeout = self.wait_limit();
        let time_zone = &self.address.time_zone;
        if time_zone.name().is_none() {
            time_zone.adopt(connection.announced_time_zone.as_deref());
        }
        Ok(connection)
    }

    /// The zone in which SQL is evaluated. A connection must have been opened.
    pub(crate) fn time_zone(&self) -> Result<String, Error> {
        let problem = "Postgres has not reported its time zone; set `database.time_zone`";
        let name = self.address.time_zone.name();
        name.ok_or_else(|| Error::Setup(problem.into()))
    }

    async fn connect_for_pool(&self) -> Result<Connection, Failure> {
        let mut connection = self.connect().await?;
        if self.uses_sessions.load(Ordering::Relaxed) {
            let rows = connection.query(IDENTIFY, &[]).await?;
            let backend = rows.first().map(Backend::from_row).ok_or(Malformed)?;
            if backend.pid == u64::from(connection.announced_pid) {
                connection.backend = Some(backend);
                let params = [self.time_zone()?.as_str().into()];
                connection.query(&self.session_settings, &params).await?;
                connection.has_session = true;
            }
            connection.prepares =
                connection.has_session || self.always_prepares.load(Ordering::Relaxed);
        }
        Ok(connection)
    }

    /// Closes each connection as soon as it is idle. It may lead to a former primary, or have
    /// statements that were prepared for an old schema.
    pub(crate) fn clear(&self) {
        let mut idle = lock(&self.idle);
        self.generation.fetch_add(1, Ordering::Relaxed);
        self.may_emit.store(true, Ordering::Relaxed);
        idle.clear();
        self.spares.iter().for_each(Self::clear);
    }

    /// Takes a connection and queues `begin` on it, and the settings unless its session has them.
    pub(crate) async fn begin(&self, begin: &str) -> Result<Lease<'_>, Failure> {
        self.begin_labelled(&BTreeSet::new(), begin, &[]).await
    }

    /// Takes an idle connection with `label`.
    fn take_idle(&self, label: &BTreeSet<String>) -> Option<Connection> {
        let mut idle = lock(&self.idle);
        while let Some(index) = idle.iter().rposition(|entry| entry.0.label == *label) {
            let (mut connection, since) = idle.remove(index);
            if since.elapsed() < IDLE_MAX && connection.is_open() {
                return Some(connection);
            }
        }
        None
    }

    /// Makes room for a new connection. Returns true if that has closed another.
    fn make_room(&self) -> bool {
        let mut idle = lock(&self.idle);
        let permits = self.options.connections.max(1);
        let in_use = permits.saturating_sub(self.permits.available_permits());
        let idle_max = permits.saturating_mul(OPEN_PER_PERMIT) - in_use;
        let excess = idle.len().saturating_sub(idle_max);
        idle.drain(..excess);
        excess > 0
    }

    /// Like [`begin`](Self::begin), on a connection that has served only transactions with the same
    /// `label`, and with `commands` that must precede the first query.
    ///
    /// A connection never forgets that it has had a custom setting. The label names such settings,
    /// and so keeps transactions that have one apart from those that must find it NULL.
    pub(crate) async fn begin_labelled(
        &self,
        label: &BTreeSet<String>,
        begin: &str,
        commands: &[Statement],
    ) -> Result<Lease<'_>, Failure> {
        let Ok(Ok(permit)) = timeout(self.wait_limit(), self.permits.acquire()).await else {
            let message = format!(
                "all {} Postgres connections stayed busy for {} ms; raise `database.connections`",
                self.options.connections,
                self.wait_limit().as_millis()
            );
            return Err(Error::Unavailable(message).into());
        };
        let generation = self.generation.load(Ordering::Relaxed);
        let reused = self.take_idle(label);
        let is_new = reused.is_none();
        if is_new && self.make_room() {
            self.address.logins.pace_replacement().await;
        }
        let mut connection = match reused {
            Some(connection) => connection,
            None => self.connect_for_pool().await?,
        };
        if is_new {
            connection.label.clone_from(label);
        }
        connection.queue_prepared(&[statement(begin, &[])])?;
        connection.queue(commands)?;
        if !connection.has_session {
            connection.queue_prepared(&[Statement {
                sql: self.settings.clone(),
                params: vec![self.time_zone()?.as_str().into()],
            }])?;
            connection.backend = None;
            connection.identifying_statement = self
                .preemptor
                .as_ref()
                .map(|_| PREAMBLE - 1 + commands.len());
        }
        connection.preemptible = self.preemptor.as_ref().map(Preemptible::begin);
        Ok(Lease {
            pool: self,
            is_new,
            generation,
            connection: Some(connection),
            _permit: permit,
        })
    }

    /// Runs a whole transaction in one round trip, and returns the rows of each statement.
    pub(crate) async fn transact(
        &self,
        begin: &str,
        statements: &[Statement],
    ) -> Result<Vec<Vec<Row>>, Failure> {
        let mut connection = self.begin(begin).await?;
        connection.queue_prepared(statements)?;
        connection.queue_prepared(&[statement("commit", &[])])?;
        let mut results = connection.run(usize::MAX).await?.results;
        results.pop();
        Ok(results.split_off(results.len().saturating_sub(statements.len())))
    }

    /// Runs our own queries in one snapshot.
    pub(crate) async fn read<const N: usize>(
        &self,
        statements: [Statement; N],
    ) -> Result<[Vec<Row>; N], Failure> {
        let mut results = self.transact(READ, &statements).await?.into_iter();
        Ok(std::array::from_fn(|_| results.next().unwrap_or_default()))
    }

    /// Runs one of our own statements, which may write.
    pub(crate) async fn query(&self, sql: &str, params: &[Value]) -> Result<Vec<Row>, Failure> {
        let mut results = self.transact(MAINTAIN, &[statement(sql, params)]).await?;
        Ok(results.pop().unwrap_or_default())
    }

    /// Begins a transaction that excludes the DDL of other Tidings servers, and that gives up
    /// before the application queues behind it for long.
    pub(crate) async fn begin_ddl(&self) -> Result<Lease<'_>, Failure> {
        let mut connection = self.begin(MAINTAIN).await?;
        let key = Value::Int(i64::from_be_bytes(*b"\0tidings"));
        connection.queue(&[
            statement("select pg_advisory_xact_lock($1)", &[key]),
            // Longer than the default `deadlock_timeout`, after which autovacuum yields its lock.
            statement("set local lock_timeout = '2s'", &[]),
        ])?;
        Ok(connection)
    }
}

/// A connection that returns to its pool if it is idle, and is closed otherwise.
pub(crate) struct Lease<'a> {
    pub(crate) pool: &'a Pool,
    /// True if the connection was opened for this lease.
    pub(crate) is_new: bool,
    generation: u64,
    connection: Option<Connection>,
    _permit: SemaphorePermit<'a>,
}

impl<'a> Lease<'a> {
    /// A pooler would hand out the same backends again, so it is bypassed if possible.
    pub(crate) fn spare_pool(&self) -> &'a Pool {
        let spares = &self.pool.spares;
        let spare = if self.has_session {
            spares.first()
        } else {
            spares.last()
        };
        spare.expect("the pool for reads has a spare")
    }
}

impl Deref for Lease<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        self.connection.as_ref().expect("present until dropped")
    }
}

impl DerefMut for Lease<'_> {
    fn deref_mut(&mut self) -> &mut Connection {
        self.connection.as_mut().expect("present until dropped")
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let Some(mut connection) = self.connection.take() else {
            return;
        };
        connection.preemptible = None;
        if connection.stale == Some(Stale::Session) {
            self.pool.uses_sessions.store(false, Ordering::Relaxed);
        }
        if connection.stale.is_some() {
            self.pool.clear();
        }
        let mut idle = lock(&self.pool.idle);
        if connection.is_idle && self.generation == self.pool.generation.load(Ordering::Relaxed) {
            idle.push((connection, Instant::now()));
        }
    }
}
