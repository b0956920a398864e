//! The earliest and the latest commit time in each block of a shard's changes.
//!
//! Commit times need not rise: a clock can be set back, and a cluster's nodes have different ones.
//! A binary search could therefore miss changes. Instead, a read skips each block whose times are
//! all outside its range, and checks every record of the others.
//!
//! ```text
//! block   0           1           2           3            (incomplete)
//! times   Jan to Feb  Feb to Mar  Apr to Apr  Mar to May   unknown
//! March   skipped     read        skipped     read         read
//! ```
//!
//! A complete block never changes, so its times are computed once and stored in the index.

use std::ops::ControlFlow;
use std::sync::Mutex;

use mutex::lock;
use serde::{Deserialize, Serialize};
use wire::Seq;

use super::shard::Shard;
use crate::model::{Record, TimeRange};

/// Changes per block. It is part of the index's format.
const BLOCK_LEN: u64 = 4_096;

/// One call reads about this much of the journal: twice what is written between two checkpoints.
const SUMMARY_BYTES_MAX: usize = 512 << 20;

/// The times of the first blocks.
#[derive(Debug, Default)]
pub(super) struct BlockTimes(Mutex<Vec<Times>>);

/// In Unix milliseconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Times {
    earliest: i64,
    latest: i64,
}

impl Shard {
    /// Loads or computes the times of further complete blocks.
    pub(super) fn summarize_times(&self) {
        let mut bytes = 0;
        while bytes < SUMMARY_BYTES_MAX && !self.queue.is_closed() {
            let known = lock(&self.times.0).len();
            let block = known as u64;
            if block >= self.head().get() / BLOCK_LEN {
                return;
            }
            let stored = self.index.times(block).ok().flatten();
            let times = stored.or_else(|| self.compute_times(block, &mut bytes));
            let mut blocks = lock(&self.times.0);
            if blocks.len() == known {
                // A damaged block is never skipped, so that a read reports the damage.
                blocks.push(times.unwrap_or(Times {
                    earliest: i64::MIN,
                    latest: i64::MAX,
                }));
            }
        }
    }

    /// True if the block of the change `seq` is known to have no change in `range`.
    pub(super) fn is_outside(&self, seq: Seq, range: TimeRange) -> bool {
        let block = seq.get().saturating_sub(1) / BLOCK_LEN;
        let times = || lock(&self.times.0).get(block as usize).copied();
        range.is_bounded()
            && times().is_some_and(|times| !range.overlaps(times.earliest, times.latest))
    }

    /// Moves `position` forward past the blocks that are outside `range`.
    pub(super) fn skip_forward(&self, mut position: Seq, range: TimeRange) -> Seq {
        while self.is_outside(position.next(), range) {
            position = Seq::new((position.get() / BLOCK_LEN + 1) * BLOCK_LEN);
        }
        position
    }

    /// Moves `position` back past the blocks that are outside `range`.
    pub(super) fn skip_backward(&self, mut position: Seq, range: TimeRange) -> Seq {
        while position > Seq::ZERO && self.is_outside(position, range) {
            position = Seq::new((position.get() - 1) / BLOCK_LEN * BLOCK_LEN);
        }
        position
    }

    /// Reads and stores the times of `block`, and adds its size to `bytes`.
    fn compute_times(&self, block: u64, bytes: &mut usize) -> Option<Times> {
        let mut times = Times {
            earliest: i64::MAX,
            latest: i64::MIN,
        };
        let mut is_complete = false;
        let first = Seq::new(block * BLOCK_LEN + 1);
        let scanned = self.journal.scan(first, &mut |record| {
            let Some(at_ms) = Record::time_of(record.payload) else {
                return ControlFlow::Break(());
            };
            *bytes += record.payload.len();
            times.earliest = times.earliest.min(at_ms);
            times.latest = times.latest.max(at_ms);
            is_complete = record.seq.get() >= (block + 1) * BLOCK_LEN;
            if is_complete {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        (scanned.is_ok() && is_complete).then(|| {
            self.index.put_times(block, times);
            times
        })
    }
}
