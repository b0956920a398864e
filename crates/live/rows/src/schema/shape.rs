//! The entities whose rows clients can read as shapes.

use std::sync::Arc;

use database::{Catalog, Database, Table, TableId, identity, quote};
use matcher::{Limits, Query};
use sql::{Options, PlanError, Planner, QueryPlan};

use super::Schema;

/// An entity that declares `shape`.
#[derive(Debug)]
pub struct ShapeEntity {
    /// The entity's name.
    pub name: String,
    /// The plan of all its rows. Every shape depends on the same tables.
    pub plan: QueryPlan,
    /// Its table.
    pub table: Arc<Table>,
    /// The exposed columns, which include the primary key.
    pub columns: Vec<usize>,
    /// Who can read which rows.
    pub policy: String,
    /// See [`Query::declaration`].
    pub declaration: u64,
    /// The limits of one shape.
    pub limits: Arc<Limits>,
    /// Shared by its shapes, so that they cannot take every connection.
    pub lane: Arc<str>,
}

impl ShapeEntity {
    /// It must not be served if it has added to `refusals`.
    pub(crate) async fn plan(
        name: &str,
        policy: &str,
        (id, columns): (TableId, &[usize]),
        catalog: &Catalog,
        database: &dyn Database,
        limits: &Limits,
        (options, refusals): (Options<'_>, &mut Vec<PlanError>),
    ) -> Result<Self, PlanError> {
        let table = catalog.tables[id].clone();
        if policy.trim().is_empty() {
            return Err(PlanError::malformed(
                "a policy is required; `shape = \"true\"` allows everyone",
            ));
        }
        if table.key.is_empty() || table.view.is_some() {
            return Err(format!("`{}` must be a table with a primary key", table.name).into());
        }
        if let Some(key) = table.key.iter().find(|it| !columns.contains(it)) {
            let name = &table.columns[*key].name;
            return Err(format!("add the primary key column `{name}` to `columns`").into());
        }
        let names = Vec::from_iter(columns.iter().map(|it| quote(&table.columns[*it].name)));
        let sql = format!("SELECT {} FROM {}", names.join(", "), table.sql_name());
        let options = Options {
            lacks_refresh_key: true,
            capture: limits.database.capture,
            ..options
        };
        let planner = Planner::new(database, catalog, limits.shape_rows).with(options);
        let (plan, refused) = planner.query_with_refusals(&sql, policy, None).await;
        refusals.extend(refused.into_iter().map(|error| error.at("shape")));
        let plan = plan?;
        if let Some(param) = plan.inputs.params().next() {
            let name = param.name;
            return Err(
                format!("a shape has no parameter `{name}`; use claims and columns").into(),
            );
        }
        let mut own = limits.clone();
        (own.result_rows, own.database.result_bytes) = (limits.shape_rows, limits.shape_bytes);
        Ok(Self {
            name: name.to_owned(),
            plan,
            table,
            columns: columns.to_vec(),
            policy: policy.to_owned(),
            declaration: identity::Digest::new().string(&sql).string(policy).finish(),
            limits: Arc::new(own),
            lane: format!("shape {name}").into(),
        })
    }

    /// True for `TABLE` and `SCHEMA.TABLE`. Clients written for Postgres call `main` `public`.
    pub fn has_table(&self, name: &str) -> bool {
        let Table { schema, .. } = &*self.table;
        match name.split_once('.') {
            _ if self.table.is_visible && name == self.table.name => true,
            Some((given, name)) if name == self.table.name => {
                given == schema || (given, &**schema) == ("public", "main")
            }
            _ => false,
        }
    }
}

impl Schema {
    /// True if a shape that was planned earlier is still valid.
    pub(crate) fn fits_shape(&self, query: &Query) -> bool {
        let mut entities = self.shapes.iter();
        query.fits(&self.capture.catalog)
            && entities.any(|entity| {
                entity.name == query.record_type && entity.declaration == query.declaration
            })
    }
}
