//! Live queries and mutations.
//!
//! This is the shell around [`matcher`], which decides what to read and what to send:
//!
//! 1. `schema` plans the declarations, and `live` the statements that backends post.
//! 2. `service` follows the database, and `sink` passes each commit to the matcher. `migration`
//!    continues the stream after a schema change.
//! 3. `subscribe`, `shape` and `channels` authorise callers, and acquire their results.
//! 4. `refresh` runs the matcher's reads, and `resume` stores the histories of results.
//! 5. `diagnosis` records what each query costs.
//!
//! `mutations` runs writes, whose changes return through the stream like any others. `recordings`
//! follows the statements that an application has run, and signals its pages to refetch.

mod capture;
mod channels;
mod config;
mod counters;
mod cursor;
mod diagnosis;
mod fault;
mod lag;
mod live;
mod locks;
mod manifest;
mod metrics;
mod migration;
mod mutations;
mod plans;
mod recordings;
mod refresh;
mod reload;
mod resume;
mod schema;
mod scope;
mod secret_columns;
mod service;
mod shape;
mod shared;
mod sink;
mod sleep;
mod subscribe;

pub use config::{
    ChannelSpec, Config, DEV_POLICY, EntitySpec, Mode, MutationSpec, PublishSpec, QuerySpec,
    RecordingsConfig, RouteConfig, VerifyAfter,
};
pub use diagnosis::explain::{Explanation, MissingIndex};
pub use diagnosis::inspect::{Declarations, QueryReport};
pub use diagnosis::stats::{QueryActivity, QueryStats};
pub use live::handle::{HandleKey, LIVE_REQUEST_BYTES_MAX};
pub use live::post::{LiveHandle, LiveRequest};
pub use manifest::{ColumnInfo, Manifest, MutationInfo, ParamInfo, QueryInfo, params_schema};
pub use matcher::{
    ChangeLog, KeySecret, Limits, Mark, Record, RecordOrigin, RowChange, Transaction, text,
};
pub use mutations::{Action, KeyedRow, Mutated, MutationRequest};
pub use recordings::Peers;
pub use recordings::fuzz::fuzz_recording;
pub use recordings::refetches::Notice;
pub use recordings::request::{
    NewRecording, RECORDING_BYTES_MAX, RecordingRequest, StartedRecording,
};
pub use reload::ReloadError;
pub use schema::{Needs, Problem, RecordColumn, RecordTypes, Schema};
pub use secret_columns::looks_secret;
pub use service::{QueryResult, Rows};
pub use shape::{LiveRows, Select, ShapeTable};
pub use sql::Values;

pub use self::channels::records::{RecordChannels, TopicRecords};
