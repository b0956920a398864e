//! The client of the Postgres protocol, for SQL and replication.
//!
//! [`address`] parses a connection string, [`hosts`] finds its primary, [`handshake`] opens a
//! [`connection`] to that, and [`pool`] lends connections for SQL.
//! `docs/decisions/0022-own-postgres-client.md` explains why this is not `tokio-postgres`.

pub(crate) mod address;
pub(crate) mod connection;
pub(crate) mod handshake;
pub(crate) mod hosts;
pub(crate) mod logins;
pub(crate) mod pool;
mod prepared;
pub(crate) mod time_zone;
pub(crate) mod tls;
