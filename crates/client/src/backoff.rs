//! Growing pauses with jitter. The randomness is a seed, so that a test can repeat a run.

use std::time::Duration;

/// A source of jitter: a 64-bit xorshift, which is spread enough to part a herd of clients.
#[derive(Clone, Debug)]
pub(crate) struct Jitter(u64);

impl Jitter {
    /// Starts from `seed`; any value will do.
    pub(crate) const fn from_seed(seed: u64) -> Self {
        Self(seed | 1)
    }

    /// Starts from the system's randomness. Without any the pauses still grow, but in step.
    pub(crate) fn from_system() -> Self {
        Self::from_seed(getrandom::u64().unwrap_or(0x9e37_79b9_7f4a_7c15))
    }

    /// A pause of `middle`, half of it more or less.
    pub(crate) fn around(&mut self, middle: Duration) -> Duration {
        middle / 2 + middle.mul_f64(self.fraction())
    }

    /// A number from 0 to 1.
    pub(crate) fn fraction(&mut self) -> f64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        let share = (self.0 >> 32) as u32;
        f64::from(share) / f64::from(u32::MAX)
    }
}

/// Exponential backoff: each delay is twice the last, up to a cap, with ±50 % jitter.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    next: Duration,
    max: Duration,
    jitter: Jitter,
}

impl Backoff {
    /// Starts at `first` and grows to `max`, both before jitter.
    pub fn new(first: Duration, max: Duration) -> Self {
        Self::with_jitter(first, max, Jitter::from_system())
    }

    pub(crate) const fn with_jitter(first: Duration, max: Duration, jitter: Jitter) -> Self {
        Self {
            first,
            next: first,
            max,
            jitter,
        }
    }

    /// Returns the delay before the next attempt.
    pub fn pause(&mut self) -> Duration {
        let middle = self.next;
        self.next = (middle * 2).min(self.max);
        self.jitter.around(middle)
    }

    /// Returns to the first delay, after a success.
    pub const fn reset(&mut self) {
        self.next = self.first;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_to_the_cap_with_jitter_and_begin_again_after_success() {
        let (first, max) = (Duration::from_millis(100), Duration::from_secs(5));
        let mut backoff = Backoff::with_jitter(first, max, Jitter::from_seed(7));
        let mut middle = first;
        for _ in 0..100 {
            let pause = backoff.pause();
            assert!(pause >= middle / 2 && pause <= middle * 3 / 2, "{pause:?}");
            middle = (middle * 2).min(max);
        }
        backoff.reset();
        assert!(backoff.pause() <= first * 3 / 2);
    }

    #[test]
    fn two_seeds_part_ways() {
        let pause = |seed| Jitter::from_seed(seed).around(Duration::from_secs(1));
        assert_ne!(pause(1 << 40), pause(1 << 41));
    }
}
