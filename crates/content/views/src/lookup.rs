//! A search that runs again after changes, and reports how its rows changed.
//!
//! The delay counts from the first change that the last run may have missed. Later changes do not
//! extend it, so steady writes cannot postpone a run. At most one run is in progress.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

/// How long a search waits after a change, so that a burst of writes causes one run.
pub const DEBOUNCE: Duration = Duration::from_millis(50);

/// A row of a search result.
pub trait Row: Clone + PartialEq {
    /// Returns the path of the document, which is unique within a result.
    fn path(&self) -> &str;
}

/// One difference between two results. Apply a list of them in order.
///
/// A row that moves relative to the others is removed and added.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowChange<R> {
    /// A row entered the result.
    Added {
        /// Its position in the new result.
        index: usize,
        /// The row.
        row: R,
    },
    /// A row has other values.
    Changed {
        /// Its position in the new result.
        index: usize,
        /// The row with its new values.
        row: R,
    },
    /// A row left the result.
    Removed(R),
}

/// The schedule and the last result of a live search.
///
/// Report what happens in the search's scope with the `handle_*` methods. At the
/// [`deadline`](Self::deadline), call [`start`](Self::start), run the search, and call
/// [`finish`](Self::finish) or [`retry_at`](Self::retry_at).
#[derive(Debug)]
pub struct LiveLookup<R> {
    rows: Vec<R>,
    due: Option<Instant>,
    is_running: bool,
}

impl<R: Row> LiveLookup<R> {
    /// Creates a search with no rows, whose first run is due at once.
    pub const fn new(now: Instant) -> Self {
        Self {
            rows: Vec::new(),
            due: Some(now),
            is_running: false,
        }
    }

    /// Schedules a run after the debounce delay, unless one is already scheduled.
    pub fn handle_change(&mut self, now: Instant) {
        self.due.get_or_insert(now + DEBOUNCE);
    }

    /// Schedules a run at once. Call it after a gap, and when the caller's permissions change.
    pub fn handle_gap(&mut self, now: Instant) {
        self.due = Some(self.due.map_or(now, |due| due.min(now)));
    }

    /// Starts a run and returns true, if one is due.
    pub fn start(&mut self, now: Instant) -> bool {
        let is_due = self.deadline().is_some_and(|due| due <= now);
        if is_due {
            (self.due, self.is_running) = (None, true);
        }
        is_due
    }

    /// Ends the run, and returns how its result differs from the previous one.
    pub fn finish(&mut self, rows: Vec<R>) -> Vec<RowChange<R>> {
        self.is_running = false;
        diff(&std::mem::replace(&mut self.rows, rows), &self.rows)
    }

    /// Ends a run that failed or was cancelled, and schedules the next one.
    pub const fn retry_at(&mut self, due: Instant) {
        (self.due, self.is_running) = (Some(due), false);
    }

    /// Returns when the next run is due, or `None` if the rows are current or a run is in progress.
    pub fn deadline(&self) -> Option<Instant> {
        self.due.filter(|_| !self.is_running)
    }

    /// Returns the result of the last run.
    pub fn rows(&self) -> &[R] {
        &self.rows
    }
}

/// Returns the changes from `old` to `new`, with the removals first and as few moves as possible.
fn diff<R: Row>(old: &[R], new: &[R]) -> Vec<RowChange<R>> {
    let positions: HashMap<_, _> = old.iter().map(R::path).zip(0_usize..).collect();
    let position = |row: &R| positions.get(row.path()).copied();
    let kept = longest_increasing(new.iter().filter_map(position));
    let removed = (0..old.len()).filter(|at| !kept.contains(at));
    let mut changes = Vec::from_iter(removed.map(|at| RowChange::Removed(old[at].clone())));
    for (index, row) in new.iter().cloned().enumerate() {
        match position(&row).filter(|at| kept.contains(at)) {
            Some(at) if old[at] == row => {}
            Some(_) => changes.push(RowChange::Changed { index, row }),
            None => changes.push(RowChange::Added { index, row }),
        }
    }
    changes
}

/// Returns the members of a longest increasing subsequence, found by patience sorting.
fn longest_increasing(values: impl Iterator<Item = usize>) -> HashSet<usize> {
    let (mut tails, mut previous) = (Vec::new(), HashMap::new());
    for value in values {
        let len = tails.partition_point(|tail| *tail < value);
        if len > 0 {
            previous.insert(value, tails[len - 1]);
        }
        match tails.get_mut(len) {
            Some(tail) => *tail = value,
            None => tails.push(value),
        }
    }
    std::iter::successors(tails.pop(), |value| previous.get(value).copied()).collect()
}
