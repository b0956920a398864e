//! The state of one shard that its writer, its readers and its background jobs share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use journal::log::{Log, LogError};
use source::{Code, Fault, RETRY_SOON};
use tracing::error;
use wire::{Cursor, Epoch, GapReason, Seq};

use super::compact::Compaction;
use super::index::Index;
use super::manifest::Epochs;
use super::reserve::Reserve;
use super::times::BlockTimes;
use super::writer::Queue;
use crate::config::Tuning;
use crate::model::{ANY_TYPE, Lookup};
use crate::output::ShardStats;
use crate::watch::Watchers;
use crate::worker::Worker;

/// The background threads, which all shards share. Each kind of job has its own, so that a long
/// job delays only its kind.
#[derive(Clone, Debug)]
pub(crate) struct Workers {
    pub(crate) flush: Worker,
    pub(crate) merge: Worker,
    pub(crate) compact: Worker,
    pub(crate) replay: Worker,
    pub(crate) prefetch: Worker,
}

#[derive(Debug)]
pub(crate) struct Shard {
    pub(crate) epoch: Epoch,
    pub(crate) epochs: Epochs,
    /// True on a cluster's node, whose shard is a copy of a NATS stream.
    pub(super) is_cache: bool,
    pub(crate) journal: Arc<Log>,
    pub(super) index: Index,
    pub(crate) queue: Queue,
    pub(super) compaction: Compaction,
    pub(super) reserve: Reserve,
    pub(super) times: BlockTimes,
    pub(crate) watchers: Watchers,
    pub(crate) workers: Workers,
    pub(crate) tuning: Tuning,
    pub(crate) counters: Counters,
    /// Set by a failed sync or a damaged stream, after which the shard rejects writes.
    pub(crate) poison: OnceLock<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(super) changes: AtomicU64,
    pub(super) syncs: AtomicU64,
    pub(crate) subscribers: AtomicU64,
    pub(crate) gaps: AtomicU64,
    pub(crate) cut_off: AtomicU64,
    pub(crate) retention_removals: AtomicU64,
    pub(crate) retention_failures: AtomicU64,
}

impl Shard {
    /// The last change that can be read.
    pub(crate) fn head(&self) -> Seq {
        Seq::new(self.index.totals().last)
    }

    pub(crate) fn cursor(&self, seq: Seq) -> Cursor {
        let run = self.epochs.run_of(&self.epoch, seq);
        Cursor::new(run.unwrap_or(&self.epoch).clone(), seq)
    }

    /// The position of a client's cursor, or why it has none here.
    pub(crate) fn resolve(&self, cursor: &Cursor) -> Result<Seq, GapReason> {
        self.epochs.resolve(cursor, self.head())
    }

    /// Fails if a reader should retry rather than be told that the horizon `name` has passed it.
    ///
    /// A node that reads a snapshot learns that changes have expired before it learns whose they
    /// were. Reporting them at once would give other tenants a gap.
    pub(crate) fn check_reportable(&self, name: &str) -> Result<(), Fault> {
        if self.is_cache && name == ANY_TYPE {
            let fault = Fault::detailed(Code::BusUnavailable, "this node is reading a snapshot");
            return Err(fault.retry_after(RETRY_SOON));
        }
        Ok(())
    }

    pub(crate) fn state(&self) -> &dyn Lookup {
        &self.index
    }

    pub(crate) fn stats(&self) -> ShardStats {
        let (totals, counters) = (self.index.totals(), &self.counters);
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ShardStats {
            cursor: self.cursor(Seq::new(totals.last)),
            aggregates: totals.aggregates,
            journal_bytes: self.journal.bytes(),
            index_bytes: self.index.disk_bytes(),
            reclaimable_bytes: self.reclaimable_bytes(),
            subscribers: count(&counters.subscribers),
            changes: count(&counters.changes),
            syncs: count(&counters.syncs),
            gaps: count(&counters.gaps),
            cut_off: count(&counters.cut_off),
            retention_removals: count(&counters.retention_removals),
            retention_failures: count(&counters.retention_failures),
            problem: self.poison.get().or_else(|| self.index.damage()).cloned(),
        }
    }

    /// The error for a record that passes its checksum but contradicts the index or the format.
    pub(super) fn unreadable(&self, seq: Seq) -> Fault {
        let path = self.journal.path_of(seq);
        let detail = format!("segment {} has no valid change {seq}", path.display());
        error!("the event log is damaged: {detail}");
        Fault::detailed(Code::LogDamaged, detail)
    }
}

/// Logs a failure to read or rewrite the journal, and returns the client's error.
pub(super) fn journal_fault(error: &LogError) -> Fault {
    error!(%error, "event log I/O failed");
    match error {
        LogError::Io { cause, .. } if storage::is_full(cause) => Code::StorageFull.into(),
        LogError::Io { .. } => Code::Internal.into(),
        damage => Fault::detailed(Code::LogDamaged, damage.to_string()),
    }
}
