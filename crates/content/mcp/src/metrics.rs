//! The `tidings_mcp_*` metrics.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tidings_http::metrics::add;

#[derive(Debug)]
pub(crate) struct Metrics {
    pub(crate) gaps: Counter,
    pub(crate) notifications: Counter,
    pub(crate) refusals: Counter,
    pub(crate) sessions: Gauge,
    pub(crate) streams: Gauge,
    pub(crate) subscriptions: Gauge,
    pub(crate) tool_calls: Counter,
    pub(crate) tool_errors: Counter,
    pub(crate) waits: Gauge,
}

impl Metrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let it = registry.sub_registry_with_prefix("tidings_mcp");
        Self {
            gaps: add(it, "gaps", "Gaps that announced every subscribed resource"),
            notifications: add(it, "notifications", "Notifications sent"),
            refusals: add(it, "refusals", "Sessions and subscriptions over a limit"),
            sessions: add(
                it,
                "sessions",
                "Open sessions of revisions up to 2025-11-25",
            ),
            streams: add(it, "streams", "Open notification streams"),
            subscriptions: add(it, "subscriptions", "Subscribed resources"),
            tool_calls: add(it, "tool_calls", "Tool calls"),
            tool_errors: add(it, "tool_errors", "Tool calls that failed"),
            waits: add(it, "waits", "Mailbox tool calls that are waiting"),
        }
    }
}

/// Adds one to a gauge until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted(Gauge);

impl Counted {
    pub(crate) fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.dec();
    }
}
