//! Commits a group of writes: plan, upload the version files, then compare-and-swap the head.
//!
//! No error of the swap says whether it was applied, since a 412 may follow a success whose
//! response was lost. So after any error the node reads the log and looks for its receipt.
//!
//! Nodes that write the same document must upload again after each lost race, so the winner would
//! keep winning. A node in that position commits an empty *claim*, which needs no upload, and the
//! others pause when they see it.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use documents::Which;
use documents::replica::{FileId, Plan, Record, Reply, Submission};
use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use object_store::PutMode;
use tokio::time::{Instant, sleep};

use crate::bucket::{CONCURRENCY, back_off};
use crate::driver::Driver;
use crate::follower::{Confirmed, StoredHead, Synced};
use crate::format::{self, Checkpoint, Commit, Head};
use crate::{Error, checkpoint};

/// No new attempt to commit a group starts after this time.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A claim pauses the other nodes for this many round trips: enough for a read, an upload and a
/// swap.
const CLAIM_ROUND_TRIPS: u32 = 4;
const CLAIM_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How often a node reads the head while it waits for its turn. This also serves its readers.
const TURN_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Driver {
    /// Returns one reply for each submission.
    pub(crate) async fn commit(&mut self, group: &[Submission]) -> Result<Vec<Reply>, Error> {
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        let mut uploaded = HashSet::new();
        let (mut is_current, mut losses) = (false, 0);
        let replies = loop {
            if Instant::now() >= deadline {
                return Err(Error::Contended);
            }
            if self.is_claimed() {
                sleep((self.round_trip * CLAIM_ROUND_TRIPS).min(CLAIM_PAUSE_MAX)).await;
                self.sync().await?;
            }
            let plan = self.plan(group).await?;
            if plan.records.is_empty() {
                if is_current {
                    break plan.replies;
                }
                self.sync().await?;
            } else {
                let has_uploaded = self.upload(plan.files, &mut uploaded).await?;
                if self.append(plan.records, deadline).await? {
                    break plan.replies;
                }
                losses += 1;
                // A claim would use up a turn.
                if has_uploaded && losses > 1 && !self.pacer.is_pacing(Instant::now()) {
                    self.claim(deadline).await?;
                }
            }
            is_current = true;
        };
        self.delete(uploaded);
        Ok(replies)
    }

    async fn plan(&self, group: &[Submission]) -> Result<Plan, Error> {
        let catalog = &self.shared.catalog;
        let paths: HashSet<_> = group.iter().filter_map(Submission::appends_to).collect();
        let mut reads = Vec::new();
        for path in paths {
            let current = catalog.current(path).map(|it| Which::Version(it.version));
            if let Ok(located) = current.and_then(|which| catalog.locate(path, which)) {
                reads.push(async { (self.shared.files.get(&located.file).await, located) });
            }
        }
        let mut reads = stream::iter(reads).buffer_unordered(CONCURRENCY);
        let mut bodies = HashMap::new();
        while let Some((file, located)) = reads.next().await {
            match file {
                Ok(file) => bodies.extend(located.decode(&file).map(|it| (it.path, it.body))),
                // Only the appends to this document fail, unless it has a newer version by now.
                Err(error @ (Error::Damaged { .. } | Error::Missing(_))) => {
                    tracing::warn!(path = %located.file.path, %error, "cannot read a document");
                }
                Err(error) => return Err(error),
            }
        }
        let retention = &self.shared.retention;
        let now = std::time::Instant::now();
        Ok(catalog.plan(group, bodies, retention, Timestamp::now(), now))
    }

    /// Uploads the files that earlier attempts have not. Returns true if there were any.
    async fn upload(
        &self,
        mut files: Vec<(FileId, Bytes)>,
        uploaded: &mut HashSet<FileId>,
    ) -> Result<bool, Error> {
        files.retain(|(file, _)| uploaded.insert(file.clone()));
        let has_files = !files.is_empty();
        let put = |(file, bytes)| self.shared.files.put(file, bytes);
        let puts = stream::iter(files).map(Ok);
        puts.try_for_each_concurrent(CONCURRENCY, put).await?;
        Ok(has_files)
    }

    /// Returns true if the last commit is another node's claim.
    fn is_claimed(&self) -> bool {
        let last = self.follower.stored.head.commits.last();
        last.is_some_and(|it| it.records.is_empty() && Some(it.receipt) != self.follower.receipt)
    }

    async fn claim(&mut self, deadline: Instant) -> Result<(), Error> {
        while Instant::now() < deadline && !self.is_claimed() {
            if self.append(Vec::new(), deadline).await? {
                break;
            }
        }
        Ok(())
    }

    /// Appends one commit to the log. Returns false, with the catalog brought up to date, if
    /// another node came first.
    async fn append(&mut self, records: Vec<Record>, deadline: Instant) -> Result<bool, Error> {
        if self.wait_for_turn(deadline).await? != Synced::Unchanged {
            return Ok(false);
        }
        let (receipt, is_claim) = (format::random(), records.is_empty());
        let head = self.next_head(Commit { receipt, records }).await?;
        let (name, bytes) = (format::head_name(), format::encode(&head));
        self.follower.receipt = Some(receipt);
        self.follower.confirmed = None;
        self.is_in_doubt = !is_claim;
        for attempt in 1.. {
            let (ticket, started) = (self.shared.last_ticket(), Instant::now());
            let condition = PutMode::Update(self.follower.stored.version.clone());
            let swap = self.shared.bucket.put_if(&name, bytes.clone(), condition);
            let result = swap.await;
            self.round_trip = started.elapsed();
            let error = match result {
                Ok(version) => {
                    let stored = StoredHead {
                        head,
                        bytes,
                        version,
                    };
                    self.follower.adopt(stored)?;
                    self.announce(ticket);
                    break;
                }
                Err(error) => error,
            };
            if error.is_throttled() {
                self.pacer.on_throttled(Instant::now());
            }
            let mut synced = self.sync().await?;
            if synced == Synced::Unchanged {
                if !error.is_transient() || Instant::now() >= deadline {
                    return Err(error);
                }
                sleep(back_off(attempt)).await;
                synced = self.wait_for_turn(deadline).await?;
            }
            match synced {
                Synced::Advanced => break,
                Synced::Reloaded => return Err(Error::OutcomeUnknown),
                // The request may still arrive, so only the same bytes may be sent again.
                Synced::Unchanged => {}
            }
        }
        self.is_in_doubt = false;
        let confirmed = self.follower.confirmed.take();
        Ok(confirmed.map(|it| self.finish(it)).is_some())
    }

    /// Waits until the pacer allows a write of the head, or until another node has written it.
    async fn wait_for_turn(&mut self, deadline: Instant) -> Result<Synced, Error> {
        let mut synced = Synced::Unchanged;
        while synced == Synced::Unchanged
            && let Some(delay) = self.pacer.delay(deadline - COMMIT_TIMEOUT, Instant::now())
        {
            sleep(delay.min(TURN_POLL_INTERVAL)).await;
            synced = self.sync().await?;
        }
        Ok(synced)
    }

    /// Builds the successor of the head, and stores the head as a segment first if it is full.
    async fn next_head(&self, commit: Commit) -> Result<Head, Error> {
        let stored = &self.follower.stored;
        let mut head = stored.head.clone();
        if head.is_full(stored.bytes.len()) {
            let name = format::segment_name(head.log, head.segment);
            self.shared.bucket.put(&name, stored.bytes.clone()).await?;
            head.segment += 1;
            head.commits.clear();
        }
        head.commits.push(commit);
        Ok(head)
    }

    /// Hints to the other nodes, and starts the maintenance that a commit leaves to its writer.
    fn finish(&self, confirmed: Confirmed) {
        self.shared
            .commits
            .send_replace(self.follower.position.number());
        self.delete(confirmed.obsolete);
        if confirmed.is_checkpoint_due {
            self.start_checkpoint();
        }
    }

    /// Writes a checkpoint and prunes the log, in the background.
    pub(crate) fn start_checkpoint(&self) {
        let (log, position) = (self.follower.stored.head.log, self.follower.position);
        let state = self.shared.catalog.snapshot(std::time::Instant::now());
        let (bucket, retention) = (self.shared.bucket.clone(), self.shared.config.log_retention);
        tokio::spawn(async move {
            let result = match checkpoint::write(&bucket, log, Checkpoint { position, state }).await
            {
                Ok(()) => checkpoint::prune(&bucket, log, retention).await,
                failure => failure,
            };
            if let Err(error) = result {
                tracing::warn!(%error, "cannot complete a checkpoint of the documents");
            }
        });
    }

    /// Deletes those of `files` that are obsolete, in the background.
    pub(crate) fn delete(&self, files: impl IntoIterator<Item = FileId>) {
        let files = files.into_iter();
        let obsolete = files.filter(|file| self.shared.catalog.is_obsolete(file));
        let names: Vec<_> = obsolete.map(|file| format::file_name(&file)).collect();
        if !names.is_empty() {
            let bucket = self.shared.bucket.bulk();
            tokio::spawn(async move { bucket.discard(names).await });
        }
    }
}
