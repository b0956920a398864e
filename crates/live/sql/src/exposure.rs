//! Finds the columns whose text a result can contain.
//!
//! ```sql
//! select u.id, upper(u.name) as shout, u.password is null as is_new,
//!        (select json_agg(k) from keys k where k.owner = u.id) as keys
//! from users u where u.token = :token
//! ```
//!
//! This result exposes `name` and each text column of `keys`, as `shout` and `keys`. It does not
//! expose `token`, which only filters, or `password`, of which only a boolean remains. The row
//! `k` as JSON is a *wildcard*, like `*`: it also has each column that a migration adds.
//!
//! The search does not see what a function reads by itself, or what one in FROM returns.

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Type, quote};
use sqlparser::tokenizer::Token;

use crate::bind::{ColumnRef, Expr, OccurrenceId, Op, Query, Tree};
use crate::output::OutputColumn;
use crate::planner::Prepared;
use crate::text::Text;

/// The functions that return every column of a row. An application's own function chooses some.
const ROW_ENCODERS: [&str; 5] = [
    "json_agg",
    "jsonb_agg",
    "row_to_json",
    "to_json",
    "to_jsonb",
];

/// The reserved words that are common as the names of columns.
const RESERVED_WORDS: &str = "all check column default desc end from group index limit offset \
    order primary references table to user when where window";

/// What the rows of a statement disclose.
#[derive(Clone, Debug, Default)]
pub struct Exposure {
    /// The names of the stored columns whose text they can contain, and of their computed columns.
    pub names: BTreeSet<String>,
    /// The SQL of each column that reaches them through `*`, or a whole row as JSON.
    pub wildcard_columns: Vec<String>,
}

impl Exposure {
    /// `columns` are the first columns of the statement's result.
    pub(crate) fn find(prepared: &Prepared, columns: &[OutputColumn]) -> Self {
        let tree = &prepared.tree;
        let mut finder = Finder {
            tree,
            exposure: Self::default(),
            pending: Vec::new(),
            visited: BTreeSet::new(),
        };
        for (index, column) in columns.iter().enumerate() {
            let field = prepared.fields().get(index);
            // An ORM's alias for a copy, such as `token_title`, says nothing about its value.
            let is_copy = field.is_some_and(|field| field.ty.origin.is_some());
            if !is_copy && can_hold_text(column.kind) {
                finder.exposure.names.insert(column.name.clone());
            }
            finder.add_column(&tree.root, index);
        }
        if tree.root.is_open && has_star(&prepared.text) {
            let names = columns.iter().map(|column| identifier(&column.name));
            finder.exposure.wildcard_columns.extend(names);
        } else {
            finder.add_wildcards(&tree.root);
        }
        while let Some(expr) = finder.pending.pop() {
            finder.visit(expr);
        }
        finder.exposure
    }
}

struct Finder<'a> {
    tree: &'a Tree,
    exposure: Exposure,
    pending: Vec<&'a Expr>,
    /// The addresses of expressions. Each use of a view or a CTE leads to the same ones.
    visited: BTreeSet<usize>,
}

impl<'a> Finder<'a> {
    fn add_column(&mut self, query: &'a Query, index: usize) {
        for items in select_lists(query) {
            // In an open query, the positions of the items are unknown.
            let items = match query.is_open {
                true => items,
                false => items.get(index..=index).unwrap_or_default(),
            };
            self.pending.extend(items.iter().map(Arc::as_ref));
        }
    }

    fn visit(&mut self, expr: &'a Expr) {
        if !can_hold_text(expr.ty.kind) || !self.visited.insert(expr.address()) {
            return;
        }
        let tree = self.tree;
        self.pending.extend(expr.args.iter().map(Arc::as_ref));
        if let Some(column) = expr.column() {
            self.visit_column(column);
        } else if let Some(query) = expr.subquery() {
            self.add_column(query, 0);
        } else if let Some(&occurrence) = tree.whole_rows.get(&expr.address()) {
            for column in 0..tree.occurrences[occurrence].fields.len() {
                self.visit_column(ColumnRef { occurrence, column });
            }
        } else if let Op::Aggregate(name) | Op::Call(name) = &expr.op
            && ROW_ENCODERS.contains(&name.as_str())
            && let Some(row) = expr.args.first()
            && let Some(&occurrence) = tree.whole_rows.get(&row.address())
        {
            self.add_row_as_wildcard(occurrence);
        }
    }

    fn visit_column(&mut self, ColumnRef { occurrence, column }: ColumnRef) {
        let tree = self.tree;
        let source = &tree.occurrences[occurrence];
        let field = &source.fields[column];
        if source.table.is_some() && can_hold_text(field.ty.kind) {
            self.exposure.names.insert(field.name.clone());
        }
        self.add_column(&source.query, column);
    }

    fn add_row_as_wildcard(&mut self, occurrence: OccurrenceId) {
        let tree = self.tree;
        let source = &tree.occurrences[occurrence];
        if source.table.is_none() {
            return self.add_wildcards(&source.query);
        }
        for column in 0..source.fields.len() {
            self.add_wildcard_column(ColumnRef { occurrence, column });
        }
    }

    /// Adds the columns of tables and views that `query` returns through an unbroken chain of `*`.
    fn add_wildcards(&mut self, query: &'a Query) {
        let tree = self.tree;
        let mut queries = vec![query];
        let mut seen = BTreeSet::new();
        while let Some(query) = queries.pop() {
            let items = select_lists(query).flatten();
            let expanded = items.filter(|item| tree.expanded.contains(&item.address()));
            let parts = expanded.flat_map(|item| item.parts());
            for column in parts.filter_map(Expr::column) {
                let source = &tree.occurrences[column.occurrence];
                if source.table.is_some() {
                    self.add_wildcard_column(column);
                } else if seen.insert(column.occurrence) {
                    queries.push(&source.query);
                }
            }
        }
    }

    fn add_wildcard_column(&mut self, ColumnRef { occurrence, column }: ColumnRef) {
        let source = &self.tree.occurrences[occurrence];
        let mut sql = identifier(&source.fields[column].name);
        let mut selects = self.tree.selects.iter();
        if selects.any(|select| select.from.len() > 1 && select.from.contains(&occurrence)) {
            sql = format!("{}.{sql}", identifier(&source.alias));
        }
        if !self.exposure.wildcard_columns.contains(&sql) {
            self.exposure.wildcard_columns.push(sql);
        }
    }
}

/// The select list of each branch, or the RETURNING clause of a write.
fn select_lists(query: &Query) -> impl Iterator<Item = &[Arc<Expr>]> {
    let selected = query.branches.iter().map(|select| select.items.as_slice());
    selected.chain(query.target.iter().map(|target| target.returned.as_slice()))
}

/// True if the outermost select list has `*`, as far as the tokens show.
fn has_star(text: &Text) -> bool {
    text.level(0).any(|index| {
        *text.token(index) == Token::Mul && text.follows(index, "select|distinct|all|returning|,|.")
    })
}

const fn can_hold_text(kind: Type) -> bool {
    match kind {
        Type::Bool | Type::Enum | Type::Float | Type::Int | Type::Time => false,
        Type::Any | Type::Array | Type::Json | Type::Other | Type::Text | Type::Uuid => true,
    }
}

/// Quotes `name` only if it needs that.
pub(crate) fn identifier(name: &str) -> String {
    let is_plain = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '_');
    let needs_quotes = !name.chars().all(is_plain)
        || name.starts_with(|letter: char| letter.is_ascii_digit())
        || RESERVED_WORDS.split(' ').any(|word| word == name);
    match needs_quotes {
        true => quote(name),
        false => name.to_owned(),
    }
}
