//! Keeps an [`Index`] of all listed documents current, on a thread of its own.
//!
//! The thread starts with the first request. It subscribes to the feed, lists the tree and reads
//! the documents that differ from the index. After a gap it lists the tree again. Changes are
//! applied ahead of that backlog. An index is not filtered: every query passes the caller's
//! permissions.
//!
//! A request waits briefly for the index to catch up. Otherwise it is served from what is there,
//! and marked so that the client asks again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::task::{Context, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use auth::Caller;
use documents::{
    Change, Fetched, ListRequest, ReadError, Service, ServiceError, Store, VersionsRequest, Which,
};
use feed::{Next, Outlet, Scope, Subscription};
use mutex::lock;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use thiserror::Error;
use tracing::{debug, error, warn};
use wire::attachment::is_attachment;
use wire::limits::PAGE_ENTRIES_MAX;
use wire::{ContentHash, Cursor, DocPath, Epoch};

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// An index that keeps failing, such as on a full disk, is rebuilt at most this often.
const REBUILD_DELAY_MAX: Duration = Duration::from_secs(300);

/// Documents that are read between two checks of the feed.
const BATCH_LEN: usize = 128;

/// Concurrent reads from a bucket or an origin, where each takes a round trip.
const REMOTE_READERS: usize = 8;

/// The current version of each listed document.
pub(crate) type Listing = BTreeMap<DocPath, (u64, ContentHash)>;

/// Data that is derived from the documents. After an error, the next call is `reconcile`.
pub(crate) trait Index: Debug + Send + Sync + 'static {
    /// The name in logs and metrics.
    const NAME: &str;

    /// True if the index is given the names and versions of attachments. Their bodies are not read.
    const HAS_ATTACHMENTS: bool = false;

    /// How long changes gather into one batch, unless a request waits for them.
    const BATCH_DELAY: Duration = Duration::ZERO;

    /// Removes the documents that are not `listed`, and returns those that have to be read.
    fn reconcile(&self, epoch: &Epoch, listed: Listing) -> io::Result<Vec<DocPath>>;

    /// Adds or replaces a document.
    fn insert(&self, fetched: &Fetched) -> io::Result<()>;

    /// Records that a document exists, but that its content is unknown.
    fn mark_unread(&self, path: &DocPath) -> io::Result<()> {
        self.remove(path)
    }

    fn remove(&self, path: &DocPath) -> io::Result<()>;

    /// Records the current version of an attachment, or with `None` that it is gone.
    fn set_attachment(&self, _path: &DocPath, _version: Option<u64>) -> io::Result<()> {
        Ok(())
    }

    /// Ends a batch of updates, and returns the number of documents.
    fn commit(&self) -> io::Result<usize>;
}

/// How current an index is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// Documents are still being listed or read.
    Building,
    /// The latest changes are missing.
    Behind,
    Current,
}

/// How long a request waits for an index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Patience {
    /// Counted from the start of the build, so that a long build delays only the first requests.
    build: Duration,
    changes: Duration,
}

impl Patience {
    /// For the links of a page, which is useful without them. Small trees are built in time.
    pub(crate) const PAGE: Self = Self {
        build: Duration::from_millis(250),
        changes: Duration::from_millis(20),
    };

    /// For a request that asks for nothing but the index's content.
    pub(crate) const REQUEST: Self = Self {
        build: Duration::from_secs(5),
        changes: Duration::from_secs(2),
    };
}

#[derive(Debug)]
enum Progress {
    /// Since this time.
    Building(Instant),
    /// The index includes the changes up to this one.
    Reached(Cursor),
}

#[derive(Debug)]
pub(crate) struct Indexer<I> {
    shared: Arc<Shared<I>>,
    /// `None` if it could not be created.
    thread: OnceLock<Option<Thread>>,
    /// On a relay, the revision of the permissions at the last scan. They decide what the relay can
    /// read, and change without a gap.
    revision: Option<AtomicU64>,
}

#[derive(Debug)]
struct Shared<I> {
    service: Service,
    readers: usize,
    index: I,
    progress: Mutex<Progress>,
    advanced: Condvar,
    /// Set under the lock of `progress`, so that no earlier scan is reported as complete.
    needs_scan: AtomicBool,
    /// Set by a request that waits for the thread.
    is_awaited: AtomicBool,
    is_stopped: AtomicBool,
    indexed: Gauge,
    backlog: Gauge,
}

impl<I: Index> Indexer<I> {
    pub(crate) fn new(
        index: I,
        service: Service,
        store: &dyn Store,
        registry: &mut Registry,
    ) -> Self {
        let is_relay = store.as_relay().is_some();
        let is_remote = is_relay || store.sequencer().is_some();
        let revision = is_relay.then(|| service.authority().revision().into());
        let shared = Arc::new(Shared {
            service,
            readers: if is_remote { REMOTE_READERS } else { 1 },
            index,
            progress: Mutex::new(Progress::Building(Instant::now())),
            advanced: Condvar::new(),
            needs_scan: AtomicBool::new(false),
            is_awaited: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
            indexed: Gauge::default(),
            backlog: Gauge::default(),
        });
        let help = format!("Documents in the {}", I::NAME);
        registry.register("indexed", help, shared.indexed.clone());
        let help = "Documents waiting to be read";
        registry.register("backlog", help, shared.backlog.clone());
        Self {
            shared,
            thread: OnceLock::new(),
            revision,
        }
    }

    /// Starts the thread if necessary, and waits briefly until it has reached the feed's head.
    pub(crate) fn catch_up(&self, patience: Patience) -> Freshness {
        if let Some(scanned) = &self.revision {
            let revision = self.shared.service.authority().revision();
            if scanned.fetch_max(revision, Ordering::Relaxed) < revision {
                self.rescan();
            }
        }
        let thread = self.thread.get_or_init(|| self.spawn());
        let head = self.shared.service.feed().head();
        let freshness = |progress: &Progress| match progress {
            Progress::Building(_) => Freshness::Building,
            Progress::Reached(at) if at.epoch == head.epoch && at.seq >= head.seq => {
                Freshness::Current
            }
            Progress::Reached(_) => Freshness::Behind,
        };
        let progress = lock(&self.shared.progress);
        let wait = match &*progress {
            progress if freshness(progress) == Freshness::Current => return Freshness::Current,
            Progress::Building(since) => patience.build.saturating_sub(since.elapsed()),
            Progress::Reached(_) => {
                self.shared.is_awaited.store(true, Ordering::Relaxed);
                // The head can advance without a change, which does not wake the thread.
                thread.iter().for_each(Thread::unpark);
                patience.changes
            }
        };
        let is_behind = |progress: &mut _| freshness(progress) != Freshness::Current;
        let advanced = &self.shared.advanced;
        let waited = advanced.wait_timeout_while(progress, wait, is_behind);
        freshness(&waited.unwrap_or_else(PoisonError::into_inner).0)
    }

    /// Makes the thread compare the index with the tree again.
    pub(crate) fn rescan(&self) {
        let mut progress = lock(&self.shared.progress);
        progress.start_building();
        self.shared.needs_scan.store(true, Ordering::Relaxed);
        self.thread
            .get()
            .into_iter()
            .flatten()
            .for_each(Thread::unpark);
    }

    pub(crate) fn index(&self) -> &I {
        &self.shared.index
    }

    fn spawn(&self) -> Option<Thread> {
        *lock(&self.shared.progress) = Progress::Building(Instant::now());
        let shared = self.shared.clone();
        let builder = thread::Builder::new().name(I::NAME.replace(' ', "-"));
        let spawned = builder.spawn(move || shared.run());
        let spawned = spawned.inspect_err(|error| error!(%error, "cannot start the {}", I::NAME));
        Some(spawned.ok()?.thread().clone())
    }
}

impl<I> Drop for Indexer<I> {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        if let Some(Some(thread)) = self.thread.get() {
            thread.unpark();
        }
    }
}

impl Progress {
    fn start_building(&mut self) {
        if matches!(self, Self::Reached(_)) {
            *self = Self::Building(Instant::now());
        }
    }
}

#[derive(Debug, Error)]
#[error(transparent)]
enum StepError {
    /// The index has to be reconciled again.
    Index(#[from] io::Error),
    /// The step can be repeated.
    Store(#[from] ServiceError),
}

/// The documents that have to be read.
#[derive(Default)]
struct Work {
    changed: BTreeSet<DocPath>,
    /// Found by listing the tree; `None` if it has to be listed.
    backlog: Option<Vec<DocPath>>,
}

impl Work {
    /// Takes what the feed has. Returns false once it is closed.
    fn receive(&mut self, subscription: &mut Subscription<Change>) -> bool {
        loop {
            match subscription.next() {
                Next::Change(slot) if is_hidden(&slot.change().path) => {}
                Next::Change(slot) => _ = self.changed.insert(slot.change().path.clone()),
                Next::Gap { .. } => *self = Self::default(),
                Next::Idle => return true,
                Next::Closed => return false,
            }
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl<I: Index> Shared<I> {
    fn run(&self) {
        let (outlet, feed) = (Outlet::new(), self.service.feed());
        let Ok(mut subscription) = feed.subscribe(Scope::Prefix("/".into()), None, &outlet) else {
            return;
        };
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut work = Work::default();
        let mut rebuild_delay = RETRY_DELAY;
        while !self.is_stopped.load(Ordering::Relaxed) && work.receive(&mut subscription) {
            if self.needs_scan.swap(false, Ordering::Relaxed) {
                work.backlog = None;
            }
            let position = subscription.position();
            match self.step(&mut work, &position.epoch) {
                Ok(true) => {
                    rebuild_delay = RETRY_DELAY;
                    let mut progress = lock(&self.progress);
                    if self.needs_scan.load(Ordering::Relaxed) {
                        continue;
                    }
                    *progress = Progress::Reached(position);
                    drop(progress);
                    self.advanced.notify_all();
                    let ready = outlet.poll_ready(&mut Context::from_waker(&waker));
                    if ready.is_pending() {
                        thread::park();
                    }
                    if !self.is_awaited.swap(false, Ordering::Relaxed) {
                        thread::park_timeout(I::BATCH_DELAY);
                    }
                }
                Ok(false) => {}
                Err(StepError::Index(error)) => {
                    warn!(%error, "cannot write the {}; retrying in {rebuild_delay:?}", I::NAME);
                    work.backlog = None;
                    lock(&self.progress).start_building();
                    thread::sleep(rebuild_delay);
                    rebuild_delay = REBUILD_DELAY_MAX.min(2 * rebuild_delay);
                }
                Err(StepError::Store(error)) => {
                    debug!(%error, "cannot update the {}", I::NAME);
                    thread::sleep(RETRY_DELAY);
                }
            }
        }
    }

    /// Does a bounded part of `work`. Returns true if none is left.
    fn step(&self, work: &mut Work, epoch: &Epoch) -> Result<bool, StepError> {
        let backlog = match &mut work.backlog {
            Some(backlog) => backlog,
            None => {
                lock(&self.progress).start_building();
                let stale = self.index.reconcile(epoch, self.list()?)?;
                work.backlog.insert(stale)
            }
        };
        let changed = Vec::from_iter(work.changed.iter().take(BATCH_LEN).cloned());
        self.load_all(&changed)?;
        for path in &changed {
            work.changed.remove(path);
        }
        let rest = backlog.len().saturating_sub(BATCH_LEN);
        self.load_all(&backlog[rest..])?;
        backlog.truncate(rest);

        let waiting = backlog.len() + work.changed.len();
        self.backlog.set(waiting as i64);
        self.indexed.set(self.index.commit()? as i64);
        Ok(waiting == 0)
    }

    fn list(&self) -> Result<Listing, ServiceError> {
        let mut listed = Listing::new();
        let mut pages = vec![(DocPath::root(), None)];
        while let Some((folder, after)) = pages.pop() {
            let request = ListRequest {
                page_size: PAGE_ENTRIES_MAX,
                after,
                include_archived: false,
                include_attachments: I::HAS_ATTACHMENTS,
            };
            let page = match self.service.list(&Caller::vouched(), &folder, &request) {
                Err(ServiceError::Read(ReadError::NotFound)) => continue,
                page => page?,
            };
            if let Some(last) = page.entries.last().filter(|_| !page.complete) {
                pages.push((folder.clone(), Some(last.name.clone())));
            }
            for entry in page.entries {
                let Ok(path) = folder.child(&entry.name) else {
                    continue;
                };
                match entry.document {
                    Some(version) => _ = listed.insert(path, version),
                    None => pages.push((path, None)),
                }
            }
        }
        Ok(listed)
    }

    fn load_all(&self, paths: &[DocPath]) -> Result<(), StepError> {
        let load = |paths: &[DocPath]| paths.iter().try_for_each(|path| self.load(path));
        if self.readers == 1 || paths.len() <= 1 {
            return load(paths);
        }
        thread::scope(|scope| {
            let chunks = paths.chunks(paths.len().div_ceil(self.readers));
            let readers = Vec::from_iter(chunks.map(|chunk| scope.spawn(move || load(chunk))));
            readers.into_iter().flat_map(|it| it.join()).collect()
        })
    }

    fn load(&self, path: &DocPath) -> Result<(), StepError> {
        if is_attachment(path.name()) {
            return self.load_attachment(path);
        }
        match self.service.fetch(&Caller::vouched(), path, Which::Current) {
            Ok(fetched) => self.index.insert(&fetched)?,
            Err(error @ ServiceError::Read(ReadError::Unavailable(_))) => return Err(error.into()),
            Err(ServiceError::Read(ReadError::Storage(_))) => self.index.mark_unread(path)?,
            Err(_) => self.index.remove(path)?,
        }
        Ok(())
    }

    fn load_attachment(&self, path: &DocPath) -> Result<(), StepError> {
        if !I::HAS_ATTACHMENTS {
            return Ok(());
        }
        let newest = VersionsRequest {
            page_size: 1,
            before: None,
        };
        let page = match self.service.versions(&Caller::vouched(), path, &newest) {
            Err(error @ ServiceError::Read(ReadError::Unavailable(_))) => return Err(error.into()),
            page => page.ok().filter(|page| !page.archived),
        };
        self.index
            .set_attachment(path, page.map(|page| page.current))?;
        Ok(())
    }
}

/// Returns true for a document that listings omit, and so the index too.
pub(crate) fn is_hidden(path: &DocPath) -> bool {
    path.segments().any(|name| name.starts_with('.'))
}
