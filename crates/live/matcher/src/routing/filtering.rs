//! Decides which reaches of a read set get a [`KeyFilter`], and when their rows are listed.

use database::{Commit, Row, Statement, TableId};
use sql::{Path, ReadPlan, Selectivity};

use super::key_filter::{KeyFilter, Layout, Narrowing, Unlisted};
use super::read_set::ReadSet;

/// A join value that a trace has found for a path of a reach that it does not list.
pub(super) type UntracedJoin = (usize, usize, Row);

impl ReadSet {
    /// Drops its key filter, which the next read then builds again.
    pub(crate) fn clear_filter(&mut self) {
        if let Some(filter) = &mut self.filter {
            filter.clear();
        }
    }

    /// Notes that `table` has changed in an unknown way.
    pub(crate) fn invalidate_table(&mut self, table: TableId) {
        let mut filtered = self.filter.iter().flat_map(|filter| filter.layout.keys());
        if filtered.any(|index| self.plan.reaches[*index].id == table) {
            self.clear_filter();
        }
        self.invalidate();
    }

    /// Has the key filter list the rows of `commit` whose values in the snapshot no change shows.
    pub(super) fn list_rewritten(&mut self, commit: &Commit) {
        let Some(filter) = &mut self.filter else {
            return;
        };
        for (table, key) in &commit.rewritten {
            for (index, reach) in self.plan.reaches.iter().enumerate() {
                if reach.id == *table {
                    filter.list_by_key(index, key);
                }
            }
        }
    }

    /// Precedes a trace. Returns true if the key filter must be built, which needs a whole one.
    pub(super) fn prepare_filter(&mut self) -> bool {
        if self.filter.as_deref().is_some_and(KeyFilter::is_overfull) {
            self.clear_filter();
        }
        let layout = self.layout();
        let current = self.filter.as_ref().map(|filter| &filter.layout);
        !layout.is_empty() && current != Some(&layout)
    }

    /// Follows a trace, which has found `joins`.
    pub(super) fn update_filter(&mut self, joins: Vec<UntracedJoin>) {
        let layout = self.layout();
        if layout.is_empty() {
            return self.clear_filter();
        }
        let filter = self.filter.get_or_insert_default();
        if filter.layout != layout {
            filter.begin(layout);
        }
        for (child, path, values) in joins {
            filter.add_join(&self.plan, child, path, values);
        }
        filter.finish();
    }

    /// True if its key filter is about to list all its rows.
    pub(crate) fn is_building_filter(&self) -> bool {
        self.filter.as_deref().is_some_and(KeyFilter::is_building)
    }

    /// The table whose keys must be listed next, if there is one.
    pub(crate) fn table_to_list(&self) -> Option<TableId> {
        self.filter.as_ref()?.next_table(&self.plan)
    }

    /// The statement for the next page of those keys.
    pub(crate) fn key_statement(&self) -> Option<Statement> {
        self.filter.as_ref()?.statement(&self.plan, self.bindings())
    }

    /// Takes that page, which is the last if it `is_late`. Returns a table that it has given up.
    pub(crate) fn load_keys(
        &mut self,
        rows: Vec<Row>,
        is_late: bool,
    ) -> Option<(TableId, Unlisted)> {
        self.filter.as_mut()?.load(&self.plan, rows, is_late)
    }

    /// The reaches that have proved too large, if a filter can tell their rows from others.
    fn layout(&self) -> Layout {
        let mut layout = Layout::new();
        let has_overflowed = |index: &usize| {
            let filter = self.filter.as_ref();
            self.plan.reaches[*index].is_traced
                && !self.is_traced[*index]
                && filter.is_none_or(|filter| !filter.unlisted.contains(index))
        };
        for index in (0..self.plan.reaches.len()).filter(has_overflowed) {
            let narrowing = |path: &Path| match &path.link {
                Some(link) if self.usable(Some(link)).is_some() => Some(Narrowing::TracedParent),
                Some(link) if link.is_plain() && layout.contains_key(&link.parent) => {
                    Some(Narrowing::FilteredParent)
                }
                _ => is_private(path).then_some(Narrowing::Condition),
            };
            if self.can_filter
                && narrowed_reaches(&self.plan)[index]
                && let Some(paths) = self.plan.reaches[index]
                    .paths
                    .iter()
                    .map(narrowing)
                    .collect()
            {
                layout.insert(index, paths);
            }
        }
        layout
    }
}

/// For each reach, whether a condition on it or on its ancestors selects one tenant's rows.
pub(super) fn narrowed_reaches(plan: &ReadPlan) -> Vec<bool> {
    let mut narrowed = Vec::<bool>::new();
    for reach in &plan.reaches {
        let is_narrowed = |path: &Path| {
            is_private(path) || path.link.as_ref().is_some_and(|link| narrowed[link.parent])
        };
        narrowed.push(reach.is_traced && !reach.is_ignored && reach.paths.iter().all(is_narrowed));
    }
    narrowed
}

/// True if few results share the rows that match the path's own condition.
pub(super) fn is_private(path: &Path) -> bool {
    path.selectivity > Selectivity::Shared
}
