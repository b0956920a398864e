//! Signals a page when something that its request has read changes.
//!
//! ```text
//! application ── POST ──▶ id                       holds the start position; nothing is stored
//!             ── PUT ───▶ bodies                   the statements, for a minute; nothing is read
//! page ── subscribe ────▶ follow ──▶ statements    plans them
//!                           │    ──▶ matcher       judges the window, and compares later reads
//! page ◀── subscribe ◀─── pacing ◀── page          keeps refetches within the budget
//! ```
//!
//! `lifetime` decides when a recording expires or is forgotten, and `follower` runs that on the
//! clock. `signals` delays a signal for the `replicas`. `refetches` reports what a refetch has
//! written, and `permits` decides whether it bypasses caches. `policy` decides whether a page may
//! refetch at all, and `allowance` what a refetch may write. `later` reports further changes to a
//! page that has not refetched.
//! `tokens` keeps a refetch from replacing a session token that its page has just created.
//! `verification` has a page refetch from time to time, for what its statements do not show.
//!
//! Everything is in memory. An ID that the server does not know is `expired`, and its page makes a
//! new recording, so a restart loses nothing.

mod allowance;
mod bodies;
mod follow;
mod follower;
pub(crate) mod fuzz;
mod id;
mod later;
mod lifetime;
mod occasional;
mod pacing;
mod page;
mod permits;
pub(crate) mod policy;
pub(crate) mod refetches;
mod replicas;
pub(crate) mod request;
mod signals;
mod statements;
pub(crate) mod stats;
pub(crate) mod subscribe;
mod tasks;
mod tokens;
mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use jiff::Timestamp;
use mutex::lock;
use prometheus_client::registry::Registry;
use quota::FairSemaphore;
use source::{Code, Fault};
use tokio::sync::{Notify, Semaphore};

use self::allowance::KnownRoutes;
use self::bodies::Bodies;
use self::follow::Following;
use self::id::{RecordingId, RouteDigest};
use self::occasional::OccasionalWrites;
use self::pacing::{Pacer, Progress, Sample};
use self::page::{Delivery, Page};
use self::permits::Permits;
use self::refetches::{Notice, Step};
use self::replicas::Replicas;
use self::request::{NewRecording, RecordingRequest, StartedRecording};
use self::statements::StatementCache;
use self::stats::RecordingStats;
pub(crate) use self::tasks::run;
use self::tokens::Tokens;
use crate::config::RecordingsConfig;
use crate::service::Rows;
use crate::shared::Shared;

/// The refetches whose writes can wait for the database at once. Further ones wake pages.
const REPORTS_MAX: usize = 64;

/// How long the `POST` of a refetch waits for the database's functions. A recorder waits 250 ms.
const FUNCTIONS_WAIT: Duration = Duration::from_millis(100);

/// The other nodes of a cluster. A recording's three calls can reach three of them.
pub trait Peers: Debug + Send + Sync {
    /// Asks for a recording. A node that [has it](Rows::recording_body) replies, and the reply is
    /// passed to [`Rows::adopt_recording`]. It does not block, and the request can be lost.
    fn request(&self, id: &str);

    /// Has the others [charge](Rows::charge_refetches) their budgets for refetches of this node.
    fn report_refetches(&self, cost: Duration);

    /// Has the others [apply](Rows::apply_notice) `notice`. It does not block, and can be lost.
    fn announce(&self, notice: Notice);
}

/// The recordings of one server.
#[derive(Debug)]
pub(crate) struct Recordings {
    pub(crate) stats: RecordingStats,
    /// Notified when the stream has a commit that is not known to be visible.
    pub(crate) has_unconfirmed: Notify,
    bodies: Mutex<Bodies>,
    statements: StatementCache,
    permits: Mutex<Permits>,
    tokens: Mutex<Tokens>,
    routes: Mutex<KnownRoutes>,
    /// The short digests of the routes whose requests have written.
    writing_routes: Mutex<BTreeSet<u8>>,
    occasional: Mutex<OccasionalWrites>,
    /// Every page, also those without a task, so that a reload reaches them.
    pages: Mutex<Vec<Weak<Page>>>,
    reports: Semaphore,
    replicas: Replicas,
    /// By scope.
    following: Mutex<BTreeMap<Arc<str>, Following>>,
    /// One permit for each of those.
    places: FairSemaphore,
    planning_bytes: Semaphore,
    pacer: Mutex<Pacer<Delivery>>,
    has_deliveries: Notify,
    peers: OnceLock<Box<dyn Peers>>,
    /// When this server started, in milliseconds since 1970.
    started_at_ms: i64,
}

impl Recordings {
    pub(crate) fn new(recordings_max: usize, registry: &mut Registry) -> Self {
        Self {
            stats: RecordingStats::register(registry),
            has_unconfirmed: Notify::new(),
            bodies: Mutex::default(),
            statements: StatementCache::default(),
            permits: Mutex::default(),
            tokens: Mutex::default(),
            routes: Mutex::default(),
            writing_routes: Mutex::default(),
            occasional: Mutex::default(),
            pages: Mutex::default(),
            reports: Semaphore::new(REPORTS_MAX),
            replicas: Replicas::default(),
            following: Mutex::default(),
            places: FairSemaphore::new(recordings_max),
            planning_bytes: Semaphore::new(follow::PLANNING_BYTES_MAX),
            pacer: Mutex::new(Pacer::new(Instant::now())),
            has_deliveries: Notify::new(),
            peers: OnceLock::new(),
            started_at_ms: Timestamp::now().as_millisecond(),
        }
    }

    /// Counts what a request has cost towards the price of `route`. A refetch bypasses caches, so a
    /// request that one has answered does not count.
    fn measure(&self, route: &str, id: RecordingId, request: &RecordingRequest, cost: Duration) {
        if request.cache_hits == 0 {
            let issued_at = id.issued_at.as_duration().unsigned_abs();
            let sample = Sample {
                // A sample that ended in the future would hide all until then.
                started_at: issued_at.saturating_sub(cost.saturating_sub(id.age())),
                duration: cost,
            };
            lock(&self.pacer).record(route, sample);
        }
    }

    /// Applies news of a refetch, which can make room for another.
    fn track(&self, update: impl FnOnce(&mut Progress)) {
        update(&mut lock(&self.pacer).progress);
        self.has_deliveries.notify_one();
    }

    fn register(&self, page: &Arc<Page>) {
        let mut pages = lock(&self.pages);
        if pages.len() == pages.capacity() {
            pages.retain(|page| page.strong_count() > 0);
            let open_count = pages.len();
            pages.reserve(open_count);
        }
        pages.push(Arc::downgrade(page));
    }

    /// The lag of the slowest listed replica, while all of them report their positions.
    pub(crate) fn replica_lag(&self) -> Option<Duration> {
        self.replicas.lag()
    }
}

impl Shared {
    /// Applies a reloaded `[recordings]` to the open pages.
    pub(crate) fn reconfigure_pages(&self) {
        let pages = lock(&self.recordings.pages).clone();
        for page in pages.iter().filter_map(Weak::upgrade) {
            page.update_mode(self);
        }
    }

    /// A reload that turns recordings off still has to signal the open pages.
    fn refetch_budget(&self) -> f64 {
        let config = self.recordings_config();
        config.map_or(1.0, |config| config.refetch_budget)
    }

    /// Fails if recordings are off.
    fn recordings_config(&self) -> Result<Arc<RecordingsConfig>, Fault> {
        self.config.borrow().recordings.clone().ok_or_else(|| {
            let detail = "recordings are off; add `[recordings]` to the configuration";
            Fault::detailed(Code::NotFound, detail)
        })
    }
}

impl Rows {
    /// Fails if recordings are off.
    pub fn require_recordings(&self) -> Result<(), Fault> {
        self.0.recordings_config().map(drop)
    }

    /// Returns the ID for a request that has not run a statement yet. The caller must be
    /// authorised to record. Cancel-safe.
    pub async fn start_recording(&self, request: &NewRecording) -> Result<StartedRecording, Fault> {
        let config = self.0.recordings_config()?;
        if let Some(cached) = refetches::accept_cached(&self.0, request) {
            return Ok(StartedRecording {
                id: cached.to_string(),
                ..StartedRecording::default()
            });
        }
        if request.refetch {
            statements::load_functions(&self.0, FUNCTIONS_WAIT).await;
        }
        let start = self.0.matcher(|matcher| matcher.start_position());
        let name = request.name.as_deref();
        let route = name.map_or(RouteDigest::UNKNOWN, RouteDigest::of);
        let cost = lock(&self.0.recordings.pacer).estimate(name);
        let mut id = RecordingId::new(start, Timestamp::now(), route, cost);
        id.replayed = self.0.recordings.replicas.replayed();
        let mut started = StartedRecording::default();
        if request.refetch {
            let replaces = request.replaces.as_deref();
            let replaced = refetches::replaced(id, replaces);
            started.allow_writes =
                allowance::for_refetch(&self.0, &config, &mut id, name, replaced);
            let functions = statements::writing_functions(&self.0);
            started.writing_functions = functions.iter().cloned().collect();
            let may_bypass = !request.unrecorded && refetches::start(&self.0, &mut id, replaces);
            started.bypass_cache = Some(may_bypass);
        }
        started.id = id.to_string();
        started.keep_session_keys = lock(&self.0.recordings.tokens).kept_keys(id.key(), &config);
        Ok(started)
    }

    /// Keeps the statements of a recording, as a [`RecordingRequest`] in JSON. The caller must be
    /// authorised to record.
    pub fn finish_recording(&self, id: &str, body: &[u8]) -> Result<(), Fault> {
        let config = self.0.recordings_config()?;
        let id = RecordingId::parse(id).ok_or_else(|| {
            let detail = "unknown recording; use the `id` from POST /v1/recordings";
            Fault::detailed(Code::NotFound, detail)
        })?;
        let request = Arc::new(RecordingRequest::parse(body)?);
        let recordings = &self.0.recordings;
        refetches::find_occasional_writes(&self.0, id, &request);
        tokens::note_session(&self.0, &config, id.key(), &request);
        allowance::note_routes(&self.0, &config, id.key(), &request);
        // A copy, because an upload's buffer can be much larger than its contents.
        let body = Bytes::copy_from_slice(body);
        if lock(&recordings.bodies).insert(id, body, Instant::now())? {
            if let Some(peers) = recordings.peers.get() {
                peers.announce(Notice(Step::Received { key: id.key() }));
            }
            let duration = request.duration().unwrap_or_else(|| id.age());
            recordings.measure(
                request.route(),
                id,
                &request,
                duration / request.part_count(),
            );
            let route = recordings.stats.route(request.route());
            route.record_request(&request, duration, &config);
            if request.refetch {
                let step = Step::Rendered {
                    key: id.key(),
                    route: request.route().to_owned(),
                    duration_us: duration.as_micros() as u64,
                };
                refetches::announce(&self.0, step);
            }
            if request.stopped {
                refetches::report_stop(&self.0, id, request.clone());
            }
            refetches::finish(&self.0, id, request);
        }
        Ok(())
    }

    /// Shares recordings with the other nodes of a cluster.
    pub fn share_recordings(&self, peers: impl Peers + 'static) {
        self.0.recordings.peers.get_or_init(|| Box::new(peers));
    }

    /// The statements of a recording that this node has received, for another that asks for them.
    pub fn recording_body(&self, id: &str) -> Option<Bytes> {
        let body = lock(&self.0.recordings.bodies).get(&RecordingId::parse(id)?)?;
        Some(body.json)
    }

    /// Keeps what another node has returned from [`recording_body`](Self::recording_body).
    pub fn adopt_recording(&self, id: &str, body: Bytes) {
        if let Some(id) = RecordingId::parse(id) {
            drop(lock(&self.0.recordings.bodies).insert(id, body, Instant::now()));
        }
    }

    /// Takes what another node has [announced](Peers::announce).
    pub fn apply_notice(&self, notice: Notice) {
        refetches::apply(&self.0, notice.0);
    }

    /// Counts the refetches that another node has caused against the budget.
    pub fn charge_refetches(&self, cost: Duration) {
        if let Ok(config) = self.0.recordings_config() {
            let mut pacer = lock(&self.0.recordings.pacer);
            pacer.charge(cost, config.refetch_budget, Instant::now());
        }
    }
}
