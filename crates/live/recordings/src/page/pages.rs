//! What all open pages share: their configuration, their statistics and the budget for refetches.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use mutex::lock;
use prometheus_client::registry::Registry;
use rows::{Core, RecordingsConfig};
use source::{Code, Fault};
use tokio::sync::Notify;

use super::{Delivery, Page};
use crate::id::RecordingId;
use crate::pacing::{Pacer, Progress, Sample};
use crate::request::RecordingRequest;
use crate::stats::RecordingStats;
use crate::tokens::Tokens;

#[derive(Debug)]
pub(crate) struct Pages {
    pub(crate) has_deliveries: Notify,
    pub(crate) pacer: Mutex<Pacer<Delivery>>,
    pub(crate) stats: RecordingStats,
    pub(crate) tokens: Mutex<Tokens>,
    core: Arc<Core>,
    /// Every page, also those without a task, so that a reload reaches them.
    open: Mutex<Vec<Weak<Page>>>,
}

impl Pages {
    pub(crate) fn new(core: Arc<Core>, registry: &mut Registry) -> Self {
        Self {
            has_deliveries: Notify::new(),
            pacer: Mutex::new(Pacer::new(Instant::now())),
            stats: RecordingStats::register(registry),
            tokens: Mutex::default(),
            core,
            open: Mutex::default(),
        }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = Arc<Page>> + use<> {
        let pages = lock(&self.open).clone().into_iter();
        pages.filter_map(|page| page.upgrade())
    }

    /// Counts what a request has cost towards the price of `route`. A refetch bypasses caches, so a
    /// request that one has answered does not count.
    pub(crate) fn measure(
        &self,
        route: &str,
        id: RecordingId,
        request: &RecordingRequest,
        cost: Duration,
    ) {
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
    pub(crate) fn track(&self, update: impl FnOnce(&mut Progress)) {
        update(&mut lock(&self.pacer).progress);
        self.has_deliveries.notify_one();
    }

    pub(crate) fn register(&self, page: &Arc<Page>) {
        let mut pages = lock(&self.open);
        if pages.len() == pages.capacity() {
            pages.retain(|page| page.strong_count() > 0);
            let open_count = pages.len();
            pages.reserve(open_count);
        }
        pages.push(Arc::downgrade(page));
    }

    /// A reload that turns recordings off still has to signal the open pages.
    pub(crate) fn refetch_budget(&self) -> f64 {
        let config = self.config();
        config.map_or(1.0, |config| config.refetch_budget)
    }

    /// Fails if recordings are off.
    pub(crate) fn config(&self) -> Result<Arc<RecordingsConfig>, Fault> {
        self.core.config().recordings.clone().ok_or_else(|| {
            let detail = "recordings are off; add `[recordings]` to the configuration";
            Fault::detailed(Code::NotFound, detail)
        })
    }
}
