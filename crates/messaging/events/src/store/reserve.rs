//! Keeps enough of the disk free that a full log can still be trimmed and compacted.
//!
//! A trim is a write, and compaction writes a segment before it frees the old one. So appends stop
//! while both still fit. On a disk of 100 MiB, that is after about 60 MiB.

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use mutex::lock;
use source::{Code, Fault};
use tracing::{error, info};

use super::shard::Shard;

/// The free space is measured again after this time, or after half of what was left above the
/// reserve has been written.
const MEASURE_INTERVAL: Duration = Duration::from_millis(100);

/// Deleting every aggregate takes about this fraction of the journal.
const REMOVALS_SHARE: u64 = 10;

#[derive(Debug)]
pub(super) struct Reserve {
    /// Names the disk in errors.
    dir: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    measured_at: Option<Instant>,
    /// What may be appended before the next measurement.
    allowance_bytes: u64,
    is_reached: bool,
}

impl Reserve {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            state: Mutex::default(),
        }
    }
}

impl Shard {
    /// Fails if appending about `bytes` would use the reserve.
    pub(crate) fn admit_append(&self, bytes: u64, now: Instant) -> Result<(), Fault> {
        let mut state = lock(&self.reserve.state);
        let is_recent = (state.measured_at).is_some_and(|at| now - at < MEASURE_INTERVAL);
        if is_recent && bytes <= state.allowance_bytes {
            state.allowance_bytes -= bytes;
            return Ok(());
        }
        state.measured_at = Some(now);
        let free_bytes = self.journal.free_bytes().unwrap_or(u64::MAX);
        let reserve_bytes = self.reserve_bytes();
        let Some(spare_bytes) = free_bytes.checked_sub(reserve_bytes + bytes) else {
            state.allowance_bytes = 0;
            let detail = format!(
                "the disk of {} has {} KiB free, and the event log keeps {} KiB for compaction; \
                 free some space, or trim or delete events and run `tidings events compact`",
                self.reserve.dir.display(),
                free_bytes >> 10,
                reserve_bytes >> 10
            );
            if !std::mem::replace(&mut state.is_reached, true) {
                error!("appends fail because the disk is full: {detail}");
            }
            return Err(Fault::detailed(Code::StorageFull, detail));
        };
        state.allowance_bytes = spare_bytes / 2;
        // Not at once, or appends of two sizes would fill the log with these messages.
        if spare_bytes > reserve_bytes / 2 && std::mem::take(&mut state.is_reached) {
            info!("the event log has room for appends again");
        }
        Ok(())
    }

    /// Room for one rewritten segment, the records of removals, and the index's next flush.
    fn reserve_bytes(&self) -> u64 {
        let journal_bytes = self.journal.bytes();
        let segment_bytes = self.tuning.segment_bytes;
        let removal_bytes = (journal_bytes / REMOVALS_SHARE).min(segment_bytes);
        journal_bytes.min(segment_bytes) + removal_bytes + self.index.buffered_bytes()
    }
}
