//! PostgreSQL 15 to 18 as the database of live queries.
//!
//! Changes arrive by logical replication, through the publication `tidings` and a temporary slot.
//! SQL uses only unnamed statements and transaction-local settings, so it works through a
//! transaction pooler. Both receive values as text with the same settings, so a row from a snapshot
//! equals the same row from the stream. The servers of a [`cluster`] share one permanent slot.

mod address;
pub mod cluster;
mod connection;
mod engine;
mod failure;
mod handshake;
mod monitor;
pub mod notify;
pub mod pgoutput;
mod pool;
mod publication;
mod reader;
mod reads;
mod receipts;
mod replication;
mod schema;
mod setup;
mod snapshot;
mod text;
mod tls;
mod write;

pub use engine::Postgres;
