//! The record types that a page can read and edit, for `tidings types`.
//!
//! A page combines a record from whichever of its lists have it. With these queries,
//!
//! ```text
//! select id, title, done from tasks
//! select id, title from tasks where owner = :owner
//! ```
//!
//! a task always has `id` and `title`, and may have `done`. The table's other columns are listed
//! without a type, because an optimistic edit may name them too.

use std::collections::{BTreeMap, BTreeSet};

use database::TableId;
use matcher::QueryKind;
use serde_json::Value;
use sql::QueryPlan;

use super::Schema;

/// The columns of each record type, by the type's name. They are unknown for a table that `live()`
/// can read, whose rows have the names and values of an ORM.
pub type RecordTypes = BTreeMap<String, Option<Vec<RecordColumn>>>;

/// A column of a record type's table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordColumn {
    /// Its name.
    pub name: String,
    /// The JSON Schema of its values in each query that selects it.
    pub schemas: Vec<Value>,
    /// True if some queries return the table's records, and each of them selects it.
    pub is_always_selected: bool,
}

impl Schema {
    /// The declared entities, and the tables whose records a result can contain.
    pub(crate) fn record_types(&self) -> RecordTypes {
        let queries = self.queries.values();
        let declared = queries.filter(|query| !matches!(query.kind, QueryKind::AdHoc));
        let plans = Vec::from_iter(declared.map(|query| &query.plan));
        let mut tables = BTreeSet::from_iter(self.entities.keys().copied());
        for plan in &plans {
            tables.extend(plan.record_table);
            tables.extend(plan.origins.iter().map(|origin| origin.table));
        }
        let mut types = RecordTypes::new();
        for id in tables {
            types.insert(self.entity(id), Some(self.record_columns(id, &plans)));
        }
        for (id, key) in &self.listed_tables {
            if *key == "live.tables" {
                types.insert(self.capture.catalog.tables[*id].name.clone(), None);
            }
        }
        types
    }

    fn record_columns(&self, table: TableId, plans: &[&QueryPlan]) -> Vec<RecordColumn> {
        let of_records = plans.iter().filter(|plan| plan.record_table == Some(table));
        let of_records = Vec::from_iter(of_records);
        let columns = self.capture.catalog.tables[table].columns.iter();
        let described = columns.enumerate().map(|(index, column)| {
            let in_records = of_records
                .iter()
                .filter_map(|plan| schema_of(plan, &column.name));
            let mut schemas = Vec::from_iter(in_records);
            let is_always_selected = !schemas.is_empty() && schemas.len() == of_records.len();
            if schemas.is_empty() {
                let in_joins = plans
                    .iter()
                    .filter_map(|plan| schema_in_join(plan, table, index));
                schemas.extend(in_joins);
            }
            RecordColumn {
                name: column.name.clone(),
                schemas,
                is_always_selected,
            }
        });
        described.collect()
    }
}

fn schema_of(plan: &QueryPlan, name: &str) -> Option<Value> {
    let column = plan.columns.iter().find(|column| column.name == name)?;
    Some(column.schema.clone())
}

/// The schema of a table's column that a join selects. That of an outer join would add null.
fn schema_in_join(plan: &QueryPlan, table: TableId, index: usize) -> Option<Value> {
    let mut origins = plan.origins.iter();
    let origin = origins.find(|origin| origin.table == table && !origin.is_optional)?;
    match origin.path(index)? {
        [Value::String(name)] => schema_of(plan, name),
        _ => None,
    }
}
