//! Frees the payloads of trimmed and deleted batches.
//!
//! Compaction rewrites one sealed segment at a time, beside the writer. Every change keeps its
//! record, so sequence numbers, idempotency keys and resumed watches are unaffected, and the index
//! needs no update.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};

use mutex::lock;
use source::{Code, Fault};
use tracing::debug;
use wire::Seq;

use super::shard::{Shard, journal_fault};
use crate::model::{Change, Lookup, Record};

/// A pass reads the whole shard, so it waits until one part in this many is garbage.
const GARBAGE_SHARE: u64 = 5;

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
    /// Also returns the last change in them.
    pub(crate) fn compacted_records(
        &self,
        after: Seq,
        until: Seq,
        mut bytes: usize,
    ) -> Result<(Vec<Vec<u8>>, Seq), Fault> {
        let mut records = Vec::new();
        let mut last = Err(Fault::new(Code::LogDamaged));
        let scanned = self.journal.scan(after.next(), &mut |record| {
            last = self.strip(record.payload).map(|stripped| {
                let payload = stripped.unwrap_or_else(|| record.payload.to_vec());
                bytes = bytes.saturating_sub(payload.len());
                records.push(payload);
                record.seq
            });
            if last.is_ok() && record.seq < until && bytes > 0 {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        scanned.map_err(|error| journal_fault(&error))?;
        Ok((records, last?))
    }

    fn rewrite_segments(&self) -> Result<u64, Fault> {
        let (sender, rolled) = mpsc::sync_channel(1);
        self.queue
            .run(Box::new(move |writer| drop(sender.send(writer.roll()))))?;
        rolled.recv().map_err(|_| Code::Internal)??;
        let (mut saved_bytes, mut failure) = (0, None);
        for first in self.journal.sealed() {
            if self.queue.is_closed() {
                return Err(Code::Draining.into());
            }
            if first.get() > self.index.totals().last_removal {
                break;
            }
            let rewritten = self.journal.rewrite(first, &mut |record| {
                self.strip(record.payload).unwrap_or_else(|fault| {
                    failure = Some(fault);
                    None
                })
            });
            // One damaged segment must not keep the others from shrinking.
            match rewritten {
                Ok(bytes) => saved_bytes += bytes,
                Err(error) => failure = Some(journal_fault(&error)),
            }
        }
        failure.map_or(Ok(saved_bytes), Err)
    }

    /// The record without its unreadable events, if it has any.
    fn strip(&self, payload: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let (mut record, mut is_changed) =
            (Record::decode(payload).ok_or(Code::LogDamaged)?, false);
        for entry in &mut record.entries {
            if let Change::Write { version, events } = &mut entry.change
                && !events.is_empty()
                && !self
                    .index
                    .aggregate(entry.key)?
                    .is_readable(entry.incarnation, *version)
            {
                (*events, is_changed) = (&[], true);
            }
        }
        Ok(is_changed.then(|| {
            let mut stripped = Vec::new();
            record.encode_into(&mut stripped);
            stripped
        }))
    }
}
