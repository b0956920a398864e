//! Shapes: queries on one entity that are planned on request, under the entity's `shape` policy.
//!
//! The caller prints the SQL from a parsed filter. This module adds the policy, and keeps the rows
//! in a [`ChangeLog`].

use std::sync::Arc;
use std::time::Instant;

use auth::Claims;
use database::{Dialect, Row, Table, identity};
use matcher::{ChangeLog, OutputGuard, Query, QueryKind, Waiter};
use quota::Account;
use rows::schema::ShapeEntity;
use rows::{Core, Permit, Schema, Stream, fault};
use source::{Access, Code, Fault, Principal};
use sql::{Options, Params, PlanError, Planner, QueryPlan};
use wire::ContentHash;

/// An entity whose shapes a caller is authorised to read.
#[derive(Clone, Debug)]
pub(crate) struct ShapeTable {
    /// Differs between databases, policies and the values of the claims that the policy reads.
    pub(crate) identity: String,
    core: Arc<Core>,
    entity: Arc<ShapeEntity>,
    stream: Arc<Stream>,
    claims: Arc<Claims>,
    caller: Account,
}

impl ShapeTable {
    /// The table.
    pub(crate) fn table(&self) -> &Table {
        &self.entity.table
    }

    /// The exposed columns, which include the primary key.
    pub(crate) fn columns(&self) -> &[usize] {
        &self.entity.columns
    }

    /// The database's dialect.
    pub(crate) fn dialect(&self) -> Dialect {
        self.stream.schema.capture.catalog.dialect
    }

    /// True if other servers may serve the same client.
    pub(crate) fn is_clustered(&self) -> bool {
        self.stream.is_clustered
    }
}

/// A SELECT from one entity's table, without a policy. Its SQL contains no text from a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Select {
    /// The statement, with parameters written as `:"name"`.
    pub sql: String,
    /// The name and text of each parameter. A list is a JSON array.
    pub params: Vec<(String, String)>,
}

/// A shape's rows, which are kept up to date until this is dropped.
#[derive(Debug)]
pub(crate) struct LiveRows {
    core: Arc<Core>,
    output: OutputGuard,
    _permits: Box<[Arc<Permit>]>,
}

impl LiveRows {
    /// Calls `read` with the log and its position. The matcher waits for it, so it must be quick.
    /// After an error, the rows are no longer kept up to date.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&ChangeLog, u64) -> T) -> Result<T, Fault> {
        self.output.read_log(read)
    }

    /// Waits until the log satisfies `condition`. Cancel-safe.
    pub(crate) async fn wait_for(
        &self,
        condition: impl Fn(&ChangeLog) -> bool,
    ) -> Result<(), Fault> {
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
    /// of a [probe](crate::horizon). Cancel-safe.
    pub(crate) async fn reached(&self, seq: u64) -> Result<(), Fault> {
        let _waiter = self.wait();
        self.core.reached(&self.output, seq).await
    }

    /// A stale shape is read only while a request waits for it.
    fn wait(&self) -> Waiter<'_> {
        let waiter = self.output.waiter();
        if self.output.is_stale() {
            self.core.matcher(|matcher| matcher.unpark(self.output.id));
        }
        waiter
    }
}

impl ShapeTable {
    /// Finds an entity by its name or that of its table, and applies the caller policy.
    pub(crate) fn find(
        core: &Arc<Core>,
        name: &str,
        caller: &Principal,
        access: &Access,
    ) -> Result<Self, Fault> {
        let claims = &caller.claims;
        core.check_serves_rows()?;
        let (stream, name) = (core.stream()?, name.replace('"', ""));
        let shapes = &stream.schema.shapes;
        let found = shapes.iter().find(|it| it.has_table(&name));
        let found = found.or_else(|| shapes.iter().find(|it| it.name == name));
        let entity = match found {
            Some(it) if it.plan.callers.admits(claims, Some(&Params::new())) => it.clone(),
            None if is_broken(core, &stream.schema, &name) => {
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
        Ok(Self {
            core: core.clone(),
            identity,
            entity,
            stream,
            claims: claims.clone(),
            caller: caller.account(),
        })
    }

    /// Starts keeping the rows of `select`, which counts as a subscription of the caller.
    /// Cancel-safe.
    pub(crate) async fn follow(&self, select: &Select) -> Result<LiveRows, Fault> {
        let permits = self.core.count_subscription(&self.claims, &[])?;
        let _awake = self.core.wake().await?;
        let (plan, inputs) = self.plan(select).await?;
        let (entity, catalog) = (&self.entity, &self.stream.schema.capture.catalog);
        let definition = format!("{} {} {}", self.identity, entity.table.revision, select.sql);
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
            core: self.core.clone(),
            output: self.core.acquire(&Arc::new(query), inputs, &self.caller)?.0,
            _permits: permits,
        })
    }

    /// Reads a page of `select` once. Rows may have further columns at the end. Cancel-safe.
    pub(crate) async fn read(
        &self,
        select: &Select,
        limit: Option<u64>,
        offset: u64,
    ) -> Result<Vec<Row>, Fault> {
        let _awake = self.core.wake().await?;
        let (plan, inputs) = self.plan(select).await?;
        let (entity, mut statement) = (&self.entity, plan.inputs.statement(&plan.select, &inputs));
        let limit = limit
            .unwrap_or(u64::MAX)
            .min(entity.limits.shape_rows as u64);
        let offset = offset.min(u32::MAX.into());
        statement.sql = format!("{} LIMIT {limit} OFFSET {offset}", statement.sql).into();
        let _turn = self.core.turn(&entity.lane, &self.caller).await?;
        let began = Instant::now();
        let session = plan.inputs.session(&inputs);
        let read = self
            .core
            .database()
            .read_in(session, vec![statement], entity.limits.shape_bytes)
            .await;
        self.core
            .stats()
            .record_shape_read(&entity.name, &plan.select.sql, began);
        let mut snapshot = read.map_err(|error| {
            let (name, inputs) = (&entity.name, &plan.inputs);
            let fault = fault::failed(&error, Code::QueryFailed, name, inputs, &[&plan.select]);
            fault::with_limit(fault, &error, self.core.limits(), true)
        })?;
        Ok(snapshot.results.pop().unwrap_or_default())
    }

    async fn plan(&self, select: &Select) -> Result<(QueryPlan, Vec<Row>), Fault> {
        let Self {
            entity,
            stream,
            claims,
            caller,
            ..
        } = self;
        let (database, catalog) = (self.core.database(), &stream.schema.capture.catalog);
        let options = Options {
            audit: Some(&entity.plan.audit),
            ..Options::default()
        };
        let planner = Planner::new(database, catalog, entity.limits.shape_rows).with(options);
        let _turn = self.core.turn(&entity.lane, caller).await?;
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
}

/// True if `name` is an entity with `shape`, or its table, that could not be planned.
fn is_broken(core: &Core, schema: &Schema, name: &str) -> bool {
    let config = core.config();
    config.entities.iter().any(|(entity, spec)| {
        let is_named = entity == name || spec.table.as_deref() == Some(name);
        is_named && spec.shape.is_some() && schema.is_broken("entities", entity)
    })
}
