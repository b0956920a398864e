//! How an event log is set up.

use std::time::Duration;

use source::Fault;

use crate::limits::{Limits, PENDING_CHANGES_MAX};
use crate::model::{Layout, RetentionRule, Routing, Scope, fault};
use crate::permission::Policies;

/// The settings of an event log. The defaults are meant for production.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The number of shards. If unset, that of the existing log, or one.
    pub shards: Option<usize>,
    /// What selects an aggregate's shard. If unset, that of the existing log, or the id.
    pub routing: Option<Routing>,
    /// Who is authorised besides capability tokens.
    pub policies: Policies,
    /// The limits of watches.
    pub limits: Limits,
    /// What is removed without a request. Empty keeps everything.
    pub retention: Vec<RetentionRule>,
    /// Internal sizes.
    pub tuning: Tuning,
}

impl Config {
    /// Fails if these settings alone show that `scope` cannot be watched.
    pub fn check_watch(&self, scope: &str) -> Result<(), Fault> {
        let scope: Scope = scope.parse()?;
        if scope.latency > self.limits.latency_max {
            return Err(fault::latency_too_high(self.limits.latency_max));
        }
        if let Some((shards, routing)) = self.shards.zip(self.routing) {
            Layout { shards, routing }.route_scope(&scope)?;
        }
        Ok(())
    }
}

/// Internal sizes, which tests lower.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// The size at which a segment is sealed. Opening reads the newest segment whole.
    pub segment_bytes: u64,
    /// Index updates that are buffered in memory, over all shards. They are replayed after a crash.
    pub index_buffer_bytes: u64,
    /// Compaction starts by itself once this much, and a fifth of the shard, is reclaimable.
    pub compaction_bytes: u64,
    /// How often a cluster's writer checks whether a snapshot is due, and how long the other nodes
    /// then have to reach it before the older messages are purged.
    pub snapshot_interval: Duration,
    /// See [`PENDING_CHANGES_MAX`].
    pub pending_changes: usize,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            segment_bytes: 32 << 20,
            index_buffer_bytes: 24 << 20,
            compaction_bytes: 1 << 20,
            snapshot_interval: Duration::from_secs(30),
            pending_changes: PENDING_CHANGES_MAX,
        }
    }
}
