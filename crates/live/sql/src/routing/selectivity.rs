//! Estimates how well a condition tells results apart, from the names and types of its columns.
//!
//! ORMs bind every constant, so `org_id = $1` and `status = $2` have the same form. Only the first
//! is likely to differ between two results. A wrong estimate costs reads, but never a change.

use std::cmp::Ordering;

use database::{Column, Table, Type};

use crate::predicate::Node;

/// The last words of the names of columns that have few values.
#[rustfmt::skip]
const SHARED_WORDS: [&str; 23] = [
    "active", "archived", "closed", "completed", "country", "currency", "deleted", "done",
    "enabled", "kind", "language", "level", "locale", "open", "priority", "public", "published",
    "role", "severity", "state", "status", "type", "visibility",
];

/// The best equality of a condition. The greatest is the narrowest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selectivity {
    /// No equality, or one such as `status = 'open'`.
    #[default]
    None,
    /// `slug = 'acme'`
    Literal,
    /// `status = $1`, whose value many results can share.
    Shared,
    /// `org_id = 5`
    LiteralId,
    /// `slug = $1`
    Input,
    /// `org_id = $1`
    InputId,
    /// `id = $1`, for the whole primary key.
    Key,
}

#[derive(PartialEq, Eq)]
enum Class {
    Shared,
    Other,
    Identifier,
}

impl Selectivity {
    /// For the rows of `table` that meet all `conditions`.
    pub(super) fn of(conditions: &[Node], table: &Table) -> Self {
        let of_node = |node| Self::of_node(node, table);
        let best = conditions.iter().map(of_node).max().unwrap_or_default();
        let columns = Vec::from_iter(conditions.iter().flat_map(Node::input_columns));
        if best == Self::InputId && is_key(table, &columns) {
            Self::Key
        } else {
            best
        }
    }

    fn of_node(node: &Node, table: &Table) -> Self {
        let of_node = |node| Self::of_node(node, table);
        let is_input = || !node.input_columns().is_empty();
        let of_column = |column: usize| match (class(table, column), is_input()) {
            (Class::Shared, false) => Self::None,
            (Class::Other, false) => Self::Literal,
            (Class::Shared, true) => Self::Shared,
            (Class::Identifier, false) => Self::LiteralId,
            (Class::Other, true) => Self::Input,
            (Class::Identifier, true) => Self::InputId,
        };
        let best = match node {
            Node::All(nodes) => nodes.iter().map(of_node).max(),
            Node::Any(nodes) => {
                let is_constant = |node: &&Node| matches!(node, Node::Constant(_));
                let on_rows = nodes.iter().filter(|node| !is_constant(node));
                // An optional parameter narrows only the results that supply it.
                let optional = nodes.iter().find(is_constant).map(|_| Self::Input);
                let worst = on_rows.map(of_node).min().unwrap_or_default();
                Some(worst.min(optional.unwrap_or(worst)))
            }
            Node::Compare(column, Ordering::Equal, ..) => Some(of_column(*column)),
            Node::InRows(fields) => fields.iter().map(|field| of_column(field.0)).max(),
            _ => None,
        };
        best.unwrap_or_default()
    }
}

/// True if the column looks like a status or a type.
pub(super) fn is_shared(table: &Table, column: usize) -> bool {
    class(table, column) == Class::Shared
}

fn is_key(table: &Table, columns: &[usize]) -> bool {
    !table.key.is_empty() && table.key.iter().all(|column| columns.contains(column))
}

fn class(table: &Table, index: usize) -> Class {
    let Column { name, kind, .. } = &table.columns[index];
    let name = snake_case(name);
    let stem = name.strip_suffix("_id");
    let last_word = stem.unwrap_or(&name).rsplit('_').next().unwrap_or_default();
    let has_few_values = matches!(kind, Type::Bool | Type::Enum)
        || SHARED_WORDS.contains(&last_word)
        || name.starts_with("is_")
        || name.starts_with("has_");
    if has_few_values && table.key != [index] {
        Class::Shared
    } else if stem.is_some() || *kind == Type::Uuid || table.key.contains(&index) {
        Class::Identifier
    } else {
        Class::Other
    }
}

/// Turns `orgId` and `ORG_ID` into `org_id`.
fn snake_case(name: &str) -> String {
    let mut converted = String::new();
    let mut is_in_word = false;
    for character in name.chars() {
        if is_in_word && character.is_ascii_uppercase() {
            converted.push('_');
        }
        is_in_word = character.is_ascii_lowercase();
        converted.push(character.to_ascii_lowercase());
    }
    converted
}
