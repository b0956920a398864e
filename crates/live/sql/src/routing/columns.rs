//! Finds the columns whose values can affect a result.
//!
//! In `select u.name from (select * from users) u`, the subquery names every column, but nothing
//! reads its `last_seen`. ORMs and views produce this often.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{Catalog, TableId};

use crate::bind::{Expr, Op, Select, Tree};

/// For each table, its key and the columns that the statement depends on. The
/// expressions at the addresses `unread` do not count.
pub(super) fn used(
    tree: &Tree,
    catalog: &Catalog,
    unread: &BTreeSet<usize>,
) -> BTreeMap<TableId, Vec<usize>> {
    let read = read_columns(tree, unread);
    let mut used = BTreeMap::<_, BTreeSet<usize>>::new();
    for (occurrence, read) in tree.occurrences.iter().zip(read) {
        let Some(id) = occurrence.table else { continue };
        let table = &catalog.tables[id];
        let columns = used.entry(id).or_default();
        let is_captured = |column: &usize| table.columns[*column].is_captured;
        // A generated column that changes lack may be computed from any other.
        if catalog.dialect.captures_stored_columns() && !read.iter().all(is_captured) {
            columns.extend((0..table.columns.len()).filter(is_captured));
        } else {
            columns.extend(read.into_iter().chain(table.key.iter().copied()));
        }
    }
    used.into_iter()
        .map(|(id, columns)| (id, Vec::from_iter(columns)))
        .collect()
}

/// The columns that are [`used`] only because a generated column may be computed from them.
pub(crate) fn presumed_inputs(
    tree: &Tree,
    catalog: &Catalog,
    unread: &BTreeSet<usize>,
) -> BTreeSet<(TableId, usize)> {
    let mut inputs = BTreeSet::new();
    for (id, columns) in used(tree, catalog, unread) {
        let key = &catalog.tables[id].key;
        let others = columns.into_iter().filter(|column| !key.contains(column));
        inputs.extend(others.map(|column| (id, column)));
    }
    for (occurrence, read) in tree.occurrences.iter().zip(read_columns(tree, unread)) {
        inputs.retain(|(id, column)| occurrence.table != Some(*id) || !read.contains(column));
    }
    inputs
}

/// The columns of each occurrence that something reads.
fn read_columns(tree: &Tree, unread: &BTreeSet<usize>) -> Vec<BTreeSet<usize>> {
    let mut read = Vec::new();
    // The items of select lists that matter only if one of these columns of occurrences does.
    let mut consumers = BTreeMap::<*const Expr, Vec<_>>::new();
    for (id, occurrence) in tree.occurrences.iter().enumerate() {
        read.push(BTreeSet::from_iter(
            (0..occurrence.fields.len()).filter(|_| occurrence.is_read_whole),
        ));
        if let Some(select) = occurrence
            .query
            .select
            .as_ref()
            .filter(|_| occurrence.query.is_transparent)
        {
            for (column, item) in passed_through(select) {
                consumers.entry(item).or_default().push((id, column));
            }
        }
    }
    for expr in tree
        .exprs
        .iter()
        .filter(|expr| matches!(expr.op, Op::Exists(_)))
    {
        if let Some(select) = expr.args[0]
            .subquery()
            .and_then(|query| query.select.as_ref())
        {
            consumers.extend(passed_through(select).map(|(_, item)| (item, Vec::new())));
        }
    }
    if tree.has_opaque_names {
        consumers.clear();
    }
    // A subquery is bound before the expressions that read its columns.
    for expr in tree.exprs.iter().rev() {
        let is_read = |(id, column): &(usize, usize)| read[*id].contains(column);
        if let Some(column) = expr.column()
            && !unread.contains(&expr.address())
            && consumers
                .get(&Arc::as_ptr(expr))
                .is_none_or(|columns| columns.iter().any(is_read))
        {
            read[column.occurrence].insert(column.column);
        }
    }
    read
}

/// The items that do not decide which rows `select` returns, with their positions.
fn passed_through(select: &Select) -> impl Iterator<Item = (usize, *const Expr)> {
    let items = select.items.iter().map(Arc::as_ptr).enumerate();
    items.filter(|(_, item)| {
        let mut terms = select
            .groups
            .iter()
            .chain(select.order.iter().map(|term| &term.expr));
        // `ORDER BY 1 COLLATE NOCASE` and grouping sets can refer to items without the binder.
        !select.is_distinct
            && !select.has_totals
            && !terms.any(|term| Arc::as_ptr(term) == *item || term.column().is_none())
    })
}
