//! `[recordings]`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use jiff::SignedDuration;
use serde::{Deserialize, Serialize};

use super::parse_interval;

/// In `allow_writes`, the stored session is a table whose columns are its keys.
pub const SESSION: &str = "$session";

/// Stands for the tables of a write that does not name them, such as a `CALL`.
pub const UNKNOWN: &str = "$unknown";

/// The entries of `allow_writes` that are no table, each with what it stands for.
const SPECIAL_ENTRIES: [(&str, &str); 6] = [
    ("$job", "a job for the framework's queue"),
    ("$mail", "an email"),
    (
        "$request",
        "a POST, PUT, PATCH or DELETE to another service",
    ),
    (
        SESSION,
        "the session, where a new token invalidates other tabs' forms",
    ),
    (
        UNKNOWN,
        "a statement whose tables are not certain, such as CALL or a writing function",
    ),
    (
        "$worker",
        "work in a process or a thread that is not recorded",
    ),
];

/// How recordings are followed.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordingsConfig {
    /// The tables that are followed, as in [`Config::live_tables`](super::Config::live_tables).
    pub tables: Vec<String>,
    /// The tables and columns that never signal.
    pub ignore: Vec<String>,
    /// The tables and columns that a refetch may write.
    pub allow_writes: Vec<String>,
    /// The first entry that matches a route applies to it.
    pub routes: Vec<RouteConfig>,
    /// How long a page goes without a refetch.
    pub max_age: Duration,
    /// When a visible page is first verified, unless its route has its own value.
    pub verify_after: VerifyAfter,
    /// The seconds of the application's time that refetches may take per second. It is positive.
    pub refetch_budget: f64,
    /// True if any statement may have run on a replica, whatever its connection reports.
    pub assumes_replicas: bool,
}

impl Default for RecordingsConfig {
    fn default() -> Self {
        Self {
            tables: vec!["*".to_owned()],
            ignore: Vec::new(),
            allow_writes: Vec::new(),
            routes: Vec::new(),
            max_age: Duration::from_hours(1),
            verify_after: VerifyAfter::Interval(Duration::from_secs(30)),
            refetch_budget: 1.0,
            assumes_replicas: false,
        }
    }
}

impl RecordingsConfig {
    fn route(&self, name: &str) -> Option<&RouteConfig> {
        let mut routes = self.routes.iter();
        routes.find(|route| matches_route(&route.name, name))
    }

    /// The patterns of `allow_writes` that apply everywhere, or to one of `routes`.
    pub fn allowed_writes(&self, routes: &[&str]) -> Vec<&str> {
        let applies = |wanted: &str| routes.iter().any(|route| matches_route(wanted, route));
        let entries = self.allow_writes.iter();
        let patterns = entries.filter_map(|entry| match split_route(entry) {
            Some((pattern, wanted)) => applies(wanted).then_some(pattern),
            None => Some(entry.as_str()),
        });
        patterns.collect()
    }

    /// True if `route` may write more than any route.
    pub fn has_own_writes(&self, route: &str) -> bool {
        let mut scoped = self
            .allow_writes
            .iter()
            .filter_map(|entry| split_route(entry));
        scoped.any(|(_, routes)| matches_route(routes, route))
    }

    /// When the pages of `route` are first verified.
    pub fn verify_after_of(&self, route: &str) -> VerifyAfter {
        let own = self.route(route).and_then(|route| route.verify_after);
        own.unwrap_or(self.verify_after)
    }

    /// The further tables that the pages of `route` follow.
    pub fn followed_tables(&self, route: &str) -> &[String] {
        self.route(route).map_or(&[], |route| &route.follow)
    }

    /// The mode of a page of `route` whose request has written nothing.
    pub fn declared_mode(&self, route: &str) -> Mode {
        self.route(route).map_or(Mode::Live, |route| route.mode)
    }

    /// The mode of a page whose route is unknown: the least strict one that any route has.
    pub fn common_mode(&self) -> Mode {
        let catch_all = self.routes.iter().position(|route| route.name == "*");
        let reachable = &self.routes[..catch_all.map_or(0, |index| index + 1)];
        let modes = reachable.iter().map(|route| route.mode);
        modes.min().unwrap_or(Mode::Live)
    }
}

/// An entry of `[[recordings.routes]]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with `name`")]
pub struct RouteConfig {
    /// A route, or the start of several and then `*`.
    pub name: String,
    /// What its pages do after a change.
    #[serde(default)]
    pub mode: Mode,
    /// Further tables that its pages depend on.
    #[serde(default)]
    pub follow: Vec<String>,
    /// Replaces [`RecordingsConfig::verify_after`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify_after: Option<VerifyAfter>,
}

/// When a visible page refetches without a known change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum VerifyAfter {
    /// Never.
    Off,
    /// The first and shortest interval.
    Interval(Duration),
}

impl VerifyAfter {
    /// Describes its values.
    pub const EXPECTED: &str = "a duration of at least 1s, such as \"30s\", or \"off\"";
}

impl FromStr for VerifyAfter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("off") {
            return Ok(Self::Off);
        }
        let interval = parse_interval(text).map(Self::Interval);
        interval.ok_or_else(|| format!("`verify_after` must be {}", Self::EXPECTED))
    }
}

impl TryFrom<String> for VerifyAfter {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for VerifyAfter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Off => f.write_str("off"),
            Self::Interval(interval) => {
                let interval = SignedDuration::try_from(interval).unwrap_or(SignedDuration::MAX);
                write!(f, "{interval:#}")
            }
        }
    }
}

impl From<VerifyAfter> for String {
    fn from(value: VerifyAfter) -> Self {
        value.to_string()
    }
}

/// What a page does after a change. A later variant is stricter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// It refetches.
    #[default]
    Live,
    /// It shows a notice, and sends no request.
    Notify,
    /// It is not signalled.
    Off,
}

/// What `name` stands for, if it is an entry of `allow_writes` that is no table.
pub fn meaning(name: &str) -> Option<&'static str> {
    let known = SPECIAL_ENTRIES.iter().find(|(entry, _)| *entry == name);
    known.map(|(_, meaning)| *meaning)
}

/// True if `routes` is `route`, or its start and then `*`.
pub fn matches_route(routes: &str, route: &str) -> bool {
    match routes.strip_suffix('*') {
        Some(prefix) => route.starts_with(prefix),
        None => route == routes,
    }
}

/// Splits `users.name in /boards/*` into its pattern and its routes.
pub(crate) fn split_route(entry: &str) -> Option<(&str, &str)> {
    let (pattern, routes) = entry.split_once(" in ")?;
    Some((pattern.trim(), routes.trim()))
}
