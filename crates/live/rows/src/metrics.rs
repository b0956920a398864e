//! The metrics of live queries.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) asleep: Gauge,
    pub(crate) changes: Counter,
    pub(crate) check_bound: Gauge<f64, AtomicU64>,
    pub(crate) checks: Counter,
    pub(crate) connected: Gauge,
    pub(crate) disabled: Gauge,
    pub(crate) failures: Counter,
    pub(crate) gaps: Counter,
    pub(crate) interruptions: Counter,
    pub(crate) leader: Gauge,
    pub(crate) logins: Counter,
    pub(crate) overflows: Counter,
    pub(crate) reads: Counter,
    pub(crate) refusals: Counter,
    pub(crate) repairs: Counter,
    pub(crate) results: Gauge,
    pub(crate) retained_wal: Gauge,
    pub(crate) stale: Gauge,
    pub(crate) statements: Gauge,
    pub(crate) stream_lag: Gauge<f64, AtomicU64>,
    pub(crate) untraced: Counter,
}

impl Metrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let it = metrics.clone();
        let database = registry.sub_registry_with_prefix("tidings_database");
        database.register("asleep", "1 while disconnected for lack of use", it.asleep);
        let help = "1 while the server streams or polls the database's changes";
        database.register("connected", help, it.connected);
        database.register("changes", "Row changes received", it.changes);
        database.register(
            "interruptions",
            "Restarts of the change stream",
            it.interruptions,
        );
        let help = "1 on the node that reads a cluster's replication slot or binary log";
        database.register("leader", help, it.leader);
        database.register("logins", "Connections opened to Postgres", it.logins);
        database.register(
            "retained_wal_bytes",
            "The most WAL that Postgres keeps for a slot of Tidings",
            it.retained_wal,
        );
        let queries = registry.sub_registry_with_prefix("tidings_queries");
        queries.register("results", "Distinct results kept up to date", it.results);
        queries.register("disabled", "Declarations that are disabled", it.disabled);
        queries.register("stale", "Results waiting for a database read", it.stale);
        let help = "Whole or partial reads of a result or a gate";
        queries.register("reads", help, it.reads);
        let help = "Sampling checks, which do not count as reads";
        queries.register("checks", help, it.checks);
        let help = "How long a result can lack a write that the database has not reported";
        queries.register("check_bound_seconds", help, it.check_bound);
        queries.register("repairs", "Checks that found a difference", it.repairs);
        let help = "Requests that got `busy` at `request_timeout_ms` or `per_user`";
        queries.register("refusals", help, it.refusals);
        let help = "Results that lost their read set to a failed trace, partial read or gate";
        queries.register("untraced", help, it.untraced);
        let help = "Reads in which a table exceeded the cap of a read set";
        queries.register("overflows", help, it.overflows);
        queries.register("statements", "Posted statements with a plan", it.statements);
        queries.register("failures", "Results ended by an error", it.failures);
        queries.register("gaps", "Cursors that could not be resumed", it.gaps);
        queries.register(
            "stream_lag_seconds",
            "Age of the oldest commit that the stream has not delivered",
            it.stream_lag,
        );
        metrics
    }
}
