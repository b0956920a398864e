//! Finds the values of a result that are copies of a table's columns.
//!
//! A client uses them to show an optimistic edit of one record in every result. In
//!
//! ```sql
//! select i.id, upper(i.title),
//!        (select json_agg(json_build_array(l.id, l.name)) from labels l where …) as labels
//! from issues i
//! ```
//!
//! `issues.id` is at the path `["id"]`, and `labels.name` at `["labels", null, 1]`, where `null`
//! stands for each element of an array. The title is computed, so it has no origin.

use std::collections::BTreeSet;

use database::{Catalog, TableId};
use serde_json::Value as Json;

use crate::bind::{ColumnRef, Expr, OccurrenceId, Op, Query, Tree};
use crate::output::OutputColumn;

/// Bounds the work for CTEs that each use a column of the previous one twice.
const VISITS_MAX: usize = 10_000;
/// Bounds the recursion. Drizzle needs about five levels for each nested relation.
const DEPTH_MAX: usize = 64;

/// One use of a table whose whole primary key is in the result.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The table.
    pub table: TableId,
    /// True if the enclosing row or array element remains when the table's row is deleted.
    pub is_optional: bool,
    /// The index of each selected column in the table, and its path in a row of the result.
    pub columns: Vec<(usize, Vec<Json>)>,
    /// The subqueries that lead to the table, and its own occurrence.
    occurrences: Vec<OccurrenceId>,
    /// The path to the elements of the innermost array. Empty for the result's own rows.
    element: Vec<Json>,
}

impl Origin {
    /// The path of the table's column `index`, if it is selected.
    pub fn path(&self, index: usize) -> Option<&[Json]> {
        let found = self.columns.iter().find(|(column, _)| *column == index);
        found.map(|(_, path)| path.as_slice())
    }
}

pub(crate) fn find(tree: &Tree, columns: &[OutputColumn], catalog: &Catalog) -> Vec<Origin> {
    let mut finder = Finder {
        tree,
        catalog,
        origins: Vec::new(),
        visits: 0,
    };
    for (index, column) in columns.iter().enumerate() {
        let place = Place::default().at(column.name.as_str());
        finder.item(&tree.root, index, place);
    }
    finder.origins.retain(|origin| {
        let key = &catalog.tables[origin.table].key;
        !key.is_empty() && key.iter().all(|index| origin.path(*index).is_some())
    });
    finder.origins
}

/// Where an expression's value appears in a row, and how the search reached it.
#[derive(Clone, Default)]
struct Place {
    path: Vec<Json>,
    occurrences: Vec<OccurrenceId>,
    is_optional: bool,
    /// True inside SQLite's `json(…)`, which keeps built JSON as it is, but parses a column's text.
    is_parsed: bool,
    depth: usize,
}

impl Place {
    fn at(&self, step: impl Into<Json>) -> Self {
        let mut place = self.clone();
        place.path.push(step.into());
        place.is_parsed = false;
        place
    }
}

struct Finder<'a> {
    tree: &'a Tree,
    catalog: &'a Catalog,
    origins: Vec<Origin>,
    visits: usize,
}

impl Finder<'_> {
    fn item(&mut self, query: &Query, index: usize, place: Place) {
        let select = query.select.as_ref().filter(|_| query.is_transparent);
        if let Some(item) = select.and_then(|select| select.items.get(index)) {
            self.expr(item, place);
        }
    }

    fn expr(&mut self, expr: &Expr, mut place: Place) {
        self.visits += 1;
        place.depth += 1;
        if self.visits > VISITS_MAX || place.depth > DEPTH_MAX {
            return;
        }
        match (&expr.op, expr.args.as_slice()) {
            (Op::Column(column), _) => self.column(*column, place),
            // A scalar subquery, as opposed to `ARRAY(…)`.
            (Op::Other, [rows]) if expr.sql.starts_with('(') => {
                place.is_optional = true;
                if let Some(query) = rows.subquery() {
                    self.item(query, 0, place);
                }
            }
            (Op::Aggregate(name), [element, ..])
                if matches!(
                    name.as_str(),
                    "json_agg" | "jsonb_agg" | "json_group_array" | "jsonb_group_array"
                ) =>
            {
                place.is_optional = false;
                self.expr(element, place.at(Json::Null));
            }
            (Op::Call(name), [_, ..]) => self.call(name, expr, place),
            _ => {}
        }
    }

    fn call(&mut self, name: &str, call: &Expr, mut place: Place) {
        let first = &call.args[0];
        match name {
            "json_array" | "json_build_array" | "jsonb_build_array" => {
                for (index, element) in call.args.iter().enumerate() {
                    self.expr(element, place.at(index));
                }
            }
            "json_object" | "jsonb_object" | "json_build_object" | "jsonb_build_object" => {
                for [key, value] in call.args.as_chunks().0 {
                    if let Op::String(member) = &key.op {
                        self.expr(value, place.at(member.as_str()));
                    }
                }
            }
            "json" | "jsonb" => {
                place.is_parsed = true;
                self.expr(first, place);
            }
            "row_to_json" | "to_json" | "to_jsonb" => {
                if let Some(occurrence) = self.tree.wildcards.get(&first.address()) {
                    self.whole_row(*occurrence, &place);
                }
            }
            // An aggregate of no rows is NULL, which ORMs replace with an empty array.
            "coalesce" if matches!(first.op, Op::Aggregate(_)) => self.expr(first, place),
            _ => {}
        }
    }

    fn whole_row(&mut self, occurrence: OccurrenceId, place: &Place) {
        let source = &self.tree.occurrences[occurrence];
        let names = BTreeSet::from_iter(source.fields.iter().map(|field| &field.name));
        // Of two members with one name, a page sees only the last.
        if source.is_open || names.len() < source.fields.len() {
            return;
        }
        for (column, field) in source.fields.iter().enumerate() {
            let member = place.at(field.name.as_str());
            self.column(ColumnRef { occurrence, column }, member);
        }
    }

    fn column(&mut self, ColumnRef { occurrence, column }: ColumnRef, mut place: Place) {
        let (tree, catalog) = (self.tree, self.catalog);
        let source = &tree.occurrences[occurrence];
        place.occurrences.push(occurrence);
        place.is_optional |= source.is_optional;
        let stored = source.table.filter(|id| catalog.tables[*id].view.is_none());
        let Some(table) = stored else {
            return self.item(&source.query, column, place);
        };
        if place.is_parsed || column >= catalog.tables[table].columns.len() {
            return;
        }
        let last_array = place.path.iter().rposition(Json::is_null);
        let element = place.path[..last_array.map_or(0, |index| index + 1)].to_vec();
        let mut origins = self.origins.iter_mut();
        match origins
            .find(|origin| origin.occurrences == place.occurrences && origin.element == element)
        {
            Some(origin) => origin.columns.push((column, place.path)),
            None => self.origins.push(Origin {
                table,
                is_optional: place.is_optional,
                columns: vec![(column, place.path)],
                occurrences: place.occurrences,
                element,
            }),
        }
    }
}
