//! The implementation of [`Database`].

use std::fmt::{self, Debug};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use async_trait::async_trait;
use database::{
    Capture, CaptureMode, Catalog, Database, Description, Error, Function, Health, Options,
    ReadTransaction, ScriptError, Session, Sink, Snapshot, Statement, Table,
};
use mutex::lock;

use crate::binlog::Coverage;
use crate::client::{Address, Connector, Pool};
use crate::cluster::Member;
use crate::delivery::{Delivery, not_running};
use crate::read::Transaction;
use crate::schema::{self, Schema};
use crate::setup;
use crate::unlogged::UnloggedDdl;

/// For the stream, the monitors of a leader and a follower, an audit and a caller. Each slow read
/// can need another.
const CONTROL_CONNECTIONS: usize = 5;

/// The largest `max_allowed_packet` of a server.
const SCRIPT_BYTES_MAX: usize = 1 << 30;

/// A MySQL or MariaDB database.
pub struct Mysql {
    pub(crate) connector: Arc<Connector>,
    pub(crate) reads: Pool,
    /// For our own statements, which must not wait behind the application's.
    pub(crate) control: Pool,
    /// That of the stream that started last.
    pub(crate) delivery: Mutex<Option<Arc<Delivery>>>,
    pub(crate) health: Mutex<Health>,
    /// When a stream last ended because its commits were not confirmed to be visible.
    pub(crate) unconfirmed_at: Mutex<Option<Instant>>,
    pub(crate) unlogged_ddl: UnloggedDdl,
    pub(crate) is_compression_in_use: AtomicBool,
    /// `None` outside a cluster.
    pub(crate) member: Option<Member>,
}

impl Debug for Mysql {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let location = &self.connector.address.location;
        f.debug_tuple("Mysql").field(location).finish()
    }
}

impl Mysql {
    /// Parses a URL such as `mysql://USER@HOST/NAME`. Without a password, it uses `MYSQL_PWD`.
    /// Connections are opened when they are needed.
    pub fn new(url: &str, options: Options) -> Result<Self, Error> {
        let address = Address::parse(url, std::env::var("MYSQL_PWD").ok())
            .map_err(|reason| Error::Setup(format!("invalid `database.url`: {reason}")))?;
        let connector = Arc::new(Connector::new(address, options));
        Ok(Self {
            reads: Pool::new(connector.clone(), options.connections),
            control: Pool::new(connector.clone(), CONTROL_CONNECTIONS + options.connections),
            connector,
            delivery: Mutex::default(),
            health: Mutex::default(),
            unconfirmed_at: Mutex::default(),
            unlogged_ddl: UnloggedDdl::default(),
            is_compression_in_use: AtomicBool::new(false),
            member: None,
        })
    }

    fn delivery(&self) -> Result<Arc<Delivery>, Error> {
        let delivery = lock(&self.delivery).clone();
        delivery
            .filter(|delivery| delivery.is_running())
            .ok_or_else(not_running)
    }

    async fn schema(&self) -> Result<Schema, Error> {
        Schema::load(&mut *self.control.lease().await?).await
    }
}

#[async_trait]
impl Database for Mysql {
    fn name(&self) -> &str {
        &self.connector.address.database
    }

    async fn catalog(&self) -> Result<Catalog, Error> {
        Ok(self.schema().await?.catalog)
    }

    async fn indexes(&self, table: &Table) -> Result<Vec<Vec<String>>, Error> {
        schema::indexes(&mut *self.control.lease().await?, &table.name).await
    }

    async fn functions(&self) -> Result<Vec<Function>, Error> {
        schema::functions(&mut *self.control.lease().await?).await
    }

    async fn update_rules(&self, table: &Table) -> Result<Vec<String>, Error> {
        schema::update_rules(&mut *self.control.lease().await?, &table.name).await
    }

    async fn describe(&self, sql: &str) -> Result<Description, Error> {
        self.describe_in(&Session::default(), sql).await
    }

    async fn describe_in(&self, session: &Session, sql: &str) -> Result<Description, Error> {
        let mut connection = self.reads.lease().await?;
        connection.adopt(Some(session)).await?;
        connection.describe(sql).await
    }

    /// Nothing prevents polling. The [warnings](Self::warnings) say what prevents a stream.
    async fn diagnose(&self, _: &Capture) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        if self.connector.options.capture == CaptureMode::Poll {
            return Ok(Vec::new());
        }
        let mut connection = self.control.lease().await?;
        let mut obstacles = setup::setting_obstacles(&mut connection).await?;
        match setup::access_obstacle(&self.connector, &mut connection).await {
            // Without a log, there is no position to start from.
            Err(_) if !obstacles.is_empty() => {}
            obstacle => obstacles.extend(obstacle?),
        }
        if obstacles.is_empty() {
            let mut warnings = setup::drawbacks(&mut connection).await?;
            warnings.extend(setup::undecoded_tables(&mut connection).await?);
            return Ok(warnings);
        }
        let explain = |obstacle| format!("results are polled, because {obstacle}");
        Ok(obstacles.iter().map(explain).collect())
    }

    async fn follow(&self, capture: Capture, sink: Arc<dyn Sink>) -> Error {
        let Err(error) = Box::pin(self.run(capture, sink)).await;
        if error != Error::SchemaChanged {
            self.disconnect();
        }
        error
    }

    async fn extend(&self, capture: Capture) -> Result<(), Error> {
        let delivery = self.delivery()?;
        let coverage = Coverage::new(&capture, &self.schema().await?);
        if coverage.is_err() {
            // The caller waits for a new stream if a table that this one covers has changed.
            delivery.needs_audit.notify_one();
        }
        delivery.cover(capture, coverage?);
        Ok(())
    }

    async fn sync(&self) -> Result<u64, Error> {
        let delivery = self.delivery()?;
        delivery.sync(&mut *self.control.lease().await?).await
    }

    async fn wait_until_visible(&self) -> Result<(), Error> {
        let delivery = self.delivery()?;
        let mut connection = self.control.lease().await?;
        delivery.wait_until_visible(&mut connection).await.map(drop)
    }

    async fn begin_read<'a>(&'a self) -> Result<Box<dyn ReadTransaction + 'a>, Error> {
        let delivery = self.delivery()?;
        let mut connection = self.reads.lease().await?;
        let visibility = delivery.begin_read(&mut connection).await?;
        // Otherwise a page's first read could follow a TRUNCATE that its request has preceded.
        self.check_logged(&delivery, &mut connection).await?;
        let transaction = Transaction::new(connection, &self.control, visibility);
        Ok(Box::new(transaction))
    }

    async fn read(&self, statements: Vec<Statement>) -> Result<Snapshot, Error> {
        let bytes_max = self.connector.options.result_bytes;
        self.read_up_to(statements, bytes_max).await
    }

    async fn execute(&self, script: &str) -> Result<u64, ScriptError> {
        let connection = self.connector.connect_with_defaults(SCRIPT_BYTES_MAX);
        connection.await?.run_script(script).await
    }

    async fn uninstall(&self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    fn disconnect(&self) {
        self.reads.clear();
        self.control.clear();
    }

    fn health(&self) -> Health {
        Health {
            is_leader: self.member.iter().any(|member| member.log.is_leader()),
            ..lock(&self.health).clone()
        }
    }

    fn generation(&self) -> Option<String> {
        let member = self.member.as_ref()?;
        Some(lock(&member.history).clone())
    }
}
