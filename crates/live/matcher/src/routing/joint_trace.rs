//! Lists the rows of several read sets in one statement. They have one plan, with a single path.

use database::{Row, Statement};
use sql::Predicate;

use super::read_set::ReadSet;
use crate::limits::lowered_in_tests;

/// So many rows cost far more than a statement for each read set.
const ROWS_MAX: usize = lowered_in_tests(2_048, 8);

pub(crate) struct JointTrace<'a> {
    /// At least one.
    pub(crate) sets: Vec<&'a ReadSet>,
}

impl JointTrace<'_> {
    pub(crate) fn statement(&self) -> Statement {
        // Some repeat, so that few statements are prepared.
        let padded_len = self.sets.len().next_power_of_two();
        let padded = self.sets.iter().cycle().take(padded_len);
        let mut trace = self.sets[0].plan.trace(0);
        trace.filter_any(self.filter(), padded.map(|set| set.bindings()));
        trace.statement(ROWS_MAX)
    }

    /// Takes the `rows` of the statement, and returns those that each set's own would have. Returns
    /// `None` if they may be incomplete, or if only the database can assign one of them.
    pub(crate) fn split(&self, rows: &[Row]) -> Option<Vec<Vec<Row>>> {
        if rows.len() >= ROWS_MAX {
            return None;
        }
        let trace = self.sets[0].plan.trace(0);
        let mut shares = vec![Vec::new(); self.sets.len()];
        for row in rows {
            let table_row = trace.table_row(row.clone());
            let mut is_assigned = false;
            for (set, share) in self.sets.iter().zip(&mut shares) {
                if self.filter().matches(&table_row, set.bindings()).ok()? {
                    share.push(row.clone());
                    is_assigned = true;
                }
            }
            if !is_assigned {
                return None;
            }
        }
        Some(shares)
    }

    fn filter(&self) -> &Predicate {
        &self.sets[0].plan.reaches[0].paths[0].filter
    }
}
