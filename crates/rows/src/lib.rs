//! Live queries and mutations.
//!
//! A subscriber's rows equal what the database returns for the query, under that subscriber's
//! policy, at the frame's cursor. Subscribers with equal inputs share one *result*.
//!
//! ```text
//! database ── commits ──▶ matcher ──▶ routing: which results, and which of their rows?
//!     ▲                      ├──────▶ scheduling: when, and with which statements?
//!     └── refresh ◀─ rounds ─┴──────▶ results ──▶ readers
//! ```
//!
//! The matcher routes each change to the instances that it can affect. An instance updates its
//! result from the changed row if it can. Otherwise the result becomes *stale*: its position stops,
//! a round reads the affected rows again, and the difference is sent. A broken stream, a schema
//! change and a restart all make every result stale, and need no recovery of their own.

mod capture;
mod channel_policy;
mod config;
mod cursor;
mod encode;
mod explain;
mod fault;
mod full;
mod inspect;
mod live;
mod locks;
mod manifest;
mod matcher;
mod metrics;
mod mutation;
mod origin;
mod outbox;
mod publish;
mod quota;
mod record;
mod record_channels;
mod redact;
mod refresh;
mod reload;
mod results;
mod resume;
mod routing;
mod scheduling;
mod schema;
mod scope;
mod service;
mod shape;
mod shared;
mod sleep;
mod stats;
mod subscribe;

pub use config::{
    ChannelSpec, Config, EntitySpec, Limits, MemoryBudget, MutationSpec, PublishSpec, QuerySpec,
};
pub use explain::{Explanation, MissingIndex};
pub use inspect::{Declarations, QueryReport};
pub use live::handle::{HandleKey, LIVE_REQUEST_BYTES_MAX};
pub use live::post::{LiveHandle, LiveRequest};
pub use manifest::{ColumnInfo, Manifest, MutationInfo, ParamInfo, QueryInfo, params_schema};
pub use mutation::{Action, KeyedRow, Mutated, MutationRequest};
pub use origin::RecordOrigin;
pub use record::{KeySecret, Record, text};
pub use record_channels::{RecordChannels, TopicRecords};
pub use reload::ReloadError;
pub use results::change_log::{ChangeLog, Mark, RowChange, Transaction};
pub use schema::{Problem, Schema};
pub use service::{QueryResult, Rows};
pub use shape::{LiveRows, Select, ShapeTable};
pub use sql::Values;
pub use stats::{QueryActivity, QueryStats};

/// Locks a mutex, even after a panic elsewhere.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
}
