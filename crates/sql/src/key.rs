//! Chooses the columns that identify a row of a join or an aggregate.
//!
//! A poor choice only makes patches larger, because rows with equal keys are numbered.

use database::Catalog;
use sqlparser::ast::{Expr, GroupByExpr, Select, SelectItem};

use crate::relation::{Relation, factors, output, selected};

/// The grouping columns, else the selected primary keys, else all columns.
pub(crate) fn infer(select: Option<&Select>, names: &[&str], catalog: &Catalog) -> Vec<usize> {
    let all = || (0..names.len()).collect();
    let Some(select) = select else { return all() };
    let mut key: Vec<_> = match &select.group_by {
        GroupByExpr::Expressions(terms, _) if !terms.is_empty() => {
            let position = |term| {
                select
                    .projection
                    .iter()
                    .map_while(selected)
                    .position(|it| it == term)
            };
            terms
                .iter()
                .filter_map(|it| position(it).or_else(|| output(it, names, catalog.dialect)))
                .collect()
        }
        // Aggregates without groups give one row.
        _ if select
            .projection
            .iter()
            .all(|it| matches!(selected(it), Some(Expr::Function(_)))) =>
        {
            return Vec::new();
        }
        _ => {
            let relations = factors(select).filter_map(|it| Relation::of(catalog, it));
            relations
                .filter_map(|it| primary_key(&it, select, names))
                .flatten()
                .collect()
        }
    };
    if key.is_empty() {
        key.extend(names.iter().position(|it| *it == "id"));
    }
    key.dedup();
    if key.is_empty() { all() } else { key }
}

fn primary_key(relation: &Relation<'_>, select: &Select, names: &[&str]) -> Option<Vec<usize>> {
    let find = |&column: &usize| {
        let name = select.projection.iter().find_map(|item| match item {
            _ if selected(item).is_some_and(|it| relation.column(it) != Some(column)) => None,
            SelectItem::ExprWithAlias { alias, .. } => Some(&alias.value),
            _ => Some(&relation.table.columns[column].name),
        })?;
        names.iter().position(|it| it.eq_ignore_ascii_case(name))
    };
    relation.table.key.iter().map(find).collect()
}
