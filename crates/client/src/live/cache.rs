//! Reads from memory, invalidated by a watch.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use views::{Cache, Cacheable};
use wire::{ContentHash, DocPath, DocumentScope};

use crate::{Client, Document, Error, Notice, Watch, WatchError, Which};

/// Bounds how long a read is stale if the watch is disconnected, or a permission was revoked.
const AGE_MAX: Duration = Duration::from_secs(60);

/// Serves repeated reads from memory until their document changes.
///
/// A read lags behind a write, including this program's own, by the latency of the watch. If the
/// watch ends, every read goes to the server. Dropping the cache ends its watch.
#[derive(Debug)]
pub struct LiveCache {
    client: Client,
    scope: DocumentScope,
    /// `None` once the watch has ended.
    cache: Arc<Mutex<Option<Cache<Document>>>>,
    task: JoinHandle<()>,
}

impl Client {
    /// Caches up to `bytes_max` of the documents in `scope`. Cancel-safe.
    pub async fn live_cache(
        &self,
        scope: &DocumentScope,
        bytes_max: usize,
    ) -> Result<LiveCache, WatchError> {
        let watch = self.watch(scope, None).await?;
        let cache = Arc::new(Mutex::new(Some(Cache::new(bytes_max, AGE_MAX))));
        Ok(LiveCache {
            client: self.clone(),
            scope: scope.clone(),
            task: tokio::spawn(follow(watch, cache.clone())),
            cache,
        })
    }
}

impl LiveCache {
    /// Like [`Client::fetch`]. Errors and paths outside the scope are not cached. Cancel-safe.
    pub async fn fetch(&self, path: &DocPath, which: Which) -> Result<Document, Error> {
        let key = match which {
            Which::Current => (path.clone(), None),
            Which::Version(version) => (path.clone(), Some(version)),
        };
        let now = Instant::now().into_std();
        let ticket = match lock(&self.cache).as_mut() {
            Some(cache) if self.scope.contains(path) => match cache.get(&key, now) {
                Some(document) => return Ok(document),
                None => Some(cache.ticket()),
            },
            _ => None,
        };
        let document = self.client.fetch(path, which).await?;
        if let Some((cache, ticket)) = lock(&self.cache).as_mut().zip(ticket) {
            cache.insert(key, document.clone(), ticket, now);
        }
        Ok(document)
    }

    /// Evicts `path`. Call it after a write that the next read must reflect.
    pub fn invalidate(&self, path: &DocPath) {
        if let Some(cache) = lock(&self.cache).as_mut() {
            cache.invalidate(path);
        }
    }
}

impl Drop for LiveCache {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Cacheable for Document {
    fn heap_bytes(&self) -> usize {
        let metadata = self.metadata.iter();
        metadata.map(|(key, value)| key.len() + value.len()).sum()
    }

    fn content(&mut self) -> Option<(ContentHash, &mut Bytes)> {
        Some((self.content_hash, &mut self.body))
    }
}

async fn follow(mut watch: Watch, cache: Arc<Mutex<Option<Cache<Document>>>>) {
    while let Ok(notice) = watch.next().await {
        match (notice, lock(&cache).as_mut()) {
            (Notice::Change(change), Some(cache)) => cache.invalidate(&change.path),
            (Notice::Gap(_), Some(cache)) => cache.clear(),
            _ => {}
        }
    }
    *lock(&cache) = None;
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
