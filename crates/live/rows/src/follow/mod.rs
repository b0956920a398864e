//! Follows the database: starts a stream, and another whenever it ends.
//!
//! `sink` passes each commit to the matcher, `migration` continues a stream after a schema change,
//! and `idle` ends one that nobody uses.

mod idle;
mod migration;
mod sink;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use database::{Capture, Error};
use matcher::Matcher;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{error, info, warn};

use self::idle::{fall_asleep, stay_asleep};
use self::migration::resume_stream;
use self::sink::{Start, StreamSink};
use crate::config::Config;
use crate::fault;
use crate::schema::Schema;
use crate::state::Core;
use crate::stream::Status;

const RECONNECT_MIN: Duration = Duration::from_millis(20);
const RECONNECT_MAX: Duration = Duration::from_secs(2);

/// Never returns.
pub(crate) async fn run(core: &Arc<Core>) {
    let mut pause = RECONNECT_MIN;
    loop {
        let began = Instant::now();
        let error = tokio::select! {
            Err(error) = stream(core) => error,
            () = core.restart.notified() => {
                core.matcher(Matcher::stop);
                Error::SchemaChanged
            }
            () = fall_asleep(core) => {
                core.matcher(Matcher::stop);
                stay_asleep(core).await;
                continue;
            }
        };
        let is_failure = error != Error::SchemaChanged;
        if is_failure {
            core.matcher(Matcher::stop);
        }
        core.metrics.connected.set(0);
        core.metrics.interruptions.inc();
        if matches!(error, Error::Stalled(_)) {
            // The engine has already waited for as long as subscribers can.
            let count = core.matcher(|matcher| matcher.fail_all(&fault::unavailable()));
            core.metrics.failures.inc_by(count as u64);
        }
        if error == Error::SchemaChanged || began.elapsed() > RECONNECT_MAX {
            pause = RECONNECT_MIN;
        }
        core.status.send_modify(|status| {
            match &error {
                _ if core.is_closed.load(Ordering::Acquire) => {}
                _ if status.stream.is_none() || status.error.as_ref() == Some(&error) => {}
                Error::SchemaChanged => info!("the schema changed; planning queries again"),
                Error::Setup(_) => error!(%error, "the database change stream stopped"),
                _ => warn!(%error, "the database change stream stopped; reconnecting"),
            }
            status.error = Some(error);
            status.is_resumed = false;
        });
        if is_failure {
            core.matcher(|matcher| core.end_waking(matcher));
        }
        sleep(pause).await;
        pause = RECONNECT_MAX.min(2 * pause);
    }
}

async fn stream(core: &Arc<Core>) -> Result<Infallible, Error> {
    if let Some(seq) = core.matcher(|matcher| matcher.paused_at()) {
        Box::pin(resume_stream(core, seq)).await?;
        core.matcher(Matcher::stop);
    }
    let mut blocked = Vec::new();
    let mut covered = core.capture.lock().await;
    let config = &core.config.borrow().clone();
    let mut catalog = core.database.catalog().await?;
    if let Some(previous) = &*covered {
        // With the same IDs, the plans of posted statements on unchanged tables stay valid.
        catalog = catalog.with_ids_of(&previous.catalog);
    }
    let mut schema = core.plan(catalog.into(), config, None).await?;
    // In SQLite, a write to a table without triggers does not advance the position. A posted
    // result would then seem to include it while it waits for its new plan.
    if let Some(previous) = &*covered
        && !previous.catalog.dialect.counts_uncaptured_writes()
    {
        let mut tables = previous.tables.clone();
        core.plans(|plans, _| {
            tables.extend(plans.posted.queries().flat_map(|query| query.plan.tables()));
        });
        schema.capture = schema.capture_with(&tables);
    }
    // At start-up a missing privilege is fatal. Later it must not stop the other queries.
    if matches!(
        *core.status.borrow(),
        Status {
            stream: Some(_),
            error: Some(Error::Setup(_)),
            ..
        }
    ) {
        blocked = schema.exclude_blocked(&*core.database).await?;
    }
    *covered = Some(schema.capture.clone());
    drop(covered);
    let schema = Arc::new(schema);
    let (database, capture) = (core.database.clone(), schema.capture.clone());
    let (sink, _guard) = StreamSink::new(core.clone(), Start::Anew(schema.clone()));
    // In a task, so that a panic restarts the stream instead of silencing it.
    let mut task = JoinSet::new();
    task.spawn(async move { database.follow(capture, sink).await });
    Err(tokio::select! {
        Some(ended) = task.join_next() => {
            ended.unwrap_or_else(|panic| Error::Unavailable(panic.to_string()))
        }
        () = unblocked(core, &blocked), if !blocked.is_empty() => Error::SchemaChanged,
        never = replan_once_unlocked(core, config, &schema) => match never {},
    })
}

/// Waits until one of `blocked` can be captured.
async fn unblocked(core: &Arc<Core>, blocked: &[Capture]) {
    for capture in blocked.iter().cycle() {
        sleep(RECONNECT_MAX).await;
        if core.database.diagnose(capture).await == Ok(Vec::new()) {
            return;
        }
    }
}

/// Ends the stream when fewer declarations use a locked table than in `schema`.
async fn replan_once_unlocked(core: &Core, config: &Config, schema: &Schema) -> Infallible {
    let database = &*core.database;
    let count_locked = || async {
        let catalog = database.catalog().await?;
        let catalog = catalog.with_ids_of(&schema.capture.catalog).into();
        let earlier = Some(schema);
        let planned = Schema::plan(database, catalog, config, &core.limits, earlier);
        Ok::<_, Error>(planned.await?.locked)
    };
    if schema.locked > 0 {
        loop {
            core.locks.suspect(&Error::Locked);
            sleep(RECONNECT_MAX / 2).await;
            let locked = Box::pin(count_locked()).await;
            if locked.is_ok_and(|locked| locked < schema.locked) {
                break database.replan();
            }
        }
    }
    std::future::pending().await
}
