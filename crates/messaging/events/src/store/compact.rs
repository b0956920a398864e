//! Frees the payloads of trimmed and deleted batches, and the records that have expired.
//!
//! Compaction rewrites one sealed segment at a time, beside the writer. Without retention, every
//! change keeps its record, so idempotency keys and resumed watches are unaffected, and the index
//! needs no update. With it, compaction also merges the segments that have become small, and
//! [prunes](super::prune) the index.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use journal::log::SealedSegment;
use mutex::lock;
use source::{Code, Fault};
use tracing::debug;
use wire::Seq;

use super::shard::{Shard, journal_fault};
use super::writer::Writer;
use crate::model::{Compacted, Lookup};

/// A pass reads the whole shard, so it waits until one part in this many is garbage.
const GARBAGE_SHARE: u64 = 5;

/// Segments are merged up to this fraction of a full one. A merge copies records that stay.
const MERGED_SEGMENT_SHARE: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Compaction {
    /// The shard's total of garbage bytes when the last complete pass began.
    reclaimed_bytes: AtomicU64,
    /// The same for the last pass that failed, which is not repeated until there is more garbage.
    failed_bytes: AtomicU64,
    is_scheduled: AtomicBool,
    running: Mutex<()>,
}

impl Compaction {
    pub(super) fn new(reclaimed_bytes: u64) -> Self {
        Self {
            reclaimed_bytes: reclaimed_bytes.into(),
            ..Self::default()
        }
    }

    pub(super) fn reclaimed_bytes(&self) -> u64 {
        self.reclaimed_bytes.load(Ordering::Relaxed)
    }
}

impl Shard {
    /// Frees every payload that is unreadable by now. Returns the bytes saved.
    pub(crate) fn compact(&self) -> Result<u64, Fault> {
        let _running = lock(&self.compaction.running);
        let garbage_bytes = self.index.totals().garbage_bytes;
        let result = self.rewrite_segments();
        let Compaction {
            reclaimed_bytes,
            failed_bytes,
            ..
        } = &self.compaction;
        let reached = if result.is_ok() {
            reclaimed_bytes
        } else {
            failed_bytes
        };
        reached.store(garbage_bytes, Ordering::Relaxed);
        result
    }

    pub(super) fn compact_if_due(self: &Arc<Self>) {
        let failed_bytes = self.compaction.failed_bytes.load(Ordering::Relaxed);
        let is_due = self.reclaimable_bytes() >= self.journal.bytes() / GARBAGE_SHARE
            && self
                .index
                .totals()
                .garbage_bytes
                .saturating_sub(failed_bytes.max(self.compaction.reclaimed_bytes()))
                >= self.tuning.compaction_bytes;
        if !is_due || self.compaction.is_scheduled.swap(true, Ordering::SeqCst) {
            return;
        }
        let shard = self.clone();
        self.workers.compact.run(move || {
            // A failure is logged where it occurs.
            if let Ok(saved_bytes) = shard.compact() {
                debug!(saved_bytes, "compacted the event log");
            }
            shard.compaction.is_scheduled.store(false, Ordering::SeqCst);
            shard.compact_if_due();
        });
    }

    pub(super) fn reclaimable_bytes(&self) -> u64 {
        self.index
            .totals()
            .garbage_bytes
            .saturating_sub(self.compaction.reclaimed_bytes())
    }

    /// True if anything was ever trimmed or deleted.
    pub(crate) fn has_removals(&self) -> bool {
        self.index.totals().last_removal > 0
    }

    /// The records in `after..=until` as compaction would leave them, until they amount to `bytes`.
    pub(crate) fn compacted_records(
        &self,
        after: Seq,
        until: Seq,
        bytes: usize,
    ) -> Result<Compacted, Fault> {
        let mut compacted = Compacted::default();
        let mut result = Ok(());
        let scanned = self.journal.scan(after.next(), &mut |record| {
            result = compacted.push(record.seq, record.payload, &self.index);
            if result.is_ok() && record.seq < until && compacted.bytes < bytes {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        scanned.map_err(|error| journal_fault(&error))?;
        result?;
        Ok(compacted.finish(&self.index))
    }

    /// Returns the bytes saved.
    fn rewrite_segments(&self) -> Result<u64, Fault> {
        self.run_blocking(Writer::roll)??;
        let last_removal = Seq::new(self.index.totals().last_removal);
        let mut sealed = self.journal.sealed();
        sealed.retain(|segment| segment.first <= last_removal);
        // One damaged segment must not keep the others from shrinking.
        let mut results = Vec::from_iter(sealed.chunks(1).map(|one| self.rewrite(one)));
        if !self.index.horizons().is_empty() {
            let sealed = self.journal.sealed();
            let runs = small_runs(&sealed, self.tuning.segment_bytes / MERGED_SEGMENT_SHARE);
            results.extend(runs.into_iter().map(|run| self.rewrite(run)));
            results.push(self.prune_index());
        }
        results.into_iter().sum()
    }

    /// Replaces consecutive `segments` with their compacted records. Returns the bytes saved.
    fn rewrite(&self, segments: &[SealedSegment]) -> Result<u64, Fault> {
        if self.queue.is_closed() {
            return Err(Code::Draining.into());
        }
        let after = Seq::new(segments[0].first.get() - 1);
        let until = segments[segments.len() - 1].last;
        let compacted = self.compacted_records(after, until, usize::MAX)?;
        if !compacted.is_changed && segments.len() == 1 {
            return Ok(0);
        }
        let replaced = self.journal.replace(segments, &compacted.records);
        replaced.map_err(|error| journal_fault(&error))
    }
}

/// The runs of two or more `segments` that together have at most `bytes_max`.
fn small_runs(segments: &[SealedSegment], bytes_max: u64) -> Vec<&[SealedSegment]> {
    let mut runs = Vec::new();
    let mut rest = segments;
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|segment| {
            bytes += segment.bytes;
            bytes <= bytes_max
        });
        let (run, later) = rest.split_at(fitting.count().max(1));
        runs.extend((run.len() > 1).then_some(run));
        rest = later;
    }
    runs
}
