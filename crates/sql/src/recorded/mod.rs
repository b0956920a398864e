//! Plans a statement that an application has run, to learn when its result changes.

use std::sync::Arc;

use database::Row;

use crate::bind::Limit;
use crate::query::QueryPlan;
use crate::routing::ReadPlan;

/// What planning needs to know about a recorded statement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recorded {}

/// How the result of a recorded statement is compared with an earlier one.
#[derive(Clone, Debug)]
pub struct RecordedPlan {
    /// Why the statement must not be run. Only the rows of `unbounded` are then compared.
    pub touch_reason: Option<String>,
    /// The read set that does not depend on the statement's rows: it has no partitioning.
    pub unbounded: Arc<ReadPlan>,
    /// The positions of the result's columns that do not count in a comparison.
    pub ignored_outputs: Vec<usize>,
    /// From this many rows, the application can have kept other tied rows than we do.
    tie_limit: Option<Limit>,
}

impl RecordedPlan {
    pub(crate) fn new(plan: &QueryPlan) -> Self {
        let unbounded = ReadPlan {
            partitioning: None,
            ..ReadPlan::clone(&plan.read)
        };
        Self {
            touch_reason: None,
            unbounded: unbounded.into(),
            ignored_outputs: Vec::new(),
            tie_limit: None,
        }
    }

    /// True if a result of `row_count` rows has the rows that the application got. If not, the
    /// query's read set has every row that the application can have got instead.
    pub fn is_exact(&self, row_count: usize, inputs: &[Row]) -> bool {
        self.tie_limit
            .is_none_or(|limit| row_count < limit.rows(inputs))
    }
}
