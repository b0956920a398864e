//! Logs, leases and a broker on NATS JetStream.
//!
//! A [`Bus`] is a node's connection. A [`Log`] is a stream of records that every node follows, a
//! [`Lease`] elects one node for a job, and [`JetStreamBroker`] orders entries from any node.
//! A [`Register`] stores one value. `docs/formats.md` lists the streams, subjects and headers.

mod api;
mod broker;
mod connection;
mod credentials;
mod error;
mod follower;
mod full;
mod headroom;
mod lease;
mod log;
mod permissions;
mod purge;
mod quota;
mod record;
mod register;
mod replicas;

pub use async_nats;

pub use self::broker::JetStreamBroker;
pub use connection::{Bus, Config, JetStream};
pub use error::{AppendError, Error};
pub use follower::Follower;
pub use lease::{LEASE_TTL, Lease};
pub use log::{Head, Log, LogConfig};
pub use permissions::Denial;
pub use quota::Quota;
pub use record::{Event, Record, Reset};
pub use register::Register;

/// Twelve random hexadecimal digits.
fn random_id() -> wire::Epoch {
    let mut bytes = [0; 6];
    getrandom::fill(&mut bytes).expect("the system provides random numbers");
    wire::Epoch::from_random(bytes)
}
