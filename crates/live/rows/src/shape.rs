//! Shapes: queries on one entity that are planned on request, under the entity's `shape` policy.
//!
//! The caller prints the SQL from a parsed filter. This module adds the policy, and keeps the rows
//! in a [`ChangeLog`].

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use auth::Claims;
use database::{Catalog, Database, Dialect, Row, Table, TableId, Visibility, identity, quote};
use matcher::{ChangeLog, Limits, OutputGuard, Query, QueryKind, RESTART_WAIT, Waiter};
use quota::Account;
use source::{Access, Code, Fault, Principal};
use sql::{Options, Params, PlanError, Planner, QueryPlan};
use wire::ContentHash;

use crate::counters::Permit;
use crate::fault;
use crate::schema::Schema;
use crate::service::Rows;
use crate::shared::Stream;
use crate::subscribe::permits;

/// An entity that declares `shape`.
#[derive(Debug)]
pub(crate) struct ShapeEntity {
    pub(crate) name: String,
    /// The plan of all its rows. Every shape depends on the same tables.
    pub(crate) plan: QueryPlan,
    table: Arc<Table>,
    columns: Vec<usize>,
    policy: String,
    /// See [`Query::declaration`].
    pub(crate) declaration: u64,
    limits: Arc<Limits>,
    /// Shared by its shapes, so that they cannot take every connection.
    lane: Arc<str>,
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
    fn has_table(&self, name: &str) -> bool {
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

/// An entity whose shapes a caller is authorised to read.
#[derive(Clone, Debug)]
pub struct ShapeTable {
    /// Differs between databases, policies and the values of the claims that the policy reads.
    pub identity: String,
    entity: Arc<ShapeEntity>,
    stream: Arc<Stream>,
    claims: Arc<Claims>,
    caller: Account,
}

impl ShapeTable {
    /// The table.
    pub fn table(&self) -> &Table {
        &self.entity.table
    }

    /// The exposed columns, which include the primary key.
    pub fn columns(&self) -> &[usize] {
        &self.entity.columns
    }

    /// The database's dialect.
    pub fn dialect(&self) -> Dialect {
        self.stream.schema.capture.catalog.dialect
    }

    /// True if other servers may serve the same client.
    pub fn is_clustered(&self) -> bool {
        self.stream.is_clustered
    }
}

/// A SELECT from one [`ShapeTable`], without a policy. Its SQL contains no text from a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Select {
    /// The statement, with parameters written as `:"name"`.
    pub sql: String,
    /// The name and text of each parameter. A list is a JSON array.
    pub params: Vec<(String, String)>,
}

/// A shape's rows, which are kept up to date until this is dropped.
#[derive(Debug)]
pub struct LiveRows {
    rows: Rows,
    output: OutputGuard,
    _permits: Box<[Arc<Permit>]>,
}

impl LiveRows {
    /// Calls `read` with the log and its position. The matcher waits for it, so it must be quick.
    /// After an error, the rows are no longer kept up to date.
    pub fn read<T>(&self, read: impl FnOnce(&ChangeLog, u64) -> T) -> Result<T, Fault> {
        self.output.read_log(read)
    }

    /// Waits until the log satisfies `condition`. Cancel-safe.
    pub async fn wait_for(&self, condition: impl Fn(&ChangeLog) -> bool) -> Result<(), Fault> {
        let _waiter = self.wait();
        let _subscriber = self.output.subscriber();
        loop {
            let changed = self.output.changed();
            if self.read(|log, _| condition(log))? {
                return Ok(());
            }
            changed.await;
        }
    }

    /// Waits until the rows are loaded and include every commit up to `seq`, which is 0 or a result
    /// of [`Rows::visibility`]. Cancel-safe.
    pub async fn reached(&self, seq: u64) -> Result<(), Fault> {
        let _waiter = self.wait();
        self.rows.0.reached(&self.output, seq).await
    }

    /// A stale shape is read only while a request waits for it.
    fn wait(&self) -> Waiter<'_> {
        let waiter = self.output.waiter();
        if self.output.is_stale() {
            self.rows
                .0
                .matcher(|matcher| matcher.unpark(self.output.id));
        }
        waiter
    }
}

impl Rows {
    /// Finds an entity by its name or that of its table, and applies the caller policy.
    pub fn shape_table(
        &self,
        name: &str,
        caller: &Principal,
        access: &Access,
    ) -> Result<ShapeTable, Fault> {
        let claims = &caller.claims;
        self.0.check_serves_rows()?;
        let (stream, name) = (self.0.stream()?, name.replace('"', ""));
        let shapes = &stream.schema.shapes;
        let found = shapes.iter().find(|it| it.has_table(&name));
        let found = found.or_else(|| shapes.iter().find(|it| it.name == name));
        let entity = match found {
            Some(it) if it.plan.callers.admits(claims, Some(&Params::new())) => it.clone(),
            None if self.is_broken_shape(&stream.schema, &name) => {
                return Err(Code::QueryFailed.into());
            }
            None if stream.schema.locked > 0 => return Err(fault::unavailable()),
            None if access.grants.is_dev() => {
                let detail = format!("no entity on the table `{name}` sets `shape = \"POLICY\"`");
                return Err(Fault::detailed(Code::NotFound, detail));
            }
            _ => {
                let detail = "`table` is not an entity with `shape`, or its policy denies access";
                return Err(Fault::detailed(Code::NotPermitted, detail));
            }
        };
        let inputs = entity.plan.inputs.bind(claims, &Params::new());
        let inputs = inputs.map_err(fault::unbound)?;
        let identity = format!(
            "{} {} {}",
            stream.database,
            identity::string(&entity.policy),
            identity::rows(&inputs)
        );
        Ok(ShapeTable {
            identity,
            entity,
            stream,
            claims: claims.clone(),
            caller: caller.account(),
        })
    }

    /// Starts keeping the rows of `select`, which counts as a subscription of the caller.
    /// Cancel-safe.
    pub async fn follow_shape(
        &self,
        table: &ShapeTable,
        select: &Select,
    ) -> Result<LiveRows, Fault> {
        let permits = permits(&self.0, &table.claims, &[])?;
        let _awake = self.0.sleep.wake().await?;
        let (plan, inputs) = self.plan_shape(table, select).await?;
        let (entity, catalog) = (&table.entity, &table.stream.schema.capture.catalog);
        let definition = format!(
            "{} {} {}",
            table.identity, entity.table.revision, select.sql
        );
        let name = format!(
            "shape {} {}",
            entity.name,
            ContentHash::of(definition.as_bytes())
        );
        let kind = QueryKind::Shape(entity.limits.clone());
        let query = Query {
            declaration: entity.declaration,
            lane: entity.lane.clone(),
            ..Query::new(name, kind, entity.name.clone(), plan, catalog.clone())
        };
        Ok(LiveRows {
            rows: self.clone(),
            output: self.0.acquire(&Arc::new(query), inputs, &table.caller)?.0,
            _permits: permits,
        })
    }

    /// Reads a page of `select` once. Rows may have further columns at the end. Cancel-safe.
    pub async fn read_shape(
        &self,
        table: &ShapeTable,
        select: &Select,
        limit: Option<u64>,
        offset: u64,
    ) -> Result<Vec<Row>, Fault> {
        let _awake = self.0.sleep.wake().await?;
        let (plan, inputs) = self.plan_shape(table, select).await?;
        let (entity, mut statement) = (&table.entity, plan.inputs.statement(&plan.select, &inputs));
        let limit = limit
            .unwrap_or(u64::MAX)
            .min(entity.limits.shape_rows as u64);
        let offset = offset.min(u32::MAX.into());
        statement.sql = format!("{} LIMIT {limit} OFFSET {offset}", statement.sql).into();
        let _turn = self.0.turn(&entity.lane, &table.caller).await?;
        let began = Instant::now();
        let session = plan.inputs.session(&inputs);
        let read = self
            .0
            .database
            .read_in(session, vec![statement], entity.limits.shape_bytes)
            .await;
        if let Some(stats) = self.0.stats.shape_recorder(&entity.name) {
            let now = Instant::now();
            stats.record_time(&plan.select.sql, 1, now - began, now);
        }
        let mut snapshot = read.map_err(|error| {
            let (name, inputs) = (&entity.name, &plan.inputs);
            let fault = fault::failed(&error, Code::QueryFailed, name, inputs, &[&plan.select]);
            fault::with_limit(fault, &error, &self.0.limits, true)
        })?;
        Ok(snapshot.results.pop().unwrap_or_default())
    }

    /// The transactions that are visible now, and a position of the stream that follows them all.
    /// Reads no table. Cancel-safe.
    pub async fn visibility(&self) -> Result<(Visibility, u64), Fault> {
        let _awake = self.0.sleep.wake().await?;
        self.0.connected(RESTART_WAIT).await?;
        let visibility = self.0.database.visible_transactions().await;
        let visibility = visibility.map_err(|_| fault::unavailable())?;
        Ok((visibility, self.0.head.load(Ordering::Acquire)))
    }

    async fn plan_shape(
        &self,
        ShapeTable {
            entity,
            stream,
            claims,
            caller,
            ..
        }: &ShapeTable,
        select: &Select,
    ) -> Result<(QueryPlan, Vec<Row>), Fault> {
        let (database, catalog) = (&*self.0.database, &stream.schema.capture.catalog);
        let options = Options {
            audit: Some(&entity.plan.audit),
            ..Options::default()
        };
        let planner = Planner::new(database, catalog, entity.limits.shape_rows).with(options);
        let _turn = self.0.turn(&entity.lane, caller).await?;
        let plan = match planner.query(&select.sql, &entity.policy, None).await {
            Ok(plan) => plan,
            // The message may name hidden columns. A running migration is not the client's fault.
            Err(PlanError::Invalid(..) | PlanError::Malformed(..))
                if database.describe(&entity.plan.select.sql).await.is_ok() =>
            {
                let detail =
                    "the database cannot evaluate the filter; check its types, or simplify it";
                return Err(Fault::detailed(Code::BadParameter, detail));
            }
            Err(_) => return Err(fault::unavailable()),
        };
        let texts = select.params.iter().map(|(name, text)| (&**name, &**text));
        let params = plan.inputs.parse_url(texts);
        let inputs = plan.inputs.bind(claims, &params);
        Ok((plan, inputs.map_err(fault::unbound)?))
    }

    /// True if `name` is an entity with `shape`, or its table, that could not be planned.
    fn is_broken_shape(&self, schema: &Schema, name: &str) -> bool {
        let config = self.0.config.borrow();
        config.entities.iter().any(|(entity, spec)| {
            let is_named = entity == name || spec.table.as_deref() == Some(name);
            is_named && spec.shape.is_some() && schema.is_broken("entities", entity)
        })
    }
}
