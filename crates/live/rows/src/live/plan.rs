//! Plans a posted statement on its first use, and again after the stream has restarted.
//!
//! Several statements are analysed at once, without the [capture lock](crate::capture). A plan is
//! then accepted only if it fits the catalog and the configuration that are current by then.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use database::identity::Digest;
use database::{Capture, Catalog, Error, TableId};
use matcher::{ERROR_GRACE, Query, QueryKind, RecordOrigin};
use source::{Code, Fault, RETRY_SOON};
use sql::{Options, PlanError, Planner, Posted, QueryPlan, Recorded, Values};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::cache::Planned;
use super::handle::Statement;
use super::{recorded, tables};
use crate::capture::covers;
use crate::config::{Config, QuerySpec};
use crate::fault;
use crate::schema::definition_digest;
use crate::secret_columns::SecretColumns;
use crate::shared::Shared;

enum Failure {
    /// It does not fit the catalog, which may be out of date.
    Invalid(Fault),
    Database(Error),
}

impl Failure {
    fn new(error: PlanError, catalog: &Catalog) -> Self {
        match error {
            PlanError::NotAllowed(id) => Self::Invalid(tables::not_allowed(id, catalog)),
            PlanError::Database(error) => Self::Database(error),
            PlanError::Invalid(key, message) | PlanError::Malformed(key, message) => {
                Self::Invalid(Fault::detailed(Code::BadBody, format!("{key}: {message}")))
            }
        }
    }
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Invalid(fault) => fault,
            Failure::Database(Error::Setup(fix)) => Self::detailed(Code::QueryFailed, fix),
            Failure::Database(error) => {
                Self::detailed(Code::DatabaseUnavailable, error.to_string()).retry_after(RETRY_SOON)
            }
        }
    }
}

/// Returns the statement's plan, whose tables the stream covers. Cancel-safe.
pub(crate) async fn planned(
    shared: &Arc<Shared>,
    statement: Arc<Statement>,
) -> Result<Planned, Fault> {
    let name = statement.name();
    if let Some(planned) = shared.plans(|plans, _| plans.posted.current(&name).cloned()) {
        return Ok(planned);
    }
    let shared = shared.clone();
    let task = tokio::spawn(async move {
        let attempt = Box::pin(plan_in_turn(&shared, &statement, &name));
        shared.planning.in_turn(&name, attempt).await
    });
    task.await.map_err(|_| Code::Internal)?
}

/// A digest of the tables and functions that the search path has found for a posted statement.
///
/// The backend has authorised those tables. After `drop schema acme`, the name `users` can stand
/// for `public.users`, which a handle for `acme.users` must not reach.
pub(super) fn resolution(query: &Query) -> Option<u64> {
    digest(&query.plan.resolved_objects)
}

/// True if the names of `query` mean what they did for an `earlier` [`resolution`]. A built-in
/// function may have gained an overload since.
pub(super) fn keeps_resolution(query: &Query, earlier: Option<u64>) -> bool {
    let plan = &query.plan;
    earlier == resolution(query)
        || earlier == digest(&(&plan.resolved_objects - &plan.resolved_overloads))
}

fn digest(objects: &BTreeSet<String>) -> Option<u64> {
    let names = Vec::from_iter(objects.iter().map(String::as_str));
    (!names.is_empty()).then(|| Digest::new().string(&names.join(",")).finish())
}

/// Plans a statement that has results again, or ends their subscriptions.
pub(crate) async fn replan(shared: Arc<Shared>, statement: Arc<Statement>) {
    let name = statement.name();
    let is_recorded = statement.recorded.is_some();
    let mut outcome = planned(&shared, statement.clone()).await;
    if outcome
        .as_ref()
        .is_err_and(|fault| fault.retry_after.is_none())
    {
        // The next step of a migration may correct it.
        sleep(ERROR_GRACE).await;
        outcome = planned(&shared, statement).await;
    }
    match outcome {
        Err(fault) if fault.retry_after.is_none() => {
            let last = shared.plans(|plans, _| plans.posted.last(&name).cloned());
            let title = last.map(|last| shared.stats.title(&last.query));
            // A recording expires, and the next one reports the cause without its literals.
            if !is_recorded {
                warn!(
                    name,
                    title = title.as_deref(),
                    detail = fault.detail.as_deref(),
                    "a posted statement no longer fits the database schema"
                );
            }
            shared.plans(|plans, matcher| {
                plans.retire(
                    matcher,
                    |query| query.name == name,
                    &Code::QueryFailed.into(),
                )
            });
        }
        _ => shared.plans(|plans, _| plans.posted.end_request(&name)),
    }
}

async fn plan_in_turn(
    shared: &Shared,
    statement: &Arc<Statement>,
    name: &str,
) -> Result<Planned, Fault> {
    let _awake = shared.sleep.wake().await?;
    let mut deadline = Instant::now() + shared.limits.request_timeout;
    loop {
        let config = shared.config.subscribe();
        let catalog = shared.with_capture(deadline, |capture| capture.catalog.clone());
        let tried = catalog.await.map_err(|_| fault::unavailable())?;
        if let Some(planned) = shared.plans(|plans, _| plans.posted.current(name).cloned()) {
            return Ok(planned);
        }
        shared.plans(|plans, matcher| plans.make_room_for(matcher, statement, name))?;
        let last = shared.plans(|plans, _| plans.posted.last(name).cloned());
        let query = match last {
            Some(last) if last.query.fits(&tried) => Ok(Query::clone(&last.query)),
            last => {
                let asked = Instant::now();
                let _turn = turn_to_analyse(shared, last.is_some()).await?;
                let query = Box::pin(plan(shared, statement, tried.clone())).await;
                // The deadline is for the stream. The turn and the analysis have their own.
                deadline += asked.elapsed();
                query
            }
        };
        let is_reloaded = || config.has_changed().unwrap_or(true);
        let outcome = match query {
            Ok(query) => accept(shared, statement, query, is_reloaded, deadline).await,
            Err(failure) => Err(failure),
        };
        let failure = match outcome {
            Ok(Some(planned)) => return Ok(planned),
            Ok(None) => continue,
            Err(Failure::Database(_)) if !shared.matcher(|matcher| matcher.is_running()) => {
                continue;
            }
            Err(Failure::Database(Error::SchemaChanged)) => None,
            Err(failure) => Some(failure),
        };
        // The statement may be written for a migration that our catalog lacks.
        let Ok(mut guard) = shared.lock_capture(deadline).await else {
            let failure = failure.filter(|failure| matches!(failure, Failure::Database(_)));
            return Err(failure.map_or_else(fault::unavailable, Fault::from));
        };
        match (guard.refresh().await, failure) {
            (Ok(()), Some(failure)) if Arc::ptr_eq(&tried, &guard.catalog()) => {
                return Err(failure.into());
            }
            (Ok(()) | Err(Error::SchemaChanged), _) => {}
            (Err(error), _) => return Err(Failure::Database(error).into()),
        }
    }
}

/// A statement that was planned before can have subscribers, so it waits as long as it takes. There
/// are at most `limits.queries.statements` of those.
async fn turn_to_analyse(shared: &Shared, was_planned: bool) -> Result<SemaphorePermit<'_>, Fault> {
    let limit = if was_planned {
        Duration::MAX
    } else {
        shared.limits.request_timeout
    };
    let turn = timeout(limit, shared.planning.analyses.acquire()).await;
    turn.ok()
        .and_then(Result::ok)
        .ok_or_else(|| shared.refuse())
}

/// Has the stream cover `query`, and adds it to the plans. Returns `None` if it was planned for a
/// catalog or a configuration that has been replaced.
async fn accept(
    shared: &Shared,
    statement: &Arc<Statement>,
    query: Query,
    is_reloaded: impl Fn() -> bool + Send + Sync,
    deadline: Instant,
) -> Result<Option<Planned>, Failure> {
    if !query.is_recorded() {
        check(shared, statement, &query).map_err(Failure::Invalid)?;
    }
    let needed = query.capture();
    let is_valid = |catalog: &Arc<Catalog>| query.fits(catalog) && !is_reloaded();
    let add_if_covered = |capture: &Capture| {
        (is_valid(&capture.catalog) && covers(capture, &needed))
            .then(|| add(shared, statement, &query, capture.catalog.clone()))
    };
    let added = shared.with_capture(deadline, add_if_covered).await;
    if let Some(added) = added.map_err(Failure::Database)? {
        return added.map(Some);
    }
    let guard = shared.lock_capture(deadline).await;
    let mut guard = guard.map_err(Failure::Database)?;
    if !is_valid(&guard.catalog()) {
        return Ok(None);
    }
    guard.cover(&needed).await.map_err(Failure::Database)?;
    add(shared, statement, &query, guard.catalog()).map(Some)
}

/// The stream must cover `query`, and have `catalog`.
fn add(
    shared: &Shared,
    statement: &Arc<Statement>,
    query: &Query,
    catalog: Arc<Catalog>,
) -> Result<Planned, Failure> {
    let query = Query {
        catalog,
        generation: OnceLock::new(),
        ..query.clone()
    };
    query.learn_generation(&*shared.database);
    let planned = Planned {
        statement: statement.clone(),
        query: query.into(),
    };
    let name = planned.query.name.as_str();
    shared.plans(|plans, matcher| -> Result<(), Failure> {
        // Other statements may have taken the room during the analysis.
        let room = plans.make_room_for(matcher, statement, name);
        room.map_err(Failure::Invalid)?;
        let last = plans.posted.last(name);
        if last.is_some_and(|last| !keeps_resolution(&planned.query, resolution(&last.query))) {
            if !planned.query.is_recorded() {
                warn!(
                    name,
                    title = &*shared.stats.title(&planned.query),
                    "the search path of a posted statement now finds another table or function, \
                     so its earlier handles have ended; pages must renew them"
                );
            }
            let fault = Code::QueryFailed.into();
            plans.retire(matcher, |query| query.name == name, &fault);
        }
        plans.add(matcher, planned.clone());
        Ok(())
    })?;
    Ok(planned)
}

async fn plan(
    shared: &Shared,
    statement: &Statement,
    catalog: Arc<Catalog>,
) -> Result<Query, Failure> {
    if let Some(recorded) = &statement.recorded {
        let query = Box::pin(recorded::plan(shared, statement, recorded, catalog.clone())).await;
        return query.map_err(|error| Failure::new(error, &catalog));
    }
    let allowed_tables = tables::allowed(&shared.config.borrow().live_tables, &catalog);
    let mut plan = plan_for_connection(shared, statement, &catalog, &allowed_tables, None)
        .await
        .map_err(|error| Failure::new(error, &catalog))?;
    plan.record_table = None;
    let secret = shared
        .handle_keys()
        .map_err(Failure::Invalid)?
        .swap_remove(0)
        .digests;
    let name = statement.name();
    let kind = format!("live:{}", secret.digest(&name, &[]));
    let key_secret = plan.is_key_hidden().then_some(secret);
    let query = Query {
        definition: definition_digest(&QuerySpec::default(), &kind, &plan, key_secret.as_ref()),
        refresh: statement.refresh_ms.map(Duration::from_millis),
        key_secret,
        origins: RecordOrigin::all(&plan, &catalog, |id| catalog.tables[id].name.clone()),
        ..Query::new(name, QueryKind::Posted, kind, plan, catalog)
    };
    if statement.connection.is_none() {
        for warning in &query.plan.warnings {
            let title = shared.stats.title(&query);
            warn!(title = &*title, "in a posted statement, {warning}");
        }
    }
    Ok(query)
}

/// Assumes the role of the application's connection only where that changes the rows, because
/// a plan without a role can be incremental, and is shared among users.
pub(super) async fn plan_for_connection(
    shared: &Shared,
    statement: &Statement,
    catalog: &Catalog,
    allowed_tables: &BTreeSet<TableId>,
    recorded: Option<Recorded<'_>>,
) -> Result<QueryPlan, PlanError> {
    let settings = shared.config.borrow().settings.clone();
    let connection = statement.connection.clone().unwrap_or_default();
    let session = connection.session(&statement.search_path, catalog);
    let posted = Posted {
        params: &statement.params,
        substitutions: &statement.substitutions,
        search_path: if statement.search_path.is_empty() {
            &connection.search_path
        } else {
            &statement.search_path
        },
        session: &session,
        stated_role: connection.role.as_deref(),
        allowed_tables,
    };
    let plan_as = |role| {
        let options = Options {
            values: Values::Json,
            follows_clock: statement.refresh_ms.is_some(),
            capture: shared.limits.database.capture,
            role,
            settings: Some(&settings),
            posted: Some(posted),
            recorded,
            ..Options::default()
        };
        let planner = Planner::new(&*shared.database, catalog, shared.limits.result_rows);
        Box::pin(
            planner
                .with(options)
                .query(&statement.sql, "true", statement.key.as_deref()),
        )
    };
    let outcome = plan_as(statement.role.as_deref()).await;
    let role = session.role.as_deref();
    match outcome {
        _ if statement.role.is_some() || role.is_none() => outcome,
        Ok(plan) if plan.audit.is_filtered => plan_as(role).await,
        // Only under a role can a statement call functions such as `auth.uid()`.
        Err(error @ PlanError::Invalid(..)) => plan_as(role).await.or(Err(error)),
        outcome => outcome,
    }
}

/// Refuses a statement that reads a table or sends a column which `[live]` does not allow.
pub(crate) fn check_allowed(config: &Config, query: &Query) -> Result<(), Fault> {
    let plan = &query.plan;
    tables::check(&config.live_tables, &plan.source_tables, &query.catalog)?;
    let Some(found) = SecretColumns::find(&plan.exposure.names, &config.live_allowed_columns)
    else {
        return Ok(());
    };
    let detail = format!(
        "{found}; select only the columns that the user may see, or add {} to [live]",
        found.line()
    );
    Err(Fault::detailed(Code::BadBody, detail))
}

/// Refuses a statement unless all that it reads is known and allowed.
fn check(shared: &Shared, statement: &Statement, query: &Query) -> Result<(), Fault> {
    let plan = &query.plan;
    check_allowed(&shared.config.borrow(), query)?;
    let stated_role = statement
        .connection
        .as_ref()
        .and_then(|state| state.role.as_ref());
    let has_role = statement.role.is_some() || stated_role.is_some();
    let mut tables = plan.tables().map(|id| &query.catalog.tables[id]);
    let detail = if let Some(table) = tables.find(|table| table.has_row_security && !has_role) {
        format!(
            "`{}` has row-level security; pass the `role` and `claims` to read it with, or the \
             application's own role as `connection.role`",
            table.name
        )
    } else if let Some(cause) = &plan.audit.fallback {
        format!("sql: {cause}; rewrite the statement, or declare it under [queries.NAME]")
    } else {
        return Ok(());
    };
    Err(Fault::detailed(Code::BadBody, detail))
}
