//! The I/O-free core of a store that several nodes share.
//!
//! Such a store keeps an ordered log of [`Record`]s and one immutable file per version. Every node
//! applies the log to a [`Catalog`], which serves everything but bodies from memory. To write, a
//! node [plans](Catalog::plan) a group of [`Submission`]s, stores the version files, and appends
//! the records if the log has not grown since; otherwise it catches up and plans again.
//!
//! Any thread may read a catalog, but only one may plan for it and change it.

mod plan;
mod record;
mod snapshot;
mod upgrade;

use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use feed::Feed;
use idempotency::Owner;
use jiff::Timestamp;
use quota::Balances;
use source::retention::Survey;
use wire::{ContentHash, Cursor, DocPath, Epoch, Seq};

use self::record::{Entry, KeyRecord, Text};
use crate::header::Header;
use crate::index::{self, Document, Index, Standing, VersionEntry};
use crate::{
    CanRead, Change, Current, Fetched, ListPage, ListRequest, Lookup, Matches, Op, ReadError,
    Resolved, Retention, VersionInfo, VersionsPage, VersionsRequest, Which,
};

pub use plan::{Plan, Reply, Sequencer, Submission};
pub use record::Record;
pub use snapshot::Snapshot;

/// How long an idempotency key is kept, by this node's monotonic clock.
const KEY_LIFETIME: Duration = Duration::from_hours(24);

/// The bounds of a [`Catalog`].
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Changes that a subscriber can resume over; a power of two.
    pub ring_len: usize,
    /// Unexpired idempotency keys, beyond which new ones are rejected.
    pub keys_max: usize,
}

/// One node's copy of the state of a shared store.
#[derive(Debug)]
pub struct Catalog {
    bounds: Bounds,
    index: RwLock<Index>,
    /// Locked before `index`.
    history: Mutex<History>,
}

#[derive(Debug)]
struct History {
    epoch: Epoch,
    /// `recent` holds every change above this.
    floor: Seq,
    recent: VecDeque<(Seq, Change)>,
    keys: HashMap<ContentHash, KeyRecord>,
    /// Every key in `keys`, once, with its expiry.
    expiries: VecDeque<(Instant, ContentHash)>,
    /// Each owner's number of keys.
    key_shares: Balances<Owner>,
    /// The number of versions in the index.
    versions: usize,
    /// The documents whose titles and tags were read by the rules of an earlier release.
    outdated: HashSet<DocPath>,
}

impl Catalog {
    /// Applies the next record of the log. Returns the files that retention has made obsolete.
    pub fn apply(&self, record: &Record, now: Instant) -> Result<Vec<FileId>, Inconsistent> {
        let (mut history, mut index) = (self.history(), self.index_mut());
        let mut obsolete = Vec::new();
        let change = match &record.0 {
            Entry::Archive {
                path,
                archived: true,
                at,
            } => {
                index.archive(&path.0, at.as_ref().map(|time| time.0));
                Some(change(Op::Archive, &index, &path.0, None)?)
            }
            Entry::Archive { path, .. } => {
                index.set_standing(&path.0, Standing::Live);
                Some(change(Op::Publish, &index, &path.0, None)?)
            }
            Entry::Date { path, at } => {
                index.archive(&path.0, Some(at.0));
                None
            }
            Entry::Key(key) => {
                history.expire_keys(now);
                history.insert_key(key.clone(), now + KEY_LIFETIME);
                None
            }
            Entry::Remove { path: Text(path) } => {
                let change = change(Op::Archive, &index, path, None)?;
                if let Some(document) = index.remove_document(path) {
                    obsolete.extend(document.versions().map(|entry| FileId::new(path, entry)));
                }
                history.outdated.remove(path);
                Some(change)
            }
            Entry::Trim { path, keep_from } => {
                obsolete = trim(&mut index, &path.0, *keep_from);
                None
            }
            Entry::Version {
                op,
                path: Text(path),
                version,
                summary,
                keep_from,
            } => {
                if !index.insert_version(path, version.into(), summary.to_description(path)) {
                    return Err(Inconsistent(path.clone()));
                }
                obsolete = trim(&mut index, path, *keep_from);
                history.versions += 1;
                history.record_summary(path, summary);
                let agent = summary.metadata.get("agent").map(String::as_str);
                Some(change(*op, &index, path, agent)?)
            }
        };
        history.versions -= obsolete.len();
        if let Some(change) = change {
            history.push(change, self.bounds.ring_len);
        }
        Ok(obsolete)
    }

    /// Returns a submission for each document of which `retention` removes something at `now`.
    pub fn expiries(&self, retention: &Retention, now: Timestamp) -> Vec<Submission> {
        let is_due = |document: &Document| retention.due(document, now).is_some();
        let paths = index::select(|| self.index(), is_due).into_iter();
        paths.map(|path| Submission::expire(path, now)).collect()
    }

    /// What `retention` does to the documents at `now`.
    pub fn survey(&self, retention: &Retention, now: Timestamp) -> Survey {
        retention.survey(|| self.index(), now)
    }

    /// Takes over the state of `other`.
    pub fn replace(&self, other: Self) {
        std::mem::swap(&mut *self.history(), &mut *other.history());
        std::mem::swap(&mut *self.index_mut(), &mut *other.index_mut());
        drop(other);
    }

    /// Creates a feed of the recent changes.
    pub fn feed(&self) -> Feed<Change> {
        let feed = {
            let history = self.history();
            Feed::new(history.epoch.clone(), history.floor, self.bounds.ring_len)
        };
        self.announce(&feed);
        feed
    }

    /// Publishes the changes that `feed` lacks, after a gap if some are no longer known.
    pub fn announce(&self, feed: &Feed<Change>) {
        let (history, head) = (self.history(), feed.head());
        if head.epoch != history.epoch || head.seq > history.seq() {
            feed.restart(history.epoch.clone(), history.floor);
        }
        feed.skip(history.floor);
        let head = feed.head().seq;
        let start = history.recent.partition_point(|(seq, _)| *seq <= head);
        for (seq, change) in history.recent.range(start..) {
            let published = feed.publish_at(*seq, change.clone());
            debug_assert!(published.is_ok(), "recent changes are in ascending order");
        }
    }

    /// Returns the position of the last change.
    pub fn head(&self) -> Cursor {
        let history = self.history();
        Cursor::new(history.epoch.clone(), history.seq())
    }

    /// Returns the number of documents, including archived ones.
    pub fn documents(&self) -> usize {
        self.index().len()
    }

    /// Returns the number of versions and idempotency keys, which determines a snapshot's size.
    pub fn entries(&self) -> usize {
        let history = self.history();
        history.versions + history.keys.len()
    }

    /// Returns true if no record refers to `file` and none ever can, so that it may be deleted.
    pub fn is_obsolete(&self, file: &FileId) -> bool {
        let index = self.index();
        let document = index.document(&file.path);
        let stored = document.and_then(|document| document.version(file.number));
        file.number <= index.last_number(&file.path)
            && stored.is_none_or(|entry| entry.file_hash != file.hash)
    }

    /// See [`Store::resolve`](crate::Store::resolve).
    pub fn resolve(&self, path: &DocPath) -> Resolved {
        self.index().resolve(path)
    }

    /// See [`Store::spelling`](crate::Store::spelling).
    pub fn spelling(&self, path: &DocPath) -> DocPath {
        self.index().spelling(path)
    }

    /// See [`Store::current`](crate::Store::current).
    pub fn current(&self, path: &DocPath) -> Result<Current, ReadError> {
        self.index().current(path)
    }

    /// See [`Store::list`](crate::Store::list).
    pub fn list(
        &self,
        dir: &DocPath,
        page: &ListRequest,
        filter: CanRead,
    ) -> Result<ListPage, ReadError> {
        index::list(|| self.index(), dir, page, filter).ok_or(ReadError::NotFound)
    }

    /// See [`Store::versions`](crate::Store::versions).
    pub fn versions(
        &self,
        path: &DocPath,
        page: &VersionsRequest,
    ) -> Result<VersionsPage, ReadError> {
        self.index().versions(path, page)
    }

    /// See [`Store::lookup`](crate::Store::lookup).
    pub fn lookup(
        &self,
        query: &Lookup,
        dir: &DocPath,
        filter: CanRead,
    ) -> Result<Matches, ReadError> {
        let matches = query.run(|| self.index(), dir, filter);
        matches.ok_or(ReadError::NotFound)
    }

    /// Finds the version that [`Store::fetch`](crate::Store::fetch) returns.
    pub fn locate(&self, path: &DocPath, which: Which) -> Result<Located, ReadError> {
        Located::find(&self.index(), path, which)
    }

    /// Finds the version that [`Store::fetch_by_hash`](crate::Store::fetch_by_hash) returns.
    pub fn locate_hash(&self, hash: &ContentHash, filter: CanRead) -> Result<Located, ReadError> {
        let index = self.index();
        let (document, number) = index.find_hash(*hash, filter).ok_or(ReadError::NotFound)?;
        Located::find(&index, document.path(), Which::Version(number))
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn index(&self) -> RwLockReadGuard<'_, Index> {
        self.index.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn index_mut(&self) -> RwLockWriteGuard<'_, Index> {
        self.index.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Describes the current version of the document at `path` as a change.
fn change(
    op: Op,
    index: &Index,
    path: &DocPath,
    agent: Option<&str>,
) -> Result<Change, Inconsistent> {
    let current = index.current(path);
    let current = current.map_err(|_| Inconsistent(path.clone()))?;
    Ok(Change {
        op,
        path: path.clone(),
        composed_path: path.composed(),
        version: current.version,
        hash: current.hash,
        agent: agent.map(Into::into),
    })
}

/// Removes the versions below `keep_from`, and returns their files.
fn trim(index: &mut Index, path: &DocPath, keep_from: u64) -> Vec<FileId> {
    let versions = index
        .document(path)
        .into_iter()
        .flat_map(Document::versions);
    let expired = versions.take_while(|entry| entry.number < keep_from);
    let mut files = Vec::from_iter(expired.map(|entry| FileId::new(path, entry)));
    files.retain(|file| index.remove_version(path, file.number, None));
    files
}

impl History {
    fn seq(&self) -> Seq {
        self.recent.back().map_or(self.floor, |(seq, _)| *seq)
    }

    fn push(&mut self, change: Change, len_max: usize) {
        self.recent.push_back((self.seq().next(), change));
        while self.recent.len() > len_max
            && let Some((oldest, _)) = self.recent.pop_front()
        {
            self.floor = oldest;
        }
    }

    fn insert_key(&mut self, key: KeyRecord, expiry: Instant) {
        let id = key.id.0;
        self.key_shares.add(&key.owner, 1);
        // The key had expired on the node that reused it, but not yet here.
        if let Some(earlier) = self.keys.insert(id, key) {
            self.key_shares.remove(&earlier.owner, 1);
            self.expiries.retain(|(_, other)| *other != id);
        }
        self.expiries.push_back((expiry, id));
    }

    fn expire_keys(&mut self, now: Instant) {
        while let Some((_, id)) = self.expiries.pop_front_if(|(expiry, _)| *expiry <= now) {
            if let Some(key) = self.keys.remove(&id) {
                self.key_shares.remove(&key.owner, 1);
            }
        }
    }
}

/// Identifies the file of one version.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FileId {
    /// The document.
    pub path: DocPath,
    /// The version number.
    pub number: u64,
    /// The hash of the whole file.
    pub hash: ContentHash,
}

impl FileId {
    fn new(path: &DocPath, entry: &VersionEntry) -> Self {
        Self {
            path: path.clone(),
            number: entry.number,
            hash: entry.file_hash,
        }
    }
}

/// A version whose file has yet to be read.
#[derive(Debug)]
pub struct Located {
    /// The file to read.
    pub file: FileId,
    entry: VersionEntry,
    current: Current,
}

impl Located {
    fn find(index: &Index, path: &DocPath, which: Which) -> Result<Self, ReadError> {
        let (entry, current) = index.locate(path, which)?;
        Ok(Self {
            file: FileId::new(path, &entry),
            entry,
            current,
        })
    }

    /// Completes the read with the content of the file, whose hash the caller has verified.
    pub fn decode(self, file: &Bytes) -> Result<Fetched, ReadError> {
        let decoded = Header::decode(file);
        let (header, offset) = decoded.map_err(|it| ReadError::Storage(io::Error::other(it)))?;
        Ok(Fetched {
            path: self.file.path,
            info: VersionInfo {
                version: self.entry.number,
                content_hash: self.entry.content_hash,
                file_hash: self.entry.file_hash,
                modified: self.entry.modified,
                metadata: header.metadata.into(),
            },
            current: self.current.version,
            archived: self.current.archived,
            body: file.slice(offset..),
        })
    }
}

/// A record or a snapshot contradicts the state that precedes it.
#[derive(Debug, thiserror::Error)]
#[error("the stored history of {0} is inconsistent")]
pub struct Inconsistent(DocPath);
