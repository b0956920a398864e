//! Checkpoints: the state at one position of the log, from which a node starts.

use std::time::Duration;

use documents::replica::Snapshot;
use object_store::{ObjectMeta, UpdateVersion};

use crate::format::{self, Checkpoint, Head, Position};
use crate::{Bucket, Error};

/// Reads the newest checkpoint that is not beyond `head`.
pub(crate) async fn read(bucket: &Bucket, head: &Head) -> Result<Checkpoint, Error> {
    let prefix = format::checkpoints_prefix(head.log);
    let limit = format::checkpoint_name(head.log, head.end());
    let stored = bucket.list(&prefix).await?;
    let newest = stored.into_iter().rfind(|it| it.location <= limit);
    let name = newest.ok_or_else(|| Error::Missing(limit.to_string()))?;
    let (bytes, _) = bucket.bulk().require(&name.location).await?;
    blocking(move || format::decode(&name.location, &bytes)).await
}

pub(crate) async fn write(bucket: &Bucket, log: u64, checkpoint: Checkpoint) -> Result<(), Error> {
    let name = format::checkpoint_name(log, checkpoint.position);
    let bytes = blocking(move || format::encode(&checkpoint)).await;
    bucket.bulk().put(&name, bytes).await.map(drop)
}

/// Deletes what precedes the last checkpoint that is `retention` older than the newest, by the
/// bucket's clock. Nodes that lag by less can still catch up from the log.
pub(crate) async fn prune(bucket: &Bucket, log: u64, retention: Duration) -> Result<(), Error> {
    let bucket = bucket.bulk();
    let checkpoints = bucket.list(&format::checkpoints_prefix(log)).await?;
    let Some(newest) = checkpoints.last().map(|it| it.last_modified) else {
        return Ok(());
    };
    let age = |it: &ObjectMeta| (newest - it.last_modified).to_std().unwrap_or_default();
    let Some(kept) = checkpoints.iter().rposition(|it| age(it) >= retention) else {
        return Ok(());
    };
    let name = checkpoints[kept].location.filename().unwrap_or_default();
    let first_segment = name.split('-').next();
    let mut obsolete = bucket.list(&format::segments_prefix(log)).await?;
    obsolete.retain(|it| it.location.filename() < first_segment);
    let names = checkpoints[..kept].iter().chain(&obsolete);
    let names = names.map(|it| it.location.clone()).collect();
    bucket.discard(names).await;
    Ok(())
}

/// Begins a new log at `state`, if the head is still at version `old`, or absent for `None`.
/// Returns false if another node changed the head first.
pub(crate) async fn begin_log(
    bucket: &Bucket,
    state: Snapshot,
    old: Option<&UpdateVersion>,
) -> Result<bool, Error> {
    let (cursor, position) = (state.head(), Position::default());
    let log = format::random();
    let head = Head {
        world: cursor.epoch.to_string(),
        base_seq: cursor.seq.get(),
        log,
        segment: 0,
        commits: Vec::new(),
    };
    write(bucket, log, Checkpoint { position, state }).await?;
    let name = format::head_name();
    let stored = bucket.swap(&name, old, format::encode(&head)).await?;
    let is_current = format::decode::<Head>(&name, &stored)?.log == log;
    if !is_current {
        let unused = format::checkpoint_name(log, position);
        bucket.discard(vec![unused]).await;
    }
    Ok(is_current)
}

/// Runs work whose duration grows with the number of documents.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(value) => value,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down and will drop this task.
        Err(_) => std::future::pending().await,
    }
}
