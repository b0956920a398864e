//! The results of reads, valid until their document changes.
//!
//! A change removes all entries of its path, because retention may have deleted earlier versions.
//! The least recently used entries are evicted at the memory limit, and equal bodies are stored
//! once.
//!
//! A read that overlaps a change may return the state before it. Each read therefore takes a
//! [`Ticket`] first, and its result is rejected if its path has changed since. The cache remembers
//! recent changes rather than reads in progress, so a cancelled read needs no cleanup.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use wire::{ContentHash, DocPath};

use crate::index::CanRead;

/// The approximate memory of an entry in all indexes, without its strings.
const ENTRY_BYTES: usize = 512;

/// A read that overlaps more changes than this is not cached.
const RECENT_CHANGES_MAX: usize = 4096;

/// A path, and a version number or `None` for the current version.
pub type CacheKey = (DocPath, Option<u64>);

/// A value that a [`Cache`] can hold. Cloning it should be cheap.
pub trait Cacheable: Clone {
    /// Returns the heap memory of the value, without the body that `content` returns.
    fn heap_bytes(&self) -> usize;

    /// Returns the body and its hash, if the cache should share it and find it by hash.
    fn content(&mut self) -> Option<(ContentHash, &mut Bytes)> {
        None
    }
}

/// The moment at which a read started, from [`Cache::ticket`].
#[derive(Clone, Copy, Debug)]
pub struct Ticket(u64);

/// A cache of reads that evicts by path.
#[derive(Debug)]
pub struct Cache<V> {
    entries: BTreeMap<CacheKey, Entry<V>>,
    contents: HashMap<ContentHash, Content>,
    order: BTreeMap<u64, CacheKey>,
    uses: u64,
    /// Counts the changes and gaps.
    generation: u64,
    /// The last changes since the last gap, newest first.
    recent: VecDeque<DocPath>,
    bytes: usize,
    bytes_max: usize,
    age_max: Duration,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    created: Instant,
    /// Its key in `Cache::order`.
    last_use: u64,
    bytes: usize,
}

#[derive(Debug)]
struct Content {
    body: Bytes,
    /// The entries with this body; never empty.
    keys: BTreeSet<CacheKey>,
}

impl<V: Cacheable> Cache<V> {
    /// Creates a cache. `age_max` bounds the effect of anything that is not reported as a change.
    pub fn new(bytes_max: usize, age_max: Duration) -> Self {
        Self {
            entries: BTreeMap::new(),
            contents: HashMap::new(),
            order: BTreeMap::new(),
            uses: 0,
            generation: 0,
            recent: VecDeque::new(),
            bytes: 0,
            bytes_max,
            age_max,
        }
    }

    /// Returns the value of `key`, and marks it as recently used.
    pub fn get(&mut self, key: &CacheKey, now: Instant) -> Option<V> {
        let entry = self.entries.get_mut(key)?;
        if now.saturating_duration_since(entry.created) >= self.age_max {
            self.remove(key);
            return None;
        }
        self.uses += 1;
        self.order.remove(&entry.last_use);
        self.order.insert(self.uses, key.clone());
        entry.last_use = self.uses;
        Some(entry.value.clone())
    }

    /// Returns a value with this content from a readable document.
    pub fn get_by_hash(
        &mut self,
        hash: &ContentHash,
        can_read: CanRead<'_>,
        now: Instant,
    ) -> Option<V> {
        let mut keys = self.contents.get(hash)?.keys.iter();
        let key = keys.find(|(path, _)| can_read(path))?.clone();
        self.get(&key, now)
    }

    /// Returns the ticket for a read that is about to start.
    pub const fn ticket(&self) -> Ticket {
        Ticket(self.generation)
    }

    /// Stores the result of a read, unless it is too large or may have changed since `ticket`.
    pub fn insert(&mut self, key: CacheKey, mut value: V, ticket: Ticket, now: Instant) {
        if !self.is_unchanged(&key.0, ticket) {
            return;
        }
        self.remove(&key);
        let bytes = ENTRY_BYTES + 3 * key.0.as_str().len() + value.heap_bytes();
        if bytes + value.content().map_or(0, |(_, body)| body.len()) > self.bytes_max {
            return;
        }
        if let Some((hash, body)) = value.content() {
            let content = self.contents.entry(hash).or_insert_with(|| {
                self.bytes += body.len();
                Content {
                    body: body.clone(),
                    keys: BTreeSet::new(),
                }
            });
            content.keys.insert(key.clone());
            *body = content.body.clone();
        }
        self.uses += 1;
        self.bytes += bytes;
        self.order.insert(self.uses, key.clone());
        let entry = Entry {
            value,
            created: now,
            last_use: self.uses,
            bytes,
        };
        self.entries.insert(key, entry);
        while self.bytes > self.bytes_max
            && let Some((_, oldest)) = self.order.pop_first()
        {
            self.remove(&oldest);
        }
    }

    /// Removes the entries of a changed document, and of its ancestors, which are directories.
    /// It covers both normal forms of the path, because either can have been read.
    pub fn invalidate(&mut self, path: &DocPath) {
        self.invalidate_exact(path);
        if !path.as_str().is_ascii() {
            let forms = [path.composed(), path.decomposed()];
            for form in forms.iter().filter(|form| *form != path) {
                self.invalidate_exact(form);
            }
        }
    }

    fn invalidate_exact(&mut self, path: &DocPath) {
        self.generation += 1;
        self.recent.truncate(RECENT_CHANGES_MAX - 1);
        self.recent.push_front(path.clone());
        for path in std::iter::successors(Some(path.clone()), DocPath::parent) {
            let versions = (path.clone(), None)..=(path, Some(u64::MAX));
            while let Some((key, _)) = self.entries.range(versions.clone()).next() {
                self.remove(&key.clone());
            }
        }
    }

    /// Removes all entries and rejects all reads in progress. Call it after a gap.
    pub fn clear(&mut self) {
        *self = Self {
            generation: self.generation + 1,
            ..Self::new(self.bytes_max, self.age_max)
        };
    }

    /// Returns the approximate memory of the entries.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    fn is_unchanged(&self, path: &DocPath, ticket: Ticket) -> bool {
        let count = usize::try_from(self.generation.wrapping_sub(ticket.0)).unwrap_or(usize::MAX);
        let affects = |changed: &DocPath| changed == path || changed.is_below(path);
        count <= self.recent.len() && !self.recent.iter().take(count).any(affects)
    }

    fn remove(&mut self, key: &CacheKey) {
        let Some(mut entry) = self.entries.remove(key) else {
            return;
        };
        self.order.remove(&entry.last_use);
        self.bytes -= entry.bytes;
        if let Some((hash, _)) = entry.value.content()
            && let Some(content) = self.contents.get_mut(&hash)
        {
            content.keys.remove(key);
            if content.keys.is_empty() {
                self.bytes -= content.body.len();
                self.contents.remove(&hash);
            }
        }
    }
}
