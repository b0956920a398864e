//! The state that the tasks of this crate share, and the operations that it offers to products.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use auth::Claims;
use database::{Capture, Catalog, Database, Dialect, Error, ResumeId, ResumeStore, Row};
use matcher::{Grant, Limits, Matcher, OutputGuard, Query, RESTART_WAIT, resume_id};
use mutex::lock;
use prometheus_client::registry::Registry;
use quota::Account;
use source::{Code, Fault};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::config::{Config, Secret};
use crate::counters::{Permit, Quota};
use crate::fault;
use crate::locks::Locks;
use crate::metrics::Metrics;
use crate::plans::{Plans, Turns};
use crate::schema::Schema;
use crate::sleep::{AwakeGuard, Sleep};
use crate::stats::Stats;
use crate::stream::{Status, Stream};

/// A product that is built on the [`Core`], and takes part in its decisions.
pub trait Extension: Send + Sync {
    /// Runs when a reload has replaced the configuration, before any subscription ends for it.
    fn note_reload(&self) {}

    /// True while it has work left for the database, which then does not sleep.
    fn needs_database(&self) -> bool {
        false
    }

    /// Adds members to the `details` of the source's status.
    fn describe(&self, _details: &mut serde_json::Value) {}
}

/// One followed database and its results. Each product is built on the public methods.
#[derive(Debug)]
pub struct Core {
    pub(crate) database: Arc<dyn Database>,
    pub(crate) store: Arc<dyn ResumeStore>,
    pub(crate) config: watch::Sender<Config>,
    /// What the current or last stream covers. See [`crate::capture`].
    pub(crate) capture: tokio::sync::Mutex<Option<Capture>>,
    /// A copy of `capture`, while the holder of its lock only waits for the database.
    pub(crate) lent_capture: watch::Sender<Option<Capture>>,
    pub(crate) planning: Turns,
    /// Ends the stream, so that a new one reads every result again.
    pub(crate) restart: Notify,
    pub(crate) limits: Limits,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) stats: Stats,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) head: Arc<AtomicU64>,
    /// True while every table is polled. Other nodes cannot compare the head with theirs then.
    pub(crate) is_polling: AtomicBool,
    /// True once the server is stopping. That can end the stream, which is then no failure.
    pub(crate) is_closed: AtomicBool,
    pub(crate) locks: Locks,
    pub(crate) sleep: Sleep,
    pub(crate) has_work: Notify,
    pub(crate) has_unsaved: Notify,
    /// The latest start of a round that has done the work of a [`sync`](Self::sync).
    pub(crate) synced_by_round: watch::Sender<Option<Instant>>,
    /// The stored watermark, and the entries that a failed save left outdated. Locked while saving.
    pub(crate) saved: Mutex<(u64, BTreeSet<ResumeId>)>,
    extensions: Mutex<Vec<Weak<dyn Extension>>>,
    has_unconfirmed: Notify,
    matcher: Mutex<(Plans, Matcher)>,
    /// Subscriptions by user and tenant, and reads by user.
    quota: Quota,
    /// When the last sync began, and its position.
    synced: tokio::sync::Mutex<Option<(Instant, u64)>>,
}

impl Core {
    pub(crate) fn new(
        database: Arc<dyn Database>,
        store: Arc<dyn ResumeStore>,
        config: Config,
        limits: Limits,
        registry: &mut Registry,
    ) -> Self {
        let matcher = Matcher::new(limits.clone());
        let plans = Plans::new(limits.statements);
        let metrics = Arc::new(Metrics::register(registry));
        Self {
            database,
            store,
            config: watch::Sender::new(config),
            capture: tokio::sync::Mutex::default(),
            lent_capture: watch::Sender::default(),
            planning: Turns::new(limits.database.connections),
            restart: Notify::new(),
            sleep: Sleep::new(limits.sleep_after),
            stats: Stats::register(registry, metrics.clone(), limits.slow_read),
            limits,
            metrics,
            status: watch::Sender::default(),
            head: matcher.head(),
            is_polling: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            quota: Quota::default(),
            locks: Locks::default(),
            has_work: Notify::new(),
            has_unsaved: Notify::new(),
            synced_by_round: watch::Sender::default(),
            saved: Mutex::default(),
            extensions: Mutex::default(),
            has_unconfirmed: Notify::new(),
            matcher: Mutex::new((plans, matcher)),
            synced: tokio::sync::Mutex::default(),
        }
    }

    /// The database.
    pub fn database(&self) -> &dyn Database {
        &*self.database
    }

    /// The limits that it was created with.
    pub const fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The statistics of the queries.
    pub const fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The current configuration. A reload waits until it is dropped.
    pub fn config(&self) -> watch::Ref<'_, Config> {
        self.config.borrow()
    }

    /// Follows the configuration through reloads.
    pub fn watch_config(&self) -> watch::Receiver<Config> {
        self.config.subscribe()
    }

    /// The position of the last commit that the matcher has received.
    pub fn head(&self) -> u64 {
        self.head.load(Ordering::Acquire)
    }

    /// Calls `extension` for as long as it exists.
    pub fn attach(&self, extension: Weak<impl Extension + 'static>) {
        lock(&self.extensions).push(extension);
    }

    pub(crate) fn extensions(&self) -> Vec<Arc<dyn Extension>> {
        lock(&self.extensions)
            .iter()
            .filter_map(Weak::upgrade)
            .collect()
    }

    /// Ends a sleep, and waits until the stream runs or has failed. Cancel-safe.
    pub async fn wake(&self) -> Result<AwakeGuard<'_>, Fault> {
        self.sleep.wake().await
    }

    /// For background work, which must be skipped if this returns `None`.
    pub fn if_awake(&self) -> Option<AwakeGuard<'_>> {
        self.sleep.if_awake()
    }

    /// Lets requests and reads continue, with a running stream or as in any outage.
    pub(crate) fn end_waking(&self, matcher: &mut Matcher) {
        matcher.set_suspended(false);
        self.sleep.end_waking();
    }

    /// Looks for the holder of a lock, if one can have caused `error`.
    pub fn suspect_lock(&self, error: &Error) {
        self.locks.suspect(error);
    }

    /// True if the statement `name` has a plan, even an outdated one.
    pub fn was_planned(&self, name: &str) -> bool {
        self.plans(|plans, _| plans.posted.last(name).is_some())
    }

    /// Completes when the stream may have a commit that is not known to be visible. Cancel-safe.
    pub async fn wait_for_unconfirmed(&self) {
        self.has_unconfirmed.notified().await;
    }

    /// Completes when a round that began after `asked` has done the work of a
    /// [`sync`](Self::sync). Cancel-safe.
    pub async fn wait_for_round(&self, asked: Instant) {
        let mut rounds = self.synced_by_round.subscribe();
        drop(rounds.wait_for(|began| *began > Some(asked)).await);
    }

    /// Plans the declarations, whose names must mean what they did in earlier plans.
    pub(crate) async fn plan(
        &self,
        catalog: Arc<Catalog>,
        config: &Config,
        earlier: Option<&Schema>,
    ) -> Result<Schema, Error> {
        let mut config = config.clone();
        if config.key_secret.is_none() && !config.is_clustered {
            config.key_secret = config.default_secret.as_ref().map(Secret::digests);
        }
        Schema::plan(&*self.database, catalog, &config, &self.limits, earlier).await
    }

    /// Uses the matcher, and wakes the tasks that it has left work for.
    pub fn matcher<T>(&self, run: impl FnOnce(&mut Matcher) -> T) -> T {
        self.plans(|_, matcher| run(matcher))
    }

    /// Like [`matcher`](Self::matcher), with the plans of its queries.
    pub(crate) fn plans<T>(&self, run: impl FnOnce(&mut Plans, &mut Matcher) -> T) -> T {
        let (plans, matcher) = &mut *lock(&self.matcher);
        let result = run(plans, matcher);
        self.metrics.statements.set(plans.posted.len(false) as i64);
        if matcher.take_has_work() {
            self.has_work.notify_one();
        }
        if matcher.unconfirmed().is_some() {
            self.has_unconfirmed.notify_one();
        }
        if !matcher.unsaved().is_empty() {
            self.has_unsaved.notify_one();
        }
        result
    }

    /// Returns the result for these inputs, and true if it is new.
    pub fn acquire(
        &self,
        query: &Arc<Query>,
        inputs: Vec<Row>,
        caller: &Account,
    ) -> Result<(OutputGuard, bool), Fault> {
        let _awake = self.sleep.start_waking();
        let resume_id = resume_id(&query.name, &inputs);
        self.plans(|plans, matcher| {
            let observer = || {
                let recorder = self.stats.recorder(query);
                if let Some(planned) = plans.posted.last(&query.name) {
                    recorder.set_normalized_sql(planned.statement.sql());
                }
                recorder as _
            };
            matcher.acquire(query, inputs, resume_id, caller, observer)
        })
    }

    /// Waits until an acquired result includes every earlier commit.
    pub async fn current(
        self: &Arc<Self>,
        (output, is_new): (OutputGuard, bool),
    ) -> Result<OutputGuard, Fault> {
        let _awake = self.sleep.wake().await?;
        let seq = if is_new {
            0
        } else {
            self.sync_in_task().await?
        };
        self.reached(&output, seq).await?;
        Ok(output)
    }

    /// Waits until `output` includes every commit up to `seq`, but not for long in the queue.
    pub async fn reached(&self, output: &OutputGuard, seq: u64) -> Result<(), Fault> {
        if seq > 0 && !output.has_reached(seq) {
            self.matcher(|matcher| matcher.hurry(output.id, seq));
        }
        loop {
            match timeout(self.limits.request_timeout, output.reached(seq)).await {
                Ok(reached) => return reached,
                Err(_) if self.matcher(|matcher| matcher.is_queued(output.id)) => {
                    return Err(self.refuse());
                }
                Err(_) => {}
            }
        }
    }

    /// Waits for the caller's turn to run a statement of its own.
    pub async fn turn(&self, lane: &Arc<str>, caller: &Account) -> Result<Grant, Fault> {
        let grant = self.matcher(|matcher| matcher.request(lane, caller));
        let grant = timeout(self.limits.request_timeout, grant).await;
        grant.ok().and_then(Result::ok).ok_or_else(|| self.refuse())
    }

    /// Counts a request that gives up waiting for a connection.
    pub fn refuse(&self) -> Fault {
        let millis = self.limits.request_timeout.as_millis();
        self.refuse_with(format!(
            "no turn at the database came within {millis} ms (`limits.web.request_timeout_ms`)"
        ))
    }

    fn refuse_with(&self, detail: String) -> Fault {
        self.metrics.refusals.inc();
        Fault::detailed(Code::Busy, detail).retry_after(source::RETRY_SOON)
    }

    /// The current stream or, during an outage, the last.
    pub fn stream(&self) -> Result<Arc<Stream>, Fault> {
        self.status
            .borrow()
            .stream
            .clone()
            .ok_or_else(fault::unavailable)
    }

    /// Fails until the database has been reached.
    pub fn dialect(&self) -> Result<Dialect, Fault> {
        Ok(self.stream()?.schema.capture.catalog.dialect)
    }

    /// Fails if the database is known to serve only recordings.
    pub fn check_serves_rows(&self) -> Result<(), Fault> {
        if self.dialect().is_ok_and(|dialect| !dialect.serves_rows()) {
            return Err(Fault::detailed(Code::NotFound, sql::RECORDINGS_ONLY));
        }
        Ok(())
    }

    /// Waits up to `limit` for the stream to run, with current declarations.
    pub async fn connected(&self, limit: Duration) -> Result<(), Fault> {
        self.wait_for(|status| status.error.is_none(), limit).await
    }

    async fn wait_for(&self, condition: fn(&Status) -> bool, limit: Duration) -> Result<(), Fault> {
        let mut status = self.status.subscribe();
        timeout(limit, status.wait_for(condition))
            .await
            .map(drop)
            .map_err(|_| fault::unavailable())
    }

    /// Like [`sync`](Self::sync), but cancel-safe. That holds a lock for which others wait, so it
    /// must continue even if its caller is no longer polled.
    pub async fn sync_in_task(self: &Arc<Self>) -> Result<u64, Fault> {
        let core = self.clone();
        let task = tokio::spawn(async move { core.sync().await });
        task.await.map_err(|_| Code::Internal)?
    }

    /// Returns a cursor that includes every earlier commit. Cancel-safe.
    pub async fn cursor(self: &Arc<Self>) -> Result<String, Fault> {
        let seq = self.sync_in_task().await?;
        Ok(format!("{}:{seq}", self.stream()?.database))
    }

    /// Counts a subscription against the caller's user and tenant, reusing the permits in `held`.
    pub fn count_subscription(
        &self,
        claims: &Claims,
        held: &[Arc<Permit>],
    ) -> Result<Box<[Arc<Permit>]>, Fault> {
        let limits = &self.limits;
        let identity = claims.identity();
        let user = identity.subject.is_some().then(|| identity.to_string());
        let quotas = [
            ("user", user, limits.per_user),
            ("tenant", identity.tenant, limits.per_tenant),
        ];
        let acquire = |(kind, owner, max): (&str, Option<String>, usize)| {
            let name = format!("{kind} {}", owner?);
            let held = held.iter().find(|it| it.name == name).cloned();
            let permit = held.or_else(|| self.quota.acquire(name, max).map(Arc::new));
            let detail =
                || format!("at most {max} live queries per {kind} (`limits.queries.per_{kind}`)");
            Some(permit.ok_or_else(|| Fault::detailed(Code::SubscriptionLimit, detail())))
        };
        quotas.into_iter().filter_map(acquire).collect()
    }

    /// Counts a request towards its user's limit, until the permit is dropped.
    pub fn count_read(&self, claims: &Claims) -> Result<Option<Permit>, Fault> {
        let user = claims.identity();
        if user.subject.is_none() {
            return Ok(None);
        }
        let permit = self
            .quota
            .acquire(format!("reads {user}"), self.limits.per_user);
        permit.map(Some).ok_or_else(|| {
            let max = self.limits.per_user;
            self.refuse_with(format!(
                "at most {max} reads at once (`limits.queries.per_user`)"
            ))
        })
    }

    /// Returns a position that the head has reached, and that follows every earlier commit.
    /// Concurrent callers share one round trip.
    pub async fn sync(&self) -> Result<u64, Fault> {
        let _awake = self.sleep.wake().await?;
        let asked = Instant::now();
        let attempts = async {
            loop {
                self.wait_for(Status::is_following, RESTART_WAIT).await?;
                let (mut synced, now) = (self.synced.lock().await, Instant::now());
                match *synced {
                    Some((began, seq)) if began > asked => return Ok(seq),
                    _ if !self.status.borrow().is_following() => {}
                    _ => match self.database.sync().await {
                        Ok(seq) => return Ok(synced.insert((now, seq)).1),
                        Err(_) => sleep(Duration::from_millis(20)).await,
                    },
                }
            }
        };
        let limit = self.limits.database.timeout + RESTART_WAIT;
        timeout(limit, attempts)
            .await
            .map_err(|_| fault::unavailable())?
    }
}
