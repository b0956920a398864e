//! The bodies of `POST /v1/recordings` and `PUT /v1/recordings/ID`.
//!
//! Unknown members are ignored, so that a newer recorder works with this server. An error never
//! repeats a value of the body, since parameters and literals can be secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use serde_json::value::RawValue;
use source::{Code, Fault};

/// The size of a recording.
pub const RECORDING_BYTES_MAX: usize = 2 << 20;

/// The entries in each of `statements`, `connections` and `tables`.
const LIST_LEN_MAX: usize = 1_000;

/// Room for a route that is written as a regular expression.
const NAME_LEN_MAX: usize = 1_000;

const PART_LEN_MAX: usize = 200;

/// The age at which a page refetches if a cache has hidden some of its statements. Most views end
/// sooner, and so still profit from the cache.
const CACHED_MAX_AGE: Duration = Duration::from_secs(60);

/// A request that is about to run its first statement.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(expecting = "an object")]
pub struct NewRecording {
    /// The route's pattern. It keeps the pacing of refetches fair after a restart.
    pub name: Option<String>,
    /// True if the request has the header `Tidings-Refetch`.
    #[serde(default)]
    pub refetch: bool,
    /// With `refetch`, true if the request is not recorded, and only asks what it may write.
    #[serde(default)]
    pub unrecorded: bool,
    /// The recording that a refetch names in `Tidings-Record`.
    pub replaces: Option<String>,
    /// The recording of a response that a page cache has for that refetch. If it may be served,
    /// this ID is returned instead of a new one.
    pub cached: Option<String>,
    /// With `cached`, how long the request has taken so far.
    pub duration_ms: Option<f64>,
}

/// The response to a [`NewRecording`].
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct StartedRecording {
    /// Anyone who has it can subscribe.
    pub id: String,
    /// For a refetch, whether it may bypass page and fragment caches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bypass_cache: Option<bool>,
    /// For a refetch, the session keys whose tokens it must not replace.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep_session_keys: Vec<String>,
    /// For a refetch, each schema, table and column that it may write. `*` matches any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow_writes: Vec<[String; 3]>,
    /// For a refetch, the functions whose calls count as writes to `$unknown`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub writing_functions: Vec<String>,
}

/// The statements that one request has run.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(expecting = "an object with `statements`")]
pub struct RecordingRequest {
    /// Its statements, in any order.
    pub(crate) statements: Vec<RecordedStatement>,
    /// The application's sessions. Without them, the caller vouches that its session equals ours.
    #[serde(default)]
    pub(crate) connections: Vec<RecordedConnection>,
    /// The route's pattern, for the console.
    name: Option<String>,
    /// Further tables that the response depends on, as when a cache has hidden their statements.
    #[serde(default)]
    pub(crate) tables: Vec<String>,
    /// The page refetches after this many seconds, if that is less than `recordings.max_age`.
    max_age_s: Option<f64>,
    /// In how many seconds a cached value expires that the request has used.
    cache_expires_s: Option<f64>,
    /// How long the request took.
    duration_ms: Option<f64>,
    /// How often a page or fragment cache has answered.
    #[serde(default)]
    pub(crate) cache_hits: u32,
    /// True if the request has the header `Tidings-Refetch`.
    #[serde(default)]
    pub(crate) refetch: bool,
    /// The keys of the stored session whose values the request has replaced.
    #[serde(default)]
    pub(crate) session_writes: Vec<String>,
    /// The keys that it has added to that session.
    #[serde(default)]
    pub(crate) session_additions: Vec<String>,
    /// True if it has made a write that `statements` lacks.
    #[serde(default)]
    pub(crate) unknown_writes: bool,
    /// What it has caused or attempted without a statement: `job`, `mail`, `request` or `worker`.
    #[serde(default)]
    pub(crate) effects: Vec<String>,
    /// True if the recorder has stopped a write of this refetch.
    #[serde(default)]
    pub(crate) stopped: bool,
    /// What the recorder could not follow, each as `cause; fix`. The console shows the first 20.
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(expecting = "an object with `sql`")]
pub(crate) struct RecordedStatement {
    /// One statement, with the placeholders `$1` on Postgres and `?` on SQLite.
    pub(crate) sql: String,
    /// Their values. Without them, a SELECT with placeholders is followed by its tables.
    #[serde(default, deserialize_with = "exact_params")]
    pub(crate) params: Option<Vec<Json>>,
    /// The call of a batch that it belongs to. Without one, it belongs to all.
    pub(crate) part: Option<String>,
    /// An index into `connections`. By default, 0.
    pub(crate) connection: Option<usize>,
    /// For a write, the rows that all its executions have affected.
    pub(crate) rows: Option<u64>,
    /// True for a write of the framework's own session or cache store, which is always allowed.
    #[serde(default)]
    pub(crate) routine: bool,
}

#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, expecting = "an object")]
pub(crate) struct RecordedConnection {
    /// Identifies the database.
    pub(crate) id: Option<String>,
    /// Postgres: `current_user`.
    pub(crate) role: Option<String>,
    /// Postgres: `current_schemas(false)`.
    pub(crate) search_path: Option<Vec<String>>,
    /// Settings by their lower-case names, with null for one that is not set.
    pub(crate) settings: BTreeMap<String, Option<String>>,
    /// True if the request has run `SET`, `set_config` or the like.
    pub(crate) changed: bool,
    /// True if its statements only cover the rows of the real ones, which the recorder cannot see.
    pub(crate) approximate: bool,
    /// True if it leads to a standby.
    pub(crate) replica: bool,
    /// SQLite: the functions that the application has registered or replaced.
    pub(crate) functions: Vec<String>,
    /// SQLite: the same for collations.
    pub(crate) collations: Vec<String>,
}

impl NewRecording {
    /// Decodes and validates a body, which can be empty.
    pub fn parse(json: &[u8]) -> Result<Self, Fault> {
        if json.trim_ascii().is_empty() {
            return Ok(Self::default());
        }
        let request: Self = decode(json)?;
        check_name(request.name.as_deref()).map(|()| request)
    }

    pub(crate) fn duration(&self) -> Option<Duration> {
        duration_of(self.duration_ms?)
    }
}

impl RecordingRequest {
    /// Decodes and validates a body.
    pub fn parse(json: &[u8]) -> Result<Self, Fault> {
        let request: Self = decode(json)?;
        request.check_lengths()?;
        check_name(request.name.as_deref())?;
        if request.max_age_s.is_some_and(|seconds| seconds <= 0.0) {
            return Err(invalid("`max_age_s` must be positive, or be left out"));
        }
        if request.duration_ms.is_some_and(|millis| millis < 0.0) {
            return Err(invalid("`duration_ms` is negative; use a monotonic clock"));
        }
        for (index, statement) in request.statements.iter().enumerate() {
            statement.check(index, request.connections.len())?;
        }
        Ok(request)
    }

    fn check_lengths(&self) -> Result<(), Fault> {
        let lists = [
            (
                "statements",
                self.statements.len(),
                "send a repeated statement once, without `params`",
            ),
            (
                "connections",
                self.connections.len(),
                "describe equal sessions once",
            ),
            ("tables", self.tables.len(), "name each table once"),
        ];
        for (name, len, fix) in lists {
            if len > LIST_LEN_MAX {
                let detail =
                    format!("`{name}` has {len} entries, of at most {LIST_LEN_MAX}; {fix}");
                return Err(Fault::detailed(Code::TooLarge, detail));
            }
        }
        Ok(())
    }

    /// The number of calls in its batch, and at least 1.
    pub(crate) fn part_count(&self) -> u32 {
        let parts = self.statements.iter().flat_map(|statement| &statement.part);
        BTreeSet::from_iter(parts).len().max(1) as u32
    }

    pub(crate) fn route(&self) -> &str {
        self.name.as_deref().unwrap_or("(unnamed)")
    }

    /// The route of one call in its batch. A subscriber chooses `part`, so it must be one of ours.
    pub(crate) fn route_of<'a>(&'a self, part: Option<&'a str>) -> &'a str {
        let has = |part: &&str| {
            let mut statements = self.statements.iter();
            statements.any(|statement| statement.part.as_deref() == Some(part))
        };
        let named = part.filter(has).and_then(|part| part.rsplit_once(':'));
        named.map_or_else(|| self.route(), |(name, _)| name)
    }

    /// The routes of the calls in its batch.
    pub(crate) fn part_routes(&self) -> BTreeSet<&str> {
        let parts = self.statements.iter().flat_map(|statement| &statement.part);
        let named = parts.filter_map(|part| part.rsplit_once(':'));
        named.map(|(name, _)| name).collect()
    }

    pub(crate) fn duration(&self) -> Option<Duration> {
        duration_of(self.duration_ms?)
    }

    pub(crate) fn max_age(&self) -> Option<Duration> {
        let stated = self.max_age_s.map(Duration::try_from_secs_f64);
        let if_cached = (self.cache_hits > 0).then_some(CACHED_MAX_AGE);
        stated
            .and_then(Result::ok)
            .into_iter()
            .chain(if_cached)
            .min()
    }

    pub(crate) fn cache_expiry(&self) -> Option<Duration> {
        Duration::try_from_secs_f64(self.cache_expires_s?.max(0.0)).ok()
    }

    /// True if the recorder has counted a written row.
    pub(crate) fn has_written(&self) -> bool {
        self.statements
            .iter()
            .any(|statement| statement.rows > Some(0))
    }
}

impl RecordedStatement {
    /// Every statement is in the whole recording, which has no `part`.
    pub(crate) fn is_in(&self, part: Option<&str>) -> bool {
        let parts = part.zip(self.part.as_deref());
        parts.is_none_or(|(wanted, own)| wanted == own)
    }

    fn check(&self, index: usize, connections: usize) -> Result<(), Fault> {
        if self.connection.unwrap_or(0) >= connections.max(1) {
            return Err(invalid(format!(
                "`statements[{index}].connection` must be an index into `connections`, which has \
                 {connections} entries"
            )));
        }
        if !self.part.as_deref().is_none_or(is_part) {
            return Err(invalid(format!(
                "`statements[{index}].part` must have 1 to {PART_LEN_MAX} bytes, without control \
                 characters"
            )));
        }
        Ok(())
    }
}

/// True if `text` can name a part of a recording.
pub(crate) fn is_part(text: &str) -> bool {
    (1..=PART_LEN_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

/// At most an hour.
fn duration_of(millis: f64) -> Option<Duration> {
    Duration::try_from_secs_f64(millis.min(3_600_000.0) / 1000.0).ok()
}

fn check_name(name: Option<&str>) -> Result<(), Fault> {
    let name = name.unwrap_or_default();
    if name.len() > NAME_LEN_MAX || name.contains(char::is_control) {
        return Err(invalid(format!(
            "`name` can have at most {NAME_LEN_MAX} bytes, without control characters; send the \
             route's pattern"
        )));
    }
    Ok(())
}

/// A rounded key would have another row followed.
fn exact_params<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Vec<Json>>, D::Error> {
    let params = Option::<Vec<&RawValue>>::deserialize(json)?;
    let parse =
        |text: &&RawValue| auth::json::from_slice(text.get().as_bytes()).map_err(D::Error::custom);
    params
        .map(|params| params.iter().map(parse).collect())
        .transpose()
}

fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Fault> {
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    serde_json::from_slice(json).map_err(|error| {
        let message = error.to_string();
        // serde writes `invalid type: string "VALUE", expected a sequence at line 1 column 9`.
        match message.rsplit_once(", expected ") {
            Some((_, expected)) => invalid(format!("expected {expected}")),
            None => invalid(message),
        }
    })
}

fn invalid(detail: impl Into<String>) -> Fault {
    Fault::detailed(Code::BadBody, detail.into())
}
