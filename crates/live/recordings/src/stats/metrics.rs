//! The metrics and log lines of all recordings together. No label comes from a backend.

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use database::Error;
use database::identity::Digest;
use matcher::{Event, Lag, Observer, Query, Reason, Signal, Trigger};
use mutex::lock;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Metric, Registry};
use rows::fault;
use rows::stats::explain_unlisted;
use rows::stats::{title_by_tables, warn_of_repair};
use tracing::{info, warn};

use super::lagging::LaggingStatements;
use crate::pacing::Outcome;
use crate::statements::Finding;

/// A backend can send any number of distinct statements.
const LOGGED_STATEMENTS_MAX: usize = 1_000;

/// One error can end thousands of results.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(60);

const LAG_BUCKETS_S: [f64; 10] = [0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0];

type CounterByLabel = Family<[(&'static str, &'static str); 1], Counter>;

/// Defines the label of each trigger once, for a `match` and for the list of all.
macro_rules! trigger_labels {
    ($($trigger:ident => $label:literal,)*) => {
        const TRIGGER_LABELS: &[&str] = &[$($label),*];

        pub(super) const fn trigger_label(trigger: Trigger) -> &'static str {
            match trigger {
                $(Trigger::$trigger => $label,)*
            }
        }
    };
}

trigger_labels! {
    Write => "write",
    CoarseWrite => "coarse-write",
    Clock => "clock",
    Poll => "poll",
    Interruption => "interruption",
    OwnWrite => "own-write",
    Echo => "echo",
    Replica => "replica",
    Cache => "cache",
    WriteDuringRequest => "write-during-request",
    NoOldValues => "no-old-values",
    RewrittenRow => "rewritten-row",
    FirstUse => "first-use",
    LongWindow => "long-window",
    Failure => "failure",
    Limit => "limit",
    MaxAge => "max-age",
    Unknown => "unknown",
}

#[derive(Debug)]
pub(super) struct Totals {
    pub(super) requests: Counter,
    pub(super) followed: Gauge,
    pub(super) open_pages: Gauge,
    pub(super) unfollowed: Counter,
    pub(super) restless_routes: Gauge,
    pub(super) waiting_signals: Gauge,
    pub(super) longest_wait: Gauge<f64, AtomicU64>,
    pub(super) lagging: LaggingStatements,
    pub(super) refetch_lag: Histogram,
    pub(super) refused: Counter,
    pub(super) verifications: Counter,
    pub(super) overdue_verifications: Gauge,
    outcomes: CounterByLabel,
    slowed_results: Gauge,
    refetches: CounterByLabel,
    causes: CounterByLabel,
    results: Gauge,
    reads: Counter,
    database_seconds: Counter<f64, AtomicU64>,
    failures: Counter,
    repairs: Counter,
    logged_statements: Mutex<HashSet<u64>>,
    logged_advice: Mutex<HashSet<u64>>,
    failure_logged_at: Mutex<Option<Instant>>,
}

fn add<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

impl Totals {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("tidings_recordings");
        let refetch_lag = Histogram::new(LAG_BUCKETS_S);
        let help = "Time from finding a change to the end of its refetch";
        registry.register("refetch_lag_seconds", help, refetch_lag.clone());
        let totals = Self {
            refetch_lag,
            refused: add(registry, "refused", "Calls without a token that can record"),
            verifications: add(registry, "verifications", "Verifications sent to pages"),
            overdue_verifications: add(registry, "overdue_verifications", "Pages lacking budget"),
            outcomes: add(registry, "outcomes", "What became of signals and retries"),
            requests: add(registry, "requests", "Recordings received"),
            followed: add(
                registry,
                "followed",
                "Recordings with a subscriber in the last minute",
            ),
            open_pages: add(registry, "open_pages", "Subscriptions to recordings"),
            unfollowed: add(registry, "unfollowed", "Recordings that can miss a write"),
            restless_routes: add(registry, "restless_routes", "Routes that keep refetching"),
            waiting_signals: add(registry, "waiting_signals", "Signals waiting for budget"),
            longest_wait: add(
                registry,
                "longest_wait_seconds",
                "Age of the oldest waiting signal",
            ),
            lagging: LaggingStatements::default(),
            slowed_results: add(
                registry,
                "slowed_results",
                "Results that wait for the read budget",
            ),
            refetches: add(registry, "refetches", "Signals sent to pages"),
            causes: add(registry, "refetch_causes", "Signals sent to pages"),
            results: add(registry, "results", "Distinct results that are followed"),
            reads: add(registry, "reads", "Database reads for results"),
            database_seconds: add(registry, "database_seconds", "Time spent on reads"),
            failures: add(registry, "failures", "Results ended by an error"),
            repairs: add(registry, "repairs", "Checks that found a difference"),
            logged_statements: Mutex::default(),
            logged_advice: Mutex::default(),
            failure_logged_at: Mutex::default(),
        };
        for reason in [Reason::Changed, Reason::Unsure, Reason::Expired] {
            let labels = [("reason", reason.as_str())];
            drop(totals.refetches.get_or_create(&labels));
        }
        for label in TRIGGER_LABELS {
            drop(totals.causes.get_or_create(&[("cause", *label)]));
        }
        for outcome in Outcome::ALL {
            totals.outcome(outcome);
        }
        totals
    }

    pub(super) fn outcome(&self, outcome: Outcome) -> Counter {
        let labels = [("outcome", outcome.as_str())];
        self.outcomes.get_or_create(&labels).clone()
    }

    /// Logs advice on a route, unless that was done before.
    pub(super) fn log_advice(&self, route: &str, advice: &str) {
        let digest = Digest::new().string(route).string(advice).finish();
        let mut logged = lock(&self.logged_advice);
        if logged.len() < LOGGED_STATEMENTS_MAX && logged.insert(digest) {
            // The log would escape line breaks. TOML needs them, except within an array.
            let lines = advice.replace("\n  ", " ").replace("\n]", " ]");
            for line in lines.lines().filter(|line| !line.is_empty()) {
                info!("{route}: {line}");
            }
        }
    }

    pub(super) fn count_refetch(&self, signal: &Signal) {
        let reason = [("reason", signal.reason.as_str())];
        self.refetches.get_or_create(&reason).inc();
        let cause = [("cause", trigger_label(signal.trigger))];
        self.causes.get_or_create(&cause).inc();
    }

    /// Logs a statement that is not followed, unless that was done before.
    pub(super) fn log_unfollowed(&self, route: &str, finding: &Finding) {
        let digest = Digest::new()
            .string(&finding.sql)
            .string(&finding.cause)
            .finish();
        if self.is_first_mention(digest) {
            warn!(
                route,
                cause = finding.cause.as_str(),
                fix = finding.fix.as_str(),
                sql = finding.sql.as_str(),
                "a recorded statement is not followed, so its pages can be out of date"
            );
        }
    }

    /// Logs why a statement is polled, once for all statements with that cause.
    pub(super) fn log_polled(&self, route: &str, finding: &Finding) {
        if self.is_first_mention(Digest::new().string(&finding.cause).finish()) {
            info!(
                route,
                cause = finding.cause.as_str(),
                fix = finding.fix.as_str(),
                sql = finding.sql.as_str(),
                "a recorded statement is polled, so its pages can lag"
            );
        }
    }

    fn is_first_mention(&self, digest: u64) -> bool {
        let mut logged = lock(&self.logged_statements);
        logged.len() < LOGGED_STATEMENTS_MAX && logged.insert(digest)
    }

    fn report_failure(&self, query: &Query, error: &Error, now: Instant) {
        self.failures.inc();
        let mut logged_at = lock(&self.failure_logged_at);
        let is_due = logged_at.is_none_or(|time| now - time >= FAILURE_LOG_INTERVAL);
        // A word that the statement contains would stay in the message, but can be a literal.
        if is_due && fault::log_read(query, error, Some(&title_by_tables(query)), &[]) {
            *logged_at = Some(now);
        }
    }
}

const REPAIR_ADVICE: &str = "check that no session hides its writes from the change stream, as \
    MySQL's `sql_log_bin = 0` does, and otherwise report this as a bug";

impl Observer for Totals {
    fn observe(&self, event: Event<'_>) {
        match event {
            Event::Added(_) => _ = self.results.inc(),
            Event::Removed(_) => _ = self.results.dec(),
            Event::Read { .. } => _ = self.reads.inc(),
            Event::RoundEnded { elapsed, .. } => {
                self.database_seconds.inc_by(elapsed.as_secs_f64());
            }
            Event::LagChanged { query, from, to } => {
                let is_slowed = |lag| i64::from(lag == Some(Lag::Slowed));
                self.slowed_results.inc_by(is_slowed(to) - is_slowed(from));
                self.lagging.change(query, from, to);
            }
            Event::Repaired(query) => {
                self.repairs.inc();
                warn_of_repair(query, Some(&title_by_tables(query)), REPAIR_ADVICE);
            }
            Event::Failed {
                query, error, now, ..
            } => self.report_failure(query, error, now),
            Event::Unlisted {
                query,
                table,
                cause,
            } => {
                let text =
                    explain_unlisted(&query.catalog.tables[table], query.catalog.dialect, cause);
                if self.is_first_mention(Digest::new().string(&text).finish()) {
                    warn!(title = &*title_by_tables(query), "large read set: {text}");
                }
            }
            Event::Subscribed
            | Event::Unsubscribed
            | Event::MadeStale { .. }
            | Event::Checked
            | Event::Overflowed
            | Event::TraceFailed { .. }
            | Event::Untraced => {}
        }
    }
}
