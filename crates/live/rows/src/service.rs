//! The server's view of the crate: its life cycle, its health and the declared queries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use auth::Claims;
use bytes::Bytes;
use database::{CaptureMode, Database, Error, ResumeStore};
use matcher::{Limits, OutputGuard, Query, QueryKind};
use prometheus_client::registry::Registry;
use quota::Memory;
use source::{Access, Code, Fault, Principal};

use crate::config::Config;
use crate::manifest::{Manifest, MutationInfo, QueryInfo};
use crate::scope::QueryScope;
use crate::state::Core;
use crate::stats::QueryStats;
use crate::stream::Status;
use crate::{fault, follow, lag, refresh, resume};

/// Live queries on one database. It is the source of `query:` scopes.
#[derive(Clone, Debug)]
pub struct Rows(pub(crate) Arc<Core>);

/// The rows of a query, which are not encoded yet.
#[derive(Debug)]
pub struct QueryResult(OutputGuard);

impl From<OutputGuard> for QueryResult {
    fn from(output: OutputGuard) -> Self {
        Self(output)
    }
}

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
        Self(Arc::new(Core::new(
            database, store, config, limits, registry,
        )))
    }

    /// Charges results to their callers, and keeps to the budget of `memory`.
    pub fn limit_memory(&self, memory: Memory) {
        self.0.matcher(|matcher| matcher.limit_memory(memory));
    }

    /// What the other products are built on.
    pub const fn core(&self) -> &Arc<Core> {
        &self.0
    }

    /// Follows the database until the future is dropped.
    pub async fn run(&self) {
        tokio::join!(
            follow::run(&self.0),
            self.0.locks.watch(self.0.database(), &self.0.sleep),
            refresh::run_work(&self.0),
            resume::run_saves(&self.0)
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

    /// True while the database is disconnected for lack of use, or is being connected again.
    pub fn is_asleep(&self) -> bool {
        !self.0.sleep.is_awake()
    }

    /// Connects to a sleeping database, and plans the declarations again. Cancel-safe.
    pub async fn wake(&self) -> Result<(), Fault> {
        self.0.sleep.wake().await.map(drop)
    }

    /// The value of `database.capture` that is in effect.
    pub fn capture_name(&self) -> &'static str {
        match self.0.limits.database.capture {
            CaptureMode::Stream => "stream",
            CaptureMode::Poll => "poll",
        }
    }

    /// Why results are polled that should be streamed, and how far the stream is behind.
    pub fn lag_warning(&self) -> Option<String> {
        lag::warning(&self.0, &self.0.database.health())
    }

    /// How late the sampling check was at the last sweep, if it misses `database.check_interval`.
    pub fn check_warning(&self) -> Option<String> {
        lag::check_warning(&self.0)
    }

    /// The lock that statements are waiting for, its holder and the fix.
    pub fn lock_warning(&self) -> Option<String> {
        self.0.locks.warning()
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
        let core = self.0.clone();
        let _ = tokio::task::spawn_blocking(move || resume::save(&core)).await;
    }

    /// Saves, and leaves the database as it should be while no server runs.
    pub async fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
        self.save().await;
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
        Ok(QueryResult(self.0.current(acquired).await?))
    }

    /// Returns a cursor that includes every earlier commit, if the caller can read the `query:`
    /// scope. It counts as a read towards the caller's limit. Cancel-safe.
    pub async fn cursor(
        &self,
        scope: &str,
        caller: &Principal,
        access: &Access,
    ) -> Result<String, Fault> {
        let _permit = self.0.count_read(&caller.claims)?;
        self.acquire(&QueryScope::parse(scope)?, caller, access)?;
        self.0.cursor().await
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
}
