//! Follows the upstream watch, and keeps the feed, the cache and the permissions current.
//!
//! Each round takes the queued changes, asks the upstream server for its status, installs the
//! permissions, and only then publishes the changes. A round that fails publishes nothing, and the
//! watch is reopened from the feed's head. The status also has the upstream position, which exposes
//! a watch that has silently stopped long before the client's own timeout.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use client::{Backoff, Notice, Watch};
use documents::relay::{Availability, INLINE_BODIES_MAX, Permissions, Status, SyncOptions};
use documents::{Change, Op};
use mutex::lock;
use tokio::time::{sleep, timeout};
use wire::{ContentHash, Cursor, Seq};

use crate::state::State;
use crate::upstream::{CHAIN_LEN_MAX, Error};

/// The time between rounds without changes, and therefore the delay of a revocation.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A watch that owes changes and delivers none for this long is reopened.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Without a token, rounds average at least this, so that reads get most of the anonymous rate.
const ANONYMOUS_ROUND_MIN: Duration = Duration::from_millis(50);

const RETRY_MIN: Duration = Duration::from_millis(100);

/// The eighths of the upstream ring that successive attempts to load it leave out. A busy server
/// overwrites its oldest changes before they can be read.
const BACKFILL_MARGINS: [u64; 4] = [0, 1, 4, 8];

const BACKFILL_TIMEOUT: Duration = Duration::from_secs(10);

/// The upstream position at one time. Once the feed reaches it, the relay was current at that time.
#[derive(Debug)]
struct Checkpoint {
    newest: Cursor,
    requested_at: Instant,
    received_at: Instant,
    /// The number of catch-up requests that it completes.
    requests: u64,
}

impl State {
    /// Loads the upstream ring, so that cursors from before the relay started can be resumed.
    pub(crate) async fn backfill(&self) -> Result<(), Error> {
        for margin in BACKFILL_MARGINS {
            let Status { oldest, newest, .. } = self.sync(&[], true).await?;
            let len = newest.seq.get().saturating_sub(oldest.seq.get());
            let start = Seq::new(newest.seq.get().saturating_sub(len / 8 * (8 - margin)));
            let start = if margin == 0 { oldest.seq } else { start };
            lock(&self.recent).clear();
            self.feed.restart(oldest.epoch, start);
            let mut watch = self.upstream.watch(&self.feed.head()).await?;
            while !self.has_reached(&newest) {
                match timeout(BACKFILL_TIMEOUT, watch.next()).await {
                    Ok(Ok(Notice::Gap(_))) | Err(_) => break,
                    Ok(notice) => self.publish(vec![notice?]),
                }
            }
            if self.has_reached(&newest) {
                break;
            }
        }
        // The permissions must be at least as recent as the changes that were just loaded.
        let began = Instant::now();
        self.sync(&[], false).await?;
        self.confirm(began, 0);
        Ok(())
    }

    /// Follows the upstream server through failures. Never returns. Cancel-safe.
    pub(crate) async fn follow(&self) {
        let mut backoff = Backoff::new(RETRY_MIN, POLL_INTERVAL);
        loop {
            let began = Instant::now();
            let Err(error) = self.follow_watch().await;
            tracing::debug!(%error, "upstream watch interrupted");
            self.record_failure(error);
            if began.elapsed() > POLL_INTERVAL {
                backoff.reset();
            }
            sleep(backoff.pause()).await;
        }
    }

    async fn follow_watch(&self) -> Result<std::convert::Infallible, Error> {
        // The status explains a rejection better than the watch does.
        self.sync(&[], false).await?;
        let mut watch = self.upstream.watch(&self.feed.head()).await?;
        let (mut pending, mut progressed) = (None::<Checkpoint>, Instant::now());
        let (mut requests, mut paced) = (*self.completed.borrow(), Instant::now());
        loop {
            let notices = tokio::select! {
                notice = watch.next() => take_queued(notice?, &mut watch).await?,
                () = self.wake.notified() => Vec::new(),
                () = sleep(POLL_INTERVAL) => Vec::new(),
            };
            let (requested_at, requested) = (Instant::now(), self.requested.load(Ordering::SeqCst));
            let status = self.sync(&notices, requested > requests).await?;
            requests = requested;
            let latest = Checkpoint {
                newest: status.newest,
                requested_at,
                received_at: Instant::now(),
                requests,
            };
            if !notices.is_empty() {
                progressed = latest.received_at;
            }
            self.publish(notices);
            pending = self.check_progress(pending, latest);
            if let Some(pending) = &pending
                && pending.received_at.max(progressed).elapsed() > STALL_TIMEOUT
                && watch.queued() == 0
            {
                return Err(Error::Transient("the upstream watch stalled".to_owned()));
            }
            if self.config.token.is_none() {
                paced = paced.max(requested_at) + ANONYMOUS_ROUND_MIN;
                // The first second's worth of a burst is not delayed.
                sleep(paced.saturating_duration_since(Instant::now() + POLL_INTERVAL)).await;
            }
        }
    }

    /// Confirms the newest checkpoint that the feed has reached, and returns the next to wait for.
    fn check_progress(
        &self,
        pending: Option<Checkpoint>,
        latest: Checkpoint,
    ) -> Option<Checkpoint> {
        if self.has_reached(&latest.newest) {
            self.confirm(latest.requested_at, latest.requests);
            return None;
        }
        match pending {
            Some(pending) if self.has_reached(&pending.newest) => {
                self.confirm(pending.requested_at, pending.requests);
                Some(latest)
            }
            Some(pending) if pending.newest.epoch == latest.newest.epoch => Some(pending),
            _ => Some(latest),
        }
    }

    fn has_reached(&self, cursor: &Cursor) -> bool {
        let head = self.feed.head();
        head.epoch == cursor.epoch && head.seq >= cursor.seq
    }

    /// Reads the upstream status, and installs the permissions and the bodies for `notices`.
    async fn sync(&self, notices: &[Notice], catch_up: bool) -> Result<Status, Error> {
        let hashes = notices.iter().rev().filter_map(|notice| match notice {
            Notice::Change(change) => change.hash,
            _ => None,
        });
        let wants_bodies = self.wants_bodies.load(Ordering::SeqCst);
        let options = SyncOptions {
            permissions: lock(&self.info).permissions,
            bodies: wants_bodies.then(|| hashes.take(INLINE_BODIES_MAX).collect()),
            catch_up,
        };
        let (mut status, hash) = self.upstream.sync(options).await?;
        self.check_chain(&status)?;
        match status.availability {
            Availability::Available => {}
            Availability::Interrupted => {
                return Err(Error::Transient(Error::UpstreamOutage.to_string()));
            }
            Availability::Unavailable => return Err(Error::UpstreamOutage),
        }
        if let Some(permissions) = status.permissions.take() {
            self.install(&permissions, hash)?;
        }
        lock(&self.recent).add_bodies(std::mem::take(&mut status.bodies), Instant::now());
        Ok(status)
    }

    /// Records the chain even if it is a loop, so that the other relays in the loop see it too.
    fn check_chain(&self, status: &Status) -> Result<(), Error> {
        let mut info = lock(&self.info);
        info.chain = status.chain.iter().take(CHAIN_LEN_MAX).cloned().collect();
        info.origin.clone_from(&status.origin);
        info.documents = status.documents;
        if status.chain.contains(&self.id) {
            Err(Error::Loop)
        } else if status.chain.len() >= CHAIN_LEN_MAX {
            Err(Error::TooDeep)
        } else {
            Ok(())
        }
    }

    fn install(&self, Permissions(snapshot): &Permissions, hash: ContentHash) -> Result<(), Error> {
        if snapshot.tokens.is_none() && !self.config.is_local {
            return Err(Error::DevExposed);
        }
        let installed = self.authority.install(snapshot);
        installed.map_err(|error| Error::Unsupported(format!("permissions, {error}")))?;
        lock(&self.info).permissions = Some(hash);
        Ok(())
    }

    /// Applies a batch in which only the first notice can be a gap.
    fn publish(&self, notices: Vec<Notice>) {
        let (mut changes, mut position) = (Vec::new(), None);
        for notice in notices {
            position = Some(notice.cursor().seq);
            match notice {
                Notice::Change(change) => match convert(change) {
                    (cursor, Some(change)) => changes.push((cursor.seq, change)),
                    (cursor, None) => {
                        changes.clear();
                        self.report_gap(cursor);
                    }
                },
                Notice::Gap(gap) => self.report_gap(gap.cursor),
                Notice::Position(_) => {}
            }
        }
        // The whole batch is recorded first, so that a coalescing watch skips most of a backlog.
        for (seq, change) in &changes {
            lock(&self.info).invalidated = *seq;
            self.reader.invalidate(change);
            lock(&self.recent).add_change(change);
        }
        for (seq, change) in changes {
            // The client may repeat a change, and only that fails.
            let _ = self.feed.publish_at(seq, change);
        }
        if let Some(position) = position {
            self.feed.advance(position);
        }
    }

    fn report_gap(&self, cursor: Cursor) {
        self.counters.gaps.fetch_add(1, Ordering::Relaxed);
        lock(&self.info).invalidated = Seq::ZERO;
        self.reader.clear();
        lock(&self.recent).clear();
        let head = self.feed.head();
        if head.epoch == cursor.epoch && head.seq < cursor.seq {
            self.feed.skip(cursor.seq);
        } else {
            self.feed.restart(cursor.epoch, cursor.seq);
        }
    }
}

/// Returns `first` and the queued notices, from the last gap on.
async fn take_queued(first: Notice, watch: &mut Watch) -> Result<Vec<Notice>, Error> {
    let mut notices = vec![first];
    for _ in 0..watch.queued() {
        let notice = watch.next().await?;
        if matches!(notice, Notice::Gap(_)) {
            notices.clear();
        }
        notices.push(notice);
    }
    Ok(notices)
}

/// Converts a change, unless it lacks the hash that the feed requires.
fn convert(change: client::Change) -> (Cursor, Option<Change>) {
    let converted = change.hash.map(|hash| Change {
        op: match change.op {
            wire::Op::Append => Op::Append,
            wire::Op::Archive => Op::Archive,
            wire::Op::Publish => Op::Publish,
        },
        composed_path: change.path.composed(),
        path: change.path,
        version: change.version,
        hash,
        agent: change.agent.map(Into::into),
    });
    (change.cursor, converted)
}
