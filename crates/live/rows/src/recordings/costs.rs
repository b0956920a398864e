//! Estimates what a request costs the application, for the IDs that outlast this server.

use std::collections::HashMap;
use std::time::Duration;

use database::identity::Digest;

/// The estimate before any request has been recorded. Most renders take at least this long.
pub(super) const COST_DEFAULT: Duration = Duration::from_millis(100);

/// The weight of one request in an average is one part in this many.
const SMOOTHING: u32 = 8;

/// Moving averages by [`route_digest`]. The key 0 has that of all routes.
#[derive(Debug, Default)]
pub(super) struct Costs(HashMap<u8, Duration>);

/// Never 0. Two routes that collide only share their turns after a restart.
pub(super) fn route_digest(name: &str) -> u8 {
    (Digest::new().string(name).finish() % 255) as u8 + 1
}

impl Costs {
    pub(super) fn record(&mut self, route: u8, duration: Duration) {
        for key in [0, route] {
            let average = self.0.entry(key).or_insert(duration);
            *average = *average - *average / SMOOTHING + duration / SMOOTHING;
        }
    }

    pub(super) fn estimate(&self, route: u8) -> Duration {
        let known = self.0.get(&route).or_else(|| self.0.get(&0));
        known.copied().unwrap_or(COST_DEFAULT)
    }
}
