//! The statistics of one route: its requests, its refetches with their causes, and its findings.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use database::identity::Digest;
use matcher::{Query, Reason, Signal, StatementWrite, Trigger};
use mutex::lock;
use rows::config::{Mode, RecordingsConfig};
use serde::Serialize;
use sql::Outline;
use tracing::warn;

use super::advice::Advice;
use super::cause::{COLUMNS_MAX, Cause};
use super::count::{Count, Counter, Minute};
use super::empty::EmptyRecordings;
use super::loops::Loops;
use super::metrics::Totals;
use super::verifications::Verifications;
use super::writes;
use crate::pacing::Outcome;
use crate::policy::Write;
use crate::request::RecordingRequest;
use crate::statements::{Finding, Precision, Resolved};

/// Beyond this many, the cause with the fewest recent refetches is dropped.
const CAUSES_MAX: usize = 50;

/// Beyond this many, the most precisely followed statement is dropped.
const FINDINGS_MAX: usize = 20;

const TEXT_BYTES_MAX: usize = 2_000;

/// A finding is dropped when the route's recordings have been without it for this long.
const FINDING_RETENTION: Duration = Duration::from_mins(15);

/// A shorter wait can be a busy moment of the machine, rather than the budget.
const DELAY_MIN: Duration = Duration::from_millis(250);

/// One page fails this often in a row within a few seconds.
const FAILING_MIN: u32 = 3;

/// A route that does not rest is logged once its own writes have caused this many refetches.
const LOGGED_OWN_WRITES: u64 = 10;

#[derive(Debug)]
pub(crate) struct RouteStats {
    name: Arc<str>,
    created_at: Instant,
    totals: Arc<Totals>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    used_at: Option<Instant>,
    requests: Counter,
    empty: EmptyRecordings,
    loops: Loops,
    own_writes: Counter,
    is_loop_logged: bool,
    open_pages: u64,
    duration_sum: Duration,
    cache_hits: Counter,
    writing_refetches: Counter,
    /// What they have written, as `TABLE` or `TABLE.COLUMN`.
    refetch_writes: BTreeSet<String>,
    /// What its requests have tried to write, each with the last time.
    writes: BTreeMap<Write, Instant>,
    refetched: Counter,
    failed: Counter,
    failures_in_a_row: u32,
    cached: Counter,
    repeated_renders: Counter,
    changed: Counter,
    unsure: Counter,
    expired: Counter,
    unchanged: Counter,
    verifications: Verifications,
    delayed: Counter,
    delay_sum_ms: Counter,
    causes: BTreeMap<Cause, CauseStats>,
    /// Each with the last time that a recording had it.
    findings: BTreeMap<Finding, Instant>,
}

#[derive(Debug, Default)]
struct CauseStats {
    refetches: Counter,
    unchanged: Counter,
    /// The text of its `query`.
    statement: Option<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct RouteSummary {
    pub(super) name: Arc<str>,
    /// As `recordings.routes` sets it.
    mode: Mode,
    /// What the owner has still to decide about its writes.
    write_advice: Vec<Advice>,
    failed: Count,
    /// True if most of its recent refetches have failed, or the last few.
    pub(super) is_failing: bool,
    pub(super) cached: Count,
    pub(super) repeated_renders: Count,
    requests: Count,
    open_pages: u64,
    mean_duration_seconds: Option<f64>,
    pub(super) cache_hits: Count,
    pub(super) writing_refetches: Count,
    pub(super) refetch_writes: Vec<String>,
    changed: Count,
    unsure: Count,
    expired: Count,
    /// The refetches that have changed nothing, as their pages report.
    unchanged: Count,
    /// The verifications that have found a change, and whether one has in the last hour.
    pub(super) unsignalled_changes: Count,
    pub(super) has_unsignalled_changes: bool,
    /// The refetches that have waited for the budget, and their mean recent wait.
    pub(super) delayed: Count,
    pub(super) mean_delay_seconds: f64,
    pub(super) is_restless: bool,
    unfollowed_statements: usize,
    polled_statements: usize,
    coarse_statements: usize,
}

#[derive(Debug, Serialize)]
pub(super) struct RouteReport {
    #[serde(flatten)]
    pub(super) summary: RouteSummary,
    pub(super) causes: Vec<CauseReport>,
    /// The worst first.
    statements: Vec<StatementReport>,
    pub(super) advice: Vec<Advice>,
}

#[derive(Debug, Serialize)]
pub(super) struct CauseReport {
    #[serde(flatten)]
    pub(super) cause: Cause,
    pub(super) statement: Option<String>,
    pub(super) refetches: Count,
    /// Those that have changed nothing, as their pages report.
    pub(super) unchanged: Count,
}

#[derive(Debug, Serialize)]
struct StatementReport {
    precision: &'static str,
    sql: String,
    cause: String,
    fix: String,
    seen_seconds_ago: u64,
}

/// A followed recording, as one of those that have the same results.
#[derive(Debug)]
pub(crate) struct PageStats {
    route: Arc<RouteStats>,
    results_digest: u64,
}

/// Counts as an open page of a route until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenPage(Arc<RouteStats>);

impl RouteStats {
    pub(super) fn new(name: Arc<str>, totals: Arc<Totals>) -> Arc<Self> {
        Arc::new(Self {
            name,
            created_at: Instant::now(),
            totals,
            state: Mutex::default(),
        })
    }

    /// Counts a PUT, and logs once if no recording of the route has a statement.
    pub(crate) fn record_request(
        &self,
        request: &RecordingRequest,
        duration: Duration,
        config: &RecordingsConfig,
    ) {
        self.totals.requests.inc();
        let mut advice = None;
        self.update(|state, minute| {
            state.requests.add(1, minute);
            state.duration_sum = state.duration_sum.saturating_add(duration);
            state.cache_hits.add(request.cache_hits.into(), minute);
            state.empty.add_request(request);
            advice = state.empty.advice(&self.name, config);
        });
        if let Some(advice) = advice {
            self.totals.log_advice(&self.name, &advice.with_fix());
        }
    }

    /// Counts a refetch that has made these writes.
    pub(crate) fn record_writes(&self, writes: &[StatementWrite]) {
        let names = writes.iter().flat_map(|write| {
            let table = write.table.replace('"', "");
            match &write.columns {
                Some(columns) => columns
                    .iter()
                    .map(|name| format!("{table}.{name}"))
                    .collect(),
                None => vec![table],
            }
        });
        self.update(|state, minute| {
            state
                .writing_refetches
                .add((!writes.is_empty()).into(), minute);
            let room = COLUMNS_MAX - state.refetch_writes.len();
            state.refetch_writes.extend(names.take(room));
        });
    }

    /// Notes and logs the writes of a request to `route`. Returns the warnings for its page.
    pub(crate) fn record_attempted_writes(
        &self,
        route: &str,
        writes: &[Write],
        config: &RecordingsConfig,
    ) -> Vec<String> {
        let now = Instant::now();
        self.update(|state, _| {
            let known = &mut state.writes;
            known.retain(|_, seen_at| now - *seen_at < FINDING_RETENTION);
            known.extend(writes.iter().map(|write| (write.clone(), now)));
            while known.len() > FINDINGS_MAX {
                known.pop_last();
            }
        });
        let mut warnings = Vec::new();
        for advice in writes::advice(route, writes, config) {
            let warning = advice.with_fix();
            self.totals.log_advice(route, &warning);
            warnings.push(warning);
        }
        warnings
    }

    pub(super) fn record_outcome(&self, outcome: Outcome) {
        self.update(|state, minute| match outcome {
            Outcome::Refetched => {
                state.refetched.add(1, minute);
                state.failures_in_a_row = 0;
            }
            Outcome::Failed => {
                state.failed.add(1, minute);
                state.failures_in_a_row = state.failures_in_a_row.saturating_add(1);
            }
            Outcome::Cached => state.cached.add(1, minute),
            Outcome::Declined | Outcome::Unanswered => {}
        });
    }

    pub(super) fn record_repeated_render(&self) {
        self.update(|state, minute| state.repeated_renders.add(1, minute));
    }

    /// Takes the results and findings of a recording that is now followed.
    pub(crate) fn record_followed(self: &Arc<Self>, resolved: &Resolved) -> PageStats {
        let results_digest = results_digest(resolved);
        let findings = Vec::from_iter(resolved.findings.iter().map(|finding| Finding {
            precision: finding.precision,
            sql: shorten(&finding.sql, TEXT_BYTES_MAX).into(),
            cause: shorten(&finding.cause, TEXT_BYTES_MAX).into(),
            fix: shorten(&finding.fix, TEXT_BYTES_MAX).into(),
        }));
        let is_incomplete = findings.iter().any(Finding::is_unfollowed);
        self.totals.unfollowed.inc_by(is_incomplete.into());
        for finding in findings.iter().filter(|finding| finding.is_unfollowed()) {
            self.totals.log_unfollowed(&self.name, finding);
        }
        for finding in findings.iter().filter(|finding| finding.is_polled()) {
            self.totals.log_polled(&self.name, finding);
        }
        let now = Instant::now();
        self.update(|state, minute| {
            state.loops.add_recording(results_digest, minute);
            let known = &mut state.findings;
            known.retain(|_, seen_at| now - *seen_at < FINDING_RETENTION);
            known.extend(findings.into_iter().map(|finding| (finding, now)));
            while known.len() > FINDINGS_MAX {
                known.pop_last();
            }
        });
        PageStats {
            route: self.clone(),
            results_digest,
        }
    }

    pub(crate) fn open_page(self: &Arc<Self>) -> OpenPage {
        self.totals.open_pages.inc();
        self.update(|state, _| state.open_pages += 1);
        OpenPage(self.clone())
    }

    pub(super) fn record_refetch(&self, signal: &Signal, waited: Duration) {
        let cause = Cause::of(signal);
        self.update(|state, minute| {
            let by_reason = match signal.reason {
                Reason::Changed => &mut state.changed,
                Reason::Unsure => &mut state.unsure,
                Reason::Expired => &mut state.expired,
            };
            by_reason.add(1, minute);
            state.loops.add_refetch(signal, minute);
            if waited >= DELAY_MIN {
                state.delayed.add(1, minute);
                state.delay_sum_ms.add(waited.as_millis() as u64, minute);
            }
            let causes = &mut state.causes;
            if causes.len() >= CAUSES_MAX && !causes.contains_key(&cause) {
                let rarest = causes
                    .iter()
                    .min_by_key(|(_, stats)| stats.refetches.get(minute));
                if let Some(rarest) = rarest.map(|(cause, _)| cause.clone()) {
                    causes.remove(&rarest);
                }
            }
            let query = signal.query.as_deref().filter(|_| cause.query.is_some());
            let stats = causes.entry(cause).or_insert_with(|| CauseStats {
                statement: query.and_then(statement_text),
                ..CauseStats::default()
            });
            stats.refetches.add(1, minute);
        });
        if signal.trigger == Trigger::OwnWrite {
            self.count_own_write();
        }
    }

    /// Counts a refetch for `signal` that has changed nothing.
    pub(crate) fn record_unchanged(&self, signal: &Signal) {
        let cause = Cause::of(signal);
        self.update(|state, minute| {
            state.unchanged.add(1, minute);
            if let Some(stats) = state.causes.get_mut(&cause) {
                stats.unchanged.add(1, minute);
            }
        });
    }

    /// Counts a verification.
    pub(crate) fn record_verified(&self, is_different: bool) {
        self.update(|state, minute| {
            state
                .verifications
                .add(is_different, Instant::now(), minute)
        });
    }

    /// True if verifications have shown that its pages have a blind spot.
    pub(crate) fn misses_changes(&self, now: Instant) -> bool {
        lock(&self.state).verifications.misses_changes(now)
    }

    fn count_own_write(&self) {
        let mut is_new_loop = false;
        self.update(|state, minute| {
            state.own_writes.add(1, minute);
            is_new_loop = !state.is_loop_logged
                && state.own_writes.get(minute).recent >= LOGGED_OWN_WRITES
                && state.loops.exists(minute);
            state.is_loop_logged |= is_new_loop;
        });
        if is_new_loop {
            warn!(
                route = &*self.name,
                fix = "skip the write in a refetch, or ignore its column; the console names it",
                "pages keep refetching, because their route writes a table that it reads"
            );
        }
    }

    /// How long it has had no request and no open page.
    pub(super) fn idle_time(&self, now: Instant) -> Duration {
        let state = lock(&self.state);
        let idle_since = state.used_at.filter(|_| state.open_pages == 0);
        idle_since.map_or(Duration::ZERO, |time| now - time)
    }

    pub(super) fn is_restless(&self, now: Instant) -> bool {
        let minute = Minute::between(self.created_at, now);
        lock(&self.state).loops.exists(minute)
    }

    pub(super) fn summary(&self, config: &RecordingsConfig, now: Instant) -> RouteSummary {
        let minute = Minute::between(self.created_at, now);
        let state = lock(&self.state);
        let requests = state.requests.get(minute);
        let delayed = state.delayed.get(minute);
        let delay_sum_seconds = state.delay_sum_ms.get(minute).recent as f64 / 1000.0;
        let findings = || state.findings.keys();
        let unfollowed = findings().filter(|finding| finding.is_unfollowed()).count();
        let polled = findings().filter(|finding| finding.is_polled()).count();
        let writes = Vec::from_iter(state.writes.keys().cloned());
        let failed = state.failed.get(minute);
        RouteSummary {
            name: self.name.clone(),
            mode: config.declared_mode(&self.name),
            write_advice: writes::advice(&self.name, &writes, config),
            failed,
            is_failing: failed.recent > state.refetched.get(minute).recent
                || failed.recent > 0 && state.failures_in_a_row >= FAILING_MIN,
            cached: state.cached.get(minute),
            repeated_renders: state.repeated_renders.get(minute),
            requests,
            open_pages: state.open_pages,
            mean_duration_seconds: (requests.total > 0)
                .then(|| state.duration_sum.as_secs_f64() / requests.total as f64),
            cache_hits: state.cache_hits.get(minute),
            writing_refetches: state.writing_refetches.get(minute),
            refetch_writes: state.refetch_writes.iter().cloned().collect(),
            changed: state.changed.get(minute),
            unsure: state.unsure.get(minute),
            expired: state.expired.get(minute),
            unchanged: state.unchanged.get(minute),
            unsignalled_changes: state.verifications.different(minute),
            has_unsignalled_changes: state.verifications.has_differed(now),
            delayed,
            mean_delay_seconds: delay_sum_seconds / delayed.recent.max(1) as f64,
            is_restless: state.loops.exists(minute),
            unfollowed_statements: unfollowed,
            polled_statements: polled,
            coarse_statements: state.findings.len() - unfollowed - polled,
        }
    }

    /// The most wasteful first, and then the most frequent.
    pub(super) fn causes(&self, now: Instant) -> Vec<CauseReport> {
        let minute = Minute::between(self.created_at, now);
        let state = lock(&self.state);
        let causes = state.causes.iter();
        let mut causes = Vec::from_iter(causes.map(|(cause, stats)| CauseReport {
            cause: cause.clone(),
            statement: stats.statement.clone(),
            refetches: stats.refetches.get(minute),
            unchanged: stats.unchanged.get(minute),
        }));
        causes.sort_by_key(|cause| Reverse((cause.unchanged, cause.refetches)));
        causes
    }

    /// Its report, without the advice that follows from the report itself.
    pub(super) fn report(&self, config: &RecordingsConfig, now: Instant) -> RouteReport {
        let summary = self.summary(config, now);
        let causes = self.causes(now);
        let state = lock(&self.state);
        let findings = state.findings.iter();
        let statements = findings.map(|(finding, seen_at)| StatementReport {
            precision: match finding.precision {
                Precision::Unfollowed => "unfollowed",
                Precision::Polled => "polled",
                Precision::Tables => "tables",
                Precision::Touch => "touch",
            },
            sql: finding.sql.clone(),
            cause: finding.cause.clone(),
            fix: finding.fix.clone(),
            seen_seconds_ago: (now - *seen_at).as_secs(),
        });
        RouteReport {
            summary,
            causes,
            statements: statements.collect(),
            advice: Vec::from_iter(state.empty.advice(&self.name, config)),
        }
    }

    fn update(&self, change: impl FnOnce(&mut State, Minute)) {
        let mut state = lock(&self.state);
        let now = Instant::now();
        state.used_at = Some(now);
        change(&mut state, Minute::between(self.created_at, now));
    }
}

impl PageStats {
    /// Notes a signal of its results.
    pub(crate) fn record_signal(&self, signal: &Signal) {
        self.route.update(|state, minute| {
            let loops = &mut state.loops;
            loops.add_signal(self.results_digest, signal, minute);
        });
    }
}

impl Drop for OpenPage {
    fn drop(&mut self) {
        self.0.totals.open_pages.dec();
        self.0.update(|state, _| state.open_pages -= 1);
    }
}

/// It is the same for a page and its refetch, unless their statements or values differ.
fn results_digest(resolved: &Resolved) -> u64 {
    let digests = resolved.results.iter().map(|(query, inputs)| {
        let mut digest = Digest::new();
        for input in inputs {
            digest.row(input);
        }
        digest.string(&query.name).finish()
    });
    digests.fold(0, u64::wrapping_add)
}

/// The statement without its literals, or `None` for a query that stands for a whole table.
fn statement_text(query: &Query) -> Option<String> {
    let outline = Outline::of(&query.plan.select.sql, query.catalog.dialect);
    let has_columns = !query.plan.columns.is_empty();
    has_columns.then(|| shorten(&outline.redacted, TEXT_BYTES_MAX).into())
}

/// Keeps `bytes_max` of a longer text, from its start and its end. An ORM's statements on one table
/// all start with the same columns.
pub(super) fn shorten(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return text.into();
    }
    let start = &text[..text.floor_char_boundary(bytes_max / 2)];
    let end = &text[text.ceil_char_boundary(text.len() - bytes_max / 2)..];
    format!("{start}…{end}").into()
}
