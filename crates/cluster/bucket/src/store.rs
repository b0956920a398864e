//! The [`Store`] on a bucket.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc as sync_mpsc};
use std::time::Duration;

use documents::replica::{Bounds, Catalog, Located, Reply, Sequencer, Snapshot, Submission};
use documents::{
    CanRead, Change, Current, Fetched, Health, ListPage, ListRequest, Lookup, Matches, OpenError,
    Outage, ReadError, Resolved, Retention, ServiceError, StillAllowed, Store, Unavailable,
    VersionsPage, VersionsRequest, Which, WriteError, WriteOp, Written,
};
use feed::Feed;
use jiff::Timestamp;
use source::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, timeout};
use wire::{ContentHash, DocPath};

use crate::cache::Files;
use crate::driver::{Driver, GROUP_LEN_MAX, Queued};
use crate::follower::{Follower, StoredHead};
use crate::{Bucket, Error, checkpoint, format, upgrade};

/// Writes that wait for a commit. The transports admit fewer by default.
const QUEUE_LEN_MAX: usize = 4_096;

/// How long a read or a subscription waits for the node to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(8);

/// The settings of a [`BucketStore`].
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The bounds on recent changes and idempotency keys.
    pub bounds: Bounds,
    /// The least number of records between two checkpoints.
    pub checkpoint_every: usize,
    /// How long the log is kept behind the newest checkpoint, for nodes that lag.
    pub log_retention: Duration,
    /// How long the bucket may be unreachable before subscriptions end.
    pub outage_grace: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            bounds: Bounds {
                ring_len: feed::RING_LEN,
                keys_max: 100_000,
            },
            checkpoint_every: 1_024,
            log_retention: Duration::from_mins(10),
            outage_grace: Duration::from_secs(12),
        }
    }
}

/// One node's access to the documents in a bucket. Cheap to clone.
///
/// Writes, fetches and [`Store::refresh`] block on tasks of the runtime that opened the store.
#[derive(Clone, Debug)]
pub struct BucketStore {
    pub(crate) shared: Arc<Shared>,
    queue: mpsc::Sender<Queued>,
    runtime: Handle,
}

/// What the handles share with the [`Driver`].
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) bucket: Bucket,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) config: Config,
    pub(crate) retention: Retention,
    pub(crate) feed: Feed<Change>,
    pub(crate) files: Files,
    /// The number of this node's last commit.
    pub(crate) commits: watch::Sender<u64>,
    /// Notified after each new ticket.
    pub(crate) wake: Notify,
    /// Notified after each attempt to upgrade the summaries of an earlier release.
    pub(crate) upgraded: Notify,
    /// Each caller that needs the head takes a ticket. A request serves all earlier tickets.
    tickets: AtomicU64,
    status: watch::Sender<Status>,
    last_hint: AtomicU64,
    is_closed: AtomicBool,
}

#[derive(Debug, Default)]
struct Status {
    served_ticket: u64,
    /// The number of the last commit that was applied.
    applied: u64,
    /// When the outage began, and its latest error.
    outage: Option<(Instant, Arc<str>)>,
}

impl BucketStore {
    /// Loads the bucket's documents, or creates an empty world in it. The bucket must have passed
    /// [`Bucket::probe`]. Cancel-safe.
    pub async fn open(bucket: Bucket, config: Config) -> Result<Self, Error> {
        Self::open_with_retention(bucket, config, Retention::default()).await
    }

    /// Like [`Self::open`]. This node's writes and [`Store::expire`] follow `retention`.
    pub async fn open_with_retention(
        bucket: Bucket,
        config: Config,
        retention: Retention,
    ) -> Result<Self, Error> {
        let stored = loop {
            if let Some(stored) = StoredHead::read(&bucket).await? {
                break stored;
            }
            let state = Snapshot::empty(format::random_epoch());
            checkpoint::begin_log(&bucket, state, None).await?;
        };
        let follower = Follower::load(&bucket, config, stored).await?;
        let shared = Arc::new(Shared {
            catalog: follower.catalog.clone(),
            config,
            retention,
            feed: follower.catalog.feed(),
            files: Files::new(bucket.clone()),
            bucket,
            commits: watch::Sender::new(0),
            wake: Notify::new(),
            upgraded: Notify::new(),
            tickets: AtomicU64::new(0),
            status: watch::Sender::default(),
            last_hint: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
        });
        shared.report_sync(0, follower.position.number());
        let (queue, queued) = mpsc::channel(QUEUE_LEN_MAX);
        let has_outdated = shared.catalog.has_outdated();
        tokio::spawn(Driver::new(shared.clone(), follower).run(queued));
        if has_outdated {
            let _ = timeout(upgrade::START_DELAY_MAX, shared.upgraded.notified()).await;
        }
        Ok(Self {
            shared,
            queue,
            runtime: Handle::current(),
        })
    }

    /// Reads what is known about the bucket's documents, if it has any. It writes nothing.
    pub async fn inspect(bucket: &Bucket) -> Result<Option<Arc<Catalog>>, Error> {
        let Some(stored) = StoredHead::read(bucket).await? else {
            return Ok(None);
        };
        let follower = Follower::load(bucket, Config::default(), stored).await?;
        Ok(Some(follower.catalog))
    }

    /// Follows the number of this node's last commit, which the other nodes need as a hint.
    pub fn commits(&self) -> watch::Receiver<u64> {
        self.shared.commits.subscribe()
    }

    /// Reads the head in the background, unless commit `number` has already been applied.
    pub fn hint(&self, number: u64) {
        // The same hint may arrive over several transports.
        let is_repeat = self.shared.last_hint.swap(number, Ordering::Relaxed) == number;
        if !is_repeat && number > self.shared.status.borrow().applied {
            self.shared.request_sync();
        }
    }

    /// Waits for `future`. Unlike `Handle::block_on`, this cannot panic on a runtime's thread.
    fn wait<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Unavailable> {
        let (sender, receiver) = sync_mpsc::sync_channel(1);
        self.runtime
            .spawn(async move { sender.try_send(future.await) });
        receiver.recv().map_err(|_| stopped())
    }

    fn read(&self, locate: impl Fn() -> Result<Located, ReadError>) -> Result<Fetched, ReadError> {
        loop {
            let located = locate()?;
            if let Some(bytes) = self.shared.files.cached(&located.file) {
                return located.decode(&bytes);
            }
            let (shared, file) = (self.shared.clone(), located.file.clone());
            match self.wait(async move { shared.files.get(&file).await })? {
                Ok(bytes) => return located.decode(&bytes),
                Err(error @ (Error::Damaged { .. } | Error::Missing(_))) => {
                    // Retention may have removed the version since it was located.
                    self.refresh()?;
                    if !self.shared.catalog.is_obsolete(&located.file) {
                        return Err(ReadError::Storage(io::Error::other(error)));
                    }
                }
                Err(error) => {
                    tracing::warn!(path = %located.file.path, %error, "cannot read a document");
                    return Err(error.unavailable().into());
                }
            }
        }
    }

    fn run(&self, submission: Submission) -> Result<Reply, WriteError> {
        Ok(self.enqueue(submission)?.recv().map_err(|_| stopped())?)
    }

    fn enqueue(&self, submission: Submission) -> Result<sync_mpsc::Receiver<Reply>, WriteError> {
        if self.shared.is_closed.load(Ordering::Relaxed) {
            return Err(WriteError::Closed);
        }
        self.shared.check_available()?;
        let (sender, receiver) = sync_mpsc::sync_channel(1);
        let queued = self.queue.try_send((submission, sender));
        queued.map_err(|error| Unavailable::Unreachable(format!("write queue: {error}")))?;
        Ok(receiver)
    }
}

impl Sequencer for BucketStore {
    fn submit(&self, submission: Submission) -> Reply {
        let reply = self.run(submission);
        reply.unwrap_or_else(|error| Err(ServiceError::Write(error)).into())
    }
}

impl Store for BucketStore {
    fn feed(&self) -> &Feed<Change> {
        &self.shared.feed
    }

    fn health(&self) -> Health {
        Health {
            poisoned: None,
            documents: self.shared.catalog.documents(),
        }
    }

    fn resolve(&self, path: &DocPath) -> Resolved {
        self.shared.catalog.resolve(path)
    }

    fn spelling(&self, path: &DocPath) -> DocPath {
        self.shared.catalog.spelling(path)
    }

    fn current(&self, path: &DocPath) -> Result<Current, ReadError> {
        self.shared.catalog.current(path)
    }

    fn current_number(&self, path: &DocPath) -> Option<u64> {
        self.current(path).ok().map(|current| current.version)
    }

    fn fetch(&self, path: &DocPath, which: Which) -> Result<Fetched, ReadError> {
        self.read(|| self.shared.catalog.locate(path, which))
    }

    fn fetch_by_hash(&self, hash: &ContentHash, filter: CanRead) -> Result<Fetched, ReadError> {
        self.read(|| self.shared.catalog.locate_hash(hash, filter))
    }

    fn list(
        &self,
        dir: &DocPath,
        page: &ListRequest,
        filter: CanRead,
    ) -> Result<ListPage, ReadError> {
        self.shared.catalog.list(dir, page, filter)
    }

    fn versions(&self, path: &DocPath, page: &VersionsRequest) -> Result<VersionsPage, ReadError> {
        self.shared.catalog.versions(path, page)
    }

    fn lookup(&self, query: &Lookup, dir: &DocPath, filter: CanRead) -> Result<Matches, ReadError> {
        self.shared.catalog.lookup(query, dir, filter)
    }

    fn write(&self, op: WriteOp, allowed: StillAllowed) -> Result<Written, WriteError> {
        if !allowed() {
            return Err(WriteError::NotPermitted);
        }
        self.run(op.into())?.result.map_err(write_error)
    }

    fn expire(&self, now: Timestamp) -> Result<usize, WriteError> {
        let expiries = self.shared.catalog.expiries(&self.shared.retention, now);
        let mut count = 0;
        // One group at a time, so that clients' writes wait for one commit at most.
        for group in expiries.chunks(GROUP_LEN_MAX) {
            let replies = group.iter().map(|expiry| self.enqueue(expiry.clone()));
            for reply in replies.collect::<Result<Vec<_>, _>>()? {
                match reply.recv().map_err(|_| stopped())?.result {
                    Ok(_) => count += 1,
                    // Another node or a write came first.
                    Err(ServiceError::Write(WriteError::NotFound)) => {}
                    Err(error) => return Err(write_error(error)),
                }
            }
        }
        Ok(count)
    }

    fn sequencer(&self) -> Option<&dyn Sequencer> {
        Some(self)
    }

    fn refresh(&self) -> Result<(), Unavailable> {
        self.wait(self.shared.clone().catch_up())?
    }

    fn catch_up(&self) -> Option<BoxFuture<Result<(), Unavailable>>> {
        Some(Box::pin(self.shared.clone().catch_up()))
    }

    fn outage(&self) -> Option<Outage> {
        self.shared.outage()
    }

    fn close(&self) -> Result<(), OpenError> {
        self.shared.is_closed.store(true, Ordering::Relaxed);
        self.shared.feed.close();
        Ok(())
    }
}

impl Shared {
    pub(crate) fn outage(&self) -> Option<Outage> {
        let status = self.status.borrow();
        status.outage.as_ref().map(|(since, reason)| Outage {
            reason: reason.clone(),
            ends_subscriptions: since.elapsed() >= self.config.outage_grace,
        })
    }

    /// Fails at once during an outage, so that requests do not pile up behind timeouts.
    pub(crate) fn check_available(&self) -> Result<(), Unavailable> {
        match self.outage() {
            Some(outage) => Err(Unavailable::Unreachable(outage.reason.to_string())),
            None => Ok(()),
        }
    }

    pub(crate) fn last_ticket(&self) -> u64 {
        self.tickets.load(Ordering::SeqCst)
    }

    pub(crate) fn is_sync_requested(&self) -> bool {
        self.last_ticket() > self.status.borrow().served_ticket
    }

    pub(crate) fn report_sync(&self, served_ticket: u64, applied: u64) {
        let before = self.status.send_replace(Status {
            served_ticket,
            applied,
            outage: None,
        });
        if before.outage.is_some() {
            tracing::info!("the document bucket is available again");
        }
    }

    /// Records the failure of an operation that began at `started`.
    pub(crate) fn report_failure(&self, error: &Error, started: Instant) {
        let since = self
            .status
            .borrow()
            .outage
            .as_ref()
            .map(|(since, _)| *since);
        if since.is_none() {
            tracing::warn!(%error, "the document bucket is unavailable");
        }
        let reason = format!("the bucket is unavailable: {error}").into();
        let outage = Some((since.unwrap_or(started), reason));
        self.status.send_modify(|status| status.outage = outage);
    }

    fn request_sync(&self) -> u64 {
        let ticket = self.tickets.fetch_add(1, Ordering::SeqCst) + 1;
        self.wake.notify_one();
        ticket
    }

    async fn catch_up(self: Arc<Self>) -> Result<(), Unavailable> {
        self.check_available()?;
        let (ticket, mut status) = (self.request_sync(), self.status.subscribe());
        let is_over = |it: &Status| it.served_ticket >= ticket || it.outage.is_some();
        let reason = match timeout(CATCH_UP_TIMEOUT, status.wait_for(is_over)).await {
            Ok(Ok(status)) => status.outage.as_ref().map(|(_, reason)| reason.to_string()),
            _ => Some(Error::Timeout(CATCH_UP_TIMEOUT).to_string()),
        };
        reason.map_or(Ok(()), |reason| Err(Unavailable::Unreachable(reason)))
    }
}

fn write_error(error: ServiceError) -> WriteError {
    match error {
        ServiceError::Write(error) => error,
        error => WriteError::Storage(io::Error::other(error)),
    }
}

fn stopped() -> Unavailable {
    Unavailable::Unreachable("the store has stopped".to_owned())
}
