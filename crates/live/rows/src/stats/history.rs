//! The last hour of one query, in intervals of equal length.

use std::collections::VecDeque;
use std::time::Duration;

use serde::Serialize;

/// The length of an interval. The console's charts assume it.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);

/// One hour, which takes about 30 KB.
pub(super) const INTERVALS_KEPT: usize = 360;

/// Five minutes, after which a query that was fixed no longer looks costly.
const INTERVALS_RECENT: usize = 30;

/// What happened in one interval, or in several together.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Interval {
    /// The most at any moment.
    pub(super) subscribers: usize,
    /// The most at any moment.
    pub(super) results: usize,
    reads: u64,
    unchanged_reads: u64,
    pub(super) slow_reads: u32,
    pub(super) wide_commits: u32,
    pub(super) failures: u32,
    pub(super) database_seconds: f64,
    lag_count: u64,
    lag_sum_seconds: f64,
    lag_max_seconds: f64,
}

impl Interval {
    pub(super) fn add_read(&mut self, has_changed: bool, lag: Option<Duration>) {
        self.reads += 1;
        self.unchanged_reads += u64::from(!has_changed);
        if let Some(seconds) = lag.as_ref().map(Duration::as_secs_f64) {
            self.lag_count += 1;
            self.lag_sum_seconds += seconds;
            self.lag_max_seconds = self.lag_max_seconds.max(seconds);
        }
    }

    fn merge(self, other: &Self) -> Self {
        Self {
            subscribers: self.subscribers.max(other.subscribers),
            results: self.results.max(other.results),
            reads: self.reads + other.reads,
            unchanged_reads: self.unchanged_reads + other.unchanged_reads,
            slow_reads: self.slow_reads + other.slow_reads,
            wide_commits: self.wide_commits + other.wide_commits,
            failures: self.failures + other.failures,
            database_seconds: self.database_seconds + other.database_seconds,
            lag_count: self.lag_count + other.lag_count,
            lag_sum_seconds: self.lag_sum_seconds + other.lag_sum_seconds,
            lag_max_seconds: self.lag_max_seconds.max(other.lag_max_seconds),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) current: Interval,
    complete: VecDeque<Interval>,
}

impl History {
    pub(super) fn end_interval(&mut self) {
        if self.complete.len() == INTERVALS_KEPT {
            self.complete.pop_front();
        }
        self.complete.push_back(std::mem::take(&mut self.current));
    }

    /// The complete intervals, oldest first.
    pub(super) fn complete(&self) -> Vec<Interval> {
        self.complete.iter().copied().collect()
    }

    /// The complete intervals of the last five minutes, oldest first.
    pub(super) fn recent(&self) -> impl Iterator<Item = &Interval> {
        let older = self.complete.len().saturating_sub(INTERVALS_RECENT);
        self.complete.range(older..)
    }

    /// Those and the current interval together.
    pub(super) fn recent_total(&self) -> Interval {
        self.recent().fold(self.current, Interval::merge)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_recent_for_five_minutes_and_kept_for_an_hour() {
        let mut history = History::default();
        history.current.add_read(false, Some(INTERVAL));
        for age in 1..=INTERVALS_KEPT + 1 {
            history.end_interval();
            let kept = history.complete();
            let reads: u64 = kept.iter().map(|interval| interval.reads).sum();
            assert_eq!(kept.len(), age.min(INTERVALS_KEPT));
            assert_eq!(reads, u64::from(age <= INTERVALS_KEPT));
            let recent = history.recent_total();
            assert_eq!(recent.unchanged_reads, u64::from(age <= INTERVALS_RECENT));
            assert_eq!(recent.lag_max_seconds > 0.0, age <= INTERVALS_RECENT);
        }
    }
}
