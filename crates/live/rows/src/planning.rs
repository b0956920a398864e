//! Plans a posted statement on its first use, and again after the stream has restarted.
//!
//! Several statements are analysed at once, without the capture lock. A plan is
//! then accepted only if it fits the catalog and the configuration that are current by then.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use database::identity::Digest;
use database::{Capture, Catalog, Error};
use matcher::{ERROR_GRACE, Query};
use source::{Code, Fault};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use crate::fault;
use crate::plans::{PlanContext, PlanFailure, Planned, Statement};
use crate::state::Core;

/// Returns the statement's plan, whose tables the stream covers. Cancel-safe.
pub async fn plan(core: &Arc<Core>, statement: Arc<dyn Statement>) -> Result<Arc<Query>, Fault> {
    let name = statement.name();
    if let Some(planned) = core.plans(|plans, _| plans.posted.current(&name).cloned()) {
        return Ok(planned.query);
    }
    let core = core.clone();
    let task = tokio::spawn(async move {
        let attempt = Box::pin(plan_in_turn(&core, &statement, &name));
        core.planning.in_turn(&name, attempt).await
    });
    Ok(task.await.map_err(|_| Code::Internal)??.query)
}

/// A digest of the tables and functions that the search path has found for a posted statement.
///
/// The backend has authorised those tables. After `drop schema acme`, the name `users` can stand
/// for `public.users`, which a handle for `acme.users` must not reach.
pub fn resolution(query: &Query) -> Option<u64> {
    digest(&query.plan.resolved_objects)
}

/// True if the names of `query` mean what they did for an `earlier` [`resolution`]. A built-in
/// function may have gained an overload since.
pub fn keeps_resolution(query: &Query, earlier: Option<u64>) -> bool {
    let plan = &query.plan;
    earlier == resolution(query)
        || earlier == digest(&(&plan.resolved_objects - &plan.resolved_overloads))
}

fn digest(objects: &BTreeSet<String>) -> Option<u64> {
    let names = Vec::from_iter(objects.iter().map(String::as_str));
    (!names.is_empty()).then(|| Digest::new().string(&names.join(",")).finish())
}

/// Plans a statement that has results again, or ends their subscriptions.
pub(crate) async fn replan(core: Arc<Core>, statement: Arc<dyn Statement>) {
    let name = statement.name();
    let is_recorded = statement.quota().is_recorded;
    let mut outcome = plan(&core, statement.clone()).await;
    if outcome
        .as_ref()
        .is_err_and(|fault| fault.retry_after.is_none())
    {
        // The next step of a migration may correct it.
        sleep(ERROR_GRACE).await;
        outcome = plan(&core, statement).await;
    }
    match outcome {
        Err(fault) if fault.retry_after.is_none() => {
            let last = core.plans(|plans, _| plans.posted.last(&name).cloned());
            let title = last.map(|last| core.stats.title(&last.query));
            // A recording expires, and the next one reports the cause without its literals.
            if !is_recorded {
                warn!(
                    name,
                    title = title.as_deref(),
                    detail = fault.detail.as_deref(),
                    "a posted statement no longer fits the database schema"
                );
            }
            core.plans(|plans, matcher| {
                plans.retire(
                    matcher,
                    |query| query.name == name,
                    &Code::QueryFailed.into(),
                )
            });
        }
        _ => core.plans(|plans, _| plans.posted.end_request(&name)),
    }
}

async fn plan_in_turn(
    core: &Core,
    statement: &Arc<dyn Statement>,
    name: &str,
) -> Result<Planned, Fault> {
    let _awake = core.sleep.wake().await?;
    let mut deadline = Instant::now() + core.limits.request_timeout;
    loop {
        let config = core.config.subscribe();
        let catalog = core.with_capture(deadline, |capture| capture.catalog.clone());
        let tried = catalog.await.map_err(|_| fault::unavailable())?;
        if let Some(planned) = core.plans(|plans, _| plans.posted.current(name).cloned()) {
            return Ok(planned);
        }
        core.plans(|plans, matcher| plans.make_room_for(matcher, &**statement, name))?;
        let last = core.plans(|plans, _| plans.posted.last(name).cloned());
        let query = match last {
            Some(last) if last.query.fits(&tried) => Ok(Query::clone(&last.query)),
            last => {
                let asked = Instant::now();
                let _turn = turn_to_analyse(core, last.is_some()).await?;
                let query = analyse(core, &**statement, &tried).await;
                // The deadline is for the stream. The turn and the analysis have their own.
                deadline += asked.elapsed();
                query
            }
        };
        let is_reloaded = || config.has_changed().unwrap_or(true);
        let outcome = match query {
            Ok(query) => accept(core, statement, query, is_reloaded, deadline).await,
            Err(failure) => Err(failure),
        };
        let failure = match outcome {
            Ok(Some(planned)) => return Ok(planned),
            Ok(None) => continue,
            Err(PlanFailure::Database(_)) if !core.matcher(|matcher| matcher.is_running()) => {
                continue;
            }
            Err(PlanFailure::Database(Error::SchemaChanged)) => None,
            Err(failure) => Some(failure),
        };
        // The statement may be written for a migration that our catalog lacks.
        let Ok(mut guard) = core.lock_capture(deadline).await else {
            let failure = failure.filter(|failure| matches!(failure, PlanFailure::Database(_)));
            return Err(failure.map_or_else(fault::unavailable, Fault::from));
        };
        match (guard.refresh().await, failure) {
            (Ok(()), Some(failure)) if Arc::ptr_eq(&tried, &guard.catalog()) => {
                return Err(failure.into());
            }
            (Ok(()) | Err(Error::SchemaChanged), _) => {}
            (Err(error), _) => return Err(PlanFailure::Database(error).into()),
        }
    }
}

async fn analyse(
    core: &Core,
    statement: &dyn Statement,
    catalog: &Arc<Catalog>,
) -> Result<Query, PlanFailure> {
    let config = &core.config().clone();
    let context = PlanContext {
        catalog,
        config,
        database: core.database(),
        limits: &core.limits,
        stats: &core.stats,
    };
    statement.plan(context).await
}

/// A statement that was planned before can have subscribers, so it waits as long as it takes. There
/// are at most `limits.queries.statements` of those.
async fn turn_to_analyse(core: &Core, was_planned: bool) -> Result<SemaphorePermit<'_>, Fault> {
    let limit = if was_planned {
        Duration::MAX
    } else {
        core.limits.request_timeout
    };
    let turn = timeout(limit, core.planning.analyses.acquire()).await;
    turn.ok().and_then(Result::ok).ok_or_else(|| core.refuse())
}

/// Has the stream cover `query`, and adds it to the plans. Returns `None` if it was planned for a
/// catalog or a configuration that has been replaced.
async fn accept(
    core: &Core,
    statement: &Arc<dyn Statement>,
    query: Query,
    is_reloaded: impl Fn() -> bool + Send + Sync,
    deadline: Instant,
) -> Result<Option<Planned>, PlanFailure> {
    let checked = statement.check(&query, &core.config());
    checked.map_err(PlanFailure::Invalid)?;
    let needed = query.capture();
    let is_valid = |catalog: &Arc<Catalog>| query.fits(catalog) && !is_reloaded();
    let add_if_covered = |capture: &Capture| {
        (is_valid(&capture.catalog) && capture.covers(&needed))
            .then(|| add(core, statement, &query, capture.catalog.clone()))
    };
    let added = core.with_capture(deadline, add_if_covered).await;
    if let Some(added) = added.map_err(PlanFailure::Database)? {
        return added.map(Some);
    }
    let guard = core.lock_capture(deadline).await;
    let mut guard = guard.map_err(PlanFailure::Database)?;
    if !is_valid(&guard.catalog()) {
        return Ok(None);
    }
    guard.cover(&needed).await.map_err(PlanFailure::Database)?;
    add(core, statement, &query, guard.catalog()).map(Some)
}

/// The stream must cover `query`, and have `catalog`.
fn add(
    core: &Core,
    statement: &Arc<dyn Statement>,
    query: &Query,
    catalog: Arc<Catalog>,
) -> Result<Planned, PlanFailure> {
    let query = Query {
        catalog,
        generation: OnceLock::new(),
        ..query.clone()
    };
    query.learn_generation(&*core.database);
    let planned = Planned {
        statement: statement.clone(),
        query: query.into(),
    };
    let name = planned.query.name.as_str();
    core.plans(|plans, matcher| -> Result<(), PlanFailure> {
        // Other statements may have taken the room during the analysis.
        let room = plans.make_room_for(matcher, &**statement, name);
        room.map_err(PlanFailure::Invalid)?;
        let last = plans.posted.last(name);
        if last.is_some_and(|last| !keeps_resolution(&planned.query, resolution(&last.query))) {
            if !planned.query.is_recorded() {
                warn!(
                    name,
                    title = &*core.stats.title(&planned.query),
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
