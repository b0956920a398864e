//! The `origins` of a snapshot: where its rows contain the columns of records.

use database::{Catalog, TableId};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value as Json;
use sql::{Origin, QueryPlan};

/// A record whose key is in each row. A path is a column of the result, followed by members or
/// indexes inside its JSON; null stands for each element of an array.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RecordOrigin {
    /// The entity or table.
    r#type: String,
    /// The paths of the primary key's columns.
    key: Vec<Vec<Json>>,
    /// The name of each selected column in the table, and its path.
    columns: Vec<(String, Vec<Json>)>,
    /// True if the enclosing row or array element remains when the record is deleted.
    optional: bool,
}

impl RecordOrigin {
    /// The origins in the rows of `plan`. Empty if the rows are records themselves.
    pub fn all(
        plan: &QueryPlan,
        catalog: &Catalog,
        type_of: impl Fn(TableId) -> String,
    ) -> Vec<Self> {
        if plan.record_table.is_some() {
            return Vec::new();
        }
        let describe = |origin: &Origin| {
            let table = &catalog.tables[origin.table];
            let key = table.key.iter().filter_map(|index| origin.path(*index));
            let columns = origin.columns.iter();
            Self {
                r#type: type_of(origin.table),
                key: key.map(<[Json]>::to_vec).collect(),
                columns: columns
                    .map(|(index, path)| (table.columns[*index].name.clone(), path.clone()))
                    .collect(),
                optional: origin.is_optional,
            }
        };
        plan.origins.iter().map(describe).collect()
    }
}
