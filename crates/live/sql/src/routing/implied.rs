//! Derives conditions that a statement implies without stating them. Adding them changes no result.
//!
//! | SQL | implies |
//! |---|---|
//! | `a left join b on a.x = b.y where b.z = 1` | `where a.x = b.y`, because `b.z` is not NULL |
//! | `a.x = coalesce(b.y, b.z)` | `a.x = b.y or a.x = b.z` |

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Catalog, Dialect};

use super::graph::Graph;
use crate::bind::{Expr, Join, OccurrenceId, Op};

/// The outer joins that have found a match in every row which meets `conditions`, each with the
/// side that it preserves.
pub(super) fn matched_joins<'a>(
    joins: &'a [Join],
    conditions: &[Arc<Expr>],
) -> Vec<(&'a Join, &'a [OccurrenceId])> {
    let mut required = required_occurrences(conditions);
    let mut matched = Vec::new();
    // A join comes after those that it contains.
    for join in joins.iter().rev() {
        let (preserved, optional) = match (join.keeps_left, join.keeps_right) {
            (true, false) => (&join.left, &join.right),
            (false, true) => (&join.right, &join.left),
            _ => continue,
        };
        if optional.iter().any(|id| required.contains(id)) {
            required.extend(required_occurrences(&join.conditions));
            matched.push((join, &preserved[..]));
        }
    }
    matched
}

fn required_occurrences(conditions: &[Arc<Expr>]) -> BTreeSet<OccurrenceId> {
    let columns = conditions.iter().flat_map(|expr| expr.required_columns());
    columns.map(|column| column.occurrence).collect()
}

/// If `condition` equates a column with one of several others, the equality with each of them.
pub(super) fn equalities(graph: &Graph<'_>, condition: &Expr) -> Option<Vec<Arc<Expr>>> {
    let (Op::Compare(Ordering::Equal, false), [left, right]) = (&condition.op, &condition.args[..])
    else {
        return None;
    };
    let (column, choice) = match graph.operand(left) {
        Some(_) => (left, right),
        None => (right, left),
    };
    let (_, column_type) = graph.operand(column)?;
    let mut pending = Vec::from_iter(options(choice, graph.catalog)?.iter().rev());
    let mut equalities = Vec::new();
    while let Some(option) = pending.pop() {
        if let Some(inner) = options(option, graph.catalog) {
            pending.extend(inner.iter().rev());
        } else if option.sql != "NULL" {
            // With another type among them, the database could convert the others too.
            let (_, option_type) = graph.operand(option)?;
            let equality = Expr {
                op: Op::Compare(Ordering::Equal, false),
                args: vec![column.clone(), option.clone()],
                ty: condition.ty.clone(),
                sql: String::new(),
            };
            equalities.push(
                graph
                    .can_equate(column_type, option_type)
                    .then_some(Arc::new(equality))?,
            );
        }
    }
    Some(equalities).filter(|equalities| !equalities.is_empty())
}

/// The operands of which `expr` returns one, unless it is NULL.
fn options<'a>(expr: &'a Expr, catalog: &Catalog) -> Option<&'a [Arc<Expr>]> {
    match (&expr.op, catalog.dialect) {
        (Op::Case, _) => Some(&expr.args[expr.args.len() / 2..]),
        (Op::Call(name), _) if catalog.definitions.contains_key(name) => None,
        (Op::Call(name), _) if name == "coalesce" => Some(&expr.args),
        (Op::Call(name), Dialect::Mysql | Dialect::Sqlite) if name == "ifnull" => Some(&expr.args),
        _ => None,
    }
}
