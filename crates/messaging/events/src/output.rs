//! The results of commands and reads, as the HTTP API returns them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;
use wire::Cursor;
use wire::events::{Batch, Event, Listed};

use crate::model::{self, Data, Events};

/// The result of a command.
#[derive(Debug)]
pub struct Committed {
    /// One for each batch, trim and delete, in order.
    pub versions: Vec<AggregateVersion>,
    /// A position that includes the command.
    pub cursor: Cursor,
    /// True if an earlier request with the same idempotency key was applied instead.
    pub is_replayed: bool,
}

/// An aggregate after a change.
#[derive(Debug, Serialize, JsonSchema)]
pub struct AggregateVersion {
    /// The number of its last batch.
    pub version: u64,
    /// How many times it has been created.
    pub incarnation: u64,
    /// The position of the change.
    #[schemars(with = "String")]
    pub cursor: Cursor,
}

/// A page of one aggregate's batches.
#[derive(Debug, Serialize, JsonSchema)]
pub struct AggregatePage {
    /// The aggregate at `cursor`.
    #[serde(flatten)]
    pub aggregate: Listed,
    /// The position at which the page is true.
    #[schemars(with = "String")]
    pub cursor: Cursor,
    /// The batches, in the requested order.
    pub batches: Vec<Batch>,
    /// The `from` of the next page, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
}

/// The layout and size of the log.
#[derive(Debug, Serialize, JsonSchema)]
pub struct LogStats {
    /// The part of a name that selects its shard.
    pub routing: String,
    /// Each shard, by number.
    pub shards: Vec<ShardStats>,
}

/// The statistics of one shard.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ShardStats {
    /// The newest position.
    #[schemars(with = "String")]
    pub cursor: Cursor,
    /// Aggregates that are not deleted.
    pub aggregates: u64,
    /// The size of the journal.
    pub journal_bytes: u64,
    /// The size of the index.
    pub index_bytes: u64,
    /// An estimate of what compaction would free.
    pub reclaimable_bytes: u64,
    /// Open subscriptions.
    pub subscribers: u64,
    /// Changes since start-up.
    pub changes: u64,
    /// Group commits since start-up.
    pub syncs: u64,
    /// Subscriptions that started with a gap, since start-up.
    pub gaps: u64,
    /// Subscribers that were cut off for being slow, since start-up.
    pub cut_off: u64,
    /// Trims and deletes that retention has made, since start-up.
    pub retention_removals: u64,
    /// Passes of retention that failed, since start-up.
    pub retention_failures: u64,
    /// Why the shard is unavailable or needs a restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Decodes those of the encoded `events` that have one of `types`, or all if there are none.
pub(crate) fn decode_events(events: &[u8], types: &[String]) -> Option<Vec<Event>> {
    let is_wanted =
        |event: &&model::Event<'_>| types.is_empty() || types.iter().any(|it| it == event.kind);
    Events::decode(events)
        .ok()?
        .iter()
        .filter(is_wanted)
        .map(decode_event)
        .collect()
}

fn decode_event(event: &model::Event<'_>) -> Option<Event> {
    let raw = |json: Option<&str>| json.map(|it| RawValue::from_string(it.into())).transpose();
    let (data, data_base64) = match event.data {
        Data::Json(json) => (Some(json), None),
        Data::Binary(bytes) => (None, Some(STANDARD.encode(bytes))),
    };
    Some(Event {
        kind: event.kind.into(),
        data: raw(data).ok()?,
        data_base64,
        meta: raw(event.meta).ok()?,
        time: event.time.map(Into::into),
    })
}

pub(crate) fn rfc3339(unix_ms: i64) -> String {
    format!(
        "{:.3}",
        Timestamp::from_millisecond(unix_ms).unwrap_or_default()
    )
}
