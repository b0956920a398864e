//! Follows the database, and serves results.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use auth::Claims;
use bytes::Bytes;
use database::{Capture, Database, Error, ResumeStore};
use matcher::{Limits, Matcher, OutputGuard, Query, QueryKind};
use prometheus_client::registry::Registry;
use quota::Memory;
use source::{Access, Code, Fault, Principal};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{error, info, warn};

use crate::config::Config;
use crate::diagnosis::stats::QueryStats;
use crate::live::handle::HandleKey;
use crate::manifest::{Manifest, MutationInfo, QueryInfo};
use crate::schema::Schema;
use crate::scope::QueryScope;
use crate::shared::{Shared, Status};
use crate::sink::{Start, StreamSink};
use crate::{fault, recordings, refresh, resume};

const RECONNECT_MIN: Duration = Duration::from_millis(20);
const RECONNECT_MAX: Duration = Duration::from_secs(2);

/// Live queries and mutations on one database. It is the source of `query:` and `live:` scopes.
#[derive(Clone, Debug)]
pub struct Rows(pub(crate) Arc<Shared>);

/// The rows of a query, which are not encoded yet.
#[derive(Debug)]
pub struct QueryResult(pub(crate) OutputGuard);

impl QueryResult {
    /// The length of its last encoding, or 0.
    pub fn expected_len(&self) -> u64 {
        self.0.snapshot_len()
    }

    /// Encodes a snapshot of the current rows.
    pub fn to_json(&self) -> Bytes {
        self.0.snapshot()
    }
}

impl Rows {
    /// Does nothing until [`run`](Self::run) is called.
    pub fn new(
        database: Arc<dyn Database>,
        store: Arc<dyn ResumeStore>,
        config: Config,
        limits: Limits,
        registry: &mut Registry,
    ) -> Self {
        Self(Arc::new(Shared::new(
            database, store, config, limits, registry,
        )))
    }

    /// Charges results to their callers, and keeps to the budget of `memory`.
    pub fn limit_memory(&self, memory: Memory) {
        self.0.matcher(|matcher| matcher.limit_memory(memory));
    }

    /// Sets the key of handles and of hidden primary keys, for as long as the configuration has
    /// none. Call it before [`run`](Self::run).
    pub fn set_default_key(&self, key: HandleKey) {
        self.0.default_key.get_or_init(|| key);
    }

    /// Follows the database until the future is dropped.
    pub async fn run(&self) {
        tokio::join!(
            self.follow(),
            self.watch_locks(),
            refresh::run_work(&self.0),
            resume::run_saves(&self.0),
            recordings::run(&self.0)
        );
    }

    /// The outcome of the first attempt to follow the database.
    pub async fn started(&self) -> Result<(), Error> {
        let outcome = |status: &Status| match status.stream {
            Some(_) => Some(Ok(())),
            None => status
                .error
                .clone()
                .filter(|it| *it != Error::SchemaChanged)
                .map(Err),
        };
        let mut status = self.0.status.subscribe();
        let status = status.wait_for(|it| outcome(it).is_some()).await;
        status.ok().and_then(|it| outcome(&it)).unwrap_or(Ok(()))
    }

    /// Why changes are not being delivered.
    pub fn problem(&self) -> Option<String> {
        let problem = match &*self.0.status.borrow() {
            Status {
                error: Some(error), ..
            } => error.to_string(),
            Status { stream: None, .. } => "connecting".to_owned(),
            _ => return None,
        };
        let blocker = self.0.database.health().waiting_for;
        Some(blocker.map_or(problem, |it| format!("waiting for {it}")))
    }

    /// Returns when the database has responded or the connection has failed. It wakes no database
    /// that is asleep. Cancel-safe.
    pub async fn ping(&self) {
        if !self.is_asleep() {
            drop(self.0.database.describe("select 1").await);
        }
    }

    /// Why the database has lately refused a write, if it was for lack of space.
    pub fn storage_problem(&self) -> Option<String> {
        self.0.full.problem()
    }

    /// The declarations that do not work with the current schema, each as `SECTION.NAME`.
    pub fn disabled(&self) -> BTreeSet<String> {
        self.0
            .stream()
            .map(|stream| stream.schema.disabled())
            .unwrap_or_default()
    }

    /// The statistics of each query, by descending database time. They are for operators only.
    pub fn stats(&self) -> Vec<QueryStats> {
        self.0.stats.snapshot()
    }

    /// The limits that it was created with.
    pub fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// Stores what subscribers need in order to resume after a restart.
    pub async fn save(&self) {
        let shared = self.0.clone();
        let _ = tokio::task::spawn_blocking(move || resume::save(&shared)).await;
    }

    /// Saves, and leaves the database as it should be while no server runs.
    pub async fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
        self.save().await;
        self.0.outbox.clear_finished(&*self.0.database).await;
        self.0.database.close().await;
    }

    /// The queries that a caller with `claims` may be able to use.
    pub fn list(&self, claims: &Claims, access: &Access) -> Result<Vec<QueryInfo>, Fault> {
        let stream = self.0.stream()?;
        let is_usable = |it: &&Arc<Query>| it.is_usable(claims, access);
        Ok(stream
            .schema
            .queries
            .values()
            .filter(is_usable)
            .map(|it| QueryInfo::of(it))
            .collect())
    }

    /// The mutations that a caller with `claims` may be able to run.
    pub fn mutations(&self, claims: &Claims) -> Result<Vec<MutationInfo>, Fault> {
        let stream = self.0.stream()?;
        let all = stream.schema.mutations.iter();
        let usable = all.filter(|(_, it)| it.plan.callers.admits(claims, None));
        Ok(usable
            .map(|(name, it)| MutationInfo::of(name, it))
            .collect())
    }

    /// Describes every query and mutation, regardless of its policy.
    pub fn manifest(&self) -> Result<Manifest, Fault> {
        Ok(self.0.stream()?.schema.manifest())
    }

    /// Completes when the declarations are next planned, counting from this call. Cancel-safe.
    pub fn replanned(&self) -> impl Future<Output = ()> + use<> {
        let stream = |status: &Status| status.stream.as_ref().map(Arc::downgrade);
        let (rows, mut status) = (self.clone(), self.0.status.subscribe());
        let known = stream(&status.borrow()).unwrap_or_default();
        async move {
            let _sender = rows;
            let is_new = |status: &Status| stream(status).is_some_and(|it| !it.ptr_eq(&known));
            drop(status.wait_for(is_new).await);
        }
    }

    /// Returns a result that includes every earlier commit.
    pub async fn get(
        &self,
        name: &str,
        params: &[(&str, &str)],
        caller: &Principal,
        access: &Access,
    ) -> Result<QueryResult, Fault> {
        let _permit = self.0.count_read(&caller.claims)?;
        let acquired = self.acquire(
            &QueryScope::new(name, params.iter().copied())?,
            caller,
            access,
        )?;
        Ok(QueryResult(self.current(acquired).await?))
    }

    /// Authorises a query. Returns its result, and true if that is new.
    pub(crate) fn acquire(
        &self,
        scope: &QueryScope,
        caller: &Principal,
        access: &Access,
    ) -> Result<(OutputGuard, bool), Fault> {
        let claims = &caller.claims;
        let schema = &self.0.stream()?.schema;
        let query = match schema.queries.get(&scope.name) {
            Some(query) if query.is_usable(claims, access) => query,
            Some(query) if matches!(query.kind, QueryKind::DevOnly) => {
                let detail = "its `policy` admits callers only in development mode";
                return Err(Fault::detailed(Code::NotPermitted, detail));
            }
            None if schema.is_broken("queries", &scope.name) => {
                return Err(Code::QueryFailed.into());
            }
            None if schema.locked > 0 => return Err(fault::unavailable()),
            None if access.grants.is_dev() => {
                return Err(fault::undeclared("queries", &scope.name));
            }
            _ => return Err(Code::NotPermitted.into()),
        };
        let bound = scope.bind(query, claims)?;
        self.0.acquire(query, bound, &caller.account())
    }

    /// Waits until an acquired result includes every earlier commit.
    pub(crate) async fn current(
        &self,
        (output, is_new): (OutputGuard, bool),
    ) -> Result<OutputGuard, Fault> {
        let _awake = self.0.sleep.wake().await?;
        let seq = if is_new {
            0
        } else {
            self.0.sync_in_task().await?
        };
        self.0.reached(&output, seq).await?;
        Ok(output)
    }

    async fn follow(&self) {
        let (shared, mut pause) = (&self.0, RECONNECT_MIN);
        loop {
            let began = Instant::now();
            let error = tokio::select! {
                Err(error) = self.stream() => error,
                () = shared.restart.notified() => {
                    shared.matcher(Matcher::stop);
                    Error::SchemaChanged
                }
                () = shared.fall_asleep() => {
                    shared.matcher(Matcher::stop);
                    shared.stay_asleep().await;
                    continue;
                }
            };
            let is_failure = error != Error::SchemaChanged;
            if is_failure {
                shared.matcher(Matcher::stop);
            }
            shared.metrics.connected.set(0);
            shared.metrics.interruptions.inc();
            if matches!(error, Error::Stalled(_)) {
                // The engine has already waited for as long as subscribers can.
                let count = shared.matcher(|matcher| matcher.fail_all(&fault::unavailable()));
                shared.metrics.failures.inc_by(count as u64);
            }
            if error == Error::SchemaChanged || began.elapsed() > RECONNECT_MAX {
                pause = RECONNECT_MIN;
            }
            shared.status.send_modify(|status| {
                match &error {
                    _ if shared.is_closed.load(Ordering::Acquire) => {}
                    _ if status.stream.is_none() || status.error.as_ref() == Some(&error) => {}
                    Error::SchemaChanged => info!("the schema changed; planning queries again"),
                    Error::Setup(_) => error!(%error, "the database change stream stopped"),
                    _ => warn!(%error, "the database change stream stopped; reconnecting"),
                }
                status.error = Some(error);
                status.is_resumed = false;
            });
            if is_failure {
                shared.matcher(|matcher| shared.end_waking(matcher));
            }
            sleep(pause).await;
            pause = RECONNECT_MAX.min(2 * pause);
        }
    }

    async fn stream(&self) -> Result<Infallible, Error> {
        if let Some(seq) = self.0.matcher(|matcher| matcher.paused_at()) {
            Box::pin(self.resume_stream(seq)).await?;
            self.0.matcher(Matcher::stop);
        }
        let (shared, mut blocked) = (self.0.clone(), Vec::new());
        let mut covered = self.0.capture.lock().await;
        let config = &shared.config.borrow().clone();
        let mut catalog = shared.database.catalog().await?;
        if let Some(previous) = &*covered {
            // With the same IDs, the plans of posted statements on unchanged tables stay valid.
            catalog = catalog.with_ids_of(&previous.catalog);
        }
        let mut schema = shared.plan(catalog.into(), config, None).await?;
        // In SQLite, a write to a table without triggers does not advance the position. A posted
        // result would then seem to include it while it waits for its new plan.
        if let Some(previous) = &*covered
            && !previous.catalog.dialect.counts_uncaptured_writes()
        {
            let mut tables = previous.tables.clone();
            shared.plans(|plans, _| {
                tables.extend(plans.posted.queries().flat_map(|query| query.plan.tables()));
            });
            schema.capture = schema.capture_with(&tables);
        }
        // At start-up a missing privilege is fatal. Later it must not stop the other queries.
        if matches!(
            *shared.status.borrow(),
            Status {
                stream: Some(_),
                error: Some(Error::Setup(_)),
                ..
            }
        ) {
            blocked = schema.exclude_blocked(&*shared.database).await?;
        }
        *covered = Some(schema.capture.clone());
        drop(covered);
        let schema = Arc::new(schema);
        let (database, capture) = (shared.database.clone(), schema.capture.clone());
        let (sink, _guard) = StreamSink::new(shared, Start::Anew(schema.clone()));
        // In a task, so that a panic restarts the stream instead of silencing it.
        let mut task = JoinSet::new();
        task.spawn(async move { database.follow(capture, sink).await });
        Err(tokio::select! {
            Some(ended) = task.join_next() => {
                ended.unwrap_or_else(|panic| Error::Unavailable(panic.to_string()))
            }
            () = self.unblocked(&blocked), if !blocked.is_empty() => Error::SchemaChanged,
            never = self.replan_once_unlocked(config, &schema) => match never {},
        })
    }

    /// Ends the stream when fewer declarations use a locked table than in `schema`.
    pub(crate) async fn replan_once_unlocked(
        &self,
        config: &Config,
        schema: &Schema,
    ) -> Infallible {
        let database = &*self.0.database;
        let count_locked = || async {
            let catalog = database.catalog().await?;
            let catalog = catalog.with_ids_of(&schema.capture.catalog).into();
            let earlier = Some(schema);
            let planned = Schema::plan(database, catalog, config, &self.0.limits, earlier);
            Ok::<_, Error>(planned.await?.locked)
        };
        if schema.locked > 0 {
            loop {
                self.0.locks.suspect(&Error::Locked);
                sleep(RECONNECT_MAX / 2).await;
                let locked = Box::pin(count_locked()).await;
                if locked.is_ok_and(|locked| locked < schema.locked) {
                    break database.replan();
                }
            }
        }
        std::future::pending().await
    }

    /// Waits until one of `blocked` can be captured.
    async fn unblocked(&self, blocked: &[Capture]) {
        for capture in blocked.iter().cycle() {
            sleep(RECONNECT_MAX).await;
            if self.0.database.diagnose(capture).await == Ok(Vec::new()) {
                return;
            }
        }
    }
}
