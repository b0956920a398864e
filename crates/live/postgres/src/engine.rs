//! The implementation of [`Database`].

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt::{self, Debug};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use database::{
    Capture, CaptureMode, Catalog, Database, Description, Error, Function, Health, Mutations,
    Options, ReadAhead, ReadTransaction, Reads, Replayed, RoleReads, ScriptError, Session, Sink,
    Snapshot, Statement, Table, Visibility,
};
use mutex::lock;
use tokio::sync::watch;

use crate::baseline::Baseline;
use crate::client::address::Address;
use crate::client::pool::Pool;
use crate::client::time_zone::TimeZone;
use crate::cluster::Member;
use crate::delivery::Delivery;
use crate::extend;
use crate::failure::Failure;
use crate::flush;
use crate::monitor::Monitor;
use crate::pools::{CONTROL_SETTINGS, limit_warning, read_pool};
use crate::publication::{self, Coverage};
use crate::replicas::{ReplicaReport, Replicas};
use crate::replication::Replication;
use crate::reset::ResetWatch;
use crate::role_reads::Purpose;
use crate::schema::{self, Schema};
use crate::slot::Slot;
use crate::snapshot::not_running;
use crate::views::Views;
use crate::{keys, primary, reads, receipts, role_reads, setup, write};

/// A Postgres database.
pub struct Postgres {
    pub(crate) replication: Address,
    reads: Pool,
    pub(crate) writes: Pool,
    replicas: Replicas,
    /// For our own statements, which must not wait behind the application's.
    pub(crate) control: Arc<Pool>,
    /// That of the stream that started last.
    pub(crate) delivery: Mutex<Option<Arc<Delivery>>>,
    health: Mutex<Health>,
    is_outdated: AtomicBool,
    views: Views,
    /// The slot of a stream that a schema change ended. A new one would wait for every open write
    /// transaction in the cluster.
    pub(crate) parked: Mutex<Option<Slot>>,
    /// In a cluster, it replaces the slot of this server.
    pub(crate) member: Option<Member>,
    pub(crate) requires_wal_limit: bool,
    reset: Option<ResetWatch>,
    /// True once the server is stopping. Each running stream has a receiver.
    pub(crate) is_closed: watch::Sender<bool>,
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

    /// Like [`new`](Self::new), but evaluates SQL in `time_zone` instead of the database's zone.
    pub fn in_time_zone(
        url: &str,
        options: Options,
        time_zone: Option<&str>,
    ) -> Result<Self, Error> {
        let mut address = parse("database.url", url)?;
        address.time_zone = TimeZone::new(time_zone);
        let timeout = options.timeout.max(Options::default().timeout);
        let control = Options {
            connections: 2,
            timeout,
            ..options
        };
        let control = Arc::new(Pool::new(&address, control, CONTROL_SETTINGS).with_sessions());
        let mut reads = read_pool(&address, options, &control);
        reads.spares.push(read_pool(&address, options, &control));
        Ok(Self {
            reads,
            writes: Pool::new(&address, options, &[]),
            replicas: Replicas::new(),
            control,
            replication: address,
            delivery: Mutex::default(),
            health: Mutex::default(),
            is_outdated: AtomicBool::default(),
            views: Views::default(),
            parked: Mutex::default(),
            member: None,
            requires_wal_limit: false,
            reset: None,
            is_closed: watch::Sender::new(false),
        })
    }

    /// Sets a direct address for the change stream, for use when the main one is a pooler.
    pub fn with_replication_url(mut self, url: &str) -> Result<Self, Error> {
        self.replication = parse("database.replication_url", url)?;
        self.replication
            .time_zone
            .clone_from(&self.reads.address.time_zone);
        self.replication.logins = self.reads.address.logins.clone();
        let direct = read_pool(&self.replication, self.reads.options, &self.control);
        self.reads.spares.push(direct);
        Ok(self)
    }

    /// Adds a standby that the application reads.
    pub fn add_replica(&mut self, url: &str) -> Result<(), Error> {
        let address = parse("database.replicas", url)?;
        let pool = Pool::new(&address, self.control.options, &[]);
        self.replicas.pools.push(pool);
        Ok(())
    }

    /// Checks that each listed standby follows this server, and measures its lag.
    pub async fn examine_replicas(&self) -> Result<Vec<ReplicaReport>, Error> {
        self.replicas.examine(&self.control).await
    }

    /// Prepares statements even behind a proxy that invents the cancel key, as a pooler does.
    ///
    /// A client cannot distinguish the two for certain. Settings therefore stay
    /// local to each transaction, so that none can reach an application that shares a pooler.
    pub fn always_prepare(&mut self) {
        for pool in [&self.reads, &*self.control] {
            pool.always_prepares.store(true, Ordering::Relaxed);
        }
    }

    /// Disconnects whenever another session wants to drop the database. For development only,
    /// because it keeps a transaction open. It has no effect in a cluster.
    pub fn allow_resets(&mut self) {
        self.reset = Some(ResetWatch::default());
    }

    async fn reset_requested(&self) -> Error {
        match self.reset.as_ref().filter(|_| self.member.is_none()) {
            Some(reset) => reset.requested(&self.replication).await,
            None => std::future::pending().await,
        }
    }

    fn delivery(&self) -> Result<Arc<Delivery>, Error> {
        lock(&self.delivery)
            .clone()
            .filter(|delivery| delivery.is_running())
            .ok_or_else(not_running)
    }

    /// Has reads use `delivery`, which is about to start.
    pub(crate) fn activate(&self, delivery: &Arc<Delivery>) {
        *lock(&self.delivery) = Some(delivery.clone());
    }

    async fn check_server(&self) -> Result<(), Error> {
        let own_slot = lock(&self.parked).as_ref().map(|slot| slot.name.clone());
        let mut problems = setup::server_problems(&self.control, own_slot.as_deref()).await?;
        if problems.iter().any(|problem| problem == setup::STANDBY) {
            let message = format!("{}, unless it is about to be promoted", setup::STANDBY);
            return Err(Error::Unavailable(message));
        }
        if lock(&self.delivery).is_none() {
            problems.extend(self.start_problems().await?);
        }
        if problems.is_empty() {
            primary::check_writable(&self.control).await
        } else {
            Err(Error::Setup(problems.join("\n")))
        }
    }

    /// What prevents a start, but is no reason to end the queries of a running server.
    pub(crate) async fn start_problems(&self) -> Result<Vec<String>, Error> {
        let mut problems = Vec::from_iter(self.wal_limit_problem().await?);
        problems.extend(setup::time_zone_problem(&self.control).await?);
        Ok(problems)
    }

    async fn install(&self, capture: &Capture) -> Result<Monitor<'_>, Error> {
        if lock(&self.delivery).is_none() {
            // An earlier release may have created them.
            setup::adjust_objects(&self.control).await?;
        }
        let mut baseline = Baseline::load(&self.control, &self.views, capture.clone()).await?;
        baseline.publication =
            setup::install(&self.control, &baseline.coverage, capture.needs_receipts)
                .await?
                .publication;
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
        sink: Arc<dyn Sink>,
    ) -> Option<Error> {
        let follow = async {
            match (self.control.options.capture, resumed_at) {
                (CaptureMode::Stream, _) => self.stream(capture, resumed_at, sink).await.err(),
                (CaptureMode::Poll, None) => self.poll(capture, sink).await.err(),
                (CaptureMode::Poll, Some(_)) => None,
            }
        };
        let mut is_closed = self.is_closed.subscribe();
        let closed = async { drop(is_closed.wait_for(|is_closed| *is_closed).await) };
        let error = tokio::select! {
            biased;
            () = closed => not_running(),
            error = Box::pin(follow) => error?,
            error = self.reset_requested() => error,
            error = primary::until_replaced(&self.control, &capture.catalog.database_id) => error,
        };
        if error != Error::SchemaChanged {
            self.disconnect();
        }
        Some(error)
    }

    async fn stream(
        &self,
        capture: &Capture,
        resumed_at: Option<u64>,
        sink: Arc<dyn Sink>,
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
        let history = match (&replication, &*lock(&self.parked)) {
            (Some(replication), _) => replication.history.clone(),
            (None, Some(slot)) => slot.history.clone(),
            (None, None) => return Err(not_running()),
        };
        let baseline = monitor.baseline.clone();
        let guard = Delivery::begin(history, CaptureMode::Stream, baseline, sink);
        let delivery = &guard.0;
        let stream = async {
            let mut slot = match (&self.member, replication) {
                (Some(member), Some(replication)) => {
                    return member
                        .follow(self, replication, resumed_at, &monitor, delivery)
                        .await;
                }
                (_, replication) => self.own_slot(replication, &monitor).await?,
            };
            let Err(error) = self
                .deliver(&mut slot, resumed_at, &monitor, delivery)
                .await;
            *lock(&self.parked) = Some(slot);
            Err(error)
        };
        let poll_if_late = async {
            monitor.wait_until_late().await;
            while self.member.as_ref().is_some_and(Member::is_cut_off) {
                monitor.wait_until_late().await;
            }
            self.poll_in_place(&monitor, delivery).await
        };
        let until_attached = async {
            tokio::select! {
                biased;
                () = delivery.attached() => std::future::pending().await,
                failed = poll_if_late => failed,
            }
        };
        tokio::select! {
            failed = Box::pin(stream) => match failed? {},
            failed = Box::pin(until_attached), if resumed_at.is_none() => match failed? {},
            never = self.expire_receipts(&monitor) => match never {},
        }
    }

    /// Follows the database without a stream.
    async fn poll(&self, capture: &Capture, sink: Arc<dyn Sink>) -> Result<Infallible, Error> {
        self.check_server().await?;
        let monitor = self.install(capture).await?;
        self.reads.clear();
        // Its positions count transactions, so they cannot be compared with those of a stream.
        let history = format!("polled-{}", capture.catalog.database_id);
        let guard = Delivery::begin(history, CaptureMode::Poll, monitor.baseline.clone(), sink);
        tokio::select! {
            failed = Box::pin(self.poll_in_place(&monitor, &guard.0)) => failed,
            never = self.expire_receipts(&monitor) => match never {},
        }
    }

    /// Starts `delivery` before it has a stream.
    async fn poll_in_place(
        &self,
        monitor: &Monitor<'_>,
        delivery: &Arc<Delivery>,
    ) -> Result<Infallible, Error> {
        let sample = delivery.probe(&self.control).await?;
        self.activate(delivery);
        delivery.start_polling(&sample);
        monitor.run(delivery).await
    }

    async fn expire_receipts(&self, monitor: &Monitor<'_>) -> Infallible {
        let mut baselines = monitor.baseline.subscribe();
        let _ = baselines
            .wait_for(|baseline| baseline.capture.needs_receipts)
            .await;
        receipts::expire(&self.writes).await
    }

    /// True if the parked slot or follower has every change after `seq` that `monitor` covers.
    fn can_resume(
        &self,
        seq: u64,
        replication: Option<&Replication>,
        monitor: &Monitor<'_>,
    ) -> bool {
        let baseline = monitor.baseline();
        let last = lock(&self.delivery).clone();
        let is_published = last.is_some_and(|last| {
            let earlier = last.baseline.borrow().clone();
            baseline.is_published_since(&earlier) && last.has_streamed(&baseline.publication, seq)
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

    fn time_zone(&self) -> Option<String> {
        self.replication.time_zone.name()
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

    async fn functions(&self) -> Result<Vec<Function>, Error> {
        schema::functions(&self.reads).await
    }

    async fn update_rules(&self, table: &Table) -> Result<Vec<String>, Error> {
        schema::update_rules(&self.reads, table).await
    }

    async fn describe(&self, sql: &str) -> Result<Description, Error> {
        self.describe_in(&Session::default(), sql).await
    }

    async fn describe_in(&self, session: &Session, sql: &str) -> Result<Description, Error> {
        schema::describe(&self.reads, session, sql)
            .await
            .map_err(Failure::into_describe_error)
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
        role_reads::probe(&self.reads, session, sql, description, Purpose::Read)
            .await
            .map_err(Failure::into_read_error)
    }

    async fn writes_as(&self, session: &Session, sql: &str) -> Result<RoleReads, Error> {
        let description = Description::default();
        role_reads::probe(&self.reads, session, sql, &description, Purpose::Write)
            .await
            .map_err(Failure::into_read_error)
    }

    async fn restricted_role(
        &self,
        tables: &[&Table],
        is_for_writes: bool,
    ) -> Result<Option<String>, Error> {
        role_reads::restricted_role(&self.control, tables, is_for_writes).await
    }

    async fn keys(&self, table: &Table) -> Result<database::Keys, Error> {
        keys::read(&self.control, table).await
    }

    async fn diagnose(&self, capture: &Capture) -> Result<Vec<String>, Error> {
        primary::check_writable(&self.control).await?;
        // A running server may have taken the last slot.
        let mut problems = setup::server_problems(&self.control, Some("tidings_")).await?;
        problems.extend(self.start_problems().await?);
        if self.control.options.capture == CaptureMode::Stream {
            let replication = Replication::connect(&self.replication).await;
            problems.extend(replication.err().map(|it| it.to_string()));
        }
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
        let mut warnings = publication::identity_warnings(&self.control).await?;
        warnings.extend(limit_warning(&self.control, self.reads.options).await?);
        if self.control.options.capture == CaptureMode::Stream {
            warnings.extend(flush::privilege_warning(&self.control).await?);
        }
        Ok(warnings)
    }

    async fn follow(&self, capture: Capture, sink: Arc<dyn Sink>) -> Error {
        let error = self.run(&capture, None, sink).await;
        error.unwrap_or_else(not_running)
    }

    async fn resume(&self, capture: Capture, seq: u64, sink: Arc<dyn Sink>) -> Option<Error> {
        self.run(&capture, Some(seq), sink).await
    }

    async fn replayed(&self) -> Result<Option<Replayed>, Error> {
        self.replicas.replayed(&self.control).await
    }

    fn disconnect(&self) {
        lock(&self.parked).take();
        self.member.iter().for_each(Member::forget_position);
        self.reset.iter().for_each(ResetWatch::stop);
        [&self.reads, &self.writes, &*self.control]
            .into_iter()
            .chain(&self.replicas.pools)
            .for_each(Pool::clear);
    }

    async fn close(&self) {
        self.unpublish().await;
    }

    async fn extend(&self, capture: Capture) -> Result<(), Error> {
        extend::extend(&self.control, &self.views, &*self.delivery()?, capture).await
    }

    async fn lock_holder(&self) -> Result<Option<String>, Error> {
        crate::locks::holder(&self.control).await
    }

    fn replan(&self) {
        self.is_outdated.store(true, Ordering::Relaxed);
    }

    async fn sync(&self) -> Result<u64, Error> {
        self.delivery()?.sync(&self.control).await
    }

    async fn wait_until_visible(&self) -> Result<(), Error> {
        self.delivery()?.wait_until_visible(&self.control).await
    }

    async fn read(&self, statements: Vec<Statement>) -> Result<Snapshot, Error> {
        self.read_up_to(statements, self.reads.options.result_bytes)
            .await
    }

    async fn begin_read<'a>(&'a self) -> Result<Box<dyn ReadTransaction + 'a>, Error> {
        self.begin_read_ahead(&mut ReadAhead::default()).await
    }

    async fn begin_read_ahead<'a>(
        &'a self,
        ahead: &mut ReadAhead,
    ) -> Result<Box<dyn ReadTransaction + 'a>, Error> {
        let delivery = self.delivery()?;
        let transaction = delivery.begin_read(&self.reads, &self.control, ahead);
        Ok(Box::new(transaction.await?))
    }

    async fn visible_transactions(&self) -> Result<Visibility, Error> {
        let visibility = self.read(Vec::new()).await?.visibility;
        if matches!(visibility, Visibility::Transactions { .. }) {
            return Ok(visibility);
        }
        // A polled read reports a position, which is no transaction ID.
        let sample = self.delivery()?.probe(&self.control).await?;
        self.sync().await?;
        Ok(sample.visibility)
    }

    fn mutations(&self) -> Result<&dyn Mutations, Error> {
        Ok(self)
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
        publication::entries::remove_named(&self.control, table).await
    }

    fn health(&self) -> Health {
        let is_leader = |member: &Member| member.log.is_leader();
        Health {
            is_leader: self.member.as_ref().is_some_and(is_leader),
            logins: self.replication.logins.count(),
            ..lock(&self.health).clone()
        }
    }

    fn generation(&self) -> Option<String> {
        self.member.as_ref().map(Member::generation)
    }

    fn generation_of(&self, names: &BTreeSet<String>) -> Option<String> {
        let member = self.member.as_ref()?;
        let baseline = lock(&self.delivery).as_ref()?.baseline.borrow().clone();
        Some(member.generation_of(&baseline, names))
    }
}
