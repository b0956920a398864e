//! Has a page refetch without a known change, which bounds the effect of all that cannot be
//! followed: a cache, another database, the application's clock.
//!
//! With `verify_after = "30s"`, the interval grows with the time for which the page has been open:
//!
//! ```text
//! requests at     0 s    30 s   60 s   90 s   150 s   270 s   510 s   800 s
//! interval       30 s    30 s   30 s   60 s   120 s   240 s   290 s   290 s
//! ```
//!
//! Each interval starts with a recording, so the refetch for a real change counts too. With a blind
//! spot, it stays at 30 s. A verification does not end the recording, so a page that cannot refetch
//! now, or is too old to know verifications, still receives its changes.

use std::convert::Infallible;
use std::future::pending;
use std::time::{Duration, Instant};

use rows::config::VerifyAfter;
use tokio::time::sleep;

use super::{Page, Pages};
use crate::id::RecordingId;

/// With [`BUDGET_WAIT`](crate::pacing::BUDGET_WAIT) and the page's own delay, this stays within
/// five minutes.
const INTERVAL_MAX: Duration = Duration::from_secs(290);

/// An interval is shortened by up to this part, so that pages which were opened together separate.
const JITTER: f64 = 0.2;

/// How soon an open page notices a reloaded `verify_after`, or a new blind spot of its route.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How well a recording is followed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Coverage {
    /// True if it has a statement that is not followed, or has read a cache or a replica.
    pub(crate) has_blind_spot: bool,
    /// True if a verification can find a change before the next poll does.
    pub(crate) is_polled: bool,
}

/// How far the verification of one subscriber has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    #[default]
    Early,
    Overdue,
    /// Its turn has come.
    Due,
}

/// The age at which a recording is verified. Its page had been open for `open_time` at its start.
fn interval(base: Duration, open_time: Duration, has_blind_spot: bool, jitter: f64) -> Duration {
    let grown = open_time.saturating_sub(base).min(INTERVAL_MAX).max(base);
    let interval = if has_blind_spot { base } else { grown };
    interval.mul_f64(1.0 - JITTER * jitter)
}

/// Queues the verification of `page` once it is due.
pub(crate) async fn run(
    pages: &Pages,
    page: &Page,
    id: RecordingId,
    coverage: Coverage,
) -> Infallible {
    let remaining = || {
        let (VerifyAfter::Interval(base), stats) = page.verify_after(pages)? else {
            return None;
        };
        let has_blind_spot = coverage.has_blind_spot || stats.misses_changes(Instant::now());
        let interval = interval(base, id.open_time(), has_blind_spot, id.jitter());
        Some(interval.saturating_sub(id.age()))
    };
    loop {
        match remaining() {
            Some(Duration::ZERO) => break,
            Some(time) => sleep(time.min(RECHECK_INTERVAL)).await,
            None => sleep(RECHECK_INTERVAL).await,
        }
    }
    page.verify(coverage, pages);
    pending().await
}

#[cfg(test)]
mod tests {
    use jiff::{SignedDuration, Timestamp};
    use matcher::StartPosition;
    use proptest::prelude::*;

    use super::*;
    use crate::id::RouteDigest;
    use crate::pacing::BUDGET_WAIT;

    const BASE: Duration = Duration::from_secs(30);

    /// The intervals of a page that only verifications refetch, each after the time of its start.
    fn intervals(base: Duration, has_blind_spot: bool, jitter: f64) -> Vec<(u64, u64)> {
        let start = StartPosition { history: 1, seq: 1 };
        let issue = |now| RecordingId::new(start, now, RouteDigest::UNKNOWN, Duration::ZERO);
        let mut id = issue(Timestamp::UNIX_EPOCH);
        let next = || {
            let replaced = RecordingId::parse(&id.to_string()).unwrap();
            let wait = interval(base, replaced.open_time(), has_blind_spot, jitter);
            id = issue(replaced.issued_at + SignedDuration::try_from(wait).unwrap());
            id.continue_page(&replaced);
            (replaced.issued_at.as_second() as u64, wait.as_secs())
        };
        std::iter::repeat_with(next).take(8).collect()
    }

    fn lengths(base: Duration, has_blind_spot: bool, jitter: f64) -> Vec<u64> {
        let intervals = intervals(base, has_blind_spot, jitter).into_iter();
        intervals.map(|(_, length)| length).collect()
    }

    #[test]
    fn the_interval_doubles_unless_there_is_a_blind_spot() {
        let doubling = [30, 30, 30, 60, 120, 240, 290, 290];
        assert_eq!(lengths(BASE, false, 0.0), doubling);
        assert_eq!(lengths(BASE, true, 0.0), [30; 8]);
        assert_eq!(lengths(BASE, true, 1.0), [24; 8]);
        assert_eq!(lengths(Duration::from_mins(10), false, 0.0), [600; 8]);
    }

    proptest! {
        #[test]
        fn a_page_is_verified_or_overdue_within_the_bounds(jitter in 0.0..=1.0_f64) {
            // The pacer is swept once a second, and a page waits a second before it refetches.
            let delay_s = BUDGET_WAIT.as_secs() + 2;
            for (start_s, length_s) in intervals(BASE, false, jitter) {
                let bound_s = if start_s < 60 { 40 } else { 300 };
                prop_assert!(length_s + delay_s <= bound_s);
            }
        }
    }
}
