//! Finds the writes that a refetch has made by chance, such as those of a queued job.
//!
//! Only a write that repeats can make pages wake each other for ever. Any other is a real change,
//! and must not be postponed as an echo. Three requests to one route:
//!
//! ```text
//! a first view   sets `views`
//! a refetch      sets `views`               an echo
//! a refetch      sets `views` and `html`    `html` is occasional, and signals the page at once
//! ```

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use crate::policy::Write;

/// Two pages of a route can take turns, of which only one writes. So a write counts as occasional
/// only this often, until it has paused for [`RETENTION`].
const REPEATS_MAX: u8 = 3;
const RETENTION: Duration = Duration::from_mins(5);

/// Beyond this many entries in a table, further writes count as echoes.
const ENTRIES_MAX: usize = 2_000;

#[derive(Debug, Default)]
pub(crate) struct OccasionalWrites {
    /// What the last request of each route has written.
    previous: HashMap<String, HashSet<Write>>,
    repeats: HashMap<Write, (u8, Instant)>,
    /// The indexes of the occasional statements, by the key of their recording.
    found: HashMap<u64, (Vec<usize>, Instant)>,
}

impl OccasionalWrites {
    /// Takes a request's writes, each with the index of its statement. Returns the occasional ones.
    pub(crate) fn find(
        &mut self,
        route: &str,
        mut writes: Vec<(usize, Write)>,
        is_refetch: bool,
        now: Instant,
    ) -> Vec<usize> {
        if self.previous.len() >= ENTRIES_MAX {
            self.previous.clear();
        }
        let own = HashSet::from_iter(writes.iter().map(|(_, write)| write.clone()));
        let previous = self.previous.insert(route.to_owned(), own.clone());
        let Some(previous) = previous.filter(|_| is_refetch) else {
            return Vec::new();
        };
        let mut occasional = &own - &previous;
        occasional.retain(|write| self.count_repeat(write, now));
        writes.retain(|(_, write)| occasional.contains(write));
        writes.into_iter().map(|(index, _)| index).collect()
    }

    /// Returns false if `write` has been occasional too often.
    fn count_repeat(&mut self, write: &Write, now: Instant) -> bool {
        if self.repeats.len() >= ENTRIES_MAX {
            return false;
        }
        let (count, last_at) = self.repeats.entry(write.clone()).or_insert((0, now));
        *count = count.saturating_add(1);
        *last_at = now;
        *count <= REPEATS_MAX
    }

    /// Keeps the result of [`find`](Self::find) on any node, until the page subscribes.
    pub(crate) fn remember(&mut self, key: u64, statements: Vec<usize>, now: Instant) {
        if self.found.len() < ENTRIES_MAX {
            self.found.insert(key, (statements, now));
        }
    }

    pub(crate) fn of(&self, key: u64) -> Vec<usize> {
        let found = self.found.get(&key);
        found.map_or_else(Vec::new, |(statements, _)| statements.clone())
    }

    pub(crate) fn sweep(&mut self, now: Instant) {
        self.repeats.retain(|_, (_, at)| now - *at < RETENTION);
        self.found.retain(|_, (_, at)| now - *at < RETENTION);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_of_every_other_refetch_soon_counts_as_an_echo() {
        let mut occasional = OccasionalWrites::default();
        let start = Instant::now();
        let found = [0, 1, 2, 3, 4, 10].map(|minute| {
            let now = start + Duration::from_mins(minute);
            let mut writes = vec![(0, Write::of_table("visits"))];
            occasional.sweep(now);
            assert!(occasional.find("/", writes.clone(), true, now).is_empty());
            writes.push((1, Write::of_table("jobs")));
            occasional.find("/", writes, true, now) == [1]
        });
        assert_eq!(found, [true, true, true, false, false, true]);
    }
}
