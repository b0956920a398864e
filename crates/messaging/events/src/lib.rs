//! The event log: an event store for event-sourced applications.
//!
//! An aggregate is a list of event batches, numbered by version. Each aggregate belongs to one
//! shard, which orders all its changes by sequence number.
//!
//! - `model` is the pure core: names, scopes, commands, and the decision to accept one.
//! - `store` is one shard on disk: a journal, which is the truth, and an index derived from it.
//! - `sweeper` enforces the retention rules.
//! - `watch` notifies subscribers, live or from the journal.
//! - `cluster` keeps the shards in NATS JetStream instead, with `store` as their cache.
//!
//! A command is acknowledged, readable and announced only after it is synced. A crash keeps or
//! loses a command whole. Writers never wait for subscribers. `docs/protocol/events.md` describes
//! the behaviour and `docs/formats.md` the files.

mod cluster;
mod config;
pub mod input;
pub mod limits;
mod log;
mod model;
pub mod output;
mod permission;
mod store;
mod sweeper;
mod watch;
mod worker;

pub use cluster::{migrate, start_epochs};
pub use config::{Config, Tuning};
pub use limits::Limits;
pub use log::EventLog;
pub use model::{
    Command, Data, Effect, Event, Events, Expect, Expiry, IdempotencyKey, Key, Op, RetentionRule,
    Routing, Scope, TimeRange, Write,
};
pub use permission::{Action, Policies};
pub use store::{ListOptions, LogOptions, OpenError, Progress, ReadOptions, Recovery};
