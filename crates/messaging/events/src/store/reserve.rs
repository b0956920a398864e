//! Keeps enough of the disk free that a full log can still be trimmed and compacted.
//!
//! A trim is a write, and compaction writes a segment before it frees the old one. So appends stop
//! while both still fit. On a disk of 100 MiB, that is after about 60 MiB.

use std::time::{Duration, Instant};

use source::{Code, Fault};
use tracing::{error, info};

use super::shard::Shard;

/// The free space is measured again after this time, or after half of what was left above the
/// reserve has been written.
const MEASURE_INTERVAL: Duration = Duration::from_millis(100);

/// Deleting every aggregate takes about this fraction of the journal.
const REMOVALS_SHARE: u64 = 10;

#[derive(Default)]
pub(super) struct Reserve {
    measured_at: Option<Instant>,
    /// What may be appended before the next measurement.
    allowance_bytes: u64,
    is_reached: bool,
}

impl Reserve {
    /// Fails if an append of about `bytes` would use the reserve.
    pub(super) fn admit(&mut self, shard: &Shard, bytes: u64, now: Instant) -> Result<(), Fault> {
        let is_recent = (self.measured_at).is_some_and(|at| now - at < MEASURE_INTERVAL);
        if is_recent && bytes <= self.allowance_bytes {
            self.allowance_bytes -= bytes;
            return Ok(());
        }
        self.measured_at = Some(now);
        let free_bytes = shard.journal.free_bytes().unwrap_or(u64::MAX);
        let reserve_bytes = reserve_bytes(shard);
        let Some(spare_bytes) = free_bytes.checked_sub(reserve_bytes + bytes) else {
            self.allowance_bytes = 0;
            let detail = format!(
                "the disk of the data directory has {} KiB free, and the event log keeps {} KiB \
                 for compaction; free some space, or trim or delete events and run `tidings events \
                 compact`",
                free_bytes >> 10,
                reserve_bytes >> 10
            );
            if !std::mem::replace(&mut self.is_reached, true) {
                error!("the event log rejects appends: {detail}");
            }
            return Err(Fault::detailed(Code::StorageFull, detail));
        };
        self.allowance_bytes = spare_bytes / 2;
        // Not at once, or appends of two sizes would fill the log with these messages.
        if spare_bytes > reserve_bytes / 2 && std::mem::take(&mut self.is_reached) {
            info!("the event log has room for appends again");
        }
        Ok(())
    }
}

/// Room for one rewritten segment, the records of trims and deletes, and the index's next flush.
fn reserve_bytes(shard: &Shard) -> u64 {
    let journal_bytes = shard.journal.bytes();
    let segment_bytes = shard.tuning.segment_bytes;
    let removal_bytes = (journal_bytes / REMOVALS_SHARE).min(segment_bytes);
    journal_bytes.min(segment_bytes) + removal_bytes + shard.index.buffered_bytes()
}
