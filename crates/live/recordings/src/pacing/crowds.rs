//! Lets one viewer of a cached page renew it before the others refetch.
//!
//! A cached response carries its recording, so its viewers are the subscribers of one ID. A write
//! changes a page that takes 100 ms, and that 1,000 people view:
//!
//! ```text
//! 0.00 s   viewer 1 is signalled     its refetch renders the page, and renews the entry
//! 0.45 s   viewer 2                  its recorder reports a hit on the new entry, in 2 ms
//! 0.46 s   the others, at 2 ms each
//! ```
//!
//! Until a hit is reported, each wave doubles the number that has been signalled, and each viewer
//! pays for a render. So hidden tabs, or a recorder that reports no hits, only cause a short delay.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

/// How long a crowd is remembered after its last signal.
const RETENTION: Duration = Duration::from_secs(60);

/// Each signalled recording counts as a crowd. The viewers of further ones are not held.
const CROWDS_MAX: usize = 200_000;

#[derive(Debug)]
pub(super) struct Crowds<T> {
    /// By the key of the recording.
    all: HashMap<u64, Crowd>,
    /// By the time of their next wave, and that key.
    held: BTreeMap<(Instant, u64), Vec<T>>,
}

#[derive(Debug)]
struct Crowd {
    signalled: u32,
    signalled_at: Instant,
    /// How many can be signalled before the next wave.
    allowance: u32,
    next_wave_at: Instant,
    /// The least duration of a hit, which includes the least waiting.
    hit_cost: Option<Duration>,
}

/// What happens to a viewer whose turn has come.
pub(super) enum Admission<T> {
    Render(T),
    Hit(T, Duration),
    Held,
}

impl<T> Crowds<T> {
    pub(super) fn new() -> Self {
        Self {
            all: HashMap::new(),
            held: BTreeMap::new(),
        }
    }

    /// `renewal` is the time that a signalled viewer needs to renew the entry.
    pub(super) fn admit(
        &mut self,
        key: u64,
        viewer: T,
        renewal: Duration,
        now: Instant,
    ) -> Admission<T> {
        if self.all.len() >= CROWDS_MAX && !self.all.contains_key(&key) {
            return Admission::Render(viewer);
        }
        let crowd = self.all.entry(key).or_insert(Crowd {
            signalled: 0,
            signalled_at: now,
            allowance: 1,
            next_wave_at: now,
            hit_cost: None,
        });
        if let Some(cost) = crowd.hit_cost {
            crowd.signalled_at = now;
            return Admission::Hit(viewer, cost);
        }
        if crowd.signalled == crowd.allowance {
            if now < crowd.next_wave_at {
                let held = self.held.entry((crowd.next_wave_at, key)).or_default();
                held.push(viewer);
                return Admission::Held;
            }
            crowd.allowance = crowd.allowance.saturating_mul(2);
        }
        crowd.signalled = crowd.signalled.saturating_add(1);
        crowd.signalled_at = now;
        if crowd.signalled == crowd.allowance {
            crowd.next_wave_at = now + renewal;
        }
        Admission::Render(viewer)
    }

    /// Notes that a viewer has got a newer cached response. Returns those that were held.
    pub(super) fn note_hit(&mut self, key: u64, cost: Duration) -> Vec<T> {
        let Some(crowd) = self.all.get_mut(&key) else {
            return Vec::new();
        };
        crowd.hit_cost = Some(crowd.hit_cost.map_or(cost, |known| known.min(cost)));
        let held = self.held.remove(&(crowd.next_wave_at, key));
        held.unwrap_or_default()
    }

    pub(super) fn next_wave_at(&self) -> Option<Instant> {
        self.held.first_key_value().map(|((time, _), _)| *time)
    }

    /// Returns the viewers of a crowd whose next wave is due.
    pub(super) fn take_wave(&mut self, now: Instant) -> Option<Vec<T>> {
        let first = self.held.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &T> {
        self.held.values().flatten()
    }

    pub(super) fn sweep(&mut self, now: Instant) {
        self.all
            .retain(|_, crowd| now - crowd.signalled_at < RETENTION);
    }
}
