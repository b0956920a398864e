//! Benchmarks of live queries. `bench/README.md` describes the method of each.

pub(crate) mod fixture;
pub(crate) mod joins;
pub(crate) mod latency;
pub(crate) mod matcher;
pub(crate) mod moves;
mod node;
pub(crate) mod replication;
pub(crate) mod restart;
mod subscriber;
mod synthetic;
pub(crate) mod transaction;
pub(crate) mod triggers;
