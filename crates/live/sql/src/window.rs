//! The incremental plan: a filter, an order and a limit on the rows of one table.

use std::cmp::Ordering;

use database::{Row, TableId, Value};

use crate::bind::Limit;
use crate::input::Template;
use crate::predicate::{Collation, Predicate};

/// The most values of one subquery that a result keeps in memory.
pub(crate) const SUBQUERY_VALUES_MAX: usize = 10_000;

/// How to update a result from changed rows alone.
#[derive(Clone, Debug)]
pub struct WindowPlan {
    /// The table.
    pub table: TableId,
    /// The table's column for each column that is read.
    pub columns: Vec<usize>,
    /// The WHERE clause and the policy.
    pub predicate: Predicate,
    /// The subqueries of the predicate.
    pub subqueries: Vec<Template>,
    pub(crate) order: Vec<SortKey>,
    pub(crate) limit: Limit,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SortKey {
    /// An index into the columns that are read.
    pub(crate) column: usize,
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
    pub(crate) collation: Collation,
}

impl WindowPlan {
    /// What to keep of a subquery's rows. Too many become one unknown value, with which only the
    /// database can compare a row.
    pub fn subquery_values(rows: Vec<Row>) -> Row {
        if rows.len() > SUBQUERY_VALUES_MAX {
            return [Value::Unchanged].into();
        }
        rows.into_iter().flatten().collect()
    }

    /// The LIMIT, or `usize::MAX`.
    pub fn limit(&self, inputs: &[Row]) -> usize {
        self.limit.rows(inputs)
    }

    /// Orders two rows as the database does. The primary key breaks ties.
    pub fn compare(&self, a: &[Value], b: &[Value]) -> Ordering {
        let mut orders = self.order.iter().map(|key| key.compare(a, b));
        orders.find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
    }
}

impl SortKey {
    #[inline]
    pub(crate) fn compare(&self, a: &[Value], b: &[Value]) -> Ordering {
        let (order, is_reversed) = match (&a[self.column], &b[self.column]) {
            (a @ Value::Null, b) | (a, b @ Value::Null) => (a.cmp(b), !self.nulls_first),
            (a, b) => (self.collation.compare(a, b), self.is_descending),
        };
        if is_reversed { order.reverse() } else { order }
    }
}
