//! Prices a refetch by the median of its route's recent requests.
//!
//! A request's duration includes its waiting, which costs the application little, and which says
//! nothing about the next request. Ten pages wait for one lock:
//!
//! ```text
//! 0 to 6 s     ten requests     one sample of 6 s     the price is 1 s: one sample proves little
//! at 9 s       one of 10 ms     6 s and 10 ms         the price is 10 ms
//! ```

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

/// The estimate before any request has been recorded. Most renders take at least this long.
const COST_DEFAULT: Duration = Duration::from_millis(100);

/// The highest price that rests on one request, or on what an ID claims.
pub(super) const UNCONFIRMED_COST_MAX: Duration = Duration::from_secs(1);

/// A route that has become slower has its new price after half of these.
const SAMPLES_MAX: usize = 15;

/// Beyond this many, the routes are forgotten, and measured again.
const ROUTES_MAX: usize = 2_000;

/// One request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    /// Since 1970.
    pub(crate) started_at: Duration,
    pub(crate) duration: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Costs {
    by_route: HashMap<String, Samples>,
    of_all_routes: Samples,
}

/// Oldest first.
#[derive(Debug, Default)]
struct Samples(VecDeque<Sample>);

impl Costs {
    pub(super) fn record(&mut self, route: &str, sample: Sample) {
        if self.by_route.len() >= ROUTES_MAX && !self.by_route.contains_key(route) {
            self.by_route.clear();
        }
        self.by_route.entry(route.into()).or_default().add(sample);
        self.of_all_routes.add(sample);
    }

    pub(super) fn price(&self, route: &str) -> Option<Duration> {
        self.by_route.get(route)?.median()
    }

    /// For a route without a price, that of all routes.
    pub(super) fn estimate(&self, route: Option<&str>) -> Duration {
        let price = route.and_then(|route| self.price(route));
        let price = price.or_else(|| self.of_all_routes.median());
        price.unwrap_or(COST_DEFAULT)
    }
}

impl Samples {
    /// Requests that ran mostly at the same time count once, since one cause can have delayed all.
    fn add(&mut self, sample: Sample) {
        let is_concurrent = |other: &Sample| 2 * sample.overlap(other) > sample.duration;
        if self.0.iter().any(is_concurrent) {
            return;
        }
        if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(sample);
    }

    /// The lower one of an even number.
    fn median(&self) -> Option<Duration> {
        let mut durations = Vec::from_iter(self.0.iter().map(|sample| sample.duration));
        durations.sort_unstable();
        match durations[..] {
            [] => None,
            [only] => Some(only.min(UNCONFIRMED_COST_MAX)),
            _ => Some(durations[(durations.len() - 1) / 2]),
        }
    }
}

impl Sample {
    fn overlap(&self, other: &Self) -> Duration {
        let end = (self.started_at + self.duration).min(other.started_at + other.duration);
        end.saturating_sub(self.started_at.max(other.started_at))
    }
}
