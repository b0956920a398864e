//! Chooses the columns that identify a row of a join or an aggregate.
//!
//! A poor choice only makes patches larger, because rows with equal keys are numbered.

use database::Catalog;

use crate::bind::{ColumnRef, Expr, OccurrenceId, Op, Select, Tree};

/// The grouping columns, else the selected primary keys, else `id`, else all columns.
pub(crate) fn infer(tree: &Tree, names: &[&str], catalog: &Catalog) -> Vec<usize> {
    let all = || (0..names.len()).collect();
    let mut key: Vec<usize> = match tree.root.select.as_deref() {
        None if tree.is_parsed => return all(),
        Some(select) if select.items.len() == names.len() => {
            let position = |term: &Expr| select.items.iter().position(|item| is_same(item, term));
            let mut ops = select.items.iter().map(|item| &item.op);
            if !select.groups.is_empty() {
                select
                    .groups
                    .iter()
                    .filter_map(|term| position(term))
                    .collect()
            } else if ops.all(|op| matches!(op, Op::Aggregate(_) | Op::Call(_))) {
                // Aggregates without groups give one row.
                return Vec::new();
            } else {
                let keys = select
                    .from
                    .iter()
                    .filter_map(|id| primary_key(tree, select, *id, catalog));
                keys.flatten().collect()
            }
        }
        _ => Vec::new(),
    };
    if key.is_empty() {
        key.extend(names.iter().position(|name| *name == "id"));
    }
    key.dedup();
    if key.is_empty() { all() } else { key }
}

fn is_same(first: &Expr, second: &Expr) -> bool {
    first.column() == second.column() && (first.column().is_some() || first.sql == second.sql)
}

fn primary_key(
    tree: &Tree,
    select: &Select,
    occurrence: OccurrenceId,
    catalog: &Catalog,
) -> Option<Vec<usize>> {
    let position = |column: ColumnRef| {
        select
            .items
            .iter()
            .position(|item| item.column() == Some(column))
    };
    let find = |&column: &usize| {
        let own = ColumnRef { occurrence, column };
        let merged = select.merged.iter().find(|[_, right]| *right == own);
        position(own).or_else(|| position(merged?[0]))
    };
    catalog.tables[tree.occurrences[occurrence].table?]
        .key
        .iter()
        .map(find)
        .collect()
}
