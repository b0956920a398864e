//! Removes the index entries of what has expired.
//!
//! The search runs beside the writer. The writer then removes the entries that are unchanged.

use source::{Code, Fault};
use tracing::warn;
use wire::Seq;

use super::index::{Item, StoredItem};
use super::shard::Shard;
use crate::model::{Lookup, Record};

/// Entries that the writer removes between two groups of commands.
const REMOVALS_PER_JOB: usize = 1_024;

/// The index's files are rewritten at once if one entry in this many was removed. Otherwise their
/// next merges free the space.
const REMOVED_SHARE: usize = 5;

impl Shard {
    /// Returns the bytes saved.
    pub(super) fn prune_index(&self) -> Result<u64, Fault> {
        let bytes_before = self.index.disk_bytes();
        let mut examined = 0;
        let mut removed = 0;
        for kind in Item::KINDS {
            let snapshot = self.index.snapshot();
            let mut expired = Vec::new();
            for stored in snapshot.items(kind) {
                let stored = stored?;
                examined += 1;
                if self.has_expired(&stored)? {
                    expired.push(stored);
                }
                if expired.len() == REMOVALS_PER_JOB {
                    removed += self.remove_items(std::mem::take(&mut expired))?;
                }
            }
            removed += self.remove_items(expired)?;
        }
        if removed > 0 && removed * REMOVED_SHARE >= examined {
            let rewritten = self.index.merge_all(|| self.checkpoint());
            rewritten.unwrap_or_else(|error| warn!(%error, "cannot shrink the event index"));
        }
        Ok(bytes_before.saturating_sub(self.index.disk_bytes()))
    }

    /// True if compaction has dropped the record of the change `seq`.
    pub(crate) fn is_dropped(&self, seq: Seq) -> Result<bool, Fault> {
        let (_, payload) = self.record_of(seq)?;
        let record = Record::decode(&payload).ok_or(Code::LogDamaged)?;
        Ok(record.skip().is_some())
    }

    fn has_expired(&self, stored: &StoredItem) -> Result<bool, Fault> {
        let horizon = self.index.horizon(&stored.name);
        if horizon.last_change == 0 {
            return Ok(false);
        }
        Ok(match &stored.item {
            Item::Aggregate(aggregate) => horizon.forgets(aggregate),
            Item::Chunk { incarnation, chunk } => {
                let (version, seq) = chunk.last();
                seq <= horizon.last_change
                    && !self
                        .index
                        .current(&stored.name)?
                        .is_readable(*incarnation, version)
            }
            Item::Receipt(receipt) => match receipt.batches.first() {
                Some(first) if first.seq <= horizon.last_change => {
                    self.is_dropped(Seq::new(first.seq))?
                }
                _ => false,
            },
            Item::HighestSequence { client } => !self.index.has_receipts(&stored.name, *client),
        })
    }

    fn remove_items(&self, items: Vec<StoredItem>) -> Result<usize, Fault> {
        let count = items.len();
        self.run_blocking(move |writer| {
            let index = &writer.shard.index;
            items
                .iter()
                .try_for_each(|item| index.remove_unchanged(item))
        })??;
        Ok(count)
    }
}
