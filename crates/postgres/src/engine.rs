//! The implementation of [`Database`].

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt::{self, Debug};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use database::{
    Capture, Catalog, Database, Description, Error, Health, Options, ReadTransaction, Reads,
    Receipt, RoleReads, ScriptError, Session, Sink, Snapshot, Statement, Table, Write, Written,
};
use mutex::lock;
use tokio::sync::watch;

use crate::baseline::Baseline;
use crate::client::address::Address;
use crate::client::connection::Connection;
use crate::client::pool::Pool;
use crate::cluster::{self, Member};
use crate::extend::{self, Streamed};
use crate::failure::Failure;
use crate::flush::{self, flush};
use crate::monitor::Monitor;
use crate::pgoutput::Decoder;
use crate::publication::{self, Coverage};
use crate::replication::{Replication, Stream, limit_skip};
use crate::schema::{self, Schema};
use crate::snapshot::{Progress, not_running};
use crate::views::Views;
use crate::{reads, receipts, role_reads, setup, write};

/// The stream ignores row-level security, so a read that it would filter must fail. A read that
/// waited for a lock would keep its connection from the queries on other tables.
const READ_SETTINGS: &[(&str, &str)] = &[("row_security", "off"), ("lock_timeout", "10ms")];

/// Planning the monitor's catalog queries costs more than running them. The catalogs are in memory,
/// where index scans are cheaper than the planner assumes.
const CONTROL_SETTINGS: &[(&str, &str)] = &[
    ("plan_cache_mode", "force_generic_plan"),
    ("random_page_cost", "1"),
];

/// A Postgres database.
pub struct Postgres {
    pub(crate) replication: Address,
    reads: Pool,
    writes: Pool,
    /// For our own statements, which must not wait behind the application's.
    pub(crate) control: Pool,
    pub(crate) progress: Mutex<Option<Arc<Progress>>>,
    health: Mutex<Health>,
    is_outdated: AtomicBool,
    /// False if the configuration names the time zone, which may then differ from the database's.
    has_default_time_zone: bool,
    views: Views,
    /// The slot of a stream that a schema change ended. A new one would wait for every open write
    /// transaction in the cluster.
    parked: Mutex<Option<Slot>>,
    /// In a cluster, it replaces the slot of this server.
    pub(crate) member: Option<Member>,
}

/// A replication slot and its connection.
struct Slot {
    name: String,
    history: String,
    connection: Connection,
    decoder: Decoder,
    streamed: Arc<Streamed>,
    /// The position of a slot that was never read.
    start: Option<u64>,
    /// Where its last stream ended, unless a change after that is lost.
    delivered: Option<u64>,
    unseen: Arc<Mutex<Vec<u32>>>,
}

impl Debug for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Postgres").field(&self.replication).finish()
    }
}

impl Postgres {
    /// Parses a libpq connection string. Connections are opened when they are needed.
    pub fn new(url: &str, options: Options) -> Result<Self, Error> {
        Self::in_time_zone(url, options, None)
    }

    /// Like [`new`](Self::new), but evaluates SQL in `time_zone`, if there is one.
    pub fn in_time_zone(
        url: &str,
        options: Options,
        time_zone: Option<&str>,
    ) -> Result<Self, Error> {
        let mut address = parse("database.url", url)?;
        time_zone
            .unwrap_or("UTC")
            .clone_into(&mut address.time_zone);
        let timeout = options.timeout.max(Options::default().timeout);
        let control = Options {
            connections: 2,
            timeout,
            ..options
        };
        Ok(Self {
            reads: Pool::new(&address, options, READ_SETTINGS).with_sessions(),
            writes: Pool::new(&address, options, &[]),
            control: Pool::new(&address, control, CONTROL_SETTINGS).with_sessions(),
            replication: address,
            progress: Mutex::default(),
            health: Mutex::default(),
            is_outdated: AtomicBool::default(),
            has_default_time_zone: time_zone.is_none(),
            views: Views::default(),
            parked: Mutex::default(),
            member: None,
        })
    }

    /// Sets a direct address for the change stream, for use when the main one is a pooler.
    pub fn with_replication_url(mut self, url: &str) -> Result<Self, Error> {
        self.replication = parse("database.replication_url", url)?;
        self.replication
            .time_zone
            .clone_from(&self.reads.address.time_zone);
        Ok(self)
    }

    fn progress(&self) -> Result<Arc<Progress>, Error> {
        lock(&self.progress)
            .clone()
            .filter(|it| it.is_running())
            .ok_or_else(not_running)
    }

    async fn check_server(&self) -> Result<(), Error> {
        let own_slot = lock(&self.parked).as_ref().map(|slot| slot.name.clone());
        let problems = setup::server_problems(&self.control, own_slot.as_deref()).await?;
        if problems.is_empty() {
            Ok(())
        } else {
            Err(Error::Setup(problems.join("\n")))
        }
    }

    async fn install(&self, capture: &Capture) -> Result<Monitor<'_>, Error> {
        let mut baseline = Baseline::load(&self.control, &self.views, capture.clone()).await?;
        baseline.publication =
            setup::install(&self.control, &baseline.coverage, capture.needs_receipts).await?;
        Ok(Monitor {
            pool: &self.control,
            health: &self.health,
            is_outdated: &self.is_outdated,
            baseline: watch::Sender::new(Arc::new(baseline)),
            must_unpublish: false.into(),
        })
    }

    /// Runs a stream, which starts at `resumed_at` if that is given. Returns `None` if it cannot.
    async fn run(
        &self,
        capture: &Capture,
        resumed_at: Option<u64>,
        sink: &dyn Sink,
    ) -> Option<Error> {
        let error = self.stream(capture, resumed_at, sink).await.err()?;
        if error != Error::SchemaChanged {
            self.disconnect();
        }
        Some(error)
    }

    async fn stream(
        &self,
        capture: &Capture,
        resumed_at: Option<u64>,
        sink: &dyn Sink,
    ) -> Result<(), Error> {
        self.check_server().await?;
        // This comes first, so that nothing is installed for a role that cannot replicate.
        let replication = match Replication::connect(&self.replication).await {
            Ok(replication) => Some(replication),
            // The parked slot may have the last sender.
            Err(_) if lock(&self.parked).is_some() => None,
            Err(error) => return Err(error),
        };
        let monitor = self.install(capture).await?;
        if resumed_at.is_some_and(|seq| !self.can_resume(seq, replication.as_ref(), &monitor)) {
            return Ok(());
        }
        // A prepared statement keeps the parameter types of the schema that it was parsed for.
        self.reads.clear();
        let delivery = async {
            let mut slot = match (&self.member, replication) {
                (Some(member), Some(replication)) => {
                    return member
                        .follow(self, replication, resumed_at, &monitor, sink)
                        .await;
                }
                (_, replication) => self.own_slot(replication, &monitor).await?,
            };
            let Err(error) = self.deliver(&mut slot, resumed_at, &monitor, sink).await;
            *lock(&self.parked) = Some(slot);
            Err(error)
        };
        let expiry = async {
            let mut baselines = monitor.baseline.subscribe();
            let _ = baselines
                .wait_for(|baseline| baseline.capture.needs_receipts)
                .await;
            receipts::expire(&self.writes).await
        };
        tokio::select! {
            failed = Box::pin(delivery) => match failed? {},
            never = expiry => match never {},
        }
    }

    /// True if the parked slot or follower has every change after `seq` that `monitor` covers.
    fn can_resume(
        &self,
        seq: u64,
        replication: Option<&Replication>,
        monitor: &Monitor<'_>,
    ) -> bool {
        let baseline = monitor.baseline();
        let is_published = lock(&self.progress).as_ref().is_some_and(|last| {
            baseline.is_published_since(&last.baseline.borrow())
                && last.streamed.covers(&baseline.publication)
        });
        let is_parked = match &self.member {
            Some(member) => replication.is_some_and(|new| member.is_parked_at(seq, new)),
            None => lock(&self.parked).as_ref().is_some_and(|slot| {
                slot.delivered == Some(seq)
                    && replication.is_none_or(|new| new.history == slot.history)
            }),
        };
        is_published && is_parked
    }

    /// Returns the parked slot, unless it lacks changes that the stream needs, or `replication` has
    /// reached another server. Otherwise creates one.
    async fn own_slot(
        &self,
        replication: Option<Replication>,
        monitor: &Monitor<'_>,
    ) -> Result<Slot, Error> {
        let parked = lock(&self.parked).take();
        if let Some(slot) = parked {
            let history = replication.as_ref().map(|new| &new.history);
            let is_same_server = history.is_none_or(|history| *history == slot.history);
            if is_same_server && slot.streamed.covers(&monitor.baseline().publication) {
                return Ok(slot);
            }
            // Waits until its place is free, because it may be the last one.
            drop(slot.connection);
            cluster::evict(&self.control, &slot.name).await?;
        }
        let replication = match replication {
            Some(replication) => replication,
            None => Replication::connect(&self.replication).await?,
        };
        self.create_slot(replication, monitor).await
    }

    async fn create_slot(
        &self,
        mut replication: Replication,
        monitor: &Monitor<'_>,
    ) -> Result<Slot, Error> {
        let random = getrandom::u64().map_err(|error| Error::Unavailable(error.to_string()))?;
        let name = format!("tidings_{random:016x}");
        let streamed = Streamed::load(&self.control).await?;
        replication.configure().await?;
        let start = tokio::select! {
            start = replication.create_slot(&name, true) => start?,
            failed = monitor.report_blockers(&name) => match failed? {},
        };
        monitor.wait_for_writers().await?;
        Ok(Slot {
            history: replication.history.clone(),
            connection: replication.start(&name).await?,
            name,
            decoder: Decoder::new(BTreeMap::new(), self.reads.options.transaction_bytes),
            streamed,
            start: Some(start),
            delivered: None,
            unseen: Arc::default(),
        })
    }

    async fn deliver(
        &self,
        slot: &mut Slot,
        resumed_at: Option<u64>,
        monitor: &Monitor<'_>,
        sink: &dyn Sink,
    ) -> Result<Infallible, Error> {
        if resumed_at.is_some() && resumed_at != slot.delivered {
            return Err(not_running());
        }
        let (position, receiver) = watch::channel(resumed_at.or(slot.start).unwrap_or(0));
        let progress = Arc::new(Progress::new(
            slot.name.clone(),
            monitor.baseline.clone(),
            slot.streamed.clone(),
            receiver,
            slot.unseen.clone(),
        ));
        // Verifies that both addresses lead to the same database.
        progress.probe(&self.control).await?;
        let mut stream = Stream {
            sink: None,
            progress: &progress,
            position,
            baseline: monitor.baseline.subscribe(),
        };
        if resumed_at.is_some() {
            // The last stream may have ended before it had checked the DDL of its open transaction.
            let xid = slot.decoder.xid();
            progress.verify_after(&self.control, xid).await?;
        } else if slot.start.take().is_none() {
            slot.delivered = None;
            // Skips everything that was written under the old schema.
            let now = flush(&self.control).await?;
            slot.decoder.retarget(BTreeMap::new());
            limit_skip(stream.run(&mut slot.connection, &mut slot.decoder, monitor, now)).await?;
        }
        slot.decoder
            .retarget(monitor.baseline().coverage.targets.clone());
        *lock(&self.progress) = Some(progress.clone());
        stream
            .sink
            .insert(sink)
            .start(&slot.history, *stream.position.borrow());
        let failed = tokio::select! {
            failed = stream.run(&mut slot.connection, &mut slot.decoder, monitor, u64::MAX) => {
                Err(failed.err().unwrap_or_else(not_running))
            }
            failed = monitor.run(&progress) => failed,
        };
        slot.delivered = Some(stream.position()).filter(|_| !slot.decoder.has_lost_change);
        failed
    }
}

fn parse(key: &str, url: &str) -> Result<Address, Error> {
    Address::parse(url, |name| std::env::var(name).ok())
        .map_err(|reason| Error::Setup(format!("invalid `{key}`: {reason}")))
}

#[async_trait]
impl Database for Postgres {
    fn name(&self) -> &str {
        let address = &self.replication;
        address.get("dbname").unwrap_or_else(|| address.user())
    }

    fn time_zone(&self) -> Option<&str> {
        Some(&self.replication.time_zone)
    }

    async fn catalog(&self) -> Result<Catalog, Error> {
        match Schema::load(&self.control, &self.views, None).await {
            // Older versions lack some of the catalog columns.
            Err(error @ Error::Sql(_)) => self.check_server().await.and(Err(error)),
            schema => Ok(schema?.catalog),
        }
    }

    async fn indexes(&self, table: &Table) -> Result<Vec<Vec<String>>, Error> {
        schema::indexes(&self.control, table).await
    }

    async fn describe(&self, sql: &str) -> Result<Description, Error> {
        self.describe_in(&Session::default(), sql).await
    }

    async fn describe_in(&self, session: &Session, sql: &str) -> Result<Description, Error> {
        schema::describe(&self.reads, session, sql)
            .await
            .map_err(Failure::into_read_error)
    }

    async fn reads(
        &self,
        session: &Session,
        sql: &str,
        description: &Description,
    ) -> Result<Option<Reads>, Error> {
        reads::probe(&self.reads, session, sql, description)
            .await
            .map_err(Failure::into_read_error)
    }

    async fn reads_as(
        &self,
        session: &Session,
        sql: &str,
        description: &Description,
    ) -> Result<RoleReads, Error> {
        role_reads::probe(&self.reads, session, sql, description)
            .await
            .map_err(Failure::into_read_error)
    }

    async fn diagnose(&self, capture: &Capture) -> Result<Vec<String>, Error> {
        // A running server may have taken the last slot.
        let mut problems = setup::server_problems(&self.control, Some("tidings_")).await?;
        let replication = Replication::connect(&self.replication).await;
        problems.extend(replication.err().map(|it| it.to_string()));
        let objects = async {
            let schema = Schema::load(&self.control, &self.views, Some(&capture.names)).await?;
            let coverage = Coverage::new(capture, &schema)?;
            setup::check(&self.control, &coverage, capture.needs_receipts).await
        };
        match objects.await {
            Err(Error::Setup(problem)) => problems.push(problem),
            other => other?,
        }
        Ok(problems)
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        let mut warnings = setup::access_method_warnings(&self.control).await?;
        if self.has_default_time_zone {
            warnings.extend(setup::time_zone_warning(&self.control).await?);
        }
        warnings.extend(flush::privilege_warning(&self.control).await?);
        Ok(warnings)
    }

    async fn follow(&self, capture: Capture, sink: Arc<dyn Sink>) -> Error {
        let error = self.run(&capture, None, &*sink).await;
        error.unwrap_or_else(not_running)
    }

    async fn resume(&self, capture: Capture, seq: u64, sink: Arc<dyn Sink>) -> Option<Error> {
        self.run(&capture, Some(seq), &*sink).await
    }

    fn disconnect(&self) {
        lock(&self.parked).take();
        self.member.iter().for_each(Member::forget_position);
        [&self.reads, &self.writes, &self.control]
            .into_iter()
            .for_each(Pool::clear);
    }

    async fn extend(&self, capture: Capture) -> Result<(), Error> {
        extend::extend(&self.control, &self.views, &*self.progress()?, capture).await
    }

    async fn lock_holder(&self) -> Result<Option<String>, Error> {
        crate::locks::holder(&self.control).await
    }

    fn replan(&self) {
        self.is_outdated.store(true, Ordering::Relaxed);
    }

    async fn sync(&self) -> Result<u64, Error> {
        self.progress()?.sync(&self.control).await
    }

    async fn wait_until_visible(&self) -> Result<(), Error> {
        self.progress()?.wait_until_visible(&self.control).await
    }

    async fn read(&self, statements: Vec<Statement>) -> Result<Snapshot, Error> {
        self.read_up_to(statements, self.reads.options.result_bytes)
            .await
    }

    async fn begin_read<'a>(&'a self) -> Result<Box<dyn ReadTransaction + 'a>, Error> {
        let transaction = self.progress()?.begin_read(&self.reads, &self.control);
        Ok(Box::new(transaction.await?))
    }

    async fn write(&self, write: Write) -> Result<Written, Error> {
        write::write(&self.writes, &write).await
    }

    async fn receipt(&self, key: &str) -> Result<Option<Receipt>, Error> {
        receipts::find(&self.writes, key).await
    }

    async fn try_lock(&self, name: &str, owner: u64, duration: Duration) -> Result<bool, Error> {
        if self.member.is_none() {
            return Ok(true);
        }
        let attempt = || receipts::try_lock(&self.writes, name, owner, duration);
        match attempt().await {
            Err(failure) if receipts::is_missing(&failure) => {
                setup::install_receipts(&self.writes).await?;
                Ok(attempt().await?)
            }
            is_locked => Ok(is_locked?),
        }
    }

    async fn unlock(&self, name: &str, owner: u64) -> Result<(), Error> {
        match self.member {
            Some(_) => receipts::unlock(&self.writes, name, owner).await,
            None => Ok(()),
        }
    }

    async fn outbox(&self) -> Result<Vec<String>, Error> {
        receipts::outbox(&self.writes).await
    }

    async fn clear_outbox(&self, ids: Vec<String>) -> Result<(), Error> {
        receipts::clear_outbox(&self.writes, &ids).await
    }

    async fn execute(&self, script: &str) -> Result<u64, ScriptError> {
        write::execute(&self.writes, script).await
    }

    async fn uninstall(&self) -> Result<Vec<String>, Error> {
        setup::uninstall(&self.control).await
    }

    async fn unused_tables(&self, capture: &Capture) -> Result<Vec<String>, Error> {
        let schema = Schema::load(&self.control, &self.views, Some(&capture.names)).await?;
        publication::unused(&self.control, capture, &schema).await
    }

    async fn uninstall_table(&self, table: &str) -> Result<(), Error> {
        publication::remove(&self.control, table).await
    }

    fn health(&self) -> Health {
        let is_leader = |member: &Member| member.is_leader.load(Ordering::Relaxed);
        Health {
            is_leader: self.member.as_ref().is_some_and(is_leader),
            ..lock(&self.health).clone()
        }
    }

    fn generation(&self) -> Option<String> {
        self.member.as_ref().map(Member::generation)
    }

    fn generation_of(&self, names: &BTreeSet<String>) -> Option<String> {
        let member = self.member.as_ref()?;
        let baseline = lock(&self.progress).as_ref()?.baseline.borrow().clone();
        Some(member.generation_of(&baseline, names))
    }
}
