//! Plans the records of a channel, and its policies that query the database.

use database::{Error, quote};
use matcher::QueryKind;
use sql::{Options, PlanError, Planner};

use super::{Loader, is_authors_error};
use crate::config::{ChannelSpec, QuerySpec};
use crate::schema::refusals;
use crate::schema::tenants::Declaration;

impl Loader<'_> {
    /// Plans a channel's records, and a query for each policy that has one row while it grants.
    pub(super) async fn channel_queries(
        &mut self,
        name: &str,
        spec: &ChannelSpec,
    ) -> Result<(), Error> {
        for entity in &spec.records {
            let result = self.records(name, spec, entity).await;
            self.report(
                "channels",
                name,
                result.map_err(|error| error.at("records")),
            )?;
        }
        for (label, policy) in &spec.policies {
            let query = QuerySpec {
                sql: "SELECT 1 AS granted".to_owned(),
                policy: Some(policy.clone()),
                ..QuerySpec::default()
            };
            let internal = format!("{name}#{label}");
            let mut result = self.query(&internal, &query, QueryKind::Channel).await;
            let planned = self.schema.queries.get(&internal).into_iter();
            let undeclared = planned
                .flat_map(|query| query.plan.inputs.params())
                .map(|param| param.name.to_owned())
                .find(|param| !spec.params.contains(param));
            if let Some(param) = undeclared {
                self.schema.queries.remove(&internal);
                let problem = format!("uses undeclared params.{param}; add it to `params`");
                result = Err(PlanError::malformed(problem));
            }
            let key = if label == "publish" {
                "publish"
            } else {
                "policy"
            };
            self.refusals = self.refusals.drain(..).map(|error| error.at(key)).collect();
            self.report("channels", name, result.map_err(|error| error.at(key)))?;
        }
        Ok(())
    }

    async fn records(
        &mut self,
        channel: &str,
        declared: &ChannelSpec,
        entity: &str,
    ) -> Result<(), PlanError> {
        let catalog = &self.schema.capture.catalog;
        let id = match self.config.entities.contains_key(entity) {
            true => self
                .schema
                .declared(entity)
                .ok_or("the entity's table does not exist")?,
            false => sql::find_table(catalog, entity)?,
        };
        let table = &catalog.tables[id];
        if table.key.is_empty() {
            return Err(format!("`{}` needs a primary key", table.name).into());
        }
        let names = |it: &Vec<usize>| {
            it.iter()
                .map(|it| quote(&table.columns[*it].name))
                .collect::<Vec<_>>()
        };
        let columns = self
            .schema
            .exposed
            .get(&id)
            .map_or_else(|| "*".to_owned(), |it| names(it).join(", "));
        let mut sql = format!("SELECT {columns} FROM {} t WHERE true", table.sql_name());
        for param in &declared.params {
            if table.columns.iter().all(|it| it.name != *param) {
                return Err(format!(
                    "the parameter `{param}` must be a column of `{}`",
                    table.name
                )
                .into());
            }
            sql += &format!(" AND t.{0} = :{0}", quote(param));
        }
        let spec = QuerySpec {
            sql,
            policy: Some("true".to_owned()),
            ..QuerySpec::default()
        };
        let name = format!("{channel}/{entity}");
        self.query(&name, &spec, QueryKind::Channel).await?;
        if let Some(query) = self.schema.queries.get(&name) {
            let spec = self.config.entities.get(entity);
            let refused = refusals::of_entity("records", entity, spec, &query.plan, &query.catalog);
            self.refusals.extend(refused);
        }
        if !self.refusals.is_empty() {
            self.schema.queries.remove(&name);
        }
        if let Some(policy) = &declared.policy {
            self.note_records(channel, entity, &spec.sql, policy)
                .await?;
        }
        Ok(())
    }

    /// Has the records of a channel judged as if `sql`, which selects them, had its `policy`.
    async fn note_records(
        &mut self,
        channel: &str,
        entity: &str,
        sql: &str,
        policy: &str,
    ) -> Result<(), PlanError> {
        let spec = self.config.entities.get(entity);
        let unfiltered_tables = spec.and_then(|spec| spec.unfiltered_tables.as_deref());
        let options = Options {
            capture: self.limits.database.capture,
            tenant_claim: Some(self.config.tenant_claim()),
            unfiltered_tables: unfiltered_tables.unwrap_or_default(),
            ..Options::default()
        };
        let planner = Planner::new(self.database, &self.schema.capture.catalog, 0).with(options);
        match Box::pin(planner.query_with_refusals(sql, policy, None))
            .await
            .0
        {
            Ok(plan) => {
                let declaration = Declaration::Records {
                    channel: channel.to_owned(),
                    entity: entity.to_owned(),
                };
                self.tenant_uses.push((declaration, plan.tenant_use));
                Ok(())
            }
            // The policy's own query reports its errors.
            Err(error) if is_authors_error(&error) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
