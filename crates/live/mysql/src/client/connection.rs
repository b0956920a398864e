//! One connection. Each call has a deadline, and can be dropped.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use database::{
    Description, Error, Options, Row, ScriptError, ScriptPlace, Session, Statement, Type, Value,
};
use futures_util::StreamExt;
use mysql_async::prelude::Queryable;
use mysql_async::{BinlogStream, BinlogStreamRequest, Conn, DriverError, IoError, OptsBuilder};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::address::{Address, TlsMode};
use super::error::{classify, unexpected_response};
use super::placeholders::expand;
use super::settings::Settings;
use crate::value;

/// The time for connecting, and for each of our own statements.
const OWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The server's limit of about 16,000 prepared statements is shared with the application.
const PREPARED_MAX: usize = 128;

/// What the planner [expects](database::Dialect::Mysql). A read that waits for a lock keeps its
/// connection from other tables, and MySQL allows no shorter wait than a second.
const READ_SETTINGS: &str = "set names utf8mb4, time_zone = '+00:00', sql_mode = '', \
    autocommit = 1, sql_auto_is_null = 0, sql_select_limit = 18446744073709551615, \
    lock_wait_timeout = 1; set session transaction isolation level repeatable read, read only";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flavor {
    Mysql,
    Mariadb,
}

/// The server at the other end, which a failover changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) flavor: Flavor,
    pub(crate) version: (u16, u16, u16),
    /// Its host name and port, as recorders report them.
    pub(crate) id: String,
    /// Its `server_uuid` or `server_id`.
    pub(crate) replication_id: String,
}

pub(crate) struct Connector {
    pub(crate) address: Address,
    pub(crate) options: Options,
    /// The server counts each failed handshake against our host, so it is not repeated.
    lacks_tls: AtomicBool,
}

pub(crate) struct Connection {
    conn: Conn,
    pub(crate) server: Server,
    read_timeout: Duration,
    settings: Settings,
    pub(super) state: State,
    pub(super) is_in_transaction: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Idle,
    /// If this outlasts a call, the server may still be running the statement.
    Busy,
    Broken,
}

impl Connector {
    pub(crate) const fn new(address: Address, options: Options) -> Self {
        Self {
            address,
            options,
            lacks_tls: AtomicBool::new(false),
        }
    }

    /// Opens a connection that can only read. A larger row or event than `packet_bytes_max` fails
    /// with [`Error::TooLarge`] before it is received.
    pub(crate) async fn connect(&self, packet_bytes_max: usize) -> Result<Connection, Error> {
        let mut connection = self.connect_with_defaults(packet_bytes_max).await?;
        // The server then stops a read even if we are gone.
        let limit = self.options.timeout.max(OWN_TIMEOUT);
        let limit = match connection.server.flavor {
            Flavor::Mysql => format!("max_execution_time = {}", limit.as_millis()),
            Flavor::Mariadb => format!("max_statement_time = {}", limit.as_secs_f64()),
        };
        let settings = format!("{READ_SETTINGS}; set {limit}");
        connection.execute(&settings).await?;
        Ok(connection)
    }

    /// Like [`connect`](Self::connect), but with the server's default settings.
    pub(crate) async fn connect_with_defaults(
        &self,
        packet_bytes_max: usize,
    ) -> Result<Connection, Error> {
        let options = self.address.options.clone();
        let options = options
            .stmt_cache_size(PREPARED_MAX)
            .max_allowed_packet(Some(packet_bytes_max));
        let open = async {
            let mut conn = self.log_in(options).await?;
            Ok((identify(&mut conn).await?, conn))
        };
        let opened = timeout(OWN_TIMEOUT, open).await;
        let opened = opened.map_err(|_| self.explain(&no_response()))?;
        let (server, conn) = opened.map_err(|error| self.explain_login(error))?;
        Ok(Connection {
            conn,
            server: server.ok_or_else(unexpected_response)?,
            read_timeout: self.options.timeout,
            settings: Settings::new(),
            state: State::Idle,
            is_in_transaction: false,
        })
    }

    async fn log_in(&self, options: OptsBuilder) -> mysql_async::Result<Conn> {
        let is_optional = match self.address.tls_mode {
            TlsMode::Disabled => return Conn::new(options).await,
            TlsMode::Preferred => true,
            TlsMode::Required | TlsMode::Verified => false,
        };
        if !self.lacks_tls.load(Ordering::Relaxed) {
            match Conn::new(options.clone().ssl_opts(self.address.tls.clone())).await {
                Err(error) if is_optional && is_tls_failure(&error) => {}
                outcome => return outcome,
            }
        }
        let outcome = Conn::new(options).await;
        self.lacks_tls.store(outcome.is_ok(), Ordering::Relaxed);
        outcome
    }

    fn explain_login(&self, error: mysql_async::Error) -> Error {
        // A socket is never used with TLS, so only a certificate's file can be missing then.
        let lacks_file = self.address.tls_mode != TlsMode::Disabled
            && io_kind(&error) == Some(ErrorKind::NotFound);
        let is_tls_failure = lacks_file || is_tls_failure(&error);
        let fix = login_fix(&error);
        let error = classify(error);
        match error {
            _ if let Some(fix) = fix => Error::Setup(format!("{}; {fix}", self.explain(&error))),
            _ if is_tls_failure => Error::Setup(format!(
                "{}; check the server's TLS, and `ssl-mode` and `ssl-ca` in `database.url`",
                self.explain(&error)
            )),
            Error::Setup(_) => {
                Error::Setup(format!("{}; check `database.url`", self.explain(&error)))
            }
            _ => self.explain(&error),
        }
    }

    fn explain(&self, error: &Error) -> Error {
        let location = &self.address.location;
        Error::Unavailable(format!("cannot connect to MySQL at {location}: {error}"))
    }
}

fn login_fix(error: &mysql_async::Error) -> Option<&'static str> {
    match error {
        mysql_async::Error::Driver(
            DriverError::UnknownAuthPlugin { .. }
            | DriverError::CleartextPluginDisabled
            | DriverError::MysqlOldPasswordDisabled,
        ) => Some(
            "identify the user with `caching_sha2_password`, `mysql_native_password`, `ed25519` \
             or `parsec`",
        ),
        _ if error.to_string().contains("not valid for name") => Some(
            "give the server a certificate for the host of `database.url`, or set \
             `ssl-mode=REQUIRED` there to encrypt without verifying",
        ),
        _ => None,
    }
}

fn is_tls_failure(error: &mysql_async::Error) -> bool {
    match error {
        mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer)
        | mysql_async::Error::Io(IoError::Tls(_)) => true,
        _ => io_kind(error) == Some(ErrorKind::InvalidData),
    }
}

fn io_kind(error: &mysql_async::Error) -> Option<ErrorKind> {
    match error {
        mysql_async::Error::Io(IoError::Io(error)) => Some(error.kind()),
        _ => None,
    }
}

async fn identify(conn: &mut Conn) -> mysql_async::Result<Option<Server>> {
    // MariaDB skips a comment that is meant for MySQL 5.7.
    let sql = "select version(), concat(@@hostname, ':', @@port), \
        concat(@@server_id /*!50700 , @@server_uuid */)";
    let row = conn.query_first(sql).await?.map(value::texts);
    let fields = row.and_then(|row| <[String; 3]>::try_from(row).ok());
    Ok(fields.map(|[version, id, replication_id]| Server {
        flavor: match version.contains("MariaDB") {
            true => Flavor::Mariadb,
            false => Flavor::Mysql,
        },
        version: conn.server_version(),
        id,
        replication_id,
    }))
}

fn no_response() -> Error {
    let seconds = OWN_TIMEOUT.as_secs();
    Error::Unavailable(format!("the database did not respond within {seconds} s"))
}

impl Connection {
    /// The number by which the server's process list knows it.
    pub(crate) fn id(&self) -> u32 {
        self.conn.id()
    }

    /// Fails if it leads to another server than `expected`, whose positions differ.
    pub(crate) fn check_server(&self, expected: &Server) -> Result<(), Error> {
        if self.server == *expected {
            return Ok(());
        }
        Err(Error::Unavailable(format!(
            "`database.url` now leads to another server, {}",
            self.server.id
        )))
    }

    /// Runs statements of our own.
    pub(crate) async fn execute(&mut self, sql: &str) -> Result<(), Error> {
        self.start_call()?;
        let outcome = timeout(OWN_TIMEOUT, self.conn.query_drop(sql)).await;
        self.end_call(outcome, no_response)
    }

    /// Runs a query of our own, and returns its first `N` columns, with NULL as an empty string.
    pub(crate) async fn query<const N: usize>(
        &mut self,
        sql: &str,
    ) -> Result<Vec<[String; N]>, Error> {
        self.start_call()?;
        let outcome = timeout(OWN_TIMEOUT, self.conn.query_map(sql, value::texts)).await;
        let rows = self.end_call(outcome, no_response)?.into_iter();
        rows.map(|mut row| {
            row.truncate(N);
            row.try_into().map_err(|_| unexpected_response())
        })
        .collect()
    }

    /// Like [`query`](Self::query), for one row.
    pub(crate) async fn query_one<const N: usize>(
        &mut self,
        sql: &str,
    ) -> Result<[String; N], Error> {
        self.query(sql).await?.pop().ok_or_else(unexpected_response)
    }

    pub(crate) async fn begin_snapshot(&mut self) -> Result<(), Error> {
        self.is_in_transaction = true;
        self.execute("start transaction with consistent snapshot, read only")
            .await
    }

    pub(crate) async fn end_snapshot(&mut self) -> Result<(), Error> {
        self.execute("rollback and no chain no release").await?;
        self.is_in_transaction = false;
        Ok(())
    }

    /// Takes the settings of `session` for the following statements.
    pub(crate) async fn adopt(&mut self, session: Option<&Session>) -> Result<(), Error> {
        let wanted = self.settings.for_session(session)?;
        if wanted != self.settings {
            self.execute(&format!("set {}", wanted.assignments()))
                .await?;
            self.settings = wanted;
        }
        Ok(())
    }

    /// Prepares `sql` anew, since a cached statement has the columns of an earlier schema.
    pub(crate) async fn describe(&mut self, sql: &str) -> Result<Description, Error> {
        let (sql, indexes) = expand(sql);
        self.start_call()?;
        let prepare = async {
            let prepared = self.conn.prep(format!("{sql} ")).await?;
            let columns = prepared.columns();
            self.conn.close(prepared).await.map(|()| columns)
        };
        let outcome = timeout(OWN_TIMEOUT, prepare).await;
        let columns = self.end_call(outcome, no_response)?;
        let param_count = indexes.iter().max().map_or(0, |last| last + 1);
        Ok(Description {
            params: vec![Type::Any; param_count],
            columns: columns.iter().map(value::describe).collect(),
            ..Description::default()
        })
    }

    /// Runs a statement of a plan. It stops receiving rows at `bytes_max`.
    pub(crate) async fn read(
        &mut self,
        statement: &Statement,
        bytes_max: usize,
    ) -> Result<Vec<Row>, Error> {
        let (sql, indexes) = expand(&statement.sql);
        let param = |index: usize| statement.params.get(index).map(value::to_param);
        let params: Option<Vec<_>> = indexes.into_iter().map(param).collect();
        let params = params.ok_or_else(|| Error::Sql("a parameter has no value".into()))?;
        // Prepared statements are cached by their text. Each keeps the settings with which it was
        // parsed, and MySQL converts later values to the types of earlier ones.
        let types = String::from_iter(statement.params.iter().map(value::type_letter));
        let sql = format!("{sql} /* {types} {} */", self.settings.assignments());
        self.start_call()?;
        let read = async {
            let mut result = self.conn.exec_iter(sql, params).await?;
            let mut rows = Vec::new();
            let mut bytes = 0;
            while let Some(row) = result.next().await? {
                let row = value::from_row(row);
                bytes += Value::bytes(&row);
                if bytes > bytes_max {
                    return Ok(None);
                }
                rows.push(row);
            }
            Ok(Some(rows))
        };
        let outcome = timeout(self.read_timeout, read).await;
        let rows = self.end_call(outcome, || Error::Timeout)?;
        rows.ok_or_else(|| {
            self.state = State::Busy;
            Error::TooLarge
        })
    }

    /// Runs an operator's script without a deadline, and returns the number of changed rows.
    pub(crate) async fn run_script(mut self, script: &str) -> Result<u64, ScriptError> {
        self.execute("set names utf8mb4, autocommit = 0").await?;
        let mut changed = 0;
        let mut finished = 0;
        let run = async {
            let mut result = self.conn.query_iter(script).await?;
            while let Some(columns) = result.columns() {
                if columns.is_empty() {
                    changed += result.affected_rows();
                }
                while result.next().await?.is_some() {}
                finished += 1;
            }
            result.drop_result().await
        };
        let outcome = run.await;
        outcome.map_err(|error| ScriptError {
            error: classify(error),
            place: Some(ScriptPlace::Statement(finished)),
        })?;
        self.conn.query_drop("commit").await.map_err(classify)?;
        self.close().await;
        Ok(changed)
    }

    /// The server logs a warning for a connection that is only dropped.
    pub(super) async fn close(self) {
        drop(timeout(OWN_TIMEOUT, self.conn.disconnect()).await);
    }

    pub(crate) async fn into_binlog(
        self,
        request: BinlogStreamRequest<'_>,
    ) -> Result<BinlogStream, Error> {
        let open = async {
            let mut events = self.conn.get_binlog_stream(request).await?;
            // The first one only repeats the position, unless it is a refusal.
            events.next().await.transpose().map(|_| events)
        };
        let opened = timeout(OWN_TIMEOUT, Box::pin(open)).await;
        opened.map_err(|_| no_response())?.map_err(classify)
    }

    fn start_call(&mut self) -> Result<(), Error> {
        if self.state != State::Idle {
            return Err(Error::Unavailable("the connection was interrupted".into()));
        }
        self.state = State::Busy;
        Ok(())
    }

    fn end_call<T>(
        &mut self,
        outcome: Result<mysql_async::Result<T>, Elapsed>,
        on_timeout: fn() -> Error,
    ) -> Result<T, Error> {
        let outcome = outcome.map_err(|_| on_timeout())?;
        let is_fatal = outcome.as_ref().is_err_and(mysql_async::Error::is_fatal);
        let outcome = outcome.map_err(classify);
        self.state = match outcome {
            _ if is_fatal => State::Broken,
            Err(Error::Unavailable(_)) => State::Broken,
            _ => State::Idle,
        };
        outcome
    }
}
