//! Keeps the updates of a much-used row from the results that use none of the changed columns.
//!
//! Each of 2,000 boards joins label 1 for its name, and one page shows its counter:
//!
//! ```text
//! commit 11   sets `uses`   the index finds 2,001 results, so the row's values are remembered
//! commit 12   sets `uses`   only `uses` differs, and only one result has a query that uses it
//! commit 13   sets `name`   all 2,000 boards use that, so the index decides again
//! ```
//!
//! Anything here can be forgotten at any time, which only costs the work of commit 11.

use std::collections::{BTreeMap, HashMap};

use database::{Change, TableId};

use super::index::{Id, tuple_term};
use super::read_set::digest_values;
use crate::limits::lowered_in_tests;

/// A row is hot once a change to it has reached this many results.
pub(crate) const HOT_RESULTS_MIN: usize = lowered_in_tests(32, 2);

/// Further rows, and further sets of changed columns, are routed as usual.
const ROWS_MAX: usize = 1_024;
const COLUMN_SETS_MAX: usize = 16;

/// By the term of their keys: a digest of each column after the row's last change.
type Rows = HashMap<u64, Box<[u64]>, foldhash::fast::RandomState>;

#[derive(Debug, Default)]
pub(crate) struct HotRows {
    /// Those that have changed since the last sweep.
    rows: Rows,
    /// Those that the next sweep forgets, unless they change again.
    cooling: Rows,
    dependents: BTreeMap<(TableId, Vec<usize>), Dependents>,
}

/// The instances whose queries use one of some columns.
#[derive(Debug, Default)]
pub(crate) struct Dependents {
    /// In ascending order. Some may have been removed.
    pub(crate) ids: Vec<Id>,
    /// Later instances have not been examined yet.
    pub(crate) last_examined: Id,
}

impl HotRows {
    /// Takes the next change to a table with the primary key `key`. If it updates a hot row,
    /// returns the columns that it has changed.
    pub(super) fn update(&mut self, change: &Change, key: &[usize]) -> Option<Vec<usize>> {
        if self.rows.is_empty() && self.cooling.is_empty() {
            return None;
        }
        let term = tuple_term(change.table, key, change.old_key.as_ref()?);
        let cooling = self.cooling.remove(&term);
        let before = self.rows.remove(&term).or(cooling)?;
        let after = self.remember(change, key)?;
        let columns = 0..after.len();
        Some(
            columns
                .filter(|column| before.get(*column) != after.get(*column))
                .collect(),
        )
    }

    /// Remembers the row of an update that has kept its key, and returns its digests.
    pub(super) fn remember(&mut self, change: &Change, key: &[usize]) -> Option<&[u64]> {
        let row = change.row.as_ref()?;
        let term = tuple_term(change.table, key, change.old_key.as_ref()?);
        let new_term = tuple_term(change.table, key, key.iter().map(|column| &row[*column]));
        if term != new_term || self.rows.len() >= ROWS_MAX {
            return None;
        }
        let digests = row.iter().map(|value| digest_values([value])).collect();
        Some(self.rows.entry(term).insert_entry(digests).into_mut())
    }

    /// The list for these columns, which the caller brings up to date.
    pub(crate) fn dependents(
        &mut self,
        table: TableId,
        columns: Vec<usize>,
    ) -> Option<&mut Dependents> {
        let entry = (table, columns);
        let has_room = self.dependents.len() < COLUMN_SETS_MAX;
        (has_room || self.dependents.contains_key(&entry))
            .then(|| self.dependents.entry(entry).or_default())
    }

    /// Forgets the rows that are no longer hot, and the instances that no longer exist.
    pub(crate) fn sweep(&mut self, exists: impl Fn(&Id) -> bool) {
        self.cooling = std::mem::take(&mut self.rows);
        if self.cooling.is_empty() || self.dependents.len() == COLUMN_SETS_MAX {
            self.dependents.clear();
        }
        for dependents in self.dependents.values_mut() {
            dependents.ids.retain(&exists);
        }
    }

    /// Must be called whenever changes can be missing, or a query's plan is replaced.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}
