//! Decides which refetches may bypass the application's caches. Anyone can send their headers, so
//! the permit comes from a signal, which `refetch_budget` has paid for.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A page delays a refetch by up to a minute.
const PERMIT_LIFETIME: Duration = Duration::from_secs(120);

/// The recordings that have a permit. The refetches of further ones go by the rate.
const PERMITS_MAX: usize = 200_000;

/// The rate for each route's refetches without a permit: reloads, those of tabs that were hidden or
/// have outlasted a restart, and those of scripts that name no recording.
const UNPERMITTED_INTERVAL: Duration = Duration::from_secs(1);
const UNPERMITTED_BURST: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Permits {
    /// By the key of the recording that was signalled.
    unused: HashMap<u64, Permit>,
    /// For each route's digest, when its refetches without a permit have been paid for.
    paid_until: HashMap<u8, Instant>,
}

#[derive(Debug)]
struct Permit {
    /// A cached page has many subscribers.
    count: u32,
    idle_repeats: u8,
    granted_at: Instant,
}

impl Permits {
    /// Notes a signal. `idle_repeats` is for the recording of its refetch.
    pub(crate) fn grant(&mut self, key: u64, idle_repeats: u8, now: Instant) {
        if self.unused.len() < PERMITS_MAX {
            let earlier = self.unused.get(&key).map_or(0, |permit| permit.count);
            let permit = Permit {
                count: earlier.saturating_add(1),
                idle_repeats,
                granted_at: now,
            };
            self.unused.insert(key, permit);
        }
    }

    /// Uses one permit of a recording, and returns its `idle_repeats`.
    pub(crate) fn redeem(&mut self, key: u64) -> Option<u8> {
        let permit = self.unused.get_mut(&key)?;
        permit.count = permit.count.checked_sub(1)?;
        Some(permit.idle_repeats)
    }

    /// Counts a refetch without a permit. Returns false if its route has had too many.
    pub(crate) fn admit(&mut self, route: u8, now: Instant) -> bool {
        let paid_until = self.paid_until.entry(route).or_insert(now);
        let next = now.max(*paid_until) + UNPERMITTED_INTERVAL;
        let is_admitted = next <= now + UNPERMITTED_BURST * UNPERMITTED_INTERVAL;
        if is_admitted {
            *paid_until = next;
        }
        is_admitted
    }

    pub(crate) fn sweep(&mut self, now: Instant) {
        self.unused
            .retain(|_, permit| permit.count > 0 && now - permit.granted_at < PERMIT_LIFETIME);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_signal_permits_one_refetch_until_it_expires() {
        let mut permits = Permits::default();
        let now = Instant::now();
        for key in [1, 1, 2] {
            permits.grant(key, 4, now);
        }
        assert_eq!(
            [1, 1, 1, 3].map(|key| permits.redeem(key)),
            [Some(4), Some(4), None, None]
        );
        permits.sweep(now + PERMIT_LIFETIME);
        assert_eq!(permits.redeem(2), None);
    }

    #[test]
    fn refetches_without_a_permit_have_a_rate_for_each_route() {
        let mut permits = Permits::default();
        let start = Instant::now();
        let mut admitted = |route, seconds| {
            let now = start + Duration::from_secs(seconds);
            (0..20).filter(|_| permits.admit(route, now)).count()
        };
        assert_eq!([0, 1, 3600].map(|seconds| admitted(1, seconds)), [3, 1, 3]);
        assert_eq!(admitted(2, 3600), 3);
    }
}
