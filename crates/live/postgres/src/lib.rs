//! PostgreSQL 15 to 18 as the database of live queries.
//!
//! Changes arrive by logical replication, through the publication `tidings` and a temporary slot.
//! Behind a pooler, SQL uses only unnamed statements and transaction-local settings. SQL and
//! replication receive values as text with the same settings, so a row from a snapshot equals the
//! same row from the stream. The servers of a [`cluster`] share one permanent slot. While
//! the stream is late or behind, `delivery` has the results polled.

mod backlog;
mod baseline;
mod client;
pub mod cluster;
mod delivered;
mod delivery;
mod engine;
mod extend;
mod failure;
mod flush;
mod keys;
mod locks;
mod monitor;
mod mutations;
pub mod notify;
pub mod pgoutput;
mod pools;
mod preempt;
mod primary;
mod probe;
mod publication;
mod reader;
mod reads;
mod receipts;
mod replicas;
mod replication;
mod reset;
mod revision;
mod role_reads;
mod schema;
mod session;
mod setting_calls;
mod setup;
mod slot;
mod snapshot;
mod stop;
mod text;
mod transaction;
mod unset;
mod views;
mod write;

pub use client::address::Inherited;
pub use engine::Postgres;
pub use publication::LOST_IDENTITY;
pub use replicas::{ReplicaLag, ReplicaReport};
pub use setup::Script;
