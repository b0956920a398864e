//! What the web faces count, under names that begin with `tidings_web_`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Metric, Registry};

use crate::limits::Limit;

/// A request by its route and the status of its answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Answered {
    route: &'static str,
    status: u16,
}

/// The bound that somebody was over.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Refused {
    limit: &'static str,
}

/// What became of a question at a link of a held stream.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Linked {
    outcome: &'static str,
}

/// The counters; clones share them.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// Open connections.
    pub connections: Gauge,
    pub(crate) handshakes_failed: Counter,
    /// Requests rejected for their host or origin.
    pub foreign: Counter,
    pub(crate) malformed: Counter,
    /// Responses replayed for an idempotency key.
    pub replayed: Counter,
    links: Family<Linked, Counter>,
    requests: Family<Answered, Counter>,
    refusals: Family<Refused, Counter>,
    /// The sum of `requests`, for the status page.
    total: Arc<AtomicU64>,
}

impl Metrics {
    /// Makes the counters known to `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let web = registry.sub_registry_with_prefix("tidings_web");
        let refusals: Family<Refused, Counter> = add(web, "refusals", "Rejections at a limit");
        for limit in Limit::ALL {
            // Each has its series from the start, so that its first refusal is a change.
            let limit = limit.as_str();
            drop(refusals.get_or_create(&Refused { limit }));
        }
        let links: Family<Linked, Counter> =
            add(web, "links", "Requests for the links of held streams");
        for outcome in ["answered", "failed", "shared"] {
            drop(links.get_or_create(&Linked { outcome }));
        }
        Self {
            connections: add(web, "connections", "Open connections"),
            handshakes_failed: add(web, "handshakes_failed", "Failed TLS handshakes"),
            foreign: add(
                web,
                "foreign",
                "Requests rejected by host, origin or proxy checks",
            ),
            malformed: add(
                web,
                "malformed",
                "Connections closed after a malformed request",
            ),
            replayed: add(web, "replayed", "Responses replayed for an idempotency key"),
            links,
            requests: add(web, "requests", "Completed requests"),
            refusals,
            total: Arc::default(),
        }
    }

    /// Counts an answer of `route`, the operation's name or `none`.
    pub fn answered(&self, route: &'static str, status: u16) {
        self.total.fetch_add(1, Ordering::Relaxed);
        let answered = Answered { route, status };
        self.requests.get_or_create(&answered).inc();
    }

    /// Counts a link that was `answered`, `failed`, or `shared` with a stream that asked already.
    pub fn linked(&self, outcome: &'static str) {
        self.links.get_or_create(&Linked { outcome }).inc();
    }

    /// All answers so far.
    pub fn requests_total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Counts a refusal.
    pub fn refused(&self, limit: Limit) {
        let limit = limit.as_str();
        self.refusals.get_or_create(&Refused { limit }).inc();
    }
}

/// Registers a metric of the kind that is wanted.
pub fn add<M>(registry: &mut Registry, name: &'static str, help: &'static str) -> M
where
    M: Metric + Clone + Default,
{
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}
