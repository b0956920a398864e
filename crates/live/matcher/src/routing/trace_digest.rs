//! A digest of the rows that one whole trace has listed, by table and column.

use std::collections::BTreeMap;

use database::{TableId, Value};
use sql::Reach;

use super::index::hash;
use super::read_set::{digest, digest_values, key_term};

#[derive(Debug, Default)]
pub(crate) struct TraceDigest {
    /// Sums, since a trace lists rows in any order.
    pub(crate) columns: BTreeMap<(TableId, usize), u64>,
    /// True if the result depends on a value that the trace has not listed.
    pub(crate) is_partial: bool,
}

impl TraceDigest {
    pub(super) fn add(&mut self, reach: &Reach, row: &[Value]) {
        // Otherwise two rows without a key could exchange a value unnoticed.
        let key = if reach.table.key.is_empty() {
            digest(reach, row)
        } else {
            key_term(reach, row)
        };
        for column in &reach.columns {
            let value = &row[*column];
            self.is_partial |= *value == Value::Unchanged;
            let sum = self.columns.entry((reach.id, *column)).or_default();
            *sum = sum.wrapping_add(hash(&(key, digest_values([value]))));
        }
    }
}
