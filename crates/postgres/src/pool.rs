//! A bounded pool of SQL connections, and the settings of every transaction.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use database::{Error, Options, Row, Statement, Value};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

use crate::address::Address;
use crate::connection::{Connection, statement};
use crate::failure::Failure;
use crate::handshake::connect;

pub(crate) const READ: &str = "begin isolation level repeatable read, read only";
pub(crate) const MAINTAIN: &str = "begin isolation level read committed, read write";

/// The number of statements that [`Pool::begin`] queues.
pub(crate) const PREAMBLE: usize = 2;

/// How much longer than the statement timeout a working server may take to respond.
const GRACE: Duration = Duration::from_secs(5);

/// Firewalls silently drop connections that are idle for a few minutes.
const IDLE_MAX: Duration = Duration::from_secs(120);

/// Returns a statement that fixes the text form of values and applies `more` settings.
pub(crate) fn settings(address: &Address, is_local: bool, more: &[(&str, &str)]) -> String {
    let fixed = [
        ("DateStyle", "ISO, MDY"),
        ("TimeZone", &address.time_zone),
        ("IntervalStyle", "postgres"),
        ("extra_float_digits", "3"),
        ("bytea_output", "hex"),
        ("standard_conforming_strings", "on"),
        ("log_parameter_max_length_on_error", "0"),
        ("jit", "off"),
    ];
    let search_path = address.search_path();
    let search_path = search_path.as_deref().map(|path| ("search_path", path));
    let call = |(name, value): &(&str, &str)| {
        format!("set_config('{name}', {}, {is_local}), ", literal(value))
    };
    let calls: String = fixed
        .iter()
        .chain(more)
        .chain(&search_path)
        .map(call)
        .collect();
    // The last one stops abandoned statements, on the systems that support it.
    format!(
        "select from (select {calls} case when version() ~ 'linux|darwin|bsd' then \
         set_config('client_connection_check_interval', '1s', {is_local}) end) settings"
    )
}

/// Quotes a string, whatever the value of `standard_conforming_strings`.
pub(crate) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) struct Pool {
    pub(crate) address: Address,
    pub(crate) options: Options,
    settings: Statement,
    permits: Semaphore,
    idle: Mutex<Vec<(Connection, Instant)>>,
}

impl Pool {
    pub(crate) fn new(address: &Address, options: Options, more: &[(&str, &str)]) -> Self {
        let millis = |limit: Duration| limit.as_millis().clamp(1, i32::MAX as u128).to_string();
        let statement_limit = millis(options.timeout);
        // Shorter, so that waiting for a migration is not taken for a slow statement.
        let lock_limit = millis(options.timeout / 2);
        let more = [
            more,
            &[
                ("statement_timeout", &statement_limit),
                ("lock_timeout", &lock_limit),
                ("idle_in_transaction_session_timeout", "30s"),
            ],
        ]
        .concat();
        Self {
            address: address.clone(),
            options,
            settings: statement(&settings(address, true, &more), &[]),
            permits: Semaphore::new(options.connections.clamp(1, Semaphore::MAX_PERMITS)),
            idle: Mutex::default(),
        }
    }

    /// The limit for a wait that the server's statement timeout does not cover.
    pub(crate) const fn wait_limit(&self) -> Duration {
        self.options.timeout.saturating_add(GRACE)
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
        Ok(connection)
    }

    /// Closes the idle connections, which may lead to a former primary.
    pub(crate) fn clear(&self) {
        lock(&self.idle).clear();
    }

    /// Takes a connection and queues `begin` and the settings on it.
    pub(crate) async fn begin(&self, begin: &str) -> Result<Lease<'_>, Failure> {
        let Ok(Ok(permit)) = timeout(self.wait_limit(), self.permits.acquire()).await else {
            let message = "all Postgres connections are busy; raise `database.connections`";
            return Err(Error::Unavailable(message.into()).into());
        };
        let reused = std::iter::from_fn(|| lock(&self.idle).pop())
            .find_map(|(mut it, since)| (since.elapsed() < IDLE_MAX && it.is_open()).then_some(it));
        let mut connection = match reused {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        connection.queue(&[statement(begin, &[]), self.settings.clone()])?;
        Ok(Lease {
            pool: self,
            connection: Some(connection),
            _permit: permit,
        })
    }

    /// Runs a whole transaction in one round trip, and returns the rows of each statement.
    pub(crate) async fn transact(
        &self,
        begin: &str,
        statements: &[Statement],
        limit: usize,
    ) -> Result<Vec<Vec<Row>>, Failure> {
        let mut connection = self.begin(begin).await?;
        connection.queue(statements)?;
        connection.queue(&[statement("commit", &[])])?;
        let response = connection
            .run(limit)
            .await
            .map_err(|it| it.renumber(PREAMBLE, 0))?;
        Ok(response
            .results
            .into_iter()
            .skip(PREAMBLE)
            .take(statements.len())
            .collect())
    }

    /// Runs our own queries in one snapshot.
    pub(crate) async fn read<const N: usize>(
        &self,
        statements: [Statement; N],
    ) -> Result<[Vec<Row>; N], Failure> {
        let mut results = self
            .transact(READ, &statements, usize::MAX)
            .await?
            .into_iter();
        Ok(std::array::from_fn(|_| results.next().unwrap_or_default()))
    }

    /// Runs one of our own statements, which may write.
    pub(crate) async fn query(&self, sql: &str, params: &[Value]) -> Result<Vec<Row>, Failure> {
        let mut results = self
            .transact(MAINTAIN, &[statement(sql, params)], usize::MAX)
            .await?;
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
    pool: &'a Pool,
    connection: Option<Connection>,
    _permit: SemaphorePermit<'a>,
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
        if let Some(connection) = self.connection.take().filter(|it| it.is_idle) {
            lock(&self.pool.idle).push((connection, Instant::now()));
        }
    }
}
