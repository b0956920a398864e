//! Counts the results of one query that do not follow their writes at once.

use matcher::Lag;
use serde::Serialize;

/// The results that lag at present, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Lagging {
    /// See [`Lag::Slowed`].
    pub slowed: usize,
    /// See [`Lag::Behind`].
    pub behind: usize,
    /// See [`Lag::Polled`].
    pub polled: usize,
}

impl Lagging {
    /// Records that the lag of one result has changed.
    pub const fn change(&mut self, from: Option<Lag>, to: Option<Lag>) {
        if let Some(lag) = from {
            let count = self.count(lag);
            *count = count.saturating_sub(1);
        }
        if let Some(lag) = to {
            *self.count(lag) += 1;
        }
    }

    /// Adds the results of another query.
    pub const fn add(&mut self, other: Self) {
        self.slowed += other.slowed;
        self.behind += other.behind;
        self.polled += other.polled;
    }

    const fn count(&mut self, lag: Lag) -> &mut usize {
        match lag {
            Lag::Slowed => &mut self.slowed,
            Lag::Behind => &mut self.behind,
            Lag::Polled => &mut self.polled,
        }
    }
}
