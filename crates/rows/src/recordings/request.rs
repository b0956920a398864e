//! The body of `PUT /v1/recordings/ID`.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as Json;
use source::{Code, Fault};

/// The size of a recording.
pub const RECORDING_BYTES_MAX: usize = 2 << 20;

pub(super) const PART_LEN_MAX: usize = 200;

/// The statements that one request has run.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct RecordingRequest {
    /// Its statements, in any order.
    pub(super) statements: Vec<RecordedStatement>,
    /// The application's sessions. Without them, the caller vouches that its session equals ours.
    #[serde(default)]
    pub(super) connections: Vec<RecordedConnection>,
    /// The route's pattern, for the console.
    name: Option<String>,
    /// Further tables that the response depends on, as when a cache has hidden their statements.
    #[serde(default)]
    pub(super) tables: Vec<String>,
    /// The page refetches after this many seconds, if that is less than `recordings.max_age`.
    max_age_s: Option<f64>,
    /// How long the request took.
    duration_ms: Option<f64>,
    /// How often a page or fragment cache has answered.
    #[serde(default)]
    pub(super) cache_hits: u32,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct RecordedStatement {
    /// One statement, with the placeholders `$1` on Postgres and `?` on SQLite.
    pub(super) sql: String,
    /// Their values. Without them, a SELECT with placeholders is followed by its tables.
    pub(super) params: Option<Vec<Json>>,
    /// The call of a batch that it belongs to. Without one, it belongs to all.
    pub(super) part: Option<String>,
    /// An index into `connections`. By default, 0.
    pub(super) connection: Option<usize>,
}

#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct RecordedConnection {
    /// Identifies the database.
    pub(super) id: Option<String>,
    /// Postgres: `current_user`.
    pub(super) role: Option<String>,
    /// Postgres: `current_schemas(false)`.
    pub(super) search_path: Option<Vec<String>>,
    /// Settings by their lower-case names, with null for one that is not set.
    pub(super) settings: BTreeMap<String, Option<String>>,
    /// True if the request has run `SET`, `set_config` or the like.
    pub(super) changed: bool,
    /// True if it leads to a standby.
    pub(super) replica: bool,
    /// SQLite: the functions that the application has registered or replaced.
    pub(super) functions: Vec<String>,
    /// SQLite: the same for collations.
    pub(super) collations: Vec<String>,
}

impl RecordingRequest {
    /// Decodes and validates a body.
    pub fn parse(json: &[u8]) -> Result<Self, Fault> {
        serde_json::from_slice(json)
            .map_err(|error| Fault::detailed(Code::BadBody, error.to_string()))
    }

    pub(super) fn route(&self) -> &str {
        self.name.as_deref().unwrap_or("(unnamed)")
    }

    /// At most an hour.
    pub(super) fn duration(&self) -> Option<Duration> {
        Duration::try_from_secs_f64(self.duration_ms?.min(3_600_000.0) / 1000.0).ok()
    }

    pub(super) fn max_age(&self) -> Option<Duration> {
        Duration::try_from_secs_f64(self.max_age_s?).ok()
    }
}
