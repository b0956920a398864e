//! The task that reads and writes the head for one node.
//!
//! It does one thing at a time, so a node sees heads in order. Writes that arrive during a commit
//! form the next group, and readers that arrive during a request share the next one.

use std::sync::Arc;
use std::time::Duration;

use documents::replica::{Reply, Submission};
use documents::{ServiceError, WriteError};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::follower::{Follower, Synced};
use crate::pacer::Pacer;
use crate::store::Shared;
use crate::{Error, upgrade};

/// Writes in one commit. It bounds the size of the head and the memory for bodies.
pub(crate) const GROUP_LEN_MAX: usize = 64;

/// How often the head is read without a hint, while there are subscribers and while there are none.
const POLL_WATCHED: Duration = Duration::from_secs(5);
const POLL_IDLE: Duration = Duration::from_mins(1);

/// The pause between attempts to reach the bucket during an outage.
const POLL_OUTAGE: Duration = Duration::from_millis(500);

/// A write and the channel for its reply.
pub(crate) type Queued = (Submission, std::sync::mpsc::SyncSender<Reply>);

#[derive(Debug)]
pub(crate) struct Driver {
    pub(crate) shared: Arc<Shared>,
    pub(crate) follower: Follower,
    pub(crate) pacer: Pacer,
    /// When the catalog was last known to be current.
    synced_at: Instant,
    /// The duration of the last attempt to replace the head.
    pub(crate) round_trip: Duration,
    /// True while a commit of the current group was sent and its outcome is not known.
    pub(crate) is_in_doubt: bool,
}

impl Driver {
    pub(crate) fn new(shared: Arc<Shared>, follower: Follower) -> Self {
        Self {
            shared,
            pacer: Pacer::new(follower.position.number(), Instant::now()),
            follower,
            synced_at: Instant::now(),
            round_trip: Duration::ZERO,
            is_in_doubt: false,
        }
    }

    /// Runs until every handle of the store is dropped.
    pub(crate) async fn run(mut self, mut queue: mpsc::Receiver<Queued>) {
        let mut group = Vec::new();
        let mut upgrade = JoinSet::new();
        // This node may have stopped between a commit and the deletion of its files.
        self.delete(self.follower.obsolete.clone());
        loop {
            let has_outage = self.shared.outage().is_some();
            if upgrade.is_empty() && !has_outage && self.shared.catalog.has_outdated() {
                upgrade.spawn(upgrade::run(self.shared.clone()));
            }
            let pause = if has_outage {
                POLL_OUTAGE
            } else {
                POLL_WATCHED
            };
            let is_due = tokio::select! {
                count = queue.recv_many(&mut group, GROUP_LEN_MAX) => match count {
                    0 => return,
                    _ => false,
                },
                () = self.shared.wake.notified() => self.shared.is_sync_requested(),
                Some(needs_checkpoint) = upgrade.join_next() => {
                    if matches!(needs_checkpoint, Ok(true)) && !has_outage {
                        self.start_checkpoint();
                    }
                    false
                }
                () = sleep(pause) => {
                    let is_watched = self.shared.feed.stats().subscriptions > 0;
                    has_outage || is_watched || self.synced_at.elapsed() >= POLL_IDLE
                }
            };
            let started = Instant::now();
            if !group.is_empty() {
                self.write(std::mem::take(&mut group)).await;
            } else if is_due && let Err(error) = self.sync().await {
                self.shared.report_failure(&error, started);
            }
        }
    }

    /// Reads the head, and releases the readers that waited for it.
    pub(crate) async fn sync(&mut self) -> Result<Synced, Error> {
        let ticket = self.shared.last_ticket();
        let synced = self.follower.sync().await?;
        self.announce(ticket);
        Ok(synced)
    }

    /// Publishes new changes. The catalog was current at some time after `ticket` was drawn.
    pub(crate) fn announce(&mut self, ticket: u64) {
        self.shared.catalog.announce(&self.shared.feed);
        let commit = self.follower.position.number();
        self.shared.report_sync(ticket, commit);
        self.synced_at = Instant::now();
        self.pacer.on_head(commit, self.synced_at);
    }

    async fn write(&mut self, group: Vec<Queued>) {
        let (submissions, senders): (Vec<_>, Vec<_>) = group.into_iter().unzip();
        let started = Instant::now();
        self.is_in_doubt = false;
        // Writes that queued up behind a failure must not each wait for a timeout of their own.
        let result = match self.shared.check_available() {
            Ok(()) => self.commit(&submissions).await.map_err(|error| {
                match error {
                    Error::Contended | Error::OutcomeUnknown => tracing::warn!("{error}"),
                    _ if error.is_throttled() => tracing::warn!(%error, "the bucket limits writes"),
                    _ => self.shared.report_failure(&error, started),
                }
                error.unavailable()
            }),
            Err(error) => Err(error),
        };
        let replies = result.unwrap_or_else(|error| {
            let failure = || match self.is_in_doubt {
                true => WriteError::Unconfirmed(error.to_string()),
                false => WriteError::Unavailable(error.clone()),
            };
            let reply = |_| Reply::from(Err(ServiceError::Write(failure())));
            (0..senders.len()).map(reply).collect()
        });
        for (sender, reply) in senders.iter().zip(replies) {
            let _ = sender.try_send(reply);
        }
    }
}
