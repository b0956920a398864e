//! A read-only document store that follows another server.
//!
//! A [`Relay`] keeps one upstream watch and publishes its changes under the origin's epoch and
//! sequence numbers, so its cursors are valid at the origin and on other relays. It copies the
//! origin's permissions into an [`auth::Authority`], which the transports check as on any server.
//!
//! Guarantees:
//! 1. Every upstream change is published in order, or the feed reports a gap.
//! 2. The cache is invalidated before a change is published, so the change is readable at once.
//! 3. A change or document is passed on only under permissions that were read after it.
//! 4. A relay that cannot confirm that it is current reports an [`Outage`](documents::Outage).
//!
//! Nothing is stored on disk. An upstream watch per token was rejected: it would need no copy of
//! the permissions, but the origin's load would grow with the number of users.

mod follower;
mod reader;
mod recent;
mod state;
mod store;
mod upstream;

use std::time::Duration;

use client::{ServerAddress, Trust};

pub use store::Relay;
pub use upstream::{CHAIN_LEN_MAX, Error};

/// The settings of a [`Relay`].
#[derive(Clone)]
pub struct Config {
    /// The origin, or another relay.
    pub upstream: ServerAddress,
    /// Which certificates of the upstream server are accepted.
    pub trust: Trust,
    /// A relay token of the origin.
    pub token: Option<String>,
    /// The number of changes that a watcher can resume over; a power of two.
    pub ring_len: usize,
    /// The memory limit of the document cache.
    pub cache_bytes: usize,
    /// How long subscriptions and cached reads outlast an unreachable upstream server.
    pub outage_grace: Duration,
    /// True if only this machine can connect, which an origin in dev mode requires.
    pub is_local: bool,
}

impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config")
            .field("upstream", &self.upstream)
            .finish_non_exhaustive()
    }
}

/// The counters of a [`Relay`].
#[derive(Clone, Copy, Debug)]
pub struct Stats {
    /// The memory that the cache uses.
    pub cache_bytes: u64,
    /// Lookups that the cache, or a read in progress, served.
    pub cache_hits: u64,
    /// Reads sent to the upstream server.
    pub upstream_reads: u64,
    /// Upstream reads that failed.
    pub upstream_read_errors: u64,
    /// Times that the upstream watch failed and had to be reopened.
    pub upstream_interruptions: u64,
    /// Gaps that the upstream server reported.
    pub upstream_gaps: u64,
    /// The number of relays from the origin to this one, inclusive.
    pub depth: u64,
}
