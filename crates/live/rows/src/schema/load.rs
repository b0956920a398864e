//! Plans each declaration of the configuration.

mod channel;
mod mutation;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use database::identity::Digest;
use database::{Capture, Catalog, Database, Error, TableId};
use matcher::{KeySecret, Limits, Query, QueryKind, RecordOrigin};
use sql::{Encoding, Options, PlanError, Planner, QueryPlan, TenantUse};
use tokio::time::{Instant, sleep};
use wire::is_channel_name;

use super::names::names;
use super::tenants::{self, Declaration};
use super::{Problem, Schema, ShapeEntity, listed_tables, refusals};
use crate::config::{Config, DEV_POLICY, EntitySpec, QuerySpec};
use crate::tables;

const LOCK_RETRY_PAUSE: Duration = Duration::from_millis(250);

impl Schema {
    /// Plans `config`. Changes nothing in the database.
    pub async fn load(
        database: &dyn Database,
        config: &Config,
        limits: &Limits,
    ) -> Result<Self, Error> {
        let deadline = Instant::now() + limits.database.timeout / 2;
        loop {
            match Self::load_unlocked(database, config, limits).await {
                Ok(Self { locked: 1.., .. }) | Err(Error::Locked) if Instant::now() >= deadline => {
                    return Err(Error::Unavailable(Error::Locked.to_string()));
                }
                Ok(Self { locked: 1.., .. }) | Err(Error::Locked) => sleep(LOCK_RETRY_PAUSE).await,
                schema => return schema,
            }
        }
    }

    /// Like [`load`](Self::load), but leaves out the declarations that use a locked table.
    async fn load_unlocked(
        database: &dyn Database,
        config: &Config,
        limits: &Limits,
    ) -> Result<Self, Error> {
        let catalog = database.catalog().await?.into();
        Self::plan(database, catalog, config, limits, None).await
    }

    /// Like [`load_unlocked`](Self::load_unlocked), with a catalog that was already read. It
    /// reuses the plans that survive in `earlier`, which must have the same `config`.
    pub(crate) async fn plan(
        database: &dyn Database,
        catalog: Arc<Catalog>,
        config: &Config,
        limits: &Limits,
        earlier: Option<&Self>,
    ) -> Result<Self, Error> {
        let warnings = tables::warnings(config, &catalog);
        let capture = Capture {
            names: names(config, &catalog),
            catalog,
            tables: BTreeSet::new(),
            needs_receipts: !config.mutations.is_empty(),
        };
        let (problems, queries, mutations, entities, exposed) = Default::default();
        let schema = Self {
            problems,
            warnings,
            listed_tables: listed_tables(config, &capture.catalog),
            key_secret: config.key_secret.clone(),
            capture,
            queries,
            mutations,
            shapes: Vec::new(),
            locked: 0,
            entities,
            exposed,
        };
        let mut loader = Loader {
            schema,
            database,
            config,
            limits,
            earlier,
            refusals: Vec::new(),
            tenant_uses: Vec::new(),
        };
        for (name, spec) in &config.entities {
            let result = loader.entity(name, spec).await;
            loader.report("entities", name, result)?;
        }
        for (name, spec) in &config.queries {
            loader.refusals.extend(check_name(name).err());
            let result = loader.query(name, spec, kind_of(spec)).await;
            loader.report("queries", name, result)?;
        }
        for (name, spec) in &config.mutations {
            loader.refusals.extend(check_name(name).err());
            let result = loader.mutation(name, spec).await;
            loader.report("mutations", name, result)?;
        }
        for (name, spec) in &config.channels {
            loader.channel_queries(name, spec).await?;
        }
        tenants::refuse(&mut loader.schema, database, config, &loader.tenant_uses).await?;
        if !loader.schema.problems.is_empty() {
            // The fix can be in a function that the SQL does not name.
            let Capture { catalog, names, .. } = &mut loader.schema.capture;
            let functions = catalog.volatile_functions.iter();
            names.extend(
                functions
                    .filter(|name| catalog.definitions.contains_key(*name))
                    .cloned(),
            );
        }
        Ok(loader.schema)
    }
}

struct Loader<'a> {
    schema: Schema,
    database: &'a dyn Database,
    config: &'a Config,
    limits: &'a Limits,
    earlier: Option<&'a Schema>,
    /// The errors of the current declaration that do not end its planning. Any one disables it.
    refusals: Vec<PlanError>,
    /// They are judged together, once all are known.
    tenant_uses: Vec<(Declaration, Arc<TenantUse>)>,
}

impl Loader<'_> {
    /// Records every error of the current declaration.
    fn report(
        &mut self,
        section: &'static str,
        name: &str,
        result: Result<(), PlanError>,
    ) -> Result<(), Error> {
        let mut errors = Vec::new();
        // A declaration that was planned twice has repeated its refusals.
        for error in result.err().into_iter().chain(self.refusals.drain(..)) {
            if !errors.contains(&error) {
                errors.push(error);
            }
        }
        for error in errors {
            let is_fatal = matches!(error, PlanError::Malformed(..));
            match error {
                PlanError::Database(Error::Locked) => self.schema.locked += 1,
                PlanError::Database(error) => return Err(error),
                PlanError::NotAllowed(_) => unreachable!("a declared query may read any table"),
                PlanError::Invalid(key, message) | PlanError::Malformed(key, message) => {
                    self.schema.problems.push(Problem {
                        section,
                        name: name.to_owned(),
                        key,
                        message,
                        is_fatal,
                    });
                }
            }
        }
        Ok(())
    }

    async fn entity(&mut self, name: &str, spec: &EntitySpec) -> Result<(), PlanError> {
        let (schema, invalid) = (&mut self.schema, PlanError::Invalid);
        let id = sql::find_table(
            &schema.capture.catalog,
            spec.table.as_deref().unwrap_or(name),
        );
        let id = id.map_err(|message| invalid("table", message))?;
        if let Some(other) = schema.entities.insert(id, name.to_owned()) {
            return Err(PlanError::Malformed(
                "table",
                format!("the table is already the entity `{other}`; remove one"),
            ));
        }
        let names: Vec<_> = schema.capture.catalog.tables[id]
            .columns
            .iter()
            .map(|it| it.name.clone())
            .collect();
        let listed = spec.columns.as_ref().unwrap_or(&names);
        let exposed = (0..names.len()).filter(|it| listed.contains(&names[*it]));
        schema.exposed.insert(id, exposed.collect());
        if let Some(name) = listed.iter().find(|it| !names.contains(it)) {
            let message = format!("unknown column `{name}`; use one of: {}", names.join(", "));
            return Err(invalid("columns", message));
        }
        if let Some(policy) = &spec.shape {
            let (catalog, table) = (&schema.capture.catalog, (id, &*schema.exposed[&id]));
            let options = Options {
                tenant_claim: Some(self.config.tenant_claim()),
                unfiltered_tables: spec.unfiltered_tables.as_deref().unwrap_or_default(),
                ..Options::default()
            };
            let review = (options, &mut self.refusals);
            let planned = ShapeEntity::plan(
                name,
                policy,
                table,
                catalog,
                self.database,
                self.limits,
                review,
            );
            let shape = planned.await.map_err(|error| error.at("shape"))?;
            let declaration = Declaration::Shape(name.to_owned());
            self.tenant_uses
                .push((declaration, shape.plan.tenant_use.clone()));
            let refused = refusals::of_entity("shape", name, Some(spec), &shape.plan, catalog);
            self.refusals.extend(refused);
            let subject = format!("the shape `{name}`");
            self.follow(&subject, &shape.plan);
            if self.refusals.is_empty() {
                self.schema.shapes.push(Arc::new(shape));
            }
        }
        Ok(())
    }

    async fn query(
        &mut self,
        name: &str,
        spec: &QuerySpec,
        kind: QueryKind,
    ) -> Result<(), PlanError> {
        let catalog = self.schema.capture.catalog.clone();
        let default = || spec.row_security.as_deref().map(default_policy);
        let policy = match kind {
            QueryKind::DevOnly => Ok("true"),
            _ => policy(spec.policy.as_deref().or_else(default)),
        };
        let has_policy = policy != Ok("true");
        let planned = match self.earlier.and_then(|schema| schema.queries.get(name)) {
            Some(earlier) if earlier.survives(&self.schema.capture) => Ok(earlier.plan.clone()),
            _ => async { self.plan_query(spec, &kind, policy.clone()?).await }.await,
        };
        // A faulty policy must not hide the refusals of the SQL.
        if has_policy
            && planned.as_ref().is_err_and(is_authors_error)
            && let Ok(plan) = self.plan_query(spec, &kind, "true").await
        {
            self.check_query(name, spec, &kind, &plan, "true").await?;
        }
        let plan = planned?;
        self.check_query(name, spec, &kind, &plan, policy?).await?;
        let record_type = plan
            .record_table
            .map_or_else(|| format!("query:{name}"), |it| self.schema.entity(it));
        let subject = format!("the query `{name}`");
        self.follow(&subject, &plan);
        let is_persistent = self.is_persistent(&plan);
        let is_key_hidden = plan.is_key_hidden();
        let key_secret = self.config.key_secret.clone().filter(|_| is_key_hidden);
        let definition = definition_digest(spec, &record_type, &plan, key_secret.as_ref());
        let meaning = QuerySpec {
            description: None,
            ..spec.clone()
        };
        let query = Query {
            // It is compared only within this process.
            declaration: BuildHasherDefault::<DefaultHasher>::new().hash_one(meaning),
            description: spec.description.clone(),
            refresh: spec.refresh,
            // Only a snapshot carries the flag, so changing it must prevent a resume.
            definition: definition ^ u64::from(is_persistent),
            is_persistent,
            key_secret,
            origins: RecordOrigin::all(&plan, &catalog, |id| self.schema.entity(id)),
            ..Query::new(name.to_owned(), kind, record_type, plan, catalog)
        };
        if self.refusals.is_empty() {
            self.schema.queries.insert(name.to_owned(), Arc::new(query));
        }
        Ok(())
    }

    /// Adds to the refusals.
    async fn plan_query(
        &mut self,
        spec: &QuerySpec,
        kind: &QueryKind,
        policy: &str,
    ) -> Result<QueryPlan, PlanError> {
        let planner = Planner::new(
            self.database,
            &self.schema.capture.catalog,
            spec.max_limit.unwrap_or(self.limits.result_rows),
        );
        let options = Options {
            values: self.config.values,
            follows_clock: spec.refresh.is_some(),
            lacks_refresh_key: matches!(kind, QueryKind::Channel),
            capture: self.limits.database.capture,
            reads: spec.reads.as_deref(),
            reads_settings: spec.reads_settings.as_deref(),
            unfiltered_tables: spec.unfiltered_tables.as_deref().unwrap_or_default(),
            types: spec.types.as_ref(),
            settings: Some(&self.config.settings),
            role: spec.row_security.as_deref(),
            tenant_claim: Some(self.config.tenant_claim()),
            ..Options::default()
        };
        let planner = planner.with(options);
        let planned = planner.query_with_refusals(&spec.sql, policy, spec.key.as_deref());
        let (planned, refusals) = Box::pin(planned).await;
        self.refusals.extend(refusals);
        planned
    }

    async fn check_query(
        &mut self,
        name: &str,
        spec: &QuerySpec,
        kind: &QueryKind,
        plan: &QueryPlan,
        policy: &str,
    ) -> Result<(), PlanError> {
        let mut tenant_use = plan.tenant_use.clone();
        if matches!(kind, QueryKind::Declared | QueryKind::DevOnly) {
            self.refusals.extend(refusals::of_query(spec, plan));
            if spec.row_security.is_none()
                && !spec.bypass_row_security
                && let Some(role) = self.refuse_bypass(&plan.source_tables, false).await?
            {
                let advised = QuerySpec {
                    row_security: Some(role),
                    ..spec.clone()
                };
                tenant_use = self.plan_query(&advised, kind, policy).await?.tenant_use;
            }
        }
        if matches!(kind, QueryKind::Declared) {
            self.tenant_uses
                .push((Declaration::Query(name.to_owned()), tenant_use));
        }
        if plan.is_key_hidden() && !spec.is_ad_hoc {
            self.require_key_secret();
        }
        Ok(())
    }

    /// Refuses a declaration without a role, if one of `tables` has row-level security. Returns the
    /// existing role that it advises, so that the caller can report what else that would need.
    async fn refuse_bypass(
        &mut self,
        tables: &[TableId],
        is_mutation: bool,
    ) -> Result<Option<String>, PlanError> {
        let catalog = &self.schema.capture.catalog;
        let tables = Vec::from_iter(tables.iter().map(|id| &*catalog.tables[*id]));
        if !tables.iter().any(|table| table.has_row_security) {
            return Ok(None);
        }
        let role = self.database.restricted_role(&tables, is_mutation).await;
        let role = role.map_err(PlanError::Database)?;
        let refusal = refusals::of_bypass(&tables, role.as_deref(), is_mutation, catalog);
        self.refusals.push(refusal);
        Ok(role)
    }

    fn add_warnings(&mut self, subject: &str, warnings: &BTreeSet<String>) {
        let warnings = warnings
            .iter()
            .map(|warning| format!("{subject}: {warning}"));
        self.schema.warnings.extend(warnings);
    }

    /// Reports the warnings of `plan`, and adds what it reads to the change stream.
    fn follow(&mut self, subject: &str, plan: &QueryPlan) {
        self.add_warnings(subject, &plan.warnings);
        self.schema.capture.tables.extend(plan.streamed_tables());
        self.schema
            .capture
            .names
            .extend(plan.audit.names.iter().cloned());
        if let Some(reason) = &plan.audit.fallback {
            tracing::info!("{subject} is read again after every change to its tables: {reason}");
        }
        let unconfirmed = plan.audit.unconfirmed_reason.as_ref().map(|reason| {
            format!(
                "Postgres cannot be asked what a query reads, so tables behind your own operators \
                 and casts are not noticed: {reason}"
            )
        });
        if let Some(unconfirmed) = unconfirmed
            && !self.schema.warnings.contains(&unconfirmed)
        {
            self.schema.warnings.push(unconfirmed);
        }
    }

    fn require_key_secret(&mut self) {
        if self.config.is_clustered && self.config.key_secret.is_none() {
            self.refusals.push(refusals::of_hidden_key());
        }
    }

    /// True if every table that supplies the result's values is an entity with `persist`.
    fn is_persistent(&self, plan: &QueryPlan) -> bool {
        let persists = |table: &TableId| {
            let entity = self.schema.entities.get(table);
            entity.is_some_and(|name| self.config.entities[name].persist)
        };
        match &plan.record_table {
            Some(table) => persists(table),
            None => !plan.source_tables.is_empty() && plan.source_tables.iter().all(persists),
        }
    }
}

fn kind_of(spec: &QuerySpec) -> QueryKind {
    match spec.policy.as_deref() {
        _ if spec.is_ad_hoc => QueryKind::AdHoc,
        Some(policy) if policy.trim() == DEV_POLICY => QueryKind::DevOnly,
        _ => QueryKind::Declared,
    }
}

/// True if the database has responded, so that the rest of the declaration can still be checked.
const fn is_authors_error(error: &PlanError) -> bool {
    !matches!(error, PlanError::Database(_))
}

fn check_name(name: &str) -> Result<(), PlanError> {
    let rule = "the name must be 1 to 64 letters, digits, `_` or `-`";
    is_channel_name(name)
        .then_some(())
        .ok_or_else(|| PlanError::malformed(rule))
}

/// The [`Query::definition`] of a query whose rows have the type `kind`.
pub fn definition_digest(
    spec: &QuerySpec,
    kind: &str,
    plan: &QueryPlan,
    key_secret: Option<&KeySecret>,
) -> u64 {
    let mut digest = Digest::new();
    digest.string(&spec.sql);
    match &spec.policy {
        Some(policy) => digest.integer(1).string(policy),
        None => digest.integer(0),
    };
    digest.string(kind).integer(plan.columns.len() as u64);
    for column in &plan.columns {
        digest.string(&column.name).byte(column.kind as u8);
        if column.encoding != Encoding::Plain {
            digest.string("json");
        }
    }
    digest.integer(plan.key.len() as u64);
    for index in &plan.key {
        digest.integer(*index as u64);
    }
    if let Some(secret) = key_secret {
        digest.string(&secret.digest(kind, &[]));
    }
    if let Some(role) = &spec.row_security {
        digest.string(role);
    }
    digest.finish()
}

/// Row policies often trust a role to stand for any signed-in user, so only `anon` is for everyone.
fn default_policy(role: &str) -> &'static str {
    if role == "anon" {
        "true"
    } else {
        "claims.sub != null"
    }
}

fn policy(text: Option<&str>) -> Result<&str, PlanError> {
    let missing =
        || PlanError::malformed("a policy is required; `policy = \"true\"` allows everyone");
    text.filter(|it| !it.trim().is_empty())
        .ok_or_else(|| missing().at("policy"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Stored histories and other releases in a cluster resume a query only if it has this digest.
    #[tokio::test]
    async fn a_definition_has_a_known_digest() {
        let folder = tempfile::tempdir().unwrap();
        let limits = Limits::default();
        let database = sqlite::Sqlite::create(&folder.path().join("db"), limits.database).unwrap();
        let table = "create table t (id integer primary key, team integer)";
        database.execute(table).await.unwrap();
        let query = json!({"sql": "select id from t where team = :team", "policy": "true"});
        let config = serde_json::from_value(json!({"queries": {"q": query}})).unwrap();
        let schema = Schema::load(&database, &config, &limits).await.unwrap();
        assert_eq!(schema.queries["q"].definition, 7_638_542_806_891_177_654);
    }
}
