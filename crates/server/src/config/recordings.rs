//! `[recordings]`: pages that refetch when something that their request has read changes.

use std::sync::Arc;
use std::time::Duration;

use rows::{RecordingsConfig, RouteConfig};
use toml::Value;

use super::error::in_toml_terms;
use super::key::{Key, Kind, key};
use super::{ConfigError, Settings};

pub(super) const SECTION: &str = "recordings";

pub(super) const KEYS: &[Key] = &[
    TABLES,
    key(
        SECTION,
        "ignore",
        Kind::List(|settings| &mut settings.recordings.ignore),
        "Tables and columns whose changes cause no refetch: `TABLE`, `TABLE.COLUMN`, or \
         `TABLE.COLUMN in ROUTE`.",
    ),
    key(
        SECTION,
        "allow_writes",
        Kind::List(|settings| &mut settings.recordings.allow_writes),
        "The writes that a refetch may make, written as in `ignore`. The recorder stops any other, \
         and a page whose request needs one shows a notice instead.",
    ),
    key(
        SECTION,
        "routes",
        Kind::Routes(|settings| &mut settings.recordings.routes),
        "Each `[[recordings.routes]]` has a route's `name`, its `mode` (`live`, `notify` or \
         `off`), further tables to `follow` and its own `verify_after`. The first match applies.",
    ),
    key(
        SECTION,
        "verify_after",
        Kind::VerifyAfter(|settings| &mut settings.recordings.verify_after),
        "A visible page is verified by a refetch after this time, even without a known change. \
         The interval doubles up to 5 minutes, unless its route has a blind spot.",
    ),
    key(
        SECTION,
        "max_age",
        Kind::Interval(Duration::from_secs(1), |settings| {
            &mut settings.recordings.max_age
        }),
        "A recording expires after this time, so a page that is not verified refetches or shows \
         the notice. Randomly shortened by up to a tenth. A request can ask for less.",
    ),
    key(
        SECTION,
        "refetch_budget",
        Kind::Number(0.001, 100_000.0, |settings| {
            &mut settings.recordings.refetch_budget
        }),
        "Seconds of the application's time that refetches may take per second, in the whole \
         cluster. Above it, signals wait, and routes take turns.",
    ),
    key(
        SECTION,
        "assume_replicas",
        Kind::Flag(|settings| &mut settings.recordings.assumes_replicas),
        "Treat every page as if it had read a replica. Set it if a proxy sends reads to replicas.",
    ),
];

const TABLES: Key = key(
    SECTION,
    "tables",
    Kind::List(|settings| &mut settings.recordings.tables),
    "The tables that are followed, written as in `live.tables`. Without any, recordings are off. \
     A `[recordings]` section without this key means `[\"*\"]`.",
);

/// The defaults, with recordings off.
pub(super) fn off() -> RecordingsConfig {
    RecordingsConfig {
        tables: Vec::new(),
        ..RecordingsConfig::default()
    }
}

/// Reads `recordings.routes` from a TOML value.
pub(super) fn parse_routes(text: &str) -> Result<Vec<RouteConfig>, String> {
    let Ok(Value::Array(entries)) = text.parse() else {
        return Err("expected a list of tables; start each with [[recordings.routes]]".to_owned());
    };
    let numbered = entries.into_iter().zip(1..);
    numbered
        .map(|(entry, number)| {
            parse_route(entry).map_err(|error| format!("entry {number}: {error}"))
        })
        .collect()
}

fn parse_route(mut entry: Value) -> Result<RouteConfig, String> {
    if let Some(mode) = entry.get_mut("mode") {
        let word = mode.as_str().unwrap_or_default().trim().to_lowercase();
        if !matches!(&*word, "live" | "notify" | "off") {
            return Err(format!(
                r#"`mode` must be "live", "notify" or "off", not {mode}"#
            ));
        }
        *mode = word.into();
    }
    let explain =
        |error: toml::de::Error| in_toml_terms(&error.to_string().trim().replace('\n', " "));
    let mut route: RouteConfig = entry.try_into().map_err(explain)?;
    route.name = route.name.trim().to_owned();
    if route.name.is_empty() {
        return Err("`name` is empty; write a route as the console names it, or `*`".to_owned());
    }
    Ok(route)
}

impl Settings {
    /// Turns recordings on for all tables, unless `recordings.tables` is set.
    pub(crate) fn record_by_default(&mut self, location: &str) -> Result<(), ConfigError> {
        if self.configured.contains(&TABLES.full_name()) {
            return Ok(());
        }
        self.set(&TABLES, "*", location)
    }

    /// `[recordings]`, if they are on.
    pub(crate) fn recordings(&self) -> Option<Arc<RecordingsConfig>> {
        (!self.recordings.tables.is_empty()).then(|| Arc::new(self.recordings.clone()))
    }
}
