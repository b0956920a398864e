//! Finds where the database may choose among rows, and so give the application others than us.
//!
//! ```text
//! issues   (id 1, rank 5, "a")   (id 2, rank 5, "b")
//!
//! select title … order by rank limit 1   We get "a", and the application "b". Renaming "b" leaves
//!                                        our rows as they are.
//! select title … order by rank           We get "a", "b", and the application "b", "a". Giving "b"
//!                                        the rank 6 changes only the application's order.
//! ```
//!
//! Neither can happen if rows that tie are equal in every selected value. That is certain if the
//! sort keys *determine* those values, as a primary key does all columns of its row, and an
//! equality one of its sides.

use std::cmp::Ordering;
use std::sync::Arc;

use database::{Catalog, Dialect};

use super::Advice;
use super::dependence::NARROW;
use crate::bind::{ColumnRef, Expr, Limit, OccurrenceId, Op, Query, Select, Tree};

/// The functions that list their rows in some order.
const LISTS: &str = "array array_agg group_concat json_agg json_arrayagg json_group_array \
    json_group_object json_object_agg json_objectagg jsonb_agg jsonb_group_array \
    jsonb_group_object string_agg xmlagg";

/// The window functions that tell tied rows apart.
const POSITIONAL: &str = "first_value lag last_value lead nth_value ntile row_number";

/// The ties among the rows of a result.
#[derive(Debug, Default)]
pub(super) struct Ties {
    /// From this many rows, the application can have got other values.
    pub(super) limit: Option<Limit>,
    /// True if tied rows can differ, and a sort key is not selected.
    pub(super) hides_order: bool,
    /// True if the tied rows of a subquery can differ.
    pub(super) hides_inner_order: bool,
    /// True if it has a LIMIT after an order with such ties.
    has_unstable_page: bool,
}

impl Ties {
    pub(super) fn of(tree: &Tree, catalog: &Catalog) -> Self {
        let root = &tree.root;
        let mut ties = Self::default();
        for select in &tree.selects {
            if select.order.is_empty() || has_equal_ties(select, tree, catalog) {
                continue;
            }
            if root
                .branches
                .iter()
                .any(|branch| Arc::ptr_eq(branch, select))
            {
                let is_selected = |key: &Expr| select.items.iter().any(|item| is_same(item, key));
                ties.hides_order |= !select.order.iter().all(|term| is_selected(&term.expr));
                ties.has_unstable_page = root.is_sliced;
            } else {
                ties.hides_inner_order = true;
            }
        }
        if tree.exprs.iter().any(|expr| calls_any(expr, LISTS)) {
            ties.limit = Some(Limit::Fixed(0));
        } else if root.is_sliced && !is_stable(root, tree, catalog) {
            let limit = root.limit.filter(|_| root.select.is_some());
            ties.limit = Some(limit.unwrap_or(Limit::Fixed(0)));
        }
        ties
    }

    pub(super) fn advice(&self) -> Option<Advice> {
        let cause = "it has a LIMIT, and its order may not be unique";
        let fix = "end its ORDER BY with the primary key";
        self.has_unstable_page.then(|| Advice::new(cause, fix))
    }
}

/// True if the selected values decide the order of the rows, as far as the statement defines one.
pub(super) fn shows_order(tree: &Tree) -> bool {
    let root = tree.root.select.as_ref();
    tree.selects.iter().all(|select| {
        let is_root = root.is_some_and(|root| Arc::ptr_eq(root, select));
        let is_selected = |key: &Expr| select.items.iter().any(|item| is_same(item, key));
        select
            .order
            .iter()
            .all(|term| is_root && is_selected(&term.expr))
    })
}

/// Describes a choice inside the statement. It can affect any row of the result, and so also where
/// a LIMIT ends.
pub(super) fn ambiguity(tree: &Tree, catalog: &Catalog) -> Option<Advice> {
    let is_unstable = |query: &Query| !is_stable(query, tree, catalog);
    let mut derived = tree.occurrences.iter().map(|occurrence| &occurrence.query);
    let picks_rows = |expr: &Arc<Expr>| {
        // For a value, SQLite takes the first of several rows, where Postgres fails.
        let takes_first =
            catalog.dialect.allows_ungrouped_columns() && !matches!(expr.op, Op::In(_));
        let is_cut = |query: &&Query| query.is_sliced || takes_first && !query.has_one_row;
        let subqueries = expr.args.iter().filter_map(|arg| arg.subquery());
        !matches!(expr.op, Op::Exists(_)) && subqueries.filter(is_cut).any(is_unstable)
    };
    if derived.any(|query| query.is_sliced && is_unstable(query))
        || tree.exprs.iter().any(picks_rows)
    {
        return Some(Advice::new(
            "a subquery keeps some of its rows, and their order may not be unique",
            "give that subquery an ORDER BY that ends with a primary key",
        ));
    }
    if ends_page_by_list(tree) {
        let cause = "it has a LIMIT, and `group_concat()` may decide which rows it returns";
        return Some(Advice::new(cause, NARROW));
    }
    tree.selects.iter().find_map(|select| {
        let is_positional = |expr: &Arc<Expr>| {
            calls_any(expr, POSITIONAL)
                || matches!(expr.op, Op::Call(_)) && expr.sql.contains("ROWS ")
        };
        let has_windows = !select.windows.is_empty();
        if has_windows && select.exprs.iter().any(is_positional) {
            Some(Advice::new(
                "a window function depends on an order that may not be unique",
                NARROW,
            ))
        } else if has_windows && select.is_distinct && !has_equal_ties(select, tree, catalog) {
            Some(Advice::new(
                "DISTINCT ON keeps one of several rows, and their order may not be unique",
                "give it an ORDER BY that ends with the primary key",
            ))
        } else if has_bare_column(select, tree, catalog) {
            Some(Advice::new(
                "it selects a column that is neither grouped nor aggregated",
                "add that column to GROUP BY, or aggregate it",
            ))
        } else {
            None
        }
    })
}

/// True if a `group_concat` does more than fill a column of a LIMIT's rows. Its value depends on
/// the order of its rows, and on MySQL's `group_concat_max_len`, which recorders do not report.
fn ends_page_by_list(tree: &Tree) -> bool {
    let exprs = tree.exprs.iter();
    let count = exprs.filter(|expr| calls_any(expr, "group_concat")).count();
    let plain = tree.root.select.iter();
    let plain = plain.filter(|select| !select.has_having && !select.is_distinct);
    let items = plain.flat_map(|select| &select.items);
    let shown = items.map(|item| item.sql.to_lowercase().matches("group_concat(").count());
    tree.root.is_sliced && count > shown.sum()
}

/// True if any way of breaking its ties gives the same rows.
fn is_stable(query: &Query, tree: &Tree, catalog: &Catalog) -> bool {
    let select = query.select.as_ref().filter(|_| !query.is_open);
    select.is_some_and(|select| has_equal_ties(select, tree, catalog))
}

fn has_equal_ties(select: &Select, tree: &Tree, catalog: &Catalog) -> bool {
    let keys = select.order.iter().map(|term| &*term.expr);
    let determined = Determined::by(keys, select, tree, catalog);
    select.items.iter().all(|item| determined.has(item))
        && (select.windows.is_empty() || select.from.iter().all(|id| determined.has_row(*id)))
}

/// True if SQLite takes a value from any row of a group.
fn has_bare_column(select: &Select, tree: &Tree, catalog: &Catalog) -> bool {
    let is_grouped = select.has_totals || !select.groups.is_empty();
    if !is_grouped || !catalog.dialect.allows_ungrouped_columns() {
        return false;
    }
    let determined = Determined::by(select.groups.iter().map(Arc::as_ref), select, tree, catalog);
    // Without groups, it has a single row to sort.
    let order = select.order.iter().filter(|_| !select.groups.is_empty());
    let keys = order.map(|term| &term.expr);
    !select
        .items
        .iter()
        .chain(keys)
        .all(|expr| determined.has(expr))
}

/// The values that are the same in two rows of a SELECT if some keys are.
pub(super) struct Determined<'a> {
    select: &'a Select,
    tree: &'a Tree,
    catalog: &'a Catalog,
    keys: Vec<&'a Expr>,
    columns: Vec<ColumnRef>,
}

impl<'a> Determined<'a> {
    pub(super) fn by(
        keys: impl Iterator<Item = &'a Expr>,
        select: &'a Select,
        tree: &'a Tree,
        catalog: &'a Catalog,
    ) -> Self {
        let mut determined = Self {
            select,
            tree,
            catalog,
            keys: Vec::new(),
            columns: Vec::new(),
        };
        // A collation can make different strings equal.
        let is_exact = |key: &&Expr| key.ty.collation.is_none() || determined.is_unique(key);
        determined.keys = keys.filter(is_exact).collect();
        determined.columns = determined
            .keys
            .iter()
            .filter_map(|key| key.column())
            .collect();
        while let Some(column) = determined.next_column() {
            determined.columns.push(column);
        }
        determined
    }

    /// True for a row whose key is determined, or one of an enclosing query.
    pub(super) fn has_row(&self, occurrence: OccurrenceId) -> bool {
        let mut keys = self.candidate_keys(occurrence);
        let has = |&column: &usize| self.columns.contains(&ColumnRef { occurrence, column });
        !self.select.from.contains(&occurrence) || keys.any(|key| key.iter().all(has))
    }

    fn candidate_keys(&self, occurrence: OccurrenceId) -> impl Iterator<Item = &[usize]> {
        let table = self.tree.occurrences[occurrence].table.into_iter();
        table.flat_map(|id| self.catalog.tables[id].candidate_keys())
    }

    fn has(&self, expr: &Expr) -> bool {
        let is_aggregate = |op: &Op| matches!(op, Op::Aggregate(_));
        let groups = &self.select.groups;
        match &expr.op {
            _ if self.keys.iter().any(|key| is_same(key, expr)) => true,
            Op::Column(column) => self.columns.contains(column) || self.has_row(column.occurrence),
            // Grouping sets have several rows for the same values.
            Op::Aggregate(_) if self.select.has_totals => groups.is_empty(),
            Op::Aggregate(_) => groups
                .iter()
                .all(|term| !term.contains(&is_aggregate) && self.has(term)),
            Op::Name => false,
            Op::Rows(query) => {
                let outer = query.outer.as_ref();
                outer.is_some_and(|outer| outer.iter().all(|id| self.has_row(*id)))
            }
            _ => expr.args.iter().all(|arg| self.has(arg)),
        }
    }

    /// A further column that an equality determines.
    fn next_column(&self) -> Option<ColumnRef> {
        let is_required =
            |column: &ColumnRef| !self.tree.occurrences[column.occurrence].is_optional;
        let filters = self.select.filters();
        let mut filtered = filters.filter_map(|condition| self.equated(condition));
        let left_joins = self.select.joins.iter().filter(|join| !join.keeps_right);
        let mut joined = left_joins.flat_map(|join| {
            let is_right = |column: &ColumnRef| join.right == [column.occurrence];
            // Otherwise one of two tied rows could have a match, and the other NULLs.
            let is_settled = |part: &Expr| match &part.op {
                Op::Column(column) => is_right(column) || self.has(part),
                Op::Name | Op::Rows(_) => self.has(part),
                _ => true,
            };
            let mut parts = join
                .conditions
                .iter()
                .flat_map(|condition| condition.parts());
            let conditions = parts.all(is_settled).then_some(&join.conditions);
            let equated = conditions
                .into_iter()
                .flatten()
                .filter_map(|condition| self.equated(condition));
            Vec::from_iter(equated.filter(is_right))
        });
        filtered.find(is_required).or_else(|| joined.next())
    }

    /// The column that `condition` equates with a determined value, unless it is one itself.
    fn equated(&self, condition: &Expr) -> Option<ColumnRef> {
        let (Op::Compare(Ordering::Equal, false), [left, right]) =
            (&condition.op, &condition.args[..])
        else {
            return None;
        };
        let (column, value) = match (self.has(left), self.has(right)) {
            (true, false) => (right, left),
            (false, true) => (left, right),
            _ => return None,
        };
        let is_exact = match (&column.ty.collation, &value.ty.collation) {
            (None, None) => true,
            (_, None) => {
                matches!(value.op, Op::Input(..) | Op::String(_)) && self.is_unique(column)
            }
            (own, other) => own == other && self.is_unique(column),
        };
        column.column().filter(|_| is_exact)
    }

    /// True for MySQL's text whose equal values are the same: a whole key, or a term of GROUP BY.
    fn is_unique(&self, expr: &Expr) -> bool {
        let is_key = expr.column().is_some_and(|column| {
            let mut keys = self.candidate_keys(column.occurrence);
            keys.any(|key| key == [column.column])
        });
        match self.catalog.dialect {
            Dialect::Mysql => is_key || self.select.groups.iter().any(|term| is_same(term, expr)),
            Dialect::Postgres | Dialect::Sqlite => false,
        }
    }
}

fn is_same(first: &Expr, second: &Expr) -> bool {
    first.column() == second.column()
        && (first.column().is_some() || !first.sql.is_empty() && first.sql == second.sql)
}

fn calls_any(expr: &Expr, functions: &str) -> bool {
    let (Op::Aggregate(name) | Op::Call(name)) = &expr.op else {
        return false;
    };
    functions.split(' ').any(|known| known == name)
}
