//! What the tasks and requests of this crate share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};

use jiff::Timestamp;
use mutex::lock;
use prometheus_client::registry::Registry;
use quota::{FairSemaphore, Permit};
use rows::{Core, Extension};
use serde_json::Value as Json;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

use crate::allowance::KnownRoutes;
use crate::bodies::{Bodies, HeldBody};
use crate::page::{Page, Pages};
use crate::peers::Peers;
use crate::permits::Permits;
use crate::replicas::Replicas;
use crate::scope::PREFIX;
use crate::statements::Resolver;

/// The refetches whose writes can wait for the database at once. Further ones wake pages.
const REPORTS_MAX: usize = 64;

/// The total size of the recordings that are being parsed and planned. Others wait.
const PLANNING_BYTES_MAX: usize = 16 << 20;

/// A recording that has a task.
#[derive(Debug)]
pub(crate) struct Following {
    pub(crate) page: Arc<Page>,
    /// Its statements, for `later` subscriptions.
    pub(crate) body: Option<Arc<HeldBody>>,
    pub(crate) task: AbortHandle,
    /// Counts it against its first subscriber.
    pub(crate) _permit: Permit,
}

/// The recordings of one server.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) core: Arc<Core>,
    pub(crate) bodies: Mutex<Bodies>,
    /// By scope.
    pub(crate) following: Mutex<BTreeMap<Arc<str>, Following>>,
    /// One permit for each of those.
    pub(crate) places: FairSemaphore,
    pub(crate) pages: Pages,
    pub(crate) peers: OnceLock<Box<dyn Peers>>,
    pub(crate) permits: Mutex<Permits>,
    pub(crate) planning_bytes: Semaphore,
    pub(crate) replicas: Replicas,
    pub(crate) reports: Semaphore,
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) routes: Mutex<KnownRoutes>,
    /// When this server started, in milliseconds since 1970.
    pub(crate) started_at_ms: i64,
    /// The short digests of the routes whose requests have written.
    pub(crate) writing_routes: Mutex<BTreeSet<u8>>,
}

impl Shared {
    pub(crate) fn new(core: &Arc<Core>, registry: &mut Registry) -> Arc<Self> {
        let shared = Arc::new(Self {
            core: core.clone(),
            bodies: Mutex::default(),
            following: Mutex::default(),
            places: FairSemaphore::new(core.limits().recordings),
            pages: Pages::new(core.clone(), registry),
            peers: OnceLock::new(),
            permits: Mutex::default(),
            planning_bytes: Semaphore::new(PLANNING_BYTES_MAX),
            replicas: Replicas::default(),
            reports: Semaphore::new(REPORTS_MAX),
            resolver: Resolver::new(core.clone()),
            routes: Mutex::default(),
            started_at_ms: Timestamp::now().as_millisecond(),
            writing_routes: Mutex::default(),
        });
        core.attach(Arc::downgrade(&shared));
        shared
    }

    /// True if this node follows the recording `id`, and has found no reason to refetch.
    pub(crate) fn is_current(&self, id: &str) -> bool {
        let following = lock(&self.following);
        let known = following.get(format!("{PREFIX}{id}").as_str());
        known.is_some_and(|known| !known.page.needs_refetch())
    }
}

impl Extension for Shared {
    fn note_reload(&self) {
        for page in self.pages.all() {
            page.update_mode(&self.pages);
        }
    }

    fn describe(&self, details: &mut Json) {
        details["replica_lag_seconds"] = self.replicas.lag().map(|lag| lag.as_secs_f64()).into();
    }
}
