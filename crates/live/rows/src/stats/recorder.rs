//! The statistics of one query, and the warnings that follow from them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use database::{Catalog, Error, Row, Table};
use jiff::Timestamp;
use matcher::{Query, Role, WIDE_RESULTS_MIN};
use mutex::lock;
use serde::Serialize;
use sql::QueryPlan;
use tracing::warn;

use super::history::{History, Interval};
use super::lagging::Lagging;
use super::title::{self, Names};
use super::{OTHER, Stats};
use crate::metrics::Metrics;

/// A commit is *wide* for a query if it makes at least [`WIDE_RESULTS_MIN`] of its results stale,
/// and they are at least this share of them all.
const WIDE_PERCENT: usize = 90;

/// This many wide commits to one table within [`WARNING_INTERVAL`] cause a warning.
const WIDE_COMMITS_MIN: u64 = 5;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// How long a slow read remains the example, although faster ones follow.
const EXAMPLE_RETENTION: Duration = Duration::from_secs(60);

/// The upper bounds of the lag histogram, in seconds.
pub(super) const LAG_BOUNDS: [f64; 7] = [0.01, 0.05, 0.25, 1.0, 5.0, 30.0, f64::INFINITY];

/// What one query has cost. It contains SQL, so it is for operators only. `docs/metrics.md`
/// describes the fields.
#[derive(Clone, Debug, Default, Serialize)]
pub struct QueryStats {
    pub(super) name: Arc<str>,
    /// Only a posted statement has one.
    title: Option<Arc<str>>,
    pub(super) database_seconds: f64,
    pub(super) subscribers: usize,
    pub(super) results: usize,
    pub(super) reads: u64,
    pub(super) unchanged_reads: u64,
    pub(super) slow_reads: u64,
    slowest_read_seconds: f64,
    pub(super) lag: Lag,
    pub(super) lagging: Lagging,
    pub(super) tables: BTreeMap<String, TableStats>,
    pub(super) failures: u64,
    last_error: Option<LastError>,
    /// The last five minutes. Only a snapshot has it.
    recent: Interval,
    /// The statement of the slowest read, since several can share a name.
    sql: Arc<str>,
    /// The SQL of a posted statement, as all its texts share it.
    normalized_sql: Option<Arc<str>>,
}

/// The time from the arrival of a commit to the end of the read that it caused.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Lag {
    pub(super) count: u64,
    pub(super) sum_seconds: f64,
    max_seconds: f64,
    #[serde(skip)]
    pub(super) buckets: [u64; LAG_BOUNDS.len()],
}

/// What the commits to one table have caused.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct TableStats {
    pub(super) reads: u64,
    pub(super) wide_commits: u64,
    /// Why the keys of a result's rows could not be listed, and the fix.
    #[serde(skip_serializing_if = "Option::is_none")]
    unlisted: Option<String>,
    /// When the current interval began, and its wide commits.
    #[serde(skip)]
    interval: Option<(Instant, u64)>,
}

#[derive(Clone, Debug, Serialize)]
struct LastError {
    time: String,
    message: String,
}

/// What a query has cost in the last five minutes.
#[derive(Clone, Debug, Serialize)]
pub struct QueryActivity {
    name: Arc<str>,
    title: Option<Arc<str>>,
    /// The end of a posted statement's normalised SQL.
    excerpt: Option<String>,
    subscribers: usize,
    results: usize,
    lagging: Lagging,
    tables: Vec<String>,
    recent: Interval,
    /// The database seconds of each complete interval, oldest first.
    trend: Vec<f64>,
}

/// Everything that is recorded for a query. It can contain values.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Details {
    totals: QueryStats,
    recent: Interval,
    /// The complete intervals of the last hour, oldest first.
    history: Vec<Interval>,
    /// The database's own words for the last error.
    database_message: Option<String>,
}

/// A recent read, which the database can explain.
#[derive(Clone, Debug)]
pub(crate) struct Example {
    pub(crate) query: Arc<Query>,
    pub(crate) inputs: Arc<[Row]>,
    pub(crate) duration: Duration,
    pub(crate) time: Instant,
}

impl Example {
    pub(super) fn new(
        query: &Arc<Query>,
        inputs: &Arc<[Row]>,
        duration: Duration,
        time: Instant,
    ) -> Self {
        Self {
            query: query.clone(),
            inputs: inputs.clone(),
            duration,
            time,
        }
    }
}

/// Updates the statistics of one query.
#[derive(Debug)]
pub(crate) struct Recorder {
    name: Arc<str>,
    pub(super) metrics: Arc<Metrics>,
    slow_read: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    stats: QueryStats,
    history: History,
    names: Names,
    example: Option<Example>,
    database_message: Option<String>,
    /// The results that callers share behind a gate. They are not among `stats.results`.
    shared_results: usize,
    idle_since: Option<Instant>,
    slow_warning_at: Option<Instant>,
    /// The last error that was logged, and when.
    logged_error: Option<(Error, Instant)>,
}

impl Recorder {
    pub(super) fn new(name: &str, plan: &QueryPlan, catalog: &Catalog, all: &Stats) -> Arc<Self> {
        let name: Arc<str> = name.into();
        let stats = QueryStats {
            name: name.clone(),
            sql: plan.select.sql.clone(),
            tables: table_names(plan, catalog)
                .map(|table| (table, TableStats::default()))
                .collect(),
            ..QueryStats::default()
        };
        let state = Mutex::new(State {
            stats,
            ..State::default()
        });
        Arc::new(Self {
            name,
            metrics: all.metrics.clone(),
            slow_read: all.slow_read,
            state,
        })
    }

    pub(super) fn set_title(&self, title: Arc<str>) {
        lock(&self.state).stats.title = Some(title);
    }

    /// Adds one of a posted statement's names to its title.
    pub(super) fn add_name(&self, name: &str) {
        let State { stats, names, .. } = &mut *lock(&self.state);
        if !self.is_shared()
            && let Some(title) = names.add(name)
        {
            stats.title = Some(title);
        }
    }

    pub(crate) fn set_normalized_sql(&self, sql: &str) {
        if !self.is_shared() {
            let stats = &mut lock(&self.state).stats;
            stats.normalized_sql.get_or_insert_with(|| sql.into());
        }
    }

    /// The title of `query`, which is recorded here, if it is a posted statement.
    pub(super) fn title_of(&self, query: &Query) -> Option<Arc<str>> {
        if self.is_shared() {
            Some(title_by_tables(query))
        } else {
            self.title()
        }
    }

    fn title(&self) -> Option<Arc<str>> {
        lock(&self.state).stats.title.clone()
    }

    /// True if it counts all the statements that have no statistics of their own.
    fn is_shared(&self) -> bool {
        *self.name == *OTHER
    }

    pub(super) fn add_subscriber(&self) {
        let mut state = lock(&self.state);
        state.stats.subscribers += 1;
        state.record_peaks();
    }

    pub(super) fn remove_subscriber(&self) {
        lock(&self.state).stats.subscribers -= 1;
    }

    pub(crate) fn add_result(&self, role: Role) {
        let mut state = lock(&self.state);
        *state.results(role) += 1;
        state.record_peaks();
        state.idle_since = None;
    }

    pub(crate) fn remove_result(&self, role: Role) {
        *lock(&self.state).results(role) -= 1;
    }

    pub(super) fn record_lag_change(&self, from: Option<matcher::Lag>, to: Option<matcher::Lag>) {
        lock(&self.state).stats.lagging.change(from, to);
    }

    /// Records that the database took `duration` to read `results` results, or to fail.
    pub(crate) fn record_time(
        &self,
        sql: &Arc<str>,
        results: usize,
        duration: Duration,
        now: Instant,
    ) {
        let seconds = duration.as_secs_f64();
        let mut state = lock(&self.state);
        state.stats.database_seconds += seconds;
        state.history.current.database_seconds += seconds;
        if seconds > state.stats.slowest_read_seconds {
            state.stats.slowest_read_seconds = seconds;
            state.stats.sql = sql.clone();
        }
        if duration < self.slow_read {
            return;
        }
        state.stats.slow_reads += 1;
        state.history.current.slow_reads += 1;
        let last_warning = state.slow_warning_at;
        if last_warning.is_some_and(|time| now - time < WARNING_INTERVAL) {
            return;
        }
        state.slow_warning_at = Some(now);
        drop(state);
        warn!(
            query = &*self.name,
            title = self.title().as_deref(),
            duration_ms = duration.as_millis() as u64,
            results,
            "slow query: a read exceeded `database.slow_read_ms`; to find a missing index, {}",
            self.next_step()
        );
    }

    /// Records the time for which a round has listed keys. It does not make a read slow.
    pub(crate) fn record_listing(&self, duration: Duration) {
        if !duration.is_zero() {
            let mut state = lock(&self.state);
            state.stats.database_seconds += duration.as_secs_f64();
            state.history.current.database_seconds += duration.as_secs_f64();
        }
    }

    /// Records why the keys of `table` could not be listed. Returns true the first time.
    pub(crate) fn record_unlisted(&self, table: &Table, text: &str) -> bool {
        let mut state = lock(&self.state);
        let unlisted = &mut state.stats.table(table).unlisted;
        unlisted.replace(text.to_owned()).is_none()
    }

    /// Keeps `example` if it is slower than the current one, or if that is out of date.
    pub(crate) fn offer_example(&self, example: Example) {
        let kept = &mut lock(&self.state).example;
        if kept.as_ref().is_none_or(|kept| {
            example.duration > kept.duration || example.time - kept.time > EXAMPLE_RETENTION
        }) {
            *kept = Some(example);
        }
    }

    pub(crate) fn record_read(
        &self,
        has_changed: bool,
        table: Option<&Table>,
        lag: Option<Duration>,
    ) {
        let State { stats, history, .. } = &mut *lock(&self.state);
        history.current.add_read(has_changed, lag);
        stats.reads += 1;
        stats.unchanged_reads += u64::from(!has_changed);
        if let Some(table) = table {
            stats.table(table).reads += 1;
        }
        if let Some(lag) = lag {
            stats.lag.observe(lag.as_secs_f64());
        }
    }

    /// Records that one commit to `table` has made `stale` results stale.
    pub(crate) fn record_commit(&self, table: &Table, stale: usize, role: Role, now: Instant) {
        let mut state = lock(&self.state);
        let results = *state.results(role);
        if stale < WIDE_RESULTS_MIN || 100 * stale < WIDE_PERCENT * results {
            return;
        }
        state.history.current.wide_commits += 1;
        let recent = state.stats.table(table).add_wide_commit(now);
        drop(state);
        if recent == WIDE_COMMITS_MIN {
            warn!(
                query = &*self.name,
                title = self.title().as_deref(),
                table = table_name(table),
                results = stale,
                "costly query: commits to one table keep causing a read of all its results; to see \
                 how that table is routed, {}",
                self.next_step()
            );
        }
    }

    /// Records an error that has ended a result. An invalid parameter is the caller's own mistake.
    pub(crate) fn record_failure(&self, error: &Error) {
        let Some(message) = describe(error) else {
            return;
        };
        let mut state = lock(&self.state);
        state.history.current.failures += 1;
        state.database_message = Some(error.to_string());
        state.stats.failures += 1;
        state.stats.last_error = Some(LastError {
            time: format!("{:.0}", Timestamp::now()),
            message,
        });
    }

    /// True unless `error` was logged within the last minute. It can end thousands of results.
    pub(crate) fn should_log(&self, error: &Error, now: Instant) -> bool {
        let logged = &mut lock(&self.state).logged_error;
        logged.take_if(|(known, time)| known != error || now - *time >= WARNING_INTERVAL);
        let is_new = logged.is_none();
        logged.get_or_insert_with(|| (error.clone(), now));
        is_new
    }

    /// How long it has had no result, counted from the first call that found none.
    pub(super) fn idle_time(&self, now: Instant) -> Duration {
        let mut state = lock(&self.state);
        if state.stats.results + state.shared_results > 0 {
            return Duration::ZERO;
        }
        now - *state.idle_since.get_or_insert(now)
    }

    pub(super) fn end_interval(&self) {
        let mut state = lock(&self.state);
        state.history.end_interval();
        state.record_peaks();
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn example(&self) -> Option<Example> {
        lock(&self.state).example.clone()
    }

    pub(crate) fn activity(&self) -> QueryActivity {
        let state = lock(&self.state);
        let intervals = state.history.recent();
        QueryActivity {
            name: self.name.clone(),
            title: state.stats.title.clone(),
            excerpt: state.stats.normalized_sql.as_deref().map(title::excerpt),
            subscribers: state.stats.subscribers,
            results: state.stats.results,
            lagging: state.stats.lagging,
            tables: state.stats.tables.keys().cloned().collect(),
            recent: state.history.recent_total(),
            trend: intervals
                .map(|interval| interval.database_seconds)
                .collect(),
        }
    }

    pub(crate) fn details(&self) -> Details {
        let state = lock(&self.state);
        Details {
            totals: state.stats.clone(),
            recent: state.history.recent_total(),
            history: state.history.complete(),
            database_message: state.database_message.clone(),
        }
    }

    pub(super) fn snapshot(&self) -> QueryStats {
        let state = lock(&self.state);
        QueryStats {
            recent: state.history.recent_total(),
            ..state.stats.clone()
        }
    }

    /// `tidings query explain` knows only the names under `[queries]`, which have no punctuation.
    fn next_step(&self) -> String {
        if self.name.contains([':', '/', '#']) {
            "open it in the console, at /console/queries".to_owned()
        } else {
            format!("run `tidings query explain {}`", self.name)
        }
    }
}

impl State {
    fn record_peaks(&mut self) {
        let interval = &mut self.history.current;
        interval.subscribers = interval.subscribers.max(self.stats.subscribers);
        interval.results = interval.results.max(self.stats.results);
    }

    const fn results(&mut self, role: Role) -> &mut usize {
        match role {
            Role::Direct => &mut self.stats.results,
            Role::Shared => &mut self.shared_results,
        }
    }
}

impl QueryStats {
    fn table(&mut self, table: &Table) -> &mut TableStats {
        self.tables.entry(table_name(table)).or_default()
    }
}

impl Lag {
    fn observe(&mut self, seconds: f64) {
        self.count += 1;
        self.sum_seconds += seconds;
        self.max_seconds = self.max_seconds.max(seconds);
        self.buckets[LAG_BOUNDS.partition_point(|bound| *bound < seconds)] += 1;
    }
}

impl TableStats {
    /// Returns the number of wide commits in the current interval.
    fn add_wide_commit(&mut self, now: Instant) -> u64 {
        self.wide_commits += 1;
        self.interval
            .take_if(|(began, _)| now - *began >= WARNING_INTERVAL);
        let (_, count) = self.interval.get_or_insert((now, 0));
        *count += 1;
        *count
    }
}

/// What people see of a statement that has no name.
pub fn title_by_tables(query: &Query) -> Arc<str> {
    title::by_tables(table_names(&query.plan, &query.catalog))
}

fn table_names(plan: &QueryPlan, catalog: &Catalog) -> impl Iterator<Item = String> {
    let tables = plan.tables().map(|id| &*catalog.tables[id]);
    tables.filter(|table| table.view.is_none()).map(table_name)
}

/// A table's name, with its schema if the search path does not find it.
pub fn table_name(table: &Table) -> String {
    if table.is_visible {
        table.name.clone()
    } else {
        format!("{}.{}", table.schema, table.name)
    }
}

/// Describes an error without the database's message, any part of which can be a value.
fn describe(error: &Error) -> Option<String> {
    Some(match error {
        Error::Parameter { .. } => return None,
        Error::Locked
        | Error::SchemaChanged
        | Error::Timeout
        | Error::TooLarge
        | Error::TooManyRows => error.to_string(),
        Error::Stalled(_) | Error::Unavailable(_) => "the database is unavailable".to_owned(),
        Error::StorageFull(_) => "the database has no space left".to_owned(),
        Error::Setup(_) => "a privilege or setting is missing; the server log names it".to_owned(),
        _ => "the database could not run the statement; the console has its message".to_owned(),
    })
}
