//! Frees trimmed and deleted events in NATS, by replacing the start of a stream with a snapshot.
//!
//! A snapshot is the shard's history up to a *base* position, as compaction leaves it in a journal:
//! without unreadable events and expired records. Sequence numbers, versions, idempotency keys and
//! deletions are derived from the records, so they do not depend on the purged messages.
//!
//! ```text
//! offset    1      2       3      4   │   5       6       7       8
//!         claim  group   group  group │ part    group   part    group
//! changes         1-40   41-80  81    │ 1-60    82-90   61-81   91-95
//!                              (trim) └ base: offset 4, change 81
//! ```
//!
//! A node takes its position 4 as the base, and appends changes 1 to 81 in the parts 5 and 7, while
//! writes go on. Then it purges the messages 1 to 4.
//!
//! - A node that has applied offset 4 skips the parts.
//! - A node at offset 2 finds a hole. It [restores](super::restore) changes 41 to 81 from the
//!   parts, and follows the stream from offset 4. A new node does the same from change 1.
//! - After a crash before the purge, the stream is still complete. The next snapshot purges the
//!   abandoned parts.
//! - Parts follow their base, so the purge for one snapshot can harm only those with an older base.
//!   Several nodes may therefore write snapshots at once.
//! - To release `6ed87b7`, a part is a group without commits. Such a node keeps working unless it
//!   needs a purged message, and then stops the shard.

use std::sync::mpsc::SyncSender;
use std::time::Duration;

use bus::{AppendError, Error};
use source::{Code, Fault};
use tokio::sync::mpsc::Receiver;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use wire::Seq;

use super::format::{Entry, Position, SnapshotPart, Tail, pack};
use super::open::unblock;
use super::replica::{BATCH_BYTES, RETRY_DELAY, Replica, WRITE_TIMEOUT, unavailable};
use crate::model::Record;
use crate::store::Shard;

/// How long a requested snapshot leaves the other nodes to reach its base.
const REQUESTED_PURGE_DELAY: Duration = Duration::from_secs(1);

/// Asks for a snapshot now, and receives the bytes that it has freed.
pub(super) type Request = SyncSender<Result<u64, Fault>>;

/// A snapshot that is being written.
struct Snapshot {
    base: Position,
    /// The last change in the stored parts.
    stored: Tail,
}

/// Writes the snapshots that are requested or due, until the replica is dropped.
pub(super) async fn run(replica: &Replica, mut requests: Receiver<Request>) {
    let interval = replica.shard.tuning.snapshot_interval;
    // It is resumed after a failure, so that retries do not fill the stream with parts.
    let mut unfinished = None;
    loop {
        match timeout(interval, requests.recv()).await {
            Ok(None) => return,
            Ok(Some(request)) => drop(request.send(on_request(replica, &mut unfinished).await)),
            Err(_) => {
                if unfinished.is_none() && is_due(replica).await {
                    unfinished = Some(Snapshot::begin(replica));
                }
                if let Err(fault) = finish(replica, &mut unfinished, interval).await {
                    let stream = replica.log.stream();
                    warn!(stream, "cannot free trimmed events yet: {}", fault.text());
                }
            }
        }
    }
}

async fn on_request(replica: &Replica, unfinished: &mut Option<Snapshot>) -> Result<u64, Fault> {
    replica.catch_up().await?;
    // A snapshot also replaces messages that NATS has lost.
    if !replica.shard.has_removals() && !replica.log.head().await.map_err(bus_fault)?.has_holes {
        return Ok(0);
    }
    // An earlier snapshot may have events that were trimmed since.
    *unfinished = Some(Snapshot::begin(replica));
    let delay = REQUESTED_PURGE_DELAY.min(replica.shard.tuning.snapshot_interval);
    finish(replica, unfinished, delay).await
}

/// True on the writer, once the stream is twice as large as the journal, which compacts itself. A
/// snapshot is smaller than the journal, so it at least halves the stream.
async fn is_due(replica: &Replica) -> bool {
    if !is_writer(replica) || !replica.shard.has_removals() {
        return false;
    }
    let Ok(head) = replica.log.head().await else {
        return false;
    };
    let journal_bytes = replica.shard.journal.bytes();
    let garbage_bytes = head.bytes.saturating_sub(journal_bytes);
    garbage_bytes >= journal_bytes.max(replica.shard.tuning.compaction_bytes)
}

fn is_writer(replica: &Replica) -> bool {
    let claim = replica.applied().claim;
    claim.is_some_and(|claim| claim.node == replica.node)
}

/// Stores the remaining parts, waits for `purge_delay`, and purges. Returns the bytes freed.
async fn finish(
    replica: &Replica,
    unfinished: &mut Option<Snapshot>,
    purge_delay: Duration,
) -> Result<u64, Fault> {
    let Some(snapshot) = unfinished else {
        return Ok(0);
    };
    if let Err(fault) = snapshot.check_room(replica).await {
        // The next one may be smaller.
        *unfinished = None;
        return Err(fault);
    }
    let before = replica.log.head().await.map_err(bus_fault)?;
    while snapshot.stored.seq < snapshot.base.tail.seq {
        snapshot.store_part(replica).await?;
    }
    sleep(purge_delay).await;
    let base = replica.cursor(snapshot.base.offset);
    replica.log.purge(&base).await.map_err(bus_fault)?;
    *unfinished = None;
    // This node then accepts appends at once.
    replica.log.measure_room().await;
    let after = replica.log.head().await.map_err(bus_fault)?;
    let freed_bytes = before.bytes.saturating_sub(after.bytes);
    let stream = replica.log.stream();
    info!(stream, freed_bytes, "compacted a stream of the event log");
    Ok(freed_bytes)
}

impl Snapshot {
    fn begin(replica: &Replica) -> Self {
        Self {
            base: replica.applied(),
            stored: Tail::default(),
        }
    }

    /// Fails unless the remaining parts fit. Some of them would leave no room for another trim.
    async fn check_room(&self, replica: &Replica) -> Result<(), Fault> {
        let room = replica.log.measure_room().await;
        // A snapshot is smaller than the journal.
        let Some(room) = room.filter(|room| *room < replica.shard.journal.bytes()) else {
            return Ok(());
        };
        let mut bytes = 0;
        let mut after = self.stored;
        while after.seq < self.base.tail.seq {
            let (part, tail) = self.part_after(replica, after).await?;
            bytes += part.len() as u64;
            if bytes > room {
                return Err(bus_fault(Error::Full(format!(
                    "the events that remain in {} do not fit in the {} KiB that are left for \
                     their snapshot; trim or delete more, or raise the limit",
                    replica.log.stream(),
                    room >> 10
                ))));
            }
            after = tail;
        }
        Ok(())
    }

    async fn part_after(&self, replica: &Replica, after: Tail) -> Result<(Vec<u8>, Tail), Fault> {
        let shard = replica.shard.clone();
        let base = self.base;
        let encoded = unblock(move || Ok(encode_part(&shard, base, after))).await;
        encoded.map_err(|error| unavailable(&error.to_string()))?
    }

    async fn store_part(&mut self, replica: &Replica) -> Result<(), Fault> {
        let (part, tail) = self.part_after(replica, self.stored).await?;
        let appending = async {
            append(replica, &part).await?;
            if tail.seq >= self.base.tail.seq {
                // Idle followers fetch the stream's last message each second, so it must be small.
                append(replica, &[]).await?;
            }
            Ok::<(), Fault>(())
        };
        let appended = timeout(WRITE_TIMEOUT, appending).await;
        appended.map_err(|_| unavailable("storing a snapshot timed out"))??;
        self.stored = tail;
        Ok(())
    }
}

/// The part that follows the change `after`, and its last change.
fn encode_part(shard: &Shard, base: Position, after: Tail) -> Result<(Vec<u8>, Tail), Fault> {
    let until = Seq::new(base.tail.seq);
    let compacted = shard.compacted_records(Seq::new(after.seq), until, BATCH_BYTES)?;
    let (last, payload) = compacted.records.last().ok_or(Code::LogDamaged)?;
    let tail = Tail {
        seq: last.get(),
        at_ms: Record::time_of(payload).ok_or(Code::LogDamaged)?,
    };
    let records = Vec::from_iter(compacted.records.into_iter().map(|(_, payload)| payload));
    Ok((SnapshotPart::encode(base, after, tail, &records), tail))
}

/// Appends `part` between two rounds of the proposer. Storing it twice is harmless.
async fn append(replica: &Replica, part: &[u8]) -> Result<(), Fault> {
    loop {
        let turn = replica.appending.lock().await;
        let position = replica.applied();
        let mut record = pack(&Entry::Group {
            after: position.tail,
            commits: Vec::new(),
        });
        record.extend_from_slice(part);
        let fence = replica.cursor(position.offset);
        let stored = match replica.log.append(record.into(), Some(&fence)).await {
            Ok(cursor) => {
                replica.wait_for_offset(cursor.seq.get()).await;
                return Ok(());
            }
            // A busy writer would win every race.
            Err(AppendError::Conflict) if !is_writer(replica) => {
                replica.catch_up().await?;
                replica.claim().await
            }
            Err(error) => Err(error),
        };
        drop(turn);
        match stored {
            Ok(()) => {}
            Err(AppendError::Conflict | AppendError::Bus(Error::Unavailable(_))) => {
                sleep(RETRY_DELAY).await;
            }
            Err(AppendError::Bus(error)) => return Err(bus_fault(error)),
            Err(error) => return Err(unavailable(&error.to_string())),
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn bus_fault(error: Error) -> Fault {
    match error {
        Error::Full(_) => Fault::detailed(Code::StorageFull, error.to_string()),
        _ => unavailable(&error.to_string()),
    }
}
