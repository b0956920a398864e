//! Finds the tables that a configuration would read if the database lacked nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Catalog, Database, Error, Table};
use matcher::Limits;

use super::Schema;
use crate::config::Config;

/// What a configuration needs from the database.
#[derive(Debug)]
pub struct Needs {
    /// The tables and views that declarations read, or that a list such as `live.tables` covers.
    pub tables: Vec<Arc<Table>>,
    /// True if writes need the table of receipts.
    pub needs_receipts: bool,
    /// The declarations that cannot be planned, so that some of their tables may be missing.
    pub unplanned: BTreeSet<String>,
}

impl Needs {
    /// Changes nothing in the database.
    pub async fn find(
        database: &dyn Database,
        config: &Config,
        limits: &Limits,
    ) -> Result<Self, Error> {
        let mut schema = Schema::load(database, config, limits).await?;
        let catalog = schema.capture.catalog.clone();
        // A view, or a table in a schema that the role may not use, is in no plan.
        let is_refused = |table: &Table| {
            let mut messages = schema.problems.iter().map(|problem| &problem.message);
            let cause = table.problem.as_ref();
            cause.is_some_and(|cause| messages.any(|message| message.contains(cause)))
        };
        let all_ids = 0..catalog.tables.len();
        let mut ids = BTreeSet::from_iter(all_ids.filter(|id| is_refused(&catalog.tables[*id])));
        if !schema.problems.is_empty() {
            let repaired = Arc::new(without_problems(&catalog));
            schema = Schema::plan(database, repaired, config, limits, None).await?;
        }
        ids.extend(&schema.capture.tables);
        ids.extend(schema.listed_tables.keys());
        let tables = ids.into_iter().map(|id| catalog.tables[id].clone());
        Ok(Self {
            tables: tables.collect(),
            needs_receipts: schema.capture.needs_receipts,
            unplanned: schema.disabled(),
        })
    }
}

fn without_problems(catalog: &Catalog) -> Catalog {
    let mut repaired = catalog.clone();
    for table in &mut repaired.tables {
        let table = Arc::make_mut(table);
        table.problem = None;
        table.can_be_polled = false;
    }
    repaired
}
