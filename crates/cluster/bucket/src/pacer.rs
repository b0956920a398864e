//! Makes nodes take turns at the head when the store limits the rate of writes to one object.
//!
//! Google Cloud Storage and R2 allow about one write a second. After such a refusal, a node commits
//! only when the head has been unchanged for a while. The longer its writes have waited, the
//! shorter that while is, so nodes go in order of arrival without talking to each other:
//!
//! | Time  | Commit | Then A has waited | B     | C     |
//! |-------|--------|-------------------|-------|-------|
//! | 0 s   | A      | 0 s               | 2.4 s | 1.2 s |
//! | 1.2 s | B      | 1.2 s             | 0 s   | 2.4 s |
//! | 2.4 s | C      | 2.4 s             | 1.2 s | 0 s   |
//!
//! A random back-off was rejected: some node then loses every race until its deadline.

use std::time::Duration;

use tokio::time::Instant;

/// The time that such a store requires between two writes to an object.
pub(crate) const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// How long the head must be unchanged for a write that has just arrived.
const QUIET_TIME_MAX: Duration = Duration::from_millis(1_500);

/// The quiet time shrinks by this fraction of the wait, and so is [`WRITE_INTERVAL`] after 6 s.
const SENIORITY_DIVISOR: u32 = 12;

/// How long a refusal slows the node down.
const PACING_TIME: Duration = Duration::from_secs(10);

/// What one node knows about the store's limit.
#[derive(Debug)]
pub(crate) struct Pacer {
    /// The number of the last commit, and when this node first saw it.
    commit: u64,
    changed_at: Instant,
    throttled_at: Option<Instant>,
}

impl Pacer {
    pub(crate) fn new(commit: u64, now: Instant) -> Self {
        Self {
            commit,
            changed_at: now,
            throttled_at: None,
        }
    }

    /// Records that the store has refused a write of the head because of its rate.
    pub(crate) fn on_throttled(&mut self, now: Instant) {
        self.throttled_at = Some(now);
    }

    /// Records that the log ends at `commit`.
    pub(crate) fn on_head(&mut self, commit: u64, now: Instant) {
        if commit == self.commit {
            return;
        }
        // The store is accepting a burst, so the head may never be quiet.
        if now - self.changed_at < WRITE_INTERVAL / 2 {
            self.throttled_at = None;
        }
        self.commit = commit;
        self.changed_at = now;
    }

    pub(crate) fn is_pacing(&self, now: Instant) -> bool {
        self.throttled_at
            .is_some_and(|time| now - time < PACING_TIME)
    }

    /// The time until the turn of writes that have waited `since`, or `None` if it has come.
    pub(crate) fn delay(&self, since: Instant, now: Instant) -> Option<Duration> {
        let quiet_time = QUIET_TIME_MAX.saturating_sub((now - since) / SENIORITY_DIVISOR);
        let turn = self.changed_at + quiet_time;
        (self.is_pacing(now) && now < turn).then(|| turn - now)
    }
}
