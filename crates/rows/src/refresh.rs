//! The I/O for results: reading stale ones, and storing and restoring their histories.

use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{Error, ResumeId};
use source::Code;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{interval, sleep, sleep_until, timeout};
use tracing::warn;

use crate::history::History;
use crate::matcher::Job;
use crate::shared::{RESTART_WAIT, Shared};
use crate::{fault, lock};

/// How long subscriptions outlast an unreachable database before they end.
const OUTAGE_GRACE: Duration = Duration::from_secs(15);

/// How long they outlast an error that the next step of a migration may remove.
const ERROR_GRACE: Duration = Duration::from_secs(2);

/// A read also returns the values of subqueries and the keys of filters. They get this much room
/// however low the limit for results is.
const READ_BYTES_MIN: usize = 4 << 20;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const REREAD_PAUSE_MIN: Duration = Duration::from_millis(10);
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
const SAVE_PAUSE_MIN: Duration = Duration::from_millis(10);
/// Removed results stay in memory until they are stored.
const SAVE_PAUSE_MAX: Duration = Duration::from_secs(2);
const SAVE_BYTES_PER_SECOND: f64 = 4e6;
/// Histories per transaction, which are all in memory in their encoded form.
const SAVE_ENTRIES_MAX: usize = 1_024;

/// Runs the matcher's jobs and its periodic work.
pub(crate) async fn run_jobs(shared: &Arc<Shared>) {
    let (mut tasks, mut sweeps) = (JoinSet::new(), interval(SWEEP_INTERVAL));
    let mut next_step = None;
    loop {
        let step = async move {
            sleep_until(tokio::time::Instant::from_std(next_step?)).await;
            Some(())
        };
        tokio::select! {
            () = shared.has_jobs.notified() => {
                for job in shared.matcher(|it| std::mem::take(&mut it.jobs)) {
                    if let Some(interval) = job.query.refresh.filter(|_| job.restore.is_some()) {
                        let now = Instant::now();
                        shared.matcher(|matcher| matcher.schedule(job.id, interval, now));
                        next_step = Some(now);
                    }
                    tasks.spawn(refresh(shared.clone(), job));
                }
            }
            Some(()) = step => {
                next_step = shared.matcher(|matcher| matcher.advance_clock(Instant::now()));
            }
            Some(_) = tasks.join_next() => {}
            _ = sweeps.tick() => {
                shared.matcher(|it| it.sweep(Instant::now()));
                let health = shared.database.health();
                shared.metrics.retained_wal.set(health.retained_wal_bytes.cast_signed());
                shared.metrics.leader.set(health.is_leader.into());
            }
        }
    }
}

/// Reads a result until it is current, or ends its subscriptions with an error.
async fn refresh(shared: Arc<Shared>, mut job: Job) {
    let mut failing_since = None;
    let error = loop {
        let error = match read(&shared, &mut job).await {
            Ok(None) => return,
            // Under constant writes, a result uses at most half of a connection.
            Ok(Some(duration)) => {
                failing_since = None;
                sleep(duration.max(REREAD_PAUSE_MIN)).await;
                continue;
            }
            Err(error) => error,
        };
        let grace = match (&error, job.restore) {
            (Error::Unavailable(_) | Error::SchemaChanged, Some(_)) => RESTART_WAIT,
            (Error::Unavailable(_) | Error::SchemaChanged, None) => OUTAGE_GRACE,
            (Error::Sql(_), None) => ERROR_GRACE,
            _ => break error,
        };
        let Some(remaining) =
            grace.checked_sub(failing_since.get_or_insert_with(Instant::now).elapsed())
        else {
            break error;
        };
        let _ = tokio::join!(shared.connected(remaining), sleep(RETRY_PAUSE));
    };
    let (name, plan) = (&job.query.name, &job.query.plan);
    if let Some(output) = shared.matcher(|it| it.remove(job.id)) {
        shared.metrics.failures.inc();
        output.fail(fault::failed(
            &error,
            Code::QueryFailed,
            name,
            &plan.inputs,
            &[&plan.select],
        ));
    }
}

/// Reads once. If the result is stale again already, returns how long that took.
async fn read(shared: &Shared, job: &mut Job) -> Result<Option<Duration>, Error> {
    let _share = job.query.reads.acquire().await;
    let mut saved = restore(shared, job.restore.filter(|_| !job.query.is_shape())).await;
    let (_connection, began) = (shared.reads.acquire().await, Instant::now());
    let Some(statements) = shared.matcher(|it| it.begin_read(job.id))? else {
        return Ok(None);
    };
    let bytes_max = job.query.limits(&shared.limits).database.result_bytes;
    let bytes_max = bytes_max.max(READ_BYTES_MIN);
    let snapshot = shared.database.read_up_to(statements, bytes_max).await;
    let is_stale = shared.matcher(|it| it.finish_read(job.id, snapshot, &mut saved))?;
    job.restore = None;
    Ok(is_stale.then(|| began.elapsed()))
}

async fn restore(shared: &Shared, id: Option<ResumeId>) -> Option<(History, u64)> {
    let (id, store) = (id?, shared.store.clone());
    let pending = shared.matcher(|it| it.unsaved.get(&id).cloned());
    let load = move || {
        let saved = pending
            .map(|(it, _)| it.saved(false))
            .or_else(|| store.load(&id).ok()?)?;
        Some((History::decode(&saved.data)?, saved.until))
    };
    spawn_blocking(load).await.ok()?
}

/// Stores histories as they change, at a bounded rate. Delivery never waits for it.
pub(crate) async fn run_saves(shared: &Arc<Shared>) {
    loop {
        // Heartbeats advance cursors too, so the watermark is stored even if no result changes.
        let _ = timeout(Duration::from_secs(1), shared.has_unsaved.notified()).await;
        let shared = shared.clone();
        sleep(
            spawn_blocking(move || save(&shared))
                .await
                .unwrap_or_default(),
        )
        .await;
    }
}

/// Stores the changed histories, and returns the pause before the next call. Blocks.
pub(crate) fn save(shared: &Shared) -> Duration {
    let (stored, outdated) = &mut *lock(&shared.saved);
    let (unsaved, watermark) =
        shared.matcher(|it| (std::mem::take(&mut it.unsaved), it.watermark()));
    if unsaved.is_empty() && watermark == *stored {
        return Duration::ZERO;
    }
    let (mut unsaved, mut bytes) = (unsaved.into_iter(), 0);
    loop {
        let encoded = (unsaved.by_ref().take(SAVE_ENTRIES_MAX))
            .map(|(id, (output, is_live))| (id, Some(output.saved(is_live))));
        let entries: Vec<_> = outdated
            .iter()
            .map(|id| (*id, None))
            .chain(encoded)
            .collect();
        // The watermark vouches for every stored history, so only the last transaction raises it.
        let is_last = unsaved.len() == 0;
        let reached = watermark.min(if is_last { u64::MAX } else { *stored });
        if let Err(error) = shared.store.save(&entries, reached) {
            if outdated.is_empty() {
                warn!(%error, "cannot store resume data; subscribers will get snapshots instead");
            }
            outdated.extend(entries.iter().map(|(id, _)| *id));
            outdated.extend(unsaved.map(|(id, _)| id));
            return SAVE_PAUSE_MAX;
        }
        *stored = reached;
        outdated.clear();
        let saved = entries.iter().flat_map(|(_, it)| it);
        bytes += saved.map(|it| it.data.len()).sum::<usize>();
        if is_last {
            break;
        }
    }
    Duration::from_secs_f64(bytes as f64 / SAVE_BYTES_PER_SECOND)
        .clamp(SAVE_PAUSE_MIN, SAVE_PAUSE_MAX)
}
