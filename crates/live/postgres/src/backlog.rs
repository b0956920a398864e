//! Measures how long commits have waited for the stream, from samples of the end of the log.
//!
//! ```text
//! 0.0 s   the log ends at 10, and the stream is at 10    no lag
//! 0.5 s   a transaction has committed; the log ends at 25
//! 1.0 s   another has; the log ends at 30, the stream is at 10    the lag is 0.5 s
//! 1.5 s   the stream is at 25                                     the lag is 0.5 s
//! ```

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Beyond this many, every second sample is dropped, which overstates the lag a little.
const SAMPLES_MAX: usize = 1_024;

/// The leader of a cluster publishes a record every second, or every second sample.
const SILENT_SAMPLES_MAX: u64 = 4;

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The samples that the stream has not reached, oldest first.
    pending: VecDeque<Pending>,
    /// How many samples were taken.
    count: u64,
    /// The transactions that had completed at the last one, unless a further commit is known.
    completed: Option<u64>,
    /// In a cluster, the value of `count` at the leader's last record.
    heard_at: Option<u64>,
    /// The last sample that found the leader silent.
    silent_at: Option<u64>,
}

#[derive(Debug)]
struct Pending {
    seq: u64,
    number: u64,
    taken_at: Instant,
}

impl Backlog {
    /// Notes that the flushed log ends at `seq`, after `completed` transactions.
    pub(crate) fn sample(&mut self, seq: u64, completed: u64, now: Instant) {
        self.count += 1;
        let is_silent = |heard_at| self.count - heard_at >= SILENT_SAMPLES_MAX;
        if self.heard_at.is_some_and(is_silent) {
            self.silent_at = Some(self.count);
        }
        // The writes of an open transaction delay no commit until there is one.
        if self.completed.replace(completed) == Some(completed) {
            return;
        }
        if self.pending.len() == SAMPLES_MAX {
            let mut is_kept = false;
            self.pending.retain(|_| {
                is_kept = !is_kept;
                is_kept
            });
        }
        self.pending.push_back(Pending {
            seq,
            number: self.count,
            taken_at: now,
        });
    }

    /// Has the next sample count, although no transaction may have completed. Reads wait behind a
    /// commit that is logged but not visible.
    pub(crate) const fn note_invisible_commit(&mut self) {
        self.completed = None;
    }

    /// Notes that the stream has every commit up to `seq`.
    pub(crate) fn reach(&mut self, seq: u64) {
        let reached = self.pending.partition_point(|pending| pending.seq <= seq);
        self.pending.drain(..reached);
    }

    /// Notes a record from the leader of a cluster.
    pub(crate) const fn hear_leader(&mut self) {
        self.heard_at = Some(self.count);
    }

    /// True if the oldest commit has waited while the cluster had no leader.
    pub(crate) fn spans_failover(&self) -> bool {
        let oldest = self.pending.front();
        oldest.is_some_and(|oldest| Some(oldest.number) <= self.silent_at)
    }

    pub(crate) fn lag(&self, now: Instant) -> Duration {
        let oldest = self.pending.front();
        oldest.map_or(Duration::ZERO, |oldest| now - oldest.taken_at)
    }

    /// The lag in samples, which leaves out the time for which this process was paused.
    pub(crate) fn missed_samples(&self) -> u64 {
        let oldest = self.pending.front();
        oldest.map_or(0, |oldest| self.count - oldest.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_oldest_undelivered_commit() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut backlog = Backlog::default();
        backlog.sample(10, 1, at(0));
        backlog.reach(10);
        backlog.sample(20, 1, at(1));
        assert_eq!(backlog.lag(at(9)), Duration::ZERO);
        for second in 2..5_000 {
            backlog.sample(20 + second, second, at(second));
        }
        assert_eq!(backlog.lag(at(5_000)).as_secs(), 4_998);
        assert!(backlog.pending.len() <= SAMPLES_MAX);
        backlog.reach(20 + 4_990);
        assert_eq!(backlog.lag(at(5_000)).as_secs(), 9);
        assert_eq!(backlog.missed_samples(), 8);
    }
}
