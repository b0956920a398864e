//! Keeps the links and titles of all listed documents current, on a thread of its own.
//!
//! The thread starts with the first page. It subscribes to the feed, lists the tree and reads each
//! document. After a gap it lists the tree again, and reads only the documents that differ. Changes
//! are applied ahead of that backlog. The index is not filtered: every query passes the caller's
//! permissions.
//!
//! A page waits briefly for the index to catch up. Otherwise it is rendered from what is there, and
//! marked so that the browser asks again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError, RwLock, RwLockReadGuard};
use std::task::{Context, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use auth::Caller;
use documents::{Change, ListRequest, ReadError, Service, ServiceError, Summary, Which};
use feed::{Next, Outlet, Scope, Subscription};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tracing::{debug, error};
use views::{CanRead, LinkIndex, Links};
use wire::limits::PAGE_ENTRIES_MAX;
use wire::{ContentHash, Cursor, DocPath};

use crate::lock;

/// How long after the first request pages wait for the first build. Small trees finish in time.
const BUILD_WAIT: Duration = Duration::from_millis(250);

/// How long a page waits for the latest changes to be indexed.
const CHANGE_WAIT: Duration = Duration::from_millis(20);

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Documents that are read between two checks of the feed.
const BATCH_LEN: usize = 128;

/// Concurrent reads from a bucket or an origin, where each takes a round trip.
const REMOTE_READERS: usize = 8;

/// The indexed documents.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    pub(crate) links: LinkIndex,
    documents: BTreeMap<Box<str>, Entry>,
}

#[derive(Debug)]
struct Entry {
    path: DocPath,
    title: Box<str>,
    /// `None` until the document has been read.
    version: Option<(u64, ContentHash)>,
}

impl Catalog {
    pub(crate) fn title<'a>(&'a self, path: &'a DocPath) -> &'a str {
        let entry = self.documents.get(path.as_str());
        entry.map_or_else(|| path.name(), |entry| &entry.title)
    }

    /// Returns true if there is a readable document below `path`.
    pub(crate) fn is_folder(&self, path: &DocPath, can_read: CanRead<'_>) -> bool {
        let prefix = path.with_slash();
        let range = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let below = self.documents.range::<str, _>(range);
        let mut below = below.take_while(|(name, _)| name.starts_with(&prefix));
        can_read(path) && below.any(|(_, entry)| can_read(&entry.path))
    }

    fn insert(&mut self, entry: Entry, links: Links) {
        self.links.insert(&entry.path, links);
        self.documents.insert(entry.path.as_str().into(), entry);
    }

    fn remove(&mut self, path: &DocPath) {
        self.links.remove(path);
        self.documents.remove(path.as_str());
    }
}

impl Entry {
    fn unread(path: &DocPath) -> Self {
        Self {
            path: path.clone(),
            title: path.name().into(),
            version: None,
        }
    }
}

/// How current the catalog is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// Documents are still being listed or read.
    Building,
    /// The latest changes are missing.
    Behind,
    Current,
}

#[derive(Debug)]
pub(crate) struct Indexer {
    shared: Arc<Shared>,
    /// The thread, unless it could not be created, and when it started.
    started: OnceLock<(Option<Thread>, Instant)>,
}

#[derive(Debug)]
struct Shared {
    service: Service,
    readers: usize,
    catalog: RwLock<Catalog>,
    /// The last change that the catalog includes; `None` while it is being built.
    position: Mutex<Option<Cursor>>,
    advanced: Condvar,
    is_stopped: AtomicBool,
    indexed: Gauge,
    backlog: Gauge,
}

impl Indexer {
    pub(crate) fn new(service: Service, is_remote: bool, registry: &mut Registry) -> Self {
        let (indexed, backlog) = (Gauge::default(), Gauge::default());
        registry.register("indexed", "Documents in the link index", indexed.clone());
        registry.register("backlog", "Documents waiting to be read", backlog.clone());
        let shared = Arc::new(Shared {
            service,
            readers: if is_remote { REMOTE_READERS } else { 1 },
            catalog: RwLock::default(),
            position: Mutex::default(),
            advanced: Condvar::new(),
            is_stopped: AtomicBool::new(false),
            indexed,
            backlog,
        });
        let started = OnceLock::new();
        Self { shared, started }
    }

    /// Starts the thread if necessary, and waits briefly until it has reached the feed's head.
    pub(crate) fn catch_up(&self) -> Freshness {
        let (thread, started) = self.started.get_or_init(|| (self.spawn(), Instant::now()));
        let head = self.shared.service.feed().head();
        let freshness = |position: &Option<Cursor>| match position {
            None => Freshness::Building,
            Some(at) if at.epoch == head.epoch && at.seq >= head.seq => Freshness::Current,
            Some(_) => Freshness::Behind,
        };
        let position = lock(&self.shared.position);
        let wait = match freshness(&position) {
            Freshness::Current => return Freshness::Current,
            Freshness::Building => BUILD_WAIT.saturating_sub(started.elapsed()),
            Freshness::Behind => {
                // The head can advance without a change, which does not wake the thread.
                thread.iter().for_each(Thread::unpark);
                CHANGE_WAIT
            }
        };
        let is_behind = |position: &mut _| freshness(position) != Freshness::Current;
        let advanced = &self.shared.advanced;
        let waited = advanced.wait_timeout_while(position, wait, is_behind);
        freshness(&waited.unwrap_or_else(PoisonError::into_inner).0)
    }

    /// Locks the catalog. The caller must not do I/O while it holds the lock.
    pub(crate) fn catalog(&self) -> RwLockReadGuard<'_, Catalog> {
        self.shared.catalog()
    }

    fn spawn(&self) -> Option<Thread> {
        let shared = self.shared.clone();
        let builder = thread::Builder::new().name("library-index".to_owned());
        let spawned = builder.spawn(move || shared.run());
        let spawned = spawned.inspect_err(|error| error!(%error, "cannot start the link index"));
        Some(spawned.ok()?.thread().clone())
    }
}

impl Drop for Indexer {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        if let Some((Some(thread), _)) = self.started.get() {
            thread.unpark();
        }
    }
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

impl Shared {
    fn run(&self) {
        let (outlet, feed) = (Outlet::new(), self.service.feed());
        let Ok(mut subscription) = feed.subscribe(Scope::Prefix("/".into()), None, &outlet) else {
            return;
        };
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut work = Work::default();
        while !self.is_stopped.load(Ordering::Relaxed) && work.receive(&mut subscription) {
            let position = subscription.position();
            match self.step(&mut work) {
                Ok(true) => {
                    *lock(&self.position) = Some(position);
                    self.advanced.notify_all();
                    let ready = outlet.poll_ready(&mut Context::from_waker(&waker));
                    if ready.is_pending() {
                        thread::park();
                    }
                }
                Ok(false) => {}
                Err(error) => {
                    debug!(%error, "cannot update the link index");
                    thread::sleep(RETRY_DELAY);
                }
            }
        }
    }

    /// Does a bounded part of `work`. Returns true if none is left.
    fn step(&self, work: &mut Work) -> Result<bool, ServiceError> {
        let backlog = match &mut work.backlog {
            Some(backlog) => backlog,
            None => {
                *lock(&self.position) = None;
                work.backlog.insert(self.scan()?)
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
        self.indexed.set(self.catalog().documents.len() as i64);
        Ok(waiting == 0)
    }

    /// Makes the catalog's paths those of the tree, and returns the documents to read.
    fn scan(&self) -> Result<Vec<DocPath>, ServiceError> {
        let mut gone = BTreeSet::from_iter(self.catalog().links.paths().cloned());
        let (mut stale, mut pages) = (Vec::new(), vec![(DocPath::root(), None)]);
        while let Some((folder, after)) = pages.pop() {
            let request = ListRequest {
                page_size: PAGE_ENTRIES_MAX,
                after,
                include_archived: false,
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
                if entry.document.is_none() {
                    pages.push((path, None));
                    continue;
                }
                if !gone.remove(&path) {
                    self.update(|it| it.insert(Entry::unread(&path), Links::default()));
                }
                if self.catalog().documents[path.as_str()].version != entry.document {
                    stale.push(path);
                }
            }
        }
        self.update(|catalog| gone.iter().for_each(|path| catalog.remove(path)));
        Ok(stale)
    }

    fn load_all(&self, paths: &[DocPath]) -> Result<(), ServiceError> {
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

    /// Fails only if the store is unavailable.
    fn load(&self, path: &DocPath) -> Result<(), ServiceError> {
        match self.service.fetch(&Caller::vouched(), path, Which::Current) {
            Ok(fetched) => {
                let summary = Summary::of(&fetched);
                let links = Links::parse(path, &summary.text);
                let entry = Entry {
                    path: path.clone(),
                    title: summary.title.into(),
                    version: Some((fetched.info.version, fetched.info.content_hash)),
                };
                self.update(|catalog| catalog.insert(entry, links));
            }
            Err(error @ ServiceError::Read(ReadError::Unavailable(_))) => return Err(error),
            Err(ServiceError::Read(ReadError::Storage(_))) => {
                self.update(|catalog| catalog.insert(Entry::unread(path), Links::default()));
            }
            Err(_) => self.update(|catalog| catalog.remove(path)),
        }
        Ok(())
    }

    fn catalog(&self) -> RwLockReadGuard<'_, Catalog> {
        self.catalog.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut Catalog)) {
        change(&mut self.catalog.write().unwrap_or_else(PoisonError::into_inner));
    }
}

/// Returns true for a document that listings omit, and so the index too.
pub(crate) fn is_hidden(path: &DocPath) -> bool {
    path.segments().any(|name| name.starts_with('.'))
}
