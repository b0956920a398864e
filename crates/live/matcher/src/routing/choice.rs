//! Chooses, for one result, among the alternatives of its plan, which start at different tables.
//!
//! ```sql
//! select i.id from issues i join projects p on p.id = i.project_id
//! where p.org_id = :org and i.label_id = :label
//! ```
//!
//! The first trace lists the 300 issues with the label, and finds that only 30 have a project of
//! the organisation. Most of the read set is therefore of no use. The second starts at the
//! organisation's 3 projects, lists the same 30 issues, and is kept because it is much smaller.
//! For another label, which has 5 issues in all, the first would be kept.

use sql::Alternative;

use crate::limits::lowered_in_tests;

/// An alternative must halve the read set, and save this many further entries.
pub(super) const SAVING_MIN: usize = lowered_in_tests(8, 1);

/// The cost of a reach that is too large to trace, in entries. It has at best a key filter.
const OVERFLOW_COST: usize = 1 << 20;

/// The cost if that reach is a root that all tenants share, so that nothing narrows the table.
const ROOT_OVERFLOW_COST: usize = 1 << 24;

#[derive(Debug, Default)]
pub(super) struct Choice {
    current: usize,
    overflow_cost: usize,
    /// Up to this cost, the last comparison stands.
    cost_max: usize,
    comparison: Option<Box<Comparison>>,
}

#[derive(Debug)]
struct Comparison {
    untried: Vec<usize>,
    best: usize,
    best_cost: usize,
}

impl Choice {
    pub(super) const fn note_overflow(&mut self, is_root: bool) {
        self.overflow_cost += if is_root {
            ROOT_OVERFLOW_COST
        } else {
            OVERFLOW_COST
        };
    }

    pub(super) const fn forget_overflows(&mut self) {
        self.overflow_cost = 0;
    }

    /// With more entries, the alternative that is being tried cannot win.
    pub(super) fn entries_max(&self) -> usize {
        let comparison = self.comparison.as_ref();
        comparison.map_or(usize::MAX, |comparison| comparison.best_cost / 2)
    }

    /// Takes the `size` of a whole trace, and returns the alternative that must replace it. A trace
    /// `is_wasteful` if most of its join values fail a condition at which another could start.
    pub(super) fn next(
        &mut self,
        alternatives: &[Alternative],
        size: usize,
        is_wasteful: bool,
    ) -> Option<usize> {
        let cost = size + self.overflow_cost;
        let is_poor = is_wasteful || self.overflow_cost > 0;
        if self.comparison.is_none() && is_poor && cost > self.cost_max.max(SAVING_MIN) {
            let is_worth_trying = |index: &usize| {
                let is_last_resort = alternatives[*index].is_last_resort;
                *index != self.current && (!is_last_resort || cost >= ROOT_OVERFLOW_COST)
            };
            let untried = (0..alternatives.len()).rev().filter(is_worth_trying);
            self.comparison = Some(Box::new(Comparison {
                untried: untried.collect(),
                best: self.current,
                best_cost: cost,
            }));
        }
        let mut comparison = self.comparison.take()?;
        if 2 * cost + SAVING_MIN < comparison.best_cost {
            comparison.best = self.current;
            comparison.best_cost = cost;
        }
        self.cost_max = 2 * comparison.best_cost;
        let untried = comparison.untried.pop();
        let next = untried.unwrap_or(comparison.best);
        self.comparison = untried.map(|_| comparison);
        (std::mem::replace(&mut self.current, next) != next).then_some(next)
    }
}
