//! Takes rows of a trace from the result of a recorded statement, which was read in the same
//! snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use database::{Row, Value};
use sql::{Path, Reach, SingleRead};

use super::read_set::{ReadSet, project};
use crate::results::record::Record;

/// A trace leaves out the values that a change can omit, and only the database knows which those
/// are. In Postgres they take 2,000 bytes, which a `jsonb` with less text can do.
const VALUE_BYTES_MAX: usize = 1_000;

/// A result that was just read, and what its plan knows about its rows.
#[derive(Clone, Copy)]
pub(crate) struct ShownRows<'a> {
    pub(crate) records: &'a [Arc<Record>],
    pub(crate) plan: &'a SingleRead,
}

impl ShownRows<'_> {
    /// All rows of `reach`, if the result has them.
    pub(super) fn whole_reach(self, set: &ReadSet, reach: &Reach) -> Option<Vec<Row>> {
        let is_whole = self.plan.has_whole_reach(self.records.len(), &set.inputs);
        self.table_rows(reach).filter(|_| is_whole)
    }

    /// The rows of `reach` that have these `keys` and meet the conditions of `path`, if the result
    /// has a row for each key.
    pub(super) fn by_keys<'a>(
        self,
        set: &ReadSet,
        reach: &Reach,
        path: Option<&Path>,
        keys: impl Iterator<Item = &'a Row>,
    ) -> Option<Vec<Row>> {
        let rows = self.table_rows(reach)?.into_iter();
        let mut shown = BTreeMap::from_iter(rows.map(|row| (project(&row, &reach.table.key), row)));
        let mut found = Vec::new();
        for key in keys {
            let row = shown.remove(key)?;
            let matches = path.map_or(Ok(true), |path| path.filter.matches(&row, set.bindings()));
            found.extend(matches.ok()?.then_some(row));
        }
        Some(found)
    }

    fn table_rows(self, reach: &Reach) -> Option<Vec<Row>> {
        let is_small = |value: &Value| Value::bytes(std::slice::from_ref(value)) <= VALUE_BYTES_MAX;
        let table_row = |record: &Arc<Record>| {
            let row = self.plan.table_row(reach, record.values());
            row.filter(|row| row.iter().all(is_small))
        };
        self.records.iter().map(table_row).collect()
    }
}
