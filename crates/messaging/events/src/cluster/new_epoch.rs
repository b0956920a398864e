//! Starts new epochs after NATS was restored, and keeps the cursors that the backup contains.
//!
//! A backup ends at change 100 of epoch `a`, and clients hold `a:90` and `a:120`. The epoch `b`
//! begins after change 100. So `a:90` stays valid, and `a:120` never is again.
//!
//! The manifest is written last. Without it, nodes reject every earlier cursor, which is safe.

use bus::{Bus, Event, Log, Reset};
use futures_util::TryStreamExt;
use tokio::time::timeout;
use wire::{Cursor, Seq};

use super::format::{Entry, Position, unpack};
use super::manifest::{Manifests, Origin, ShardManifest, open_shards};
use super::replica::WRITE_TIMEOUT;
use crate::store::OpenError;

/// Like [`Bus::start_epochs`], but the event log's cursors stay valid up to its current end. No
/// node may have written since the restore.
pub async fn start_epochs(bus: &Bus) -> Result<Vec<String>, OpenError> {
    let histories = histories(bus).await?;
    let streams = bus.start_epochs().await?;
    if histories.is_empty() {
        return Ok(streams);
    }
    let mut manifests = Manifests::read(bus).await?;
    let Some(mut manifest) = manifests.current().cloned() else {
        return Ok(streams);
    };
    manifest.shards.clear();
    for (log, mut epochs, last) in histories {
        let stream = log.head().await?.cursor;
        epochs.push(Cursor::new(stream.epoch.clone(), last));
        manifest.shards.push(ShardManifest { stream, epochs });
    }
    manifests.write(&manifest).await?;
    Ok(streams)
}

/// Each shard's stream, its epochs and its last change. Empty if the cluster has no event log.
async fn histories(bus: &Bus) -> Result<Vec<(Log, Vec<Cursor>, Seq)>, OpenError> {
    let listed = bus.jetstream().stream_names().try_collect().await;
    let names: Vec<String> = listed.map_err(bus::Error::unavailable)?;
    if !names.contains(&format!("{}_events", bus.name())) {
        return Ok(Vec::new());
    }
    let manifests = Manifests::read(bus).await?;
    let current = manifests.current();
    let Some(current) = current.filter(|manifest| manifest.origin != Origin::Migrating) else {
        return Ok(Vec::new());
    };
    let mut histories = Vec::new();
    let streams = open_shards(bus, current.shards.len()).await?;
    for (number, (log, head)) in streams.into_iter().enumerate() {
        // The backup of a shard can be older than that of the manifests.
        let is_same = |shard: &&ShardManifest| shard.stream.epoch == head.epoch;
        let epochs = match manifests.shards(number).rfind(is_same) {
            Some(shard) => shard.epochs.clone(),
            None => vec![Cursor::new(head.epoch.clone(), Seq::ZERO)],
        };
        let last = last_change(&log, &head).await?;
        histories.push((log, epochs, last));
    }
    Ok(histories)
}

/// The last change up to `head`. Each group names the change before it, so holes do not matter.
async fn last_change(log: &Log, head: &Cursor) -> Result<Seq, OpenError> {
    let mut follower = log.follow_with_purges(Cursor::new(head.epoch.clone(), Seq::ZERO));
    let mut position = Position::default();
    let mut reached = Seq::ZERO;
    while reached < head.seq {
        match timeout(WRITE_TIMEOUT, follower.next()).await {
            Ok(Event::Record(record)) => {
                reached = record.cursor.seq;
                if let Some(group @ Entry::Group { after, .. }) = unpack(&record.payload) {
                    position.tail = after;
                    // Nodes stop at an unreadable commit, so the history ends before it.
                    let _ = position.advance(reached.get(), group);
                }
            }
            Ok(Event::Reset(cursor, Reset::Hole)) => reached = cursor.seq,
            Ok(Event::Reset(..)) | Err(_) => {
                return Err(OpenError::Other(format!(
                    "cannot read the NATS stream {} to its end; check NATS, and stop the nodes",
                    log.stream()
                )));
            }
        }
    }
    Ok(Seq::new(position.tail.seq))
}
