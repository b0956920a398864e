//! Copies an embedded log to JetStream.
//!
//! The journal's records are copied unchanged, so versions, incarnations, idempotency keys and
//! sequence numbers all carry over. The cluster starts an epoch after the last copied change:
//! earlier cursors stay valid, and those of later changes to the embedded log do not.

use std::ops::ControlFlow;

use bus::{Bus, Log};
use wire::{Cursor, Epoch, Seq};

use super::format::{Commit, Entry, Position, Tail, Ticket, pack, unpack, unreadable};
use super::manifest::{Manifest, Manifests, Origin, ShardManifest, open_shards, read_stream};
use super::open::unblock;
use super::replica::BATCH_BYTES;
use crate::log::EventLog;
use crate::store::{OpenError, Progress, Shard, random_epoch};

/// One shard's stream, and how much of it exists.
struct Target {
    log: Log,
    epoch: Epoch,
    position: Position,
}

/// Copies the embedded log `source` to `bus`, which must have no other events. Nothing may write to
/// either meanwhile. `progress` counts the changes of one shard after another.
///
/// If it fails or is cancelled, nodes refuse to start until another call has completed the copy.
/// After that, and for an empty `source`, a call does nothing. `source` is not changed.
pub async fn migrate(
    source: &EventLog,
    bus: &Bus,
    progress: &mut (dyn FnMut(Progress) + Send),
) -> Result<(), OpenError> {
    let shards = source.shards();
    if shards.iter().all(|it| it.head() == Seq::ZERO) {
        return Ok(());
    }
    let mut manifests = Manifests::read(bus).await?;
    let mut manifest = match manifests.current().cloned() {
        Some(manifest) if manifest.origin != Origin::Created => manifest,
        _ => begin(source, bus, &mut manifests).await?,
    };
    let is_same_log = manifest.layout() == source.layout()
        && shards.iter().zip(&manifest.shards).all(|(shard, stored)| {
            let is_complete = |head: Cursor| stored.epochs().resolve(&head, head.seq).is_ok();
            match manifest.origin {
                Origin::Migrated => shard.epochs.origin(shard.head()).is_none_or(is_complete),
                _ => shard
                    .epochs
                    .0
                    .starts_with(&stored.epochs().0[..stored.epochs.len() - 1]),
            }
        });
    if !is_same_log {
        return Err(occupied(bus));
    }
    if manifest.origin == Origin::Migrated {
        return Ok(());
    }
    let streams = open_shards(bus, shards.len()).await?;
    for (shard, (embedded, stream)) in shards.iter().zip(streams).enumerate() {
        let mut target = Target::read(stream).await?;
        let (Tail { seq, at_ms }, total) = (target.position.tail, embedded.head().get());
        if seq > total || embedded.commit_time(Seq::new(seq)).ok() != Some(at_ms) {
            return Err(occupied(bus));
        }
        loop {
            let done = target.position.tail.seq;
            progress(Progress { shard, done, total });
            if done >= total {
                break;
            }
            let (embedded, position) = (embedded.clone(), target.position);
            let group = unblock(move || next_group(&embedded, position)).await?;
            target.append(group).await?;
        }
        manifest.shards[shard] = target.manifest(embedded)?;
    }
    manifest.origin = Origin::Migrated;
    Ok(manifests.write(&manifest).await?)
}

/// Checks that the target is empty, stops the nodes that have it open, and reserves it.
async fn begin(
    source: &EventLog,
    bus: &Bus,
    manifests: &mut Manifests,
) -> Result<Manifest, OpenError> {
    let existing = manifests.current().map_or(0, |it| it.shards.len());
    let mut targets = Vec::new();
    for stream in open_shards(bus, source.shards().len().max(existing)).await? {
        // Only a stream with events has a snapshot.
        if stream.0.head().await?.floor > Seq::ZERO {
            return Err(occupied(bus));
        }
        targets.push(Target::read(stream).await?);
    }
    if targets.iter().any(|it| it.position.tail.seq > 0) {
        return Err(occupied(bus));
    }
    for target in &mut targets {
        target.append(pack(&Entry::Import)).await?;
    }
    let shards = targets.iter().zip(source.shards());
    let shards = shards.map(|(target, shard)| target.manifest(shard));
    let manifest = Manifest {
        origin: Origin::Migrating,
        routing: source.layout().routing,
        shards: shards.collect::<Result<_, _>>()?,
    };
    manifests.write(&manifest).await?;
    Ok(manifest)
}

impl Target {
    async fn read((log, head): (Log, Cursor)) -> Result<Self, OpenError> {
        let mut position = Position::default();
        read_stream(&log, &head, |offset, bytes| {
            let entry = unpack(bytes).ok_or_else(|| unreadable(offset))?;
            position.advance(offset, entry).map(drop)
        })
        .await?;
        let epoch = head.epoch;
        Ok(Self {
            log,
            epoch,
            position,
        })
    }

    fn head(&self) -> Cursor {
        Cursor::new(self.epoch.clone(), Seq::new(self.position.offset))
    }

    async fn append(&mut self, record: Vec<u8>) -> Result<(), OpenError> {
        let fence = self.head();
        let invalid = || OpenError::Other("the journal has an invalid record".into());
        // Before it is stored, because nodes stop at a record that they cannot read.
        let mut position = self.position;
        let entry = unpack(&record).ok_or_else(invalid)?;
        position.advance(0, entry).map_err(|_| invalid())?;
        position.offset = (self.log.append(record.into(), Some(&fence)).await?.seq).get();
        self.position = position;
        Ok(())
    }

    /// The epochs of `shard`, and another after what was copied.
    fn manifest(&self, shard: &Shard) -> Result<ShardManifest, OpenError> {
        let epochs = shard.epochs.used(shard.head()).iter().cloned();
        let epochs = epochs.chain([(random_epoch()?, Seq::new(self.position.tail.seq))]);
        Ok(ShardManifest {
            stream: self.head(),
            epochs: epochs.map(|(it, after)| Cursor::new(it, after)).collect(),
        })
    }
}

/// The journal's records after `position`, as one stream record.
fn next_group(shard: &Shard, position: Position) -> Result<Vec<u8>, OpenError> {
    let (mut records, mut bytes, after) = (Vec::new(), 0, position.tail);
    shard.journal.scan(Seq::new(after.seq + 1), &mut |record| {
        records.push(record.payload.to_vec());
        bytes += record.payload.len();
        match bytes < BATCH_BYTES {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    })?;
    let ticket = Ticket::default();
    let commits = records.iter().map(|record| Commit { ticket, record });
    let commits = commits.collect();
    Ok(pack(&Entry::Group { after, commits }))
}

fn occupied(bus: &Bus) -> OpenError {
    OpenError::Other(format!(
        "the cluster `{0}` has other events, or the embedded log has changed since it was \
         migrated; choose another `bus.name`, or delete the NATS streams {0}_events and \
         {0}_events-*",
        bus.name()
    ))
}
