//! What the pools of one role share: the primary, the limit on connections, and their cost.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use mutex::lock;
use tokio::time::{Instant, sleep_until};

use super::address::Host;
use super::connection::Connection;

/// A login costs Postgres about 10 ms, so replacements take at most a fifth of a core.
const REPLACEMENT_INTERVAL: Duration = Duration::from_millis(50);

/// Replacements can run this far ahead of that pace.
const REPLACEMENT_BURST: Duration = Duration::from_secs(1);

const WARNING_INTERVAL: Duration = Duration::from_hours(1);

/// The unused connections of a pool, with the least recently used first.
pub(super) type Idle = Mutex<Vec<(Connection, Instant)>>;

#[derive(Default)]
pub(crate) struct Logins {
    /// The host that was last found to be a primary.
    pub(super) last_primary: Mutex<Option<Host>>,
    count: AtomicU64,
    pools: Mutex<Vec<Weak<Idle>>>,
    pace: Mutex<Pace>,
}

#[derive(Default)]
struct Pace {
    /// When the replacements so far would have ended, at one for each interval.
    due: Option<Instant>,
    warned_at: Option<Instant>,
}

impl Logins {
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    pub(super) fn record(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the list of a new pool.
    pub(super) fn add_pool(&self) -> Arc<Idle> {
        let idle = Arc::default();
        lock(&self.pools).push(Arc::downgrade(&idle));
        idle
    }

    /// Closes the unused connections of all pools. Returns true if there were any.
    pub(super) fn close_idle(&self) -> bool {
        let pools = lock(&self.pools);
        let open = pools.iter().filter_map(Weak::upgrade);
        open.map(|idle| lock(&idle).drain(..).count())
            .sum::<usize>()
            > 0
    }

    /// Waits before a connection is opened in place of one that has had other settings.
    pub(super) async fn pace_replacement(&self) {
        let now = Instant::now();
        let start = {
            let pace = &mut *lock(&self.pace);
            let due = pace.due.map_or(now, |due| due.max(now)) + REPLACEMENT_INTERVAL;
            pace.due = Some(due);
            let start = now + (due - now).saturating_sub(REPLACEMENT_BURST);
            if start > now
                && pace
                    .warned_at
                    .is_none_or(|time| now - time >= WARNING_INTERVAL)
            {
                pace.warned_at = Some(now);
                tracing::warn!(
                    "callers lack so many combinations of settings that their statements wait for \
                     new connections; give each of them every claim in `database.settings`, or \
                     read a setting with nullif(current_setting(NAME, true), '')"
                );
            }
            start
        };
        sleep_until(start).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn replacements_beyond_a_burst_keep_their_pace() {
        let logins = Logins::default();
        let began = Instant::now();
        for (count, seconds) in [(20, 0), (60, 3)] {
            for _ in 0..count {
                logins.pace_replacement().await;
            }
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
    }
}
