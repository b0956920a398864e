//! Applies a shard's stream to this node's cache.
//!
//! The cache's checkpoint is written now and then, and always points before a group that the cache
//! has. So a restart reads the end of the cache again from the stream, and compares the two.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bus::{Event, Record, Reset};
use source::{Code, Fault};
use storage::Storage;
use tokio::time::sleep;
use tracing::warn;

use super::format::{Commit, Entry, Position, Tail, Ticket, unpack, unreadable};
use super::manifest::{Origin, loss};
use super::replica::{Cause, Replica};
use super::restore::restore;
use crate::model;
use crate::output::Committed;
use crate::store::{OpenError, Shard, Writer, read_json, write_json};

const CHECKPOINT_FILE: &str = "stream.json";

/// A restart reads about this many messages or bytes again. A checkpoint costs two syncs.
const CHECKPOINT_MESSAGES: u64 = 1_024;
const CHECKPOINT_BYTES: usize = 16 << 20;

/// Records that have arrived are applied with one sync, up to this size.
const APPLY_BYTES: usize = 8 << 20;

/// The pause after the cache could not be written, as when its disk is full.
const DISK_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The cache of one shard, as it was at start-up.
pub(super) struct Cache {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    origin: Origin,
    pub(super) tail: Tail,
    pub(super) checkpoint: Position,
}

/// The result of applying some records.
struct Applied {
    position: Position,
    /// The position before the last group.
    checkpoint: Option<Position>,
    results: Vec<(Ticket, Committed)>,
}

pub(super) enum Failure {
    /// The records cannot be applied, now or later.
    Stream(String),
    /// The stream has other changes than those that the cache once read from it.
    Diverged,
    Disk(Fault),
}

impl Cache {
    /// Blocks on the disk.
    pub(super) fn open(
        shard: &Shard,
        storage: Arc<dyn Storage>,
        dir: PathBuf,
        origin: Origin,
    ) -> Result<Self, OpenError> {
        let seq = shard.head();
        let at_ms = shard.commit_time(seq);
        let at_ms = at_ms.map_err(|it| OpenError::Other(it.text()))?;
        // Without a checkpoint, the whole stream is read again.
        let checkpoint: Option<Position> =
            read_json(&*storage, &dir.join(CHECKPOINT_FILE)).unwrap_or_default();
        let seq = seq.get();
        Ok(Self {
            storage,
            dir,
            origin,
            tail: Tail { seq, at_ms },
            checkpoint: checkpoint
                .filter(|it| it.tail.seq < seq)
                .unwrap_or_default(),
        })
    }

    /// Applies all of `records` or none.
    fn apply(
        &self,
        writer: &mut Writer,
        mut position: Position,
        records: &[Record],
    ) -> Result<Applied, Failure> {
        let (mut tickets, mut payloads, mut checkpoint) = (Vec::new(), Vec::new(), None);
        let cached = cached_tail(&writer.shard, position.tail)?;
        for record in records {
            let (before, offset) = (position, record.cursor.seq.get());
            let entry = unpack(&record.payload).ok_or_else(|| unreadable(offset));
            let entry = entry.map_err(Failure::Stream)?;
            if matches!(entry, Entry::Import) && self.origin == Origin::Created {
                let reason = "`tidings migrate` is replacing it; restart when that has finished";
                return Err(Failure::Stream(reason.into()));
            }
            for commit in new_commits(&mut position, offset, entry, cached)? {
                tickets.push(commit.ticket);
                payloads.push(commit.record);
            }
            if position.tail != before.tail {
                checkpoint = Some(before);
            }
        }
        let results = writer.replicate(&payloads).map_err(Failure::Disk)?;
        Ok(Applied {
            position,
            checkpoint,
            results: tickets.into_iter().zip(results).collect(),
        })
    }

    fn save(&self, checkpoint: Position) {
        if let Err(error) = write_json(&*self.storage, &self.dir, CHECKPOINT_FILE, checkpoint) {
            warn!(%error, "cannot checkpoint the event cache; the next start takes longer");
        }
    }
}

/// The last change in the cache. It is `applied`, except after a restart or a restore.
pub(super) fn cached_tail(shard: &Shard, applied: Tail) -> Result<Tail, Failure> {
    let head = shard.head();
    if head.get() == applied.seq {
        return Ok(applied);
    }
    Ok(Tail {
        seq: head.get(),
        at_ms: shard.commit_time(head).map_err(Failure::Disk)?,
    })
}

/// Moves `position` past `entry`, and returns those of its commits that follow `cached`.
pub(super) fn new_commits<'a>(
    position: &mut Position,
    offset: u64,
    entry: Entry<'a>,
    cached: Tail,
) -> Result<Vec<Commit<'a>>, Failure> {
    let mut previous = position.tail;
    let is_elsewhere = matches!(entry, Entry::Group { after, .. } if after != previous);
    if is_elsewhere && previous.seq < cached.seq || previous.seq == cached.seq && previous != cached
    {
        return Err(Failure::Diverged);
    }
    let mut commits = Vec::new();
    for (commit, tail) in position.advance(offset, entry).map_err(Failure::Stream)? {
        // A skip can begin within the cache.
        let is_skip =
            || model::Record::decode(commit.record).is_some_and(|record| record.skip().is_some());
        if previous.seq >= cached.seq || tail.seq > cached.seq && is_skip() {
            commits.push(commit);
        } else if tail.seq >= cached.seq && tail != cached {
            return Err(Failure::Diverged);
        }
        previous = tail;
    }
    Ok(commits)
}

/// Follows the stream until it cannot be applied. Returns the reason.
pub(super) async fn follow(replica: &Replica, cache: Arc<Cache>) -> String {
    let (mut saved_offset, mut unsaved_bytes) = (cache.checkpoint.offset, 0);
    let mut follower = replica.log.follow_with_purges(replica.cursor(saved_offset));
    'follow: loop {
        let (mut records, mut bytes) = (Vec::new(), 0);
        let mut next = Some(follower.next().await);
        while let Some(event) = next {
            match event {
                Event::Record(record) => {
                    bytes += record.payload.len();
                    records.push(record);
                }
                Event::Reset(cursor, Reset::Hole) => {
                    drop(follower);
                    if let Err(reason) = restore(replica, cursor).await {
                        return reason;
                    }
                    let base = replica.cursor(replica.applied().offset);
                    follower = replica.log.follow_with_purges(base);
                    continue 'follow;
                }
                Event::Reset(cursor, reason) => return loss(&cursor, reason),
            }
            next = (bytes < APPLY_BYTES).then(|| follower.try_next()).flatten();
        }
        replica.log.count_growth(bytes as u64);
        let (target, position) = (cache.clone(), replica.applied());
        let records: Arc<[Record]> = records.into();
        let job = move |writer: &mut Writer| target.apply(writer, position, &records);
        let applied = match write_cache(replica, job).await {
            Ok(applied) => applied,
            Err(reason) => return reason,
        };
        let own = applied.results.into_iter();
        let own = own.filter(|(ticket, _)| ticket.node == replica.node);
        replica.resolve(own.map(|(it, result)| (it.number, Ok(result))).collect());
        let position = applied.position;
        replica.state.send_modify(|it| it.applied = position);
        replica.resume(|cause| matches!(cause, Cause::Hole(end) if end <= position.offset));
        unsaved_bytes += bytes;
        let is_due = position.offset - saved_offset > CHECKPOINT_MESSAGES
            || unsaved_bytes > CHECKPOINT_BYTES;
        if let Some(checkpoint) = applied.checkpoint.filter(|_| is_due) {
            (saved_offset, unsaved_bytes) = (position.offset, 0);
            let cache = cache.clone();
            let _closed = replica.shard.run(move |_| cache.save(checkpoint)).await;
        }
    }
}

/// Runs `job` until the disk accepts its records. The shard is suspended meanwhile.
pub(super) async fn write_cache<T: Send + 'static>(
    replica: &Replica,
    job: impl FnOnce(&mut Writer) -> Result<T, Failure> + Clone + Send + 'static,
) -> Result<T, String> {
    loop {
        match replica.shard.run(job.clone()).await {
            Ok(Ok(applied)) => {
                replica.resume(|cause| matches!(cause, Cause::DiskFull | Cause::DiskError));
                return Ok(applied);
            }
            Ok(Err(Failure::Stream(reason))) => return Err(reason),
            Ok(Err(Failure::Diverged)) => return Err(replica.abandon_epoch().await),
            Ok(Err(Failure::Disk(fault))) if replica.shard.stats().problem.is_none() => {
                let root = replica.root.display();
                if fault.code == Code::StorageFull {
                    let reason = format!(
                        "the disk of {root} is full; free some space, and this node's event log \
                         resumes by itself"
                    );
                    replica.suspend(Cause::DiskFull, reason);
                } else {
                    let reason = format!(
                        "cannot write to the disk of {root}; this node's log has the error"
                    );
                    replica.suspend(Cause::DiskError, reason);
                }
                sleep(DISK_RETRY_DELAY).await;
            }
            Ok(Err(Failure::Disk(fault))) | Err(fault) => {
                return Err(format!("cannot write this node's cache: {}", fault.text()));
            }
        }
    }
}
