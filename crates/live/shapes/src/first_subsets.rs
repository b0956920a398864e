//! Chooses the offset for a subset whose client has none yet. No I/O.
//!
//! A collection can request several such subsets at once, and keeps the offset of the response that
//! arrives last. Nothing shows which requests belong together:
//!
//! ```text
//! position 11   subset A is read
//! position 12   changes a row of A
//!               subset B is read, and gets offset 11, so that its client receives the change
//! ```

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use rows::Mark;

/// Covers a request that is retried a few times. A new client can receive this long a history.
const OVERLAP: Duration = Duration::from_secs(30);

/// Marks that are closer in time are merged, which bounds their number.
const RESOLUTION: Duration = Duration::from_secs(1);

/// The positions at which a log has recently begun such subsets, oldest first.
#[derive(Debug, Default)]
pub(crate) struct FirstSubsets(VecDeque<(Instant, Mark)>);

impl FirstSubsets {
    /// Records one that is about to be read at `mark`, and returns the earliest recent position.
    pub(crate) fn begin(&mut self, mark: Mark, now: Instant) -> Mark {
        self.0
            .retain(|(began, _)| now - *began <= OVERLAP + RESOLUTION);
        if self
            .0
            .back()
            .is_none_or(|(began, _)| now - *began >= RESOLUTION)
        {
            self.0.push_back((now, mark));
        }
        self.0[0].1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_offset_precedes_every_recent_subset() {
        let start = Instant::now();
        let mut subsets = FirstSubsets::default();
        let offsets = [0, 20, 30, 40, 100].map(|seq| {
            let now = start + Duration::from_secs(seq);
            subsets.begin(Mark { seq, digest: 0 }, now).seq
        });
        assert_eq!(offsets, [0, 0, 0, 20, 100]);
    }
}
