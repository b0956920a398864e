//! Continues the stream after a schema change, so that pages on other tables are not read again.
//!
//! ```text
//! ALTER TABLE orders …   the stream ends at position 11
//! resume                 it continues from 11 without `orders`; pages on `notes` change again
//! plan                   the queries on `orders` are planned, and their subscribers wait
//! cover                  the stream takes `orders` back, as it does any new table
//! read                   the results on `orders` are read, and compared with their old rows
//! ```
//!
//! If the engine cannot prove that it has lost no change, or a later step fails, a new stream
//! starts and every result is read again.

use std::sync::Arc;
use std::time::Duration;

use database::{Capture, Error};
use matcher::Matcher;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::replan_once_unlocked;
use super::sink::{Start, StreamSink};
use crate::config::Config;
use crate::fault::interrupted;
use crate::schema::Schema;
use crate::state::Core;
use crate::stream::Status;

/// Planning also fails when a further migration ends the stream, which takes a moment to report it.
const END_WAIT: Duration = Duration::from_millis(200);

/// Runs a stream that starts at `seq`, where the last one has ended. Succeeds if none can.
pub(super) async fn resume_stream(core: &Arc<Core>, seq: u64) -> Result<(), Error> {
    let mut covered = core.capture.lock().await;
    let (Some(capture), Ok(stream)) = (covered.as_mut(), core.stream()) else {
        return Ok(());
    };
    let earlier = capture.catalog.clone();
    let catalog = Arc::new(core.database.catalog().await?.with_ids_of(&earlier));
    let is_unchanged = |id: &usize| earlier.tables[*id] == catalog.tables[*id];
    capture.tables.retain(is_unchanged);
    capture.catalog = catalog;
    let capture = capture.clone();
    drop(covered);
    let start = Start::Resumed(stream, capture.clone());
    let (sink, guard) = StreamSink::new(core.clone(), start);
    // In a task, so that a panic restarts the stream instead of silencing it.
    let mut task = JoinSet::new();
    task.spawn(resume(core.clone(), capture, seq, sink.clone()));
    tokio::select! {
        biased;
        Some(ended) = task.join_next() => {
            ended.unwrap_or_else(|panic| Err(Error::Unavailable(panic.to_string())))
        }
        () = restore_declarations(core, &sink) => {
            // The next stream reports the cause, if it persists.
            drop(guard);
            core.matcher(Matcher::stop);
            Err(Error::SchemaChanged)
        }
    }
}

/// Runs beside a resumed stream. Returns only if its declarations cannot be planned or covered.
async fn restore_declarations(core: &Arc<Core>, sink: &StreamSink) {
    let mut status = core.status.subscribe();
    drop(status.wait_for(Status::is_following).await);
    match Box::pin(plan(core, sink)).await {
        Ok((config, schema)) => match replan_once_unlocked(core, &config, &schema).await {},
        Err(_) => sleep(END_WAIT).await,
    }
}

async fn resume(
    core: Arc<Core>,
    capture: Capture,
    seq: u64,
    sink: Arc<StreamSink>,
) -> Result<(), Error> {
    let ended = core.database.resume(capture, seq, sink).await;
    ended.map_or(Ok(()), Err)
}

/// Plans the declarations, has the stream cover them, and puts them to use. It holds the capture
/// lock only at the end, so that posted statements are planned meanwhile.
async fn plan(core: &Core, sink: &StreamSink) -> Result<(Config, Arc<Schema>), Error> {
    let deadline = || Instant::now() + core.limits.request_timeout;
    loop {
        let reloads = core.config.subscribe();
        let read = |capture: &Capture| {
            let config = core.config.borrow().clone();
            (capture.catalog.clone(), config, core.stream())
        };
        let (catalog, config, stream) = core.with_capture(deadline(), read).await?;
        let stream = stream.map_err(|_| interrupted())?;
        let schema = core.plan(catalog, &config, Some(&*stream.schema)).await?;
        let mut guard = core.lock_capture(deadline()).await?;
        let covered = match guard.refresh().await {
            Ok(()) if reloads.has_changed().unwrap_or(true) => continue,
            Ok(()) if !schema.capture.is_unchanged(&guard.catalog()) => continue,
            Ok(()) => guard.cover(&schema.capture).await,
            Err(error) => Err(error),
        };
        if covered == Err(Error::SchemaChanged) {
            continue;
        }
        covered?;
        let schema = Arc::new(schema);
        sink.declare(&schema, stream.database.clone(), |plans, matcher, _| {
            plans.replace_outdated(matcher, &schema);
        });
        return Ok((config, schema));
    }
}
