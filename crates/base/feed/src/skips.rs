//! The ranges of sequence numbers that a source has skipped at its starts.
//!
//! No cursor in such a range belongs to the source's history. It was issued before the source's
//! disk was rolled back, so its client needs a gap.

use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};

use wire::Seq;

/// Finds the skipped ranges between the numbers that a source uses.
#[derive(Debug)]
pub struct Skips {
    len_min: Option<u64>,
    /// The highest number that was used.
    last: Seq,
    /// In ascending order.
    ranges: VecDeque<Range<Seq>>,
}

impl Skips {
    /// Begins after `last`. At least `len_min` unused numbers in a row are a skipped range. With
    /// `None` there are no such ranges, as in a cluster, whose other nodes may use any number.
    pub const fn new(len_min: Option<u64>, last: Seq) -> Self {
        Self {
            len_min,
            last,
            ranges: VecDeque::new(),
        }
    }

    /// Records that the source has used `numbers`.
    pub fn record(&mut self, numbers: RangeInclusive<Seq>) {
        // A reader that has yet to receive a change can be at the number just before it.
        let before = numbers.start().get().saturating_sub(1);
        let unused = before.saturating_sub(self.last.get());
        if self.len_min.is_some_and(|len_min| unused >= len_min) {
            self.ranges.push_back(self.last.next()..Seq::new(before));
        }
        self.last = self.last.max(*numbers.end());
    }

    /// Forgets every range, and continues after `last`.
    pub fn restart(&mut self, last: Seq) {
        *self = Self::new(self.len_min, last);
    }

    /// Forgets the ranges below `floor`, whose cursors are refused as too old.
    pub(crate) fn forget_below(&mut self, floor: Seq) {
        while self.ranges.front().is_some_and(|range| range.end <= floor) {
            self.ranges.pop_front();
        }
    }

    /// True if `seq` was skipped.
    pub fn contains(&self, seq: Seq) -> bool {
        let index = self.ranges.partition_point(|range| range.end <= seq);
        let range = self.ranges.get(index);
        range.is_some_and(|range| range.contains(&seq))
    }
}
