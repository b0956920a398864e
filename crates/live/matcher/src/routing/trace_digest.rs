//! A digest of the rows that one whole trace has listed, by table and column.

use std::collections::BTreeMap;

use database::{Statement, TableId, Value};
use sql::Reach;

use super::index::hash;
use super::read_set::{ReadSet, digest, digest_values, key_term};

/// The rows of one checksum. Each poll computes it again.
const CHECKSUM_ROWS_MAX: usize = 100_000;

/// The same if it has all columns, or large values. MyISAM blocks writers while it is computed.
const WIDE_CHECKSUM_ROWS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct TraceDigest {
    /// Sums, since a trace lists rows in any order.
    pub(crate) columns: BTreeMap<(TableId, usize), u64>,
    /// The total weight of the sessions among its rows.
    pub(crate) session_weight: u64,
    /// True if the trace has left out a value because of its size.
    pub(crate) lacks_values: bool,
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
        self.session_weight += reach.session_weight(row);
        for column in &reach.columns {
            let value = &row[*column];
            self.lacks_values |= *value == Value::Unchanged;
            let sum = self.columns.entry((reach.id, *column)).or_default();
            *sum = sum.wrapping_add(hash(&(key, digest_values([value]))));
        }
    }
}

/// A statement that summarises the rows of a reach.
#[derive(Debug)]
pub(crate) struct Checksum {
    pub(crate) statement: Statement,
    pub(crate) table: TableId,
    /// The columns whose checksums follow the number of rows.
    pub(crate) columns: Vec<usize>,
}

impl ReadSet {
    /// True if it lists every row and value that its result depends on.
    pub(super) fn is_fully_traced(&self) -> bool {
        let mut reaches = self.plan.reaches.iter().zip(&self.is_traced);
        reaches.all(|(reach, is_traced)| {
            reach.is_ignored || *is_traced && !reach.uses_unlisted_columns
        })
    }

    /// The statements whose checksums cover all rows that it does not list, if that is possible.
    /// If its trace `lacks_values`, they cover the listed rows too.
    pub(crate) fn checksums(&self, lacks_values: bool) -> Option<Vec<Checksum>> {
        let mut statements = Vec::new();
        let reaches = self.plan.reaches.iter().enumerate();
        for (index, reach) in reaches.filter(|(_, reach)| !reach.is_ignored) {
            let needs_all_values = lacks_values || reach.uses_unlisted_columns;
            // Comparing positions costs far less.
            if needs_all_values && self.plan.dialect.has_write_position() {
                return None;
            }
            let columns = match reach.uses_unlisted_columns {
                true if !reach.table.hidden_columns.is_empty() => return None,
                true => Vec::from_iter(0..reach.table.columns.len()),
                false => reach.columns.clone(),
            };
            let rows_max = match needs_all_values {
                true => WIDE_CHECKSUM_ROWS_MAX,
                false => CHECKSUM_ROWS_MAX,
            };
            let is_needed = needs_all_values || !self.is_traced[index];
            for path in reach.paths.iter().filter(|_| is_needed) {
                let mut trace = self.plan.trace(index);
                trace.filter(&path.filter, self.bindings());
                statements.push(Checksum {
                    statement: trace.checksum(&columns, rows_max)?,
                    table: reach.id,
                    columns: columns.clone(),
                });
            }
        }
        Some(statements).filter(|statements| !statements.is_empty())
    }
}
