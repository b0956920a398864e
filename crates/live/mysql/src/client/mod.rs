//! Connections to the server, on top of `mysql_async`.

mod address;
mod connection;
mod error;
mod placeholders;
mod pool;
mod settings;

pub(crate) use address::Address;
pub(crate) use connection::{Connection, Connector, Flavor, Server};
pub(crate) use error::{classify, unexpected_response};
pub(crate) use pool::{Lease, Pool};
