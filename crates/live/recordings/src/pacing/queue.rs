//! The order of the refetches of one route.
//!
//! The more urgent go first. Among equals, commits take turns, and within a commit the results that
//! it has changed. Commit 11 changes the boards A and B, and commit 12 changes C and, again, A:
//!
//! ```text
//! 11   A: a1 a2 a3 a4     a4 is from commit 12, but joins the pages that wait for A
//!      B: b1              the order is a1 c1 b1 c2 a2 a3 a4
//! 12   C: c1 c2
//! ```

use std::collections::{HashMap, VecDeque};

use matcher::Origin;

/// An expired page is no longer followed, so steady changes must not keep it waiting for ever.
const CHANGES_IN_A_ROW_MAX: u32 = 9;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    Verification,
    /// `unsure` or `expired`.
    Doubt,
    Change,
    SignOut,
}

#[derive(Debug)]
pub(super) struct Queue<T> {
    sign_outs: Rotation<T>,
    changes: Rotation<T>,
    doubts: Rotation<T>,
    /// How many changes have passed a doubt.
    changes_in_a_row: u32,
}

/// None of its lists is empty.
#[derive(Debug)]
struct Rotation<T> {
    commits: VecDeque<u64>,
    results_by_commit: HashMap<u64, VecDeque<u64>>,
    items_by_result: HashMap<u64, VecDeque<T>>,
}

impl<T> Queue<T> {
    pub(super) fn new() -> Self {
        Self {
            sign_outs: Rotation::new(),
            changes: Rotation::new(),
            doubts: Rotation::new(),
            changes_in_a_row: 0,
        }
    }

    pub(super) fn push(&mut self, urgency: Urgency, origin: Origin, item: T) {
        let rotation = match urgency {
            Urgency::SignOut => &mut self.sign_outs,
            Urgency::Change => &mut self.changes,
            Urgency::Doubt | Urgency::Verification => &mut self.doubts,
        };
        rotation.push(origin, item);
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        if self.has_sign_out() || self.doubts.is_empty() {
            return self.sign_outs.pop().or_else(|| self.changes.pop());
        }
        if self.changes.is_empty() || self.changes_in_a_row == CHANGES_IN_A_ROW_MAX {
            self.changes_in_a_row = 0;
            return self.doubts.pop();
        }
        self.changes_in_a_row += 1;
        self.changes.pop()
    }

    pub(super) fn has_sign_out(&self) -> bool {
        !self.sign_outs.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sign_outs.is_empty() && self.changes.is_empty() && self.doubts.is_empty()
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&T) -> bool) {
        for rotation in [&mut self.sign_outs, &mut self.changes, &mut self.doubts] {
            rotation.retain(&is_kept);
        }
    }

    /// In no particular order.
    pub(super) fn items(&self) -> impl Iterator<Item = &T> {
        let rotations = [&self.sign_outs, &self.changes, &self.doubts].into_iter();
        rotations.flat_map(|rotation| rotation.items_by_result.values().flatten())
    }
}

impl<T> Rotation<T> {
    fn new() -> Self {
        Self {
            commits: VecDeque::new(),
            results_by_commit: HashMap::new(),
            items_by_result: HashMap::new(),
        }
    }

    fn is_empty(&self) -> bool {
        self.commits.is_empty()
    }

    fn push(&mut self, origin: Origin, item: T) {
        let items = self.items_by_result.entry(origin.result).or_default();
        if items.is_empty() {
            let results = self.results_by_commit.entry(origin.seq).or_default();
            if results.is_empty() {
                self.commits.push_back(origin.seq);
            }
            results.push_back(origin.result);
        }
        items.push_back(item);
    }

    fn pop(&mut self) -> Option<T> {
        let commit = self.commits.pop_front()?;
        let mut results = self.results_by_commit.remove(&commit)?;
        let result = results.pop_front()?;
        let mut items = self.items_by_result.remove(&result)?;
        let item = items.pop_front();
        if !items.is_empty() {
            self.items_by_result.insert(result, items);
            results.push_back(result);
        }
        if !results.is_empty() {
            self.results_by_commit.insert(commit, results);
            self.commits.push_back(commit);
        }
        item
    }

    fn retain(&mut self, is_kept: impl Fn(&T) -> bool) {
        self.items_by_result.retain(|_, items| {
            items.retain(&is_kept);
            !items.is_empty()
        });
        self.results_by_commit.retain(|_, results| {
            results.retain(|result| self.items_by_result.contains_key(result));
            !results.is_empty()
        });
        self.commits
            .retain(|commit| self.results_by_commit.contains_key(commit));
    }
}
