//! Follows one database, and keeps the results of its live queries.
//!
//! This is the shell around [`matcher`], which decides what to read and what to send. A commit that
//! changes a subscriber's result takes this way:
//!
//! 1. `follow` runs the database's change stream, and passes the commit to the matcher.
//! 2. The matcher applies it to a result, or marks that as stale.
//! 3. `refresh` reads the stale results in a round, with the plans in `plans`.
//! 4. `subscribe` hands the patch to the delivery loop.
//! 5. `resume` stores the result's history, and `stats` records what it has cost.
//!
//! Before that, [`schema`] has planned the declarations of [`config`], with their policies and the
//! checks that refuse an unsafe one. [`planning`] plans any other statement on its first use, and
//! `capture` adds its tables to the stream. `reload` replaces the declarations. `sleep` disconnects
//! from a database that has been unused for a while, so that a serverless one can suspend.
//!
//! [`Rows`] serves the declared queries, and `channels` the channels that need the database. The
//! crates `posted`, `recordings`, `mutations` and `shapes` are built on the methods of [`Core`].

mod capture;
mod channels;
pub mod config;
mod counters;
mod diagnosis;
pub mod fault;
mod follow;
mod lag;
mod locks;
mod manifest;
mod metrics;
pub mod planning;
mod plans;
mod record;
mod refresh;
mod reload;
mod resume;
pub mod schema;
mod scope;
mod secret_columns;
mod service;
mod sleep;
mod state;
pub mod stats;
mod stream;
mod subscribe;
pub mod tables;

pub use capture::CaptureGuard;
pub use config::{
    ChannelSpec, Config, DEV_POLICY, EntitySpec, Mode, MutationSpec, PublishSpec, QuerySpec,
    RecordingsConfig, RouteConfig, Secret, VerifyAfter,
};
pub use counters::{Permit, Quota};
pub use diagnosis::explain::{Explanation, MissingIndex};
pub use diagnosis::inspect::{Declarations, QueryReport};
pub use manifest::{
    ColumnInfo, Manifest, MutationInfo, ParamInfo, QueryInfo, params_schema, type_name,
};
pub use matcher::{KeySecret, Limits, RecordOrigin};
pub use plans::{PlanContext, PlanFailure, Statement, StatementQuota};
pub use record::KeyedRow;
pub use reload::ReloadError;
pub use schema::{Needs, Problem, RecordColumn, RecordTypes, Schema};
pub use secret_columns::{SecretColumns, looks_secret};
pub use service::{QueryResult, Rows};
pub use sleep::AwakeGuard;
pub use sql::Values;
pub use state::{Core, Extension};
pub use stats::{QueryActivity, QueryStats};
pub use stream::Stream;
pub use subscribe::{QuerySubscription, only_scope};

pub use self::channels::policy::Permissions;
pub use self::channels::records::{RecordChannels, TopicRecords};
