//! Widens the stream once for all tables of a recording, and not for each statement.

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Capture, Catalog, Error, TableId};
use rows::{Core, fault};
use source::{Code, Fault};
use sql::Advice;
use tokio::time::Instant;

use super::scope::{Relations, Scope};

/// The catalog of the running stream.
pub(super) async fn catalog(core: &Core) -> Result<Arc<Catalog>, Fault> {
    let catalog = core.with_capture(deadline(core), |capture| capture.catalog.clone());
    catalog.await.map_err(|_| fault::unavailable())
}

/// Reads the catalog again. Cancel-safe.
pub(super) async fn refresh(core: &Arc<Core>) -> Result<(), Fault> {
    let core = core.clone();
    in_task(async move { core.lock_capture(deadline(&core)).await?.refresh().await }).await
}

/// Has the stream cover what is followed of `reads`. The scope learns which tables the database
/// refuses. Cancel-safe.
pub(super) async fn cover(
    core: &Arc<Core>,
    scope: &Arc<Scope>,
    reads: &[Relations],
) -> Result<(), Fault> {
    let ids = reads.iter().flat_map(|relations| &relations.ids).copied();
    let mut ids = BTreeSet::from_iter(ids);
    ids.retain(|id| scope.is_followed(*id));
    let needed = capture_of(scope, &ids);
    let is_covered = core.with_capture(deadline(core), |capture| capture.covers(&needed));
    if is_covered.await.map_err(|_| fault::unavailable())? {
        scope.note_captured(&needed.tables);
        return Ok(());
    }
    // A stream that is behind can invalidate the new tables, which would count as a write to each.
    core.sync_in_task().await?;
    let core = core.clone();
    let scope = scope.clone();
    in_task(async move { Box::pin(widen(&core, &scope, &needed)).await }).await
}

async fn widen(core: &Core, scope: &Scope, needed: &Capture) -> Result<(), Error> {
    let mut guard = core.lock_capture(deadline(core)).await?;
    if !needed.is_unchanged(&guard.catalog()) {
        return Err(Error::SchemaChanged);
    }
    match guard.cover(needed).await {
        Err(Error::Setup(_) | Error::Sql(_)) => {}
        // The next attempt has a new scope.
        Err(Error::SchemaChanged) => return guard.refresh().await.and(Err(Error::SchemaChanged)),
        outcome => return outcome.map(|()| scope.note_captured(&needed.tables)),
    }
    for &id in &needed.tables {
        let table = capture_of(scope, &[id].into());
        match guard.cover(&table).await {
            Err(Error::Setup(problem) | Error::Sql(problem)) => {
                let mut advice = Advice::of_problem(&problem);
                let name = &scope.catalog.tables[id].name;
                advice.cause = format!("`{name}` cannot be captured: {}", advice.cause);
                scope.note_unpublished(id, advice);
            }
            outcome => outcome.map(|()| scope.note_captured(&table.tables))?,
        }
    }
    Ok(())
}

/// It has the names of polled relations too, so that a change of their definitions is noticed.
fn capture_of(scope: &Scope, ids: &BTreeSet<TableId>) -> Capture {
    let catalog = &scope.catalog;
    let name = |id: &TableId| catalog.tables[*id].name.to_ascii_lowercase();
    let should_capture = |id: &TableId| scope.should_capture(*id);
    Capture {
        catalog: catalog.clone(),
        tables: ids.iter().copied().filter(should_capture).collect(),
        names: ids.iter().map(name).collect(),
        needs_receipts: false,
    }
}

/// Completes `work` even if the caller is dropped, since others wait for the capture lock.
async fn in_task(
    work: impl Future<Output = Result<(), Error>> + Send + 'static,
) -> Result<(), Fault> {
    let outcome = tokio::spawn(work).await.map_err(|_| Code::Internal)?;
    outcome.map_err(|_| fault::unavailable())
}

fn deadline(core: &Core) -> Instant {
    Instant::now() + core.limits().request_timeout
}
