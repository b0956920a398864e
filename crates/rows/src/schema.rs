//! The declarations, planned against one version of the database's schema.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use auth::Claims;
use database::identity::Digest;
use database::{Capture, Catalog, Database, Error, TableId, quote};
use source::Access;
use sql::{MutationPlan, PlanError, Planner, QueryPlan};
use tokio::sync::Semaphore;
use wire::{ChannelScope, is_channel_name};

use crate::config::{Config, EntitySpec, Limits, MutationSpec, PublishSpec, QuerySpec};
use crate::record::KeySecret;
use crate::shape::ShapeEntity;

/// Every declaration that could be planned, and what is wrong with the others.
#[derive(Debug)]
pub struct Schema {
    /// The declarations that cannot be used.
    pub problems: Vec<Problem>,
    /// Declarations that work, but may disclose more than their author meant to.
    pub warnings: Vec<String>,
    /// What the change stream must cover.
    pub capture: Capture,
    /// A channel's records are the query `CHANNEL/ENTITY`, which no scope can name.
    pub(crate) queries: BTreeMap<String, Arc<Query>>,
    pub(crate) mutations: BTreeMap<String, Arc<Mutation>>,
    /// The entities that declare `shape`.
    pub(crate) shapes: Vec<Arc<ShapeEntity>>,
    pub(crate) key_secret: Option<KeySecret>,
    entities: BTreeMap<TableId, String>,
    /// The columns of each declared entity.
    exposed: BTreeMap<TableId, Vec<usize>>,
}

/// What is wrong with the configuration key `section.name.key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// `entities`, `queries`, `mutations` or `channels`.
    pub section: &'static str,
    /// The declaration's name.
    pub name: String,
    /// The key within the declaration.
    pub key: &'static str,
    /// The cause and the fix.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{}.{}: {}",
            self.section, self.name, self.key, self.message
        )
    }
}

#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) name: String,
    /// The record type.
    pub(crate) kind: String,
    pub(crate) plan: QueryPlan,
    pub(crate) catalog: Arc<Catalog>,
    /// A digest of everything that gives the rows their meaning.
    pub(crate) definition: u64,
    pub(crate) is_channel: bool,
    /// True if browsers may store the result.
    pub(crate) is_persistent: bool,
    pub(crate) is_ad_hoc: bool,
    /// Set if the key is not selected, and must not be disclosed.
    pub(crate) key_secret: Option<KeySecret>,
    /// Only for a shape, which keeps a change log in place of a history: its own limits.
    pub(crate) shape_limits: Option<Arc<Limits>>,
    /// Keeps one slow query from taking every connection.
    pub(crate) reads: Arc<Semaphore>,
}

impl Query {
    /// False if no parameters give this caller access.
    pub(crate) fn is_usable(&self, claims: &Claims, access: &Access) -> bool {
        let is_exposed = !self.is_channel && (!self.is_ad_hoc || access.grants.is_dev());
        is_exposed && self.plan.callers.admits(claims, None)
    }

    pub(crate) const fn is_shape(&self) -> bool {
        self.shape_limits.is_some()
    }

    pub(crate) fn limits<'a>(&'a self, default: &'a Limits) -> &'a Limits {
        self.shape_limits.as_deref().unwrap_or(default)
    }

    pub(crate) const fn plan_name(&self) -> &'static str {
        if self.plan.window.is_ok() {
            "incremental"
        } else {
            "re-executed"
        }
    }
}

#[derive(Debug)]
pub(crate) struct Mutation {
    pub(crate) plan: MutationPlan,
    pub(crate) action: Option<http::Uri>,
    /// Channels, whose values may be `{parameter}`, and event names.
    pub(crate) publish: Vec<(ChannelScope, String)>,
}

impl Schema {
    /// Plans `config`. Changes nothing in the database.
    pub async fn load(
        database: &dyn Database,
        config: &Config,
        limits: &Limits,
    ) -> Result<Self, Error> {
        let catalog = Arc::new(database.catalog().await?);
        let capture = Capture {
            names: names(config, &catalog),
            catalog,
            tables: BTreeSet::new(),
            needs_receipts: !config.mutations.is_empty(),
        };
        let (problems, queries, mutations, entities, exposed) = Default::default();
        let schema = Self {
            problems,
            warnings: Vec::new(),
            key_secret: config.key_secret.clone(),
            capture,
            queries,
            mutations,
            shapes: Vec::new(),
            entities,
            exposed,
        };
        let mut loader = Loader {
            schema,
            database,
            config,
            limits,
        };
        for (name, spec) in &config.entities {
            let result = loader.entity(name, spec).await;
            loader.report("entities", name, result)?;
        }
        for (name, spec) in &config.queries {
            let result = loader.query(name, spec, false).await;
            loader.report("queries", name, check_name(name).and(result))?;
        }
        for (name, spec) in &config.mutations {
            let result = loader.mutation(name, spec).await;
            loader.report("mutations", name, check_name(name).and(result))?;
        }
        for (name, spec) in &config.channels {
            for entity in &spec.records {
                let result = loader.records(name, &spec.params, entity).await;
                loader.report(
                    "channels",
                    name,
                    result.map_err(|error| error.at("records")),
                )?;
            }
        }
        Ok(loader.schema)
    }

    /// Disables the queries on tables that the database does not let us capture, and returns what
    /// to diagnose in order to notice a fix.
    pub(crate) async fn exclude_blocked(
        &mut self,
        database: &dyn Database,
    ) -> Result<Vec<Capture>, Error> {
        let only = |capture: &Capture, table: Option<TableId>| Capture {
            tables: table.into_iter().collect(),
            ..capture.clone()
        };
        let mut blocked = Vec::new();
        if !database
            .diagnose(&only(&self.capture, None))
            .await?
            .is_empty()
        {
            return Ok(blocked);
        }
        for table in self.capture.tables.clone() {
            let capture = only(&self.capture, Some(table));
            let Some(message) = database.diagnose(&capture).await?.pop() else {
                continue;
            };
            self.capture.tables.remove(&table);
            for (name, _) in self
                .queries
                .extract_if(.., |_, it| it.plan.tables().any(|it| it == table))
            {
                self.problems.push(Problem {
                    section: "queries",
                    name,
                    key: "sql",
                    message: message.clone(),
                });
            }
            for shape in self
                .shapes
                .extract_if(.., |it| it.plan.tables().any(|it| it == table))
            {
                self.problems.push(Problem {
                    section: "entities",
                    name: shape.name.clone(),
                    key: "shape",
                    message: message.clone(),
                });
            }
            blocked.push(capture);
        }
        Ok(blocked)
    }

    /// The record type of a table.
    pub(crate) fn entity(&self, id: TableId) -> String {
        let table = &self.capture.catalog.tables[id];
        match self.entities.get(&id) {
            Some(name) => name.clone(),
            None if table.is_visible && self.declared(&table.name).is_none() => table.name.clone(),
            None => format!("{}.{}", table.schema, table.name),
        }
    }

    /// True if this declaration exists but could not be planned.
    pub(crate) fn is_broken(&self, section: &str, name: &str) -> bool {
        self.problems
            .iter()
            .any(|it| it.section == section && it.name == name)
    }

    fn declared(&self, entity: &str) -> Option<TableId> {
        self.entities
            .iter()
            .find_map(|(id, name)| (name == entity).then_some(*id))
    }
}

struct Loader<'a> {
    schema: Schema,
    database: &'a dyn Database,
    config: &'a Config,
    limits: &'a Limits,
}

impl Loader<'_> {
    fn report(
        &mut self,
        section: &'static str,
        name: &str,
        result: Result<(), PlanError>,
    ) -> Result<(), Error> {
        match result {
            Ok(()) => {}
            Err(PlanError::Database(error)) => return Err(error),
            Err(PlanError::Invalid(key, message)) => {
                self.schema.problems.push(Problem {
                    section,
                    name: name.to_owned(),
                    key,
                    message,
                });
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
            return Err(invalid(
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
            let planned =
                ShapeEntity::plan(name, policy, table, catalog, self.database, self.limits);
            let shape = planned.await.map_err(|error| error.at("shape"))?;
            schema.capture.tables.extend(shape.plan.tables());
            schema.shapes.push(Arc::new(shape));
        }
        Ok(())
    }

    async fn query(
        &mut self,
        name: &str,
        spec: &QuerySpec,
        is_channel: bool,
    ) -> Result<(), PlanError> {
        let catalog = self.schema.capture.catalog.clone();
        let planner = Planner::new(
            self.database,
            &catalog,
            spec.max_limit.unwrap_or(self.limits.result_rows),
        );
        let plan = planner
            .query(
                &spec.sql,
                policy(spec.policy.as_deref())?,
                spec.key.as_deref(),
            )
            .await?;
        let kind = plan
            .record_table
            .map_or_else(|| format!("query:{name}"), |it| self.schema.entity(it));
        self.schema.capture.tables.extend(plan.tables());
        let is_persistent = self.is_persistent(&plan);
        let is_key_hidden = plan.key.iter().any(|index| *index >= plan.columns.len());
        let key_secret = self.config.key_secret.clone().filter(|_| is_key_hidden);
        if is_key_hidden && !spec.is_ad_hoc {
            self.warn_of_key(&format!("the query `{name}`"));
        }
        let definition = definition_digest(spec, &kind, &plan, key_secret.as_ref());
        let query = Query {
            name: name.to_owned(),
            // Only a snapshot carries the flag, so changing it must prevent a resume.
            definition: definition ^ u64::from(is_persistent),
            is_persistent,
            kind,
            plan,
            catalog,
            is_channel,
            is_ad_hoc: spec.is_ad_hoc,
            key_secret,
            shape_limits: None,
            reads: Semaphore::new(self.limits.database.connections.div_ceil(2)).into(),
        };
        self.schema.queries.insert(name.to_owned(), Arc::new(query));
        Ok(())
    }

    fn warn_of_key(&mut self, subject: &str) {
        if self.config.key_secret.is_none() {
            self.schema.warnings.push(format!(
                "{subject} sends each row's primary key, although it is not among the columns; add \
                 it to them or, if it is confidential, set `database.key_secret`"
            ));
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

    async fn records(
        &mut self,
        channel: &str,
        params: &[String],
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
        for param in params {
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
        self.query(&format!("{channel}/{entity}"), &spec, true)
            .await
    }

    async fn mutation(&mut self, name: &str, spec: &MutationSpec) -> Result<(), PlanError> {
        let statements = spec.sql.as_deref().unwrap_or_default();
        if statements.is_empty() == spec.action.is_none() {
            return Err("set exactly one of `sql` and `action`".into());
        }
        let action = spec.action.as_ref().map(|url| {
            let url = url
                .parse()
                .ok()
                .filter(|it: &http::Uri| matches!(it.scheme_str(), Some("http" | "https")));
            url.ok_or_else(|| PlanError::from("expected an http:// or https:// URL").at("action"))
        });
        let planner = Planner::new(
            self.database,
            &self.schema.capture.catalog,
            self.limits.result_rows,
        );
        let mut plan = planner
            .mutation(
                statements,
                policy(spec.policy.as_deref())?,
                &self.schema.exposed,
            )
            .await?;
        let mut returned = plan.steps.iter().flat_map(|step| &step.returning);
        if returned.any(|returning| returning.is_key_hidden) {
            self.warn_of_key(&format!("the mutation `{name}`"));
        }
        let mut publish = Vec::new();
        for spec in &spec.publish {
            let scope = self
                .channel(spec)
                .map_err(|message| PlanError::Invalid("publish", message))?;
            let params = scope.params().filter_map(|(_, value)| placeholder(value));
            params.for_each(|name| plan.inputs.require(name));
            publish.push((scope, spec.event.clone()));
        }
        let mutation = Mutation {
            plan,
            action: action.transpose()?,
            publish,
        };
        self.schema
            .mutations
            .insert(name.to_owned(), Arc::new(mutation));
        Ok(())
    }

    fn channel(
        &self,
        PublishSpec { channel, event }: &PublishSpec,
    ) -> Result<ChannelScope, String> {
        let scope: ChannelScope = channel
            .parse()
            .map_err(|_| "write the channel as `board?team_id={team}`")?;
        let name = scope.name();
        let spec = self
            .config
            .channels
            .get(name)
            .ok_or_else(|| format!("declare [channels.{name}]"))?;
        if let Some(param) = spec.params.iter().find(|it| scope.param(it).is_none()) {
            return Err(format!(
                "give the channel's parameter, as in `{name}?{param}={{{param}}}`"
            ));
        }
        match spec.events.contains(event) {
            true => Ok(scope),
            false => Err(format!("add \"{event}\" to `channels.{name}.events`")),
        }
    }
}

/// The name in `{name}`.
pub(crate) fn placeholder(value: &str) -> Option<&str> {
    value.strip_prefix('{')?.strip_suffix('}')
}

fn check_name(name: &str) -> Result<(), PlanError> {
    let rule = "the name must be 1 to 64 letters, digits, `_` or `-`";
    is_channel_name(name)
        .then_some(())
        .ok_or_else(|| rule.into())
}

fn definition_digest(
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
    }
    digest.integer(plan.key.len() as u64);
    for index in &plan.key {
        digest.integer(*index as u64);
    }
    if let Some(secret) = key_secret {
        digest.string(&secret.hide(kind, &[])[0]);
    }
    digest.finish()
}

fn policy(text: Option<&str>) -> Result<&str, PlanError> {
    let missing = || PlanError::from("a policy is required; `policy = \"true\"` allows everyone");
    text.filter(|it| !it.trim().is_empty())
        .ok_or_else(|| missing().at("policy"))
}

/// Every name in `config` that may be a table's.
fn names(config: &Config, catalog: &Catalog) -> BTreeSet<String> {
    let entities = config
        .entities
        .iter()
        .map(|(name, it)| it.table.as_ref().unwrap_or(name));
    let tables = entities.chain(config.channels.values().flat_map(|it| &it.records));
    let queries = config
        .queries
        .values()
        .flat_map(|it| it.policy.iter().chain([&it.sql]));
    let mutations = config
        .mutations
        .values()
        .flat_map(|it| it.sql.iter().flatten().chain(&it.policy));
    let shapes = config.entities.values().flat_map(|it| &it.shape);
    let mut names = BTreeSet::new();
    for text in tables.clone().chain(queries).chain(mutations).chain(shapes) {
        sql::names(catalog, text, &mut names);
    }
    names.extend(tables.map(|it| it.to_ascii_lowercase()));
    names
}
