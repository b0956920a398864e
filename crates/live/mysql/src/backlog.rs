//! Notices when something stays behind the positions that it should reach.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// How many samples can be outstanding. Counting them, and not the time, excuses our own pauses.
const OUTSTANDING_MAX: usize = 3;

/// The positions that are yet to be reached, with the time at which each was sampled.
#[derive(Default)]
pub(crate) struct Backlog(VecDeque<(u64, Instant)>);

impl Backlog {
    /// Returns true, and starts again, if too many samples are outstanding.
    pub(crate) fn is_overdue(&mut self, target: u64, reached: u64) -> bool {
        self.0.push_back((target, Instant::now()));
        self.0.retain(|(target, _)| *target > reached);
        let is_overdue = self.0.len() > OUTSTANDING_MAX;
        if is_overdue {
            self.0.clear();
        }
        is_overdue
    }

    pub(crate) fn age(&self) -> Duration {
        let oldest = self.0.front();
        oldest.map_or(Duration::ZERO, |(_, sampled_at)| sampled_at.elapsed())
    }
}
