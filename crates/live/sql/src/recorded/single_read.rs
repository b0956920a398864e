//! Finds what the rows of a statement and those of its trace have in common, so that only one of
//! the two is read.
//!
//! ```text
//! select * from comments where issue = $1         The statement's rows are those of the trace.
//! select i.*, u.* from issues i left join users…  They include each user that the trace looks up.
//! select count(*) from comments where issue = $1  The statement's row follows from the trace.
//! ```
//!
//! A statement that is not recognised only costs both reads.

use std::collections::BTreeMap;

use database::{Catalog, Comparison, Row, TableId, Type, Value};

use crate::bind::{Expr, Limit, OccurrenceId, Op, Select, Tree};
use crate::planner::Prepared;
use crate::routing::{Reach, ReadPlan};

/// How one read can stand for both the statement and the trace.
#[derive(Clone, Debug, Default)]
pub struct SingleRead {
    /// The tables whose rows the result copies, with the position of each column in the result.
    copies: BTreeMap<TableId, BTreeMap<usize, usize>>,
    /// Set if a result with fewer rows than this has all rows of its only reach.
    reach_limit: Option<Limit>,
    /// The result's columns, if all can be computed from the rows of its only reach.
    totals: Option<Vec<Total>>,
}

/// An aggregate over all rows. The numbers are the indexes of integer columns.
#[derive(Clone, Copy, Debug)]
enum Total {
    CountRows,
    Count(usize),
    Sum {
        column: usize,
        /// True if its type is `numeric` or `decimal`, which is read as text.
        is_text: bool,
    },
}

impl SingleRead {
    pub(super) fn of(prepared: &Prepared, plan: &ReadPlan, catalog: &Catalog) -> Self {
        let tree = &prepared.tree;
        let is_aligned = !prepared.fields().is_empty();
        let Some(select) = tree.root.select.as_deref().filter(|_| is_aligned) else {
            return Self::default();
        };
        let exact_reach = exact_reach(tree, select, plan);
        let has_row_for_each = !select.has_totals
            && select.items.iter().all(|item| !item.has_unknown_call())
            && select
                .order
                .iter()
                .all(|term| !term.expr.has_unknown_call());
        let totals = exact_reach
            .filter(|_| !tree.root.is_sliced)
            .and_then(|reach| {
                let items = select.items.iter().zip(&prepared.description.columns);
                let totals = items.map(|(item, (_, kind))| Total::of(item, *kind, reach, catalog));
                totals.collect()
            });
        let copies = select.from.iter();
        Self {
            copies: copies
                .filter_map(|occurrence| copied_columns(tree, select, *occurrence, plan))
                .collect(),
            reach_limit: exact_reach
                .and(tree.root.limit)
                .filter(|_| has_row_for_each),
            totals,
        }
    }

    /// The row of the table of `reach` that a `row` of the result shows, as a trace would list it.
    /// After an outer join, all its values can be NULL.
    pub fn table_row(&self, reach: &Reach, row: &[Value]) -> Option<Row> {
        let positions = self.copies.get(&reach.id)?;
        let mut table_row = vec![Value::Unchanged; reach.table.columns.len()];
        for column in reach.traced_columns() {
            table_row[*column] = row[*positions.get(column)?].clone();
        }
        Some(table_row.into())
    }

    /// True if a result of `row_count` rows has each row of its only reach, and no other.
    pub fn has_whole_reach(&self, row_count: usize, inputs: &[Row]) -> bool {
        self.reach_limit
            .is_some_and(|limit| row_count < limit.rows(inputs))
    }

    /// True if [`totals`](Self::totals) can succeed.
    pub const fn has_totals(&self) -> bool {
        self.totals.is_some()
    }

    /// The result's only row, given all `rows` of its reach.
    pub fn totals(&self, rows: &[Row]) -> Option<Row> {
        let totals = self.totals.as_ref()?.iter();
        totals.map(|total| total.compute(rows)).collect()
    }
}

impl Total {
    /// `kind` is the type of `item`.
    fn of(item: &Expr, kind: Type, reach: &Reach, catalog: &Catalog) -> Option<Self> {
        let Op::Aggregate(name) = &item.op else {
            return None;
        };
        // Only its text shows DISTINCT and FILTER.
        let is_call_with = |argument: &str| {
            let call = format!("{name}({argument})");
            item.sql.eq_ignore_ascii_case(&call) && !catalog.definitions.contains_key(name)
        };
        if name == "count" && is_call_with("*") {
            return Some(Self::CountRows);
        }
        let argument = item.args.first().filter(|arg| is_call_with(&arg.sql))?;
        let column = argument.column()?.column;
        if !reach.columns.contains(&column) || reach.table.columns[column].kind != Type::Int {
            return None;
        }
        let is_text = kind != Type::Int && !catalog.dialect.has_dynamic_types();
        match name.as_str() {
            "count" => Some(Self::Count(column)),
            "sum" => Some(Self::Sum { column, is_text }),
            _ => None,
        }
    }

    /// Returns `None` after an overflow, or for a value that is no integer, as SQLite allows.
    fn compute(self, rows: &[Row]) -> Option<Value> {
        let values = |column: usize| {
            let values = rows.iter().map(move |row| &row[column]);
            values.filter(|value| **value != Value::Null)
        };
        Some(match self {
            Self::CountRows => Value::Int(rows.len() as i64),
            Self::Count(column) => Value::Int(values(column).count() as i64),
            Self::Sum { column, .. } if values(column).next().is_none() => Value::Null,
            Self::Sum { column, is_text } => {
                let sum = values(column).try_fold(0, |sum: i64, value| match value {
                    Value::Int(value) => sum.checked_add(*value),
                    _ => None,
                })?;
                if is_text {
                    sum.to_string().as_str().into()
                } else {
                    Value::Int(sum)
                }
            }
        })
    }
}

/// The only reach, if it has exactly the rows that pass WHERE, and those are not grouped.
fn exact_reach<'a>(tree: &Tree, select: &Select, plan: &'a ReadPlan) -> Option<&'a Reach> {
    let ([reach], [occurrence]) = (&plan.reaches[..], &tree.occurrences[..]) else {
        return None;
    };
    let is_exact = plan.has_all_conditions
        && occurrence.plain_sql.is_some()
        && select.from.len() == 1
        && !select.combines_rows
        && reach.is_traced
        && matches!(&reach.paths[..], [path] if path.link.is_none());
    is_exact.then_some(reach)
}

/// The table of `occurrence`, and the position at which `select` returns each of its columns.
fn copied_columns(
    tree: &Tree,
    select: &Select,
    occurrence: OccurrenceId,
    plan: &ReadPlan,
) -> Option<(TableId, BTreeMap<usize, usize>)> {
    let bound = &tree.occurrences[occurrence];
    let id = bound.table.filter(|_| bound.plain_sql.is_some())?;
    let table = &plan.reaches.iter().find(|reach| reach.id == id)?.table;
    // The statement can run with other settings than a trace, and print other types differently.
    let is_comparable = |column: &usize| table.columns[*column].comparison != Comparison::None;
    let is_copy = select.groups.is_empty()
        && !select.has_totals
        && select.merged.is_empty()
        && table.key.iter().all(is_comparable);
    let items = select.items.iter().enumerate();
    let positions = items.filter_map(|(position, item)| {
        let column = item.column()?;
        (column.occurrence == occurrence).then_some((column.column, position))
    });
    is_copy.then(|| (id, positions.collect()))
}
