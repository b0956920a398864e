//! Fills a node's cache from a [snapshot](super::snapshot), when the messages it needs are gone.
//!
//! Every part holds true history, whether or not its snapshot was completed. So the node reads the
//! stream from the hole on, and applies each part that continues its cache. It is done when the
//! cache reaches the base of a snapshot, and the stream has every message after that base.

use std::sync::Arc;
use std::time::Duration;

use bus::{Event, Reset};
use tokio::time::{Instant, sleep};
use tracing::info;
use wire::Cursor;

use super::follower::{Failure, cached_tail, new_commits, write_cache};
use super::format::{Commit, Entry, Position, SnapshotPart, Ticket, unreadable};
use super::manifest::loss;
use super::replica::{Cause, Replica, unavailable};
use crate::store::Writer;

/// The pause after a search that found no snapshot. It is longer after a long search, so that a
/// suspended node spends at most a tenth of its time on reading the stream again.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(2);

/// Moves `replica` past the messages up to `hole`. Without a snapshot, suspends it and pauses: by
/// the next attempt, a NATS server that has the messages may be back, or a snapshot written.
/// The error is the reason to stop.
pub(super) async fn restore(replica: &Replica, mut hole: Cursor) -> Result<(), String> {
    let stream = replica.log.stream();
    let began = Instant::now();
    if replica.state.borrow().suspension.is_none() {
        info!(stream, "reading a snapshot of the event log");
    }
    let new_epoch = || loss(&replica.cursor(0), Reset::Epoch);
    let mut follower = replica.log.follow_with_purges(hole.clone());
    let mut reached = hole.seq.get();
    // A snapshot is complete before its purge, so it is not after this.
    let mut end = replica.stream_end().await.ok_or_else(new_epoch)?;
    while reached < end {
        let record = match follower.next().await {
            Event::Record(record) => Arc::new(record),
            Event::Reset(cursor, Reset::Hole) => {
                reached = cursor.seq.get();
                hole = cursor;
                end = replica.stream_end().await.ok_or_else(new_epoch)?;
                continue;
            }
            Event::Reset(..) => return Err(new_epoch()),
        };
        let offset = record.cursor.seq.get();
        reached = offset;
        let position = replica.applied();
        let job = move |writer: &mut Writer| match SnapshotPart::of(&record.payload) {
            Some(part) => apply_part(writer, position, &part, offset),
            None => Ok(None),
        };
        let base = write_cache(replica, job).await?;
        if let Some(base) = base.filter(|base| base.offset >= hole.seq.get()) {
            // The skipped messages may have had their tickets, so a retry could store them twice.
            let unknown = unavailable("this node fell behind; the write may have been applied");
            replica.fail(u64::MAX, &unknown);
            replica.state.send_modify(|state| state.applied = base);
            replica.resume(|_| true);
            return Ok(());
        }
    }
    let reason = format!(
        "NATS stream {stream}: messages up to {} are missing on every NATS server that is up, and \
         no snapshot replaces them; start the other servers, or run `tidings events compact` on a \
         node that still serves the event log. If there is none, see \
         docs/operations/cluster.md#the-event-log",
        hole.seq
    );
    replica.suspend(Cause::Hole(hole.seq.get()), reason);
    drop(follower);
    sleep(RETRY_DELAY_MIN.max(began.elapsed() * 9)).await;
    Ok(())
}

/// Adds the changes of `part` that continue the cache. Returns its base if the cache has that.
fn apply_part(
    writer: &mut Writer,
    position: Position,
    part: &SnapshotPart<'_>,
    offset: u64,
) -> Result<Option<Position>, Failure> {
    let mut cached = cached_tail(&writer.shard, position.tail)?;
    if (part.after.seq..part.tail.seq).contains(&cached.seq) {
        let invalid = || Failure::Stream(unreadable(offset));
        let records = part.records().ok_or_else(invalid)?;
        let ticket = Ticket::default();
        let commits = records.iter().map(|record| Commit { ticket, record });
        let group = Entry::Group {
            after: part.after,
            commits: commits.collect(),
        };
        let mut within = Position {
            tail: part.after,
            ..Position::default()
        };
        let commits = new_commits(&mut within, offset, group, cached)?;
        if within.tail != part.tail {
            return Err(invalid());
        }
        let payloads: Vec<_> = commits.iter().map(|commit| commit.record).collect();
        writer.replicate(&payloads).map_err(Failure::Disk)?;
        cached = part.tail;
    }
    let base = part.base;
    let has_lost_changes = base.offset > position.offset && base.tail.seq < position.tail.seq;
    if has_lost_changes || base.tail.seq == cached.seq && base.tail != cached {
        return Err(Failure::Diverged);
    }
    Ok((cached.seq >= base.tail.seq).then_some(base))
}
