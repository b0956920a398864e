//! What the verifications of one route have found, as its pages report. It has no clock or I/O.
//!
//! | Recent responses | The route |
//! |---|---|
//! | were all the same as before | is followed |
//! | were the same, or differed | misses changes |
//! | all differed | probably shows the time or a random value |

use std::time::{Duration, Instant};

use super::count::{Count, Counter, Minute};

/// How long a report counts. A route that is followed again then returns to longer intervals.
const RETENTION: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct Verifications {
    different: Counter,
    different_at: Option<Instant>,
    unchanged_at: Option<Instant>,
}

impl Verifications {
    pub(super) fn add(&mut self, is_different: bool, now: Instant, minute: Minute) {
        if is_different {
            self.different.add(1, minute);
            self.different_at = Some(now);
        } else {
            self.unchanged_at = Some(now);
        }
    }

    pub(super) fn different(&self, minute: Minute) -> Count {
        self.different.get(minute)
    }

    pub(super) fn has_differed(&self, now: Instant) -> bool {
        is_recent(self.different_at, now)
    }

    pub(super) fn misses_changes(&self, now: Instant) -> bool {
        self.has_differed(now) && is_recent(self.unchanged_at, now)
    }
}

fn is_recent(time: Option<Instant>, now: Instant) -> bool {
    time.is_some_and(|time| now - time < RETENTION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_that_differs_in_every_response_does_not_miss_changes() {
        let now = Instant::now();
        for (reports, misses_changes) in [
            (&[false, false][..], false),
            (&[true, true, true], false),
            (&[false, true], true),
            (&[true, false], true),
        ] {
            let mut verifications = Verifications::default();
            for is_different in reports {
                verifications.add(*is_different, now, Minute::default());
            }
            assert_eq!(verifications.misses_changes(now), misses_changes);
            assert!(!verifications.misses_changes(now + RETENTION));
        }
    }
}
