//! Why pages refetch, by route.
//!
//! `route` counts, `loops` finds pages that never rest, `needless` finds columns that no page
//! shows, `empty` finds routes without statements, `verifications` finds routes that miss changes,
//! `advice` turns the counts into fixes, and `metrics` has the totals. Backends choose the names of
//! routes and their statements, so every collection and text is bounded. Nothing here contains a
//! parameter, a literal or an ID.

mod advice;
mod cause;
mod count;
mod empty;
mod lagging;
mod loops;
mod metrics;
mod needless;
mod route;
mod verifications;
mod writes;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use matcher::{Observer, Signal};
use mutex::lock;
use prometheus_client::registry::Registry;
use rows::config::{RecordingsConfig, matches_route};
use serde::Serialize;
use source::{Code, Fault};
use tracing::info;

use self::count::{Counter, Minute};
use self::metrics::Totals;
use self::route::RouteReport;
pub(crate) use self::route::{OpenPage, PageStats, RouteStats};
use crate::pacing::{Event, Route};

/// The most routes that have statistics of their own.
const ROUTES_MAX: usize = 200;

/// After this long without a request or an open page, a route makes room for another.
const ROUTE_RETENTION: Duration = Duration::from_mins(15);

/// Counts the routes beyond [`ROUTES_MAX`].
const OTHER_ROUTES: &str = "(other routes)";

/// Counts the refetches of pages whose statements this node has never received.
const UNKNOWN_ROUTE: &str = "(unknown recordings)";

const NAME_BYTES_MAX: usize = 200;

#[derive(Debug)]
pub(crate) struct RecordingStats {
    routes: Mutex<BTreeMap<Arc<str>, Arc<RouteStats>>>,
    totals: Arc<Totals>,
    refused_recorders: Mutex<Counter>,
    created_at: Instant,
}

impl RecordingStats {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        Self {
            routes: Mutex::default(),
            refused_recorders: Mutex::default(),
            created_at: Instant::now(),
            totals: Arc::new(Totals::register(registry)),
        }
    }

    pub(crate) fn route(&self, name: &str) -> Arc<RouteStats> {
        let name = route::shorten(name, NAME_BYTES_MAX);
        let mut routes = lock(&self.routes);
        let has_room = routes.len() < ROUTES_MAX || *name == *UNKNOWN_ROUTE;
        let name: Arc<str> = match routes.get(&*name) {
            Some(route) => return route.clone(),
            None if has_room => name.into(),
            None => OTHER_ROUTES.into(),
        };
        let create = |name: &Arc<str>| RouteStats::new(name.clone(), self.totals.clone());
        routes.entry(name).or_insert_with_key(create).clone()
    }

    pub(crate) fn route_names(&self) -> Vec<Arc<str>> {
        lock(&self.routes).keys().cloned().collect()
    }

    /// Receives the events of every recorded result, under the matcher's lock.
    pub(crate) fn observer(&self) -> Arc<dyn Observer> {
        self.totals.clone()
    }

    /// Counts a signal that is delivered after it has `waited` for the budget. An unknown recording
    /// has no route.
    pub(crate) fn record_refetch(
        &self,
        route: Option<&RouteStats>,
        signal: &Signal,
        waited: Duration,
    ) {
        self.totals.count_refetch(signal);
        match route {
            Some(route) => route.record_refetch(signal, waited),
            None => self.route(UNKNOWN_ROUTE).record_refetch(signal, waited),
        }
    }

    pub(crate) fn count_verification(&self) {
        self.totals.verifications.inc();
    }

    /// Counts what has become of a signal.
    pub(crate) fn record_progress(&self, route: &Route, event: &Event) {
        let name = match route {
            Route::Named(name) => name,
            Route::Claimed(_) => UNKNOWN_ROUTE,
        };
        match *event {
            Event::Ended(outcome) => {
                self.totals.outcome(outcome).inc();
                self.route(name).record_outcome(outcome);
            }
            Event::Lag(lag) => self.totals.refetch_lag.observe(lag.as_secs_f64()),
            Event::RepeatedRender => self.route(name).record_repeated_render(),
            Event::Charge(_) | Event::Refund(_) => {}
        }
    }

    fn minute(&self) -> Minute {
        Minute::between(self.created_at, Instant::now())
    }

    /// Called every second, with the recordings that have a task, the signals that wait, and the
    /// verifications that are overdue.
    pub(crate) fn sample(
        &self,
        followed: usize,
        waiting: usize,
        longest_wait: Duration,
        overdue: usize,
    ) {
        let now = Instant::now();
        let mut routes = lock(&self.routes);
        if routes.len() >= ROUTES_MAX {
            routes.retain(|_, route| route.idle_time(now) < ROUTE_RETENTION);
        }
        let restless = routes.values().filter(|route| route.is_restless(now));
        let totals = &self.totals;
        totals.restless_routes.set(restless.count() as i64);
        totals.followed.set(followed as i64);
        totals.overdue_verifications.set(overdue as i64);
        totals.waiting_signals.set(waiting as i64);
        totals.longest_wait.set(longest_wait.as_secs_f64());
    }

    /// Counts a call whose token cannot record. Anyone can make one, so it is no warning.
    pub(crate) fn count_refused_recorder(&self) {
        if self.refused_recorders() == 0 {
            info!(
                fix = "give the application a TIDINGS_TOKEN from `tidings token add --record`",
                "a recorder was refused, so its pages are not live"
            );
        }
        self.totals.refused.inc();
        lock(&self.refused_recorders).add(1, self.minute());
    }

    /// The number of those calls in the last five minutes.
    pub(crate) fn refused_recorders(&self) -> u64 {
        lock(&self.refused_recorders).get(self.minute()).recent
    }

    /// A summary of each route that has sent recordings.
    pub(crate) fn route_activity(&self, config: &RecordingsConfig) -> impl Serialize + use<> {
        let routes = Vec::from_iter(lock(&self.routes).values().cloned());
        let now = Instant::now();
        let summaries = routes.iter().map(|route| route.summary(config, now));
        Vec::from_iter(summaries)
    }

    /// The names in `recordings.routes` that match no route which this node has seen.
    pub(crate) fn unmatched_routes(&self, config: &RecordingsConfig) -> Vec<String> {
        let seen = self.route_names();
        let is_unmatched = |name: &String| !seen.iter().any(|route| matches_route(name, route));
        let names = config.routes.iter().map(|route| route.name.clone());
        names.filter(is_unmatched).collect()
    }

    /// One `ignore` setting for the needless refetches of all routes, if there are any.
    pub(crate) fn ignore_advice(
        &self,
        config: &RecordingsConfig,
    ) -> Option<impl Serialize + use<>> {
        let routes = lock(&self.routes).clone();
        let now = Instant::now();
        let causes = Vec::from_iter(routes.values().map(|route| route.causes(now)));
        let names = routes.keys().map(|name| &**name);
        advice::needless_refetches(names.zip(causes.iter().map(Vec::as_slice)), config)
    }

    /// The recorded statements whose results are polled, slowed or behind at present.
    pub(crate) fn lagging_statements(&self) -> impl Serialize + use<> {
        self.totals.lagging.worst()
    }

    /// Why the pages of the route `name` refetch, and what would make that rarer.
    pub(crate) fn route_report(
        &self,
        name: &str,
        config: &RecordingsConfig,
    ) -> Result<impl Serialize + use<>, Fault> {
        let route = lock(&self.routes).get(name).cloned();
        let route = route.ok_or_else(|| {
            Fault::detailed(Code::NotFound, "this node has no recording of that route")
        })?;
        let mut report: RouteReport = route.report(config, Instant::now());
        report.advice.extend(advice::for_route(&report, config));
        Ok(report)
    }
}
