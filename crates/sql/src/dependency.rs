//! Finds the rows that a re-executed result depends on.

use database::TableId;

use crate::bind::{OccurrenceId, Op};
use crate::compile::Compiler;
use crate::input::Template;
use crate::planner::{Planner, Prepared};
use crate::predicate::{Node, Predicate};

/// The most keys that are remembered for one filter.
pub const TRACKED_KEYS_MAX: usize = 2_000;

/// A table whose changes make the database run a query again.
#[derive(Clone, Debug)]
pub struct Dependency {
    /// The table.
    pub table: TableId,
    /// Narrows it to some rows.
    pub filter: Option<Filter>,
}

/// The only rows of a table that can affect a result.
#[derive(Clone, Debug)]
pub struct Filter {
    /// Recognises a row that enters.
    pub predicate: Predicate,
    keys: Option<Template>,
}

impl Dependency {
    /// Selects the keys of the rows that can leave the filter, because a change lacks old values.
    pub fn keys(&self) -> Option<&Template> {
        self.filter.as_ref()?.keys.as_ref()
    }
}

impl Planner<'_> {
    /// One dependency for each occurrence of a table, except the one that a window follows.
    pub(crate) fn dependencies(
        &mut self,
        prepared: &Prepared,
        windowed: Option<OccurrenceId>,
    ) -> Vec<Dependency> {
        let mut dependencies = Vec::new();
        for (id, occurrence) in prepared.tree.occurrences.iter().enumerate() {
            if let Some(table) = occurrence.table
                && self.catalog.tables[table].view.is_none()
                && windowed != Some(id)
            {
                let filter = self.filter(prepared, id, &self.catalog.tables[table].key);
                dependencies.push(Dependency { table, filter });
            }
        }
        dependencies
    }

    /// The conditions of an occurrence's WHERE clause that concern it alone.
    fn filter(&mut self, prepared: &Prepared, id: OccurrenceId, key: &[usize]) -> Option<Filter> {
        let occurrence = &prepared.tree.occurrences[id];
        let from = occurrence.plain_sql.as_ref().filter(|_| !key.is_empty())?;
        let select = prepared
            .tree
            .selects
            .iter()
            .find(|select| select.from.contains(&id))?;
        let mut compiler = Compiler {
            catalog: self.catalog,
            prepared,
            inputs: &self.inputs,
            occurrence: id,
            subqueries: None,
        };
        let mut nodes = Vec::new();
        let mut conditions = Vec::new();
        // Without an equality with an input, finding the keys would probably scan the table.
        let mut is_narrow = false;
        for condition in &select.conditions {
            // The absence of a row affects an outer join, unless the condition rejects NULL.
            if occurrence.is_optional && condition.required_columns().is_empty() {
                continue;
            }
            if let Some(predicate) = compiler.compile(condition).map(Predicate) {
                is_narrow |= condition.contains(&|op| matches!(op, Op::Input(..)))
                    && !predicate.equalities().is_empty();
                nodes.push(predicate.0);
                conditions.push(
                    prepared
                        .text
                        .excerpt(&condition.sql)
                        .map(|sql| format!("({sql})")),
                );
            }
        }
        let conditions: Option<Vec<_>> = conditions.into_iter().collect();
        let keys = conditions.filter(|_| is_narrow).and_then(|conditions| {
            let key = Vec::from_iter(key.iter().map(|column| occurrence.column_sql(*column)));
            let sql = format!(
                "SELECT {} FROM {from} WHERE {} LIMIT {}",
                key.join(", "),
                conditions.join(" AND "),
                TRACKED_KEYS_MAX + 1
            );
            self.template(&sql).ok()
        });
        (!nodes.is_empty()).then_some(Filter {
            predicate: Predicate(Node::All(nodes)),
            keys,
        })
    }
}
