//! The state that the service's tasks share.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use auth::Claims;
use database::{Capture, Catalog, Database, Dialect, Error, ResumeId, ResumeStore, Row};
use matcher::{Grant, Limits, Matcher, OutputGuard, Query, RESTART_WAIT, resume_id};
use mutex::lock;
use prometheus_client::registry::Registry;
use quota::{Account, FairSemaphore};
use source::{Code, Fault};
use sql::MovingBounds;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::config::Config;
use crate::counters::{Permit, Quota};
use crate::diagnosis::stats::Stats;
use crate::fault;
use crate::live::handle::HandleKey;
use crate::live::turns::Turns;
use crate::locks::Locks;
use crate::metrics::Metrics;
use crate::mutations::full::FullDatabase;
use crate::mutations::outbox::Outbox;
use crate::plans::Plans;
use crate::recordings::Recordings;
use crate::schema::Schema;
use crate::sleep::Sleep;

/// A running stream.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) schema: Arc<Schema>,
    /// Identifies the database and its timeline, in hex digits.
    pub(crate) database: String,
    pub(crate) is_clustered: bool,
}

impl Stream {
    /// The stream of `engine` must already cover `schema`.
    pub(crate) fn new(schema: Arc<Schema>, database: String, engine: &dyn Database) -> Self {
        for query in schema.queries.values() {
            query.learn_generation(engine);
        }
        Self {
            schema,
            database,
            is_clustered: engine.generation().is_some(),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Status {
    /// The current stream or, during an outage, the last.
    pub(crate) stream: Option<Arc<Stream>>,
    /// Why it is not running, or lacks its declarations.
    pub(crate) error: Option<Error>,
    /// True if it runs again after a migration, while its declarations are being planned.
    pub(crate) is_resumed: bool,
}

impl Status {
    /// True if commits reach the matcher.
    pub(crate) const fn is_following(&self) -> bool {
        self.error.is_none() || self.is_resumed
    }
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) database: Arc<dyn Database>,
    pub(crate) store: Arc<dyn ResumeStore>,
    pub(crate) config: watch::Sender<Config>,
    /// What the current or last stream covers. See [`crate::capture`].
    pub(crate) capture: tokio::sync::Mutex<Option<Capture>>,
    /// A copy of `capture`, while the holder of its lock only waits for the database.
    pub(crate) lent_capture: watch::Sender<Option<Capture>>,
    pub(crate) planning: Turns,
    /// What is known of the times in posted statements.
    pub(crate) moving_bounds: Mutex<MovingBounds>,
    /// Ends the stream, so that a new one reads every result again.
    pub(crate) restart: Notify,
    /// For handles and hidden primary keys, unless the configuration has secrets for them.
    pub(crate) default_key: OnceLock<HandleKey>,
    pub(crate) limits: Limits,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) stats: Stats,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) head: Arc<AtomicU64>,
    /// True while every table is polled. Other nodes cannot compare the head with theirs then.
    pub(crate) is_polling: AtomicBool,
    /// True once the server is stopping. That can end the stream, which is then no failure.
    pub(crate) is_closed: AtomicBool,
    /// Subscriptions by user and tenant, and running actions by idempotency key.
    pub(crate) quota: Quota,
    /// The connections for mutations. The engine's own pool is first come, first served.
    pub(crate) writes: FairSemaphore,
    pub(crate) outbox: Outbox,
    pub(crate) full: FullDatabase,
    pub(crate) locks: Locks,
    pub(crate) sleep: Sleep,
    pub(crate) recordings: Recordings,
    pub(crate) has_work: Notify,
    pub(crate) has_unsaved: Notify,
    /// The latest start of a round that has done the work of a [`sync`](Self::sync).
    pub(crate) synced_by_round: watch::Sender<Option<Instant>>,
    /// The stored watermark, and the entries that a failed save left outdated. Locked while saving.
    pub(crate) saved: Mutex<(u64, BTreeSet<ResumeId>)>,
    matcher: Mutex<(Plans, Matcher)>,
    /// When the last sync began, and its position.
    synced: tokio::sync::Mutex<Option<(Instant, u64)>>,
}

impl Shared {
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
            writes: FairSemaphore::new(limits.database.connections),
            moving_bounds: Mutex::default(),
            restart: Notify::new(),
            default_key: OnceLock::new(),
            sleep: Sleep::new(limits.sleep_after),
            stats: Stats::register(registry, metrics.clone(), limits.slow_read),
            recordings: Recordings::new(limits.recordings, registry),
            limits,
            metrics,
            status: watch::Sender::default(),
            head: matcher.head(),
            is_polling: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            quota: Quota::default(),
            outbox: Outbox::default(),
            full: FullDatabase::default(),
            locks: Locks::default(),
            has_work: Notify::new(),
            has_unsaved: Notify::new(),
            synced_by_round: watch::Sender::default(),
            saved: Mutex::default(),
            matcher: Mutex::new((plans, matcher)),
            synced: tokio::sync::Mutex::default(),
        }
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
            config.key_secret = self.default_key.get().map(|key| key.digests.clone());
        }
        Schema::plan(&*self.database, catalog, &config, &self.limits, earlier).await
    }

    /// Uses the matcher, and wakes the tasks that it has left work for.
    pub(crate) fn matcher<T>(&self, run: impl FnOnce(&mut Matcher) -> T) -> T {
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
            self.recordings.has_unconfirmed.notify_one();
        }
        if !matcher.unsaved().is_empty() {
            self.has_unsaved.notify_one();
        }
        result
    }

    /// Returns the result for these inputs, and true if it is new.
    pub(crate) fn acquire(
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
                    recorder.set_normalized_sql(&planned.statement.sql);
                }
                recorder as _
            };
            matcher.acquire(query, inputs, resume_id, caller, observer)
        })
    }

    /// Waits until `output` includes every commit up to `seq`, but not for long in the queue.
    pub(crate) async fn reached(&self, output: &OutputGuard, seq: u64) -> Result<(), Fault> {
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
    pub(crate) async fn turn(&self, lane: &Arc<str>, caller: &Account) -> Result<Grant, Fault> {
        let grant = self.matcher(|matcher| matcher.request(lane, caller));
        let grant = timeout(self.limits.request_timeout, grant).await;
        grant.ok().and_then(Result::ok).ok_or_else(|| self.refuse())
    }

    /// Counts a request that gives up waiting for a connection.
    pub(crate) fn refuse(&self) -> Fault {
        let millis = self.limits.request_timeout.as_millis();
        self.refuse_with(format!(
            "no turn at the database came within {millis} ms (`limits.web.request_timeout_ms`)"
        ))
    }

    fn refuse_with(&self, detail: String) -> Fault {
        self.metrics.refusals.inc();
        Fault::detailed(Code::Busy, detail).retry_after(source::RETRY_SOON)
    }

    /// The keys that open handles, of which the first seals new ones. Fails if handles are off.
    pub(crate) fn handle_keys(&self) -> Result<Vec<HandleKey>, Fault> {
        let config = self.config.borrow();
        let mut keys = config.handle_keys.clone();
        if keys.is_empty() {
            keys.extend(self.default_key.get().cloned());
        }
        if keys.is_empty() || config.live_tables.is_empty() {
            let detail = "posting SQL is off; list the tables that it can read in `live.tables`";
            return Err(Fault::detailed(Code::NotFound, detail));
        }
        Ok(keys)
    }

    pub(crate) fn stream(&self) -> Result<Arc<Stream>, Fault> {
        self.status
            .borrow()
            .stream
            .clone()
            .ok_or_else(fault::unavailable)
    }

    pub(crate) fn dialect(&self) -> Result<Dialect, Fault> {
        Ok(self.stream()?.schema.capture.catalog.dialect)
    }

    /// Fails if the database is known to serve only recordings.
    pub(crate) fn check_serves_rows(&self) -> Result<(), Fault> {
        if self.dialect().is_ok_and(|dialect| !dialect.serves_rows()) {
            return Err(Fault::detailed(Code::NotFound, sql::RECORDINGS_ONLY));
        }
        Ok(())
    }

    /// Waits up to `limit` for the stream to run, with current declarations.
    pub(crate) async fn connected(&self, limit: Duration) -> Result<(), Fault> {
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
    pub(crate) async fn sync_in_task(self: &Arc<Self>) -> Result<u64, Fault> {
        let shared = self.clone();
        let task = tokio::spawn(async move { shared.sync().await });
        task.await.map_err(|_| Code::Internal)?
    }

    /// Counts a request towards its user's limit, until the permit is dropped.
    pub(crate) fn count_read(&self, claims: &Claims) -> Result<Option<Permit>, Fault> {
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
    pub(crate) async fn sync(&self) -> Result<u64, Fault> {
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
