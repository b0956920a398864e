//! Reads through the cache. Concurrent misses share one upstream read.
//!
//! A read that started before a change may return the state before it. A change therefore detaches
//! the reads that it affects: their results are not cached, and later callers do not join them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use documents::relay::Missing;
use documents::{CanRead, Change, Fetched, Resolved, Unavailable};
use mutex::lock;
use views::{Cache, CacheKey, Cacheable, Ticket};
use wire::ContentHash;

/// How long an entry is used. This bounds the effect of what the origin does without a change in
/// its feed, such as deleting old versions just after one.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(60);

type Result = std::result::Result<Value, Unavailable>;

/// What a read asks for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Target {
    Content(ContentHash),
    Path(CacheKey),
}

/// The result of a read.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) resolved: Resolved,
    pub(crate) document: std::result::Result<Fetched, Missing>,
}

impl Cacheable for Value {
    fn heap_bytes(&self) -> usize {
        let metadata = self.document.iter().flat_map(|it| it.info.metadata.iter());
        metadata.map(|(key, value)| key.len() + value.len()).sum()
    }

    fn content(&mut self) -> Option<(ContentHash, &mut Bytes)> {
        let fetched = self.document.as_mut().ok()?;
        Some((fetched.info.content_hash, &mut fetched.body))
    }
}

#[derive(Debug)]
pub(crate) struct Reader {
    state: Mutex<State>,
    pub(crate) hits: AtomicU64,
}

#[derive(Debug)]
struct State {
    cache: Cache<Value>,
    pending: HashMap<Target, Pending>,
}

/// An upstream read in progress.
#[derive(Debug)]
struct Pending {
    result: Arc<OnceLock<Result>>,
    ticket: Ticket,
}

impl Reader {
    pub(crate) fn new(cache_bytes: usize) -> Self {
        let state = State {
            cache: Cache::new(cache_bytes, AGE_MAX),
            pending: HashMap::new(),
        };
        Self {
            state: Mutex::new(state),
            hits: AtomicU64::new(0),
        }
    }

    /// Returns the cached value, or that of `load`. `filter` selects among cached documents with
    /// the same content; a loaded document may not pass it. Blocks.
    pub(crate) fn read(
        &self,
        target: &Target,
        filter: CanRead,
        load: impl FnOnce() -> Result,
    ) -> Result {
        let mut state = lock(&self.state);
        let cached = match target {
            Target::Content(hash) => state.cache.get_by_hash(hash, filter, Instant::now()),
            Target::Path(key) => state.cache.get(key, Instant::now()),
        };
        if cached.is_some() || state.pending.contains_key(target) {
            self.hits.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(value) = cached {
            return Ok(value);
        }
        let ticket = state.cache.ticket();
        let pending = state
            .pending
            .entry(target.clone())
            .or_insert_with(|| Pending {
                result: Arc::default(),
                ticket,
            });
        let shared = pending.result.clone();
        drop(state);
        let result = shared.get_or_init(|| {
            let result = load();
            lock(&self.state).finish(target, &shared, &result);
            result
        });
        result.clone()
    }

    pub(crate) fn invalidate(&self, change: &Change) {
        let mut state = lock(&self.state);
        state.cache.invalidate(&change.path);
        state.pending.retain(|target, _| match target {
            Target::Content(hash) => *hash != change.hash,
            Target::Path((path, _)) => *path != change.path && !change.path.is_below(path),
        });
    }

    pub(crate) fn clear(&self) {
        let mut state = lock(&self.state);
        state.cache.clear();
        state.pending.clear();
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        lock(&self.state).cache.bytes()
    }
}

impl State {
    /// Caches the result of the read `shared`, unless a change has detached it.
    fn finish(&mut self, target: &Target, shared: &Arc<OnceLock<Result>>, result: &Result) {
        let is_current = |pending: &Pending| Arc::ptr_eq(&pending.result, shared);
        if !self.pending.get(target).is_some_and(is_current) {
            return;
        }
        let (Some(pending), Ok(value)) = (self.pending.remove(target), result) else {
            return;
        };
        let key = match (target, &value.document) {
            (Target::Path(key), _) => key.clone(),
            (Target::Content(_), Ok(found)) => (found.path.clone(), Some(found.info.version)),
            (Target::Content(_), Err(_)) => return,
        };
        self.cache
            .insert(key, value.clone(), pending.ticket, Instant::now());
    }
}
