//! Benchmarks of what a server needs to restart, what it stores over time, and how a cluster
//! continues when one of its parts fails. `bench/README.md` describes the method of each.

pub(crate) mod damaged_replica;
mod http;
pub(crate) mod restart_memory;
pub(crate) mod retention;
pub(crate) mod webhook_failover;

use std::sync::LazyLock;

/// The 200 bytes of an event's data.
static DATA: LazyLock<String> = LazyLock::new(|| "x".repeat(200));

/// A channel with one topic for each `id`.
fn channel_settings(history: u64) -> String {
    format!(
        "[channels.room]\nparams = {{ id = 'int' }}\npolicy = 'true'\nevents = ['word']\n\
         history = {history}\n"
    )
}
