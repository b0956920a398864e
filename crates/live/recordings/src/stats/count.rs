//! A counter that also knows its recent increase.

use std::time::Instant;

use serde::Serialize;

/// What is recent: the current minute and the four before it.
const MINUTES: usize = 5;

/// Whole minutes since some fixed moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Minute(usize);

impl Minute {
    pub(super) fn between(origin: Instant, now: Instant) -> Self {
        Self((now - origin).as_secs() as usize / 60)
    }
}

#[derive(Debug, Default)]
pub(super) struct Counter {
    total: u64,
    /// The increase in each of the last minutes, at the index of that minute modulo the length.
    minutes: [(Minute, u64); MINUTES],
}

/// The value of a [`Counter`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Count {
    pub(super) recent: u64,
    pub(super) total: u64,
}

impl Counter {
    pub(super) fn add(&mut self, amount: u64, now: Minute) {
        self.total += amount;
        let slot = &mut self.minutes[now.0 % MINUTES];
        if slot.0 != now {
            *slot = (now, 0);
        }
        slot.1 += amount;
    }

    pub(super) fn get(&self, now: Minute) -> Count {
        let minutes = self.minutes.iter();
        let recent = minutes.filter(|(minute, _)| minute.0 + MINUTES > now.0);
        Count {
            recent: recent.map(|(_, amount)| amount).sum(),
            total: self.total,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_increase_is_recent_for_five_minutes() {
        let mut counter = Counter::default();
        for (minute, amount) in [(0, 1), (4, 10), (5, 100)] {
            counter.add(amount, Minute(minute));
        }
        let recent = [5, 8, 9, 10].map(|minute| counter.get(Minute(minute)).recent);
        assert_eq!(recent, [110, 110, 100, 0]);
        assert_eq!(counter.get(Minute(10)).total, 111);
    }
}
