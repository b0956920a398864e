//! The whole state of a store without its bodies, for checkpoints and migration.

use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::sync::{Mutex, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use feed::{Feed, Next, Outlet, Scope};
use jiff::Timestamp;
use quota::Balances;
use serde::{Deserialize, Serialize};
use wire::{ContentHash, Cursor, DocPath, Epoch, Seq};

use super::record::{KeyRecord, Summary, Text, Version};
use super::{Bounds, Catalog, FileId, History, Inconsistent, KEY_LIFETIME};
use crate::index::{Document, Index, Removed, Standing, VersionEntry};
use crate::layout::Place;
use crate::version_file::file_len_max;
use crate::{Change, FileStore, Op};

/// A serialisable copy of a store's index, recent changes and idempotency keys.
#[derive(Debug, Serialize, Deserialize)]
pub struct Snapshot {
    epoch: Text<Epoch>,
    floor: u64,
    recent: Vec<RecentChange>,
    documents: Vec<StoredDocument>,
    /// Each with its remaining lifetime in seconds.
    keys: Vec<(KeyRecord, u64)>,
    #[serde(default, skip_serializing_if = "Removed::is_empty")]
    removed: Removed,
}

#[derive(Debug, Serialize, Deserialize)]
struct RecentChange {
    seq: u64,
    op: Op,
    path: Text<DocPath>,
    version: u64,
    hash: Text<ContentHash>,
    agent: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredDocument {
    path: Text<DocPath>,
    state: Standing,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    archived_at: Option<Text<Timestamp>>,
    summary: Summary,
    versions: Vec<Version>,
}

impl Snapshot {
    /// Creates the snapshot of an empty store.
    pub fn empty(epoch: Epoch) -> Self {
        Self::of(&Index::new(), epoch, Seq::ZERO, &VecDeque::new())
    }

    /// Replaces the epoch, which invalidates every cursor.
    pub fn set_epoch(&mut self, epoch: Epoch) {
        self.epoch = Text(epoch);
    }

    /// Returns the position of the last change.
    pub fn head(&self) -> Cursor {
        let seq = self.recent.last().map_or(self.floor, |change| change.seq);
        Cursor::new(self.epoch.0.clone(), Seq::new(seq))
    }

    /// Returns the file of every version.
    pub fn files(&self) -> impl Iterator<Item = FileId> {
        self.documents.iter().flat_map(|document| {
            let versions = document.versions.iter();
            versions.map(|version| FileId::new(&document.path.0, &version.into()))
        })
    }

    fn of(index: &Index, epoch: Epoch, floor: Seq, recent: &VecDeque<(Seq, Change)>) -> Self {
        let recent = recent.iter().map(|(seq, change)| RecentChange {
            seq: seq.get(),
            op: change.op,
            path: Text(change.path.clone()),
            version: change.version,
            hash: Text(change.hash),
            agent: change.agent.as_deref().map(str::to_owned),
        });
        let documents = index.documents().map(|document| StoredDocument {
            path: Text(document.path().clone()),
            state: document.standing(),
            archived_at: document.archived_at().map(Text),
            summary: document.description().into(),
            versions: document.versions().map(Version::from).collect(),
        });
        Self {
            epoch: Text(epoch),
            floor: floor.get(),
            recent: recent.collect(),
            documents: documents.collect(),
            keys: Vec::new(),
            removed: index.removed.clone(),
        }
    }
}

impl Catalog {
    /// Builds a catalog from a snapshot.
    pub fn restore(snapshot: Snapshot, bounds: Bounds, now: Instant) -> Result<Self, Inconsistent> {
        let mut index = Index::new();
        index.removed = snapshot.removed;
        let mut history = History {
            epoch: snapshot.epoch.0,
            floor: Seq::new(snapshot.floor),
            recent: VecDeque::new(),
            keys: HashMap::new(),
            expiries: VecDeque::new(),
            key_shares: Balances::default(),
            versions: 0,
            outdated: HashSet::new(),
        };
        for stored in snapshot.documents {
            let path = stored.path.0;
            let description = stored.summary.to_description(&path);
            let versions: Vec<_> = stored.versions.iter().map(VersionEntry::from).collect();
            history.versions += versions.len();
            history.record_summary(&path, &stored.summary);
            let document = Document::new(path.clone(), stored.state, description, versions);
            let inserted = document.and_then(|mut document| {
                document.set_archived_at(stored.archived_at.map(|time| time.0));
                index.insert_document(document).ok()
            });
            inserted.ok_or(Inconsistent(path))?;
        }
        for stored in snapshot.recent {
            if stored.seq <= history.seq().get() {
                return Err(Inconsistent(stored.path.0));
            }
            let change = Change {
                op: stored.op,
                composed_path: stored.path.0.composed(),
                path: stored.path.0,
                version: stored.version,
                hash: stored.hash.0,
                agent: stored.agent.map(Into::into),
            };
            history.recent.push_back((Seq::new(stored.seq), change));
        }
        for (key, seconds) in snapshot.keys {
            history.insert_key(key, now + Duration::from_secs(seconds).min(KEY_LIFETIME));
        }
        Ok(Self {
            bounds,
            index: RwLock::new(index),
            history: Mutex::new(history),
        })
    }

    /// Copies the state. The cost is proportional to [`entries`](Self::entries).
    pub fn snapshot(&self, now: Instant) -> Snapshot {
        let mut history = self.history();
        history.expire_keys(now);
        let keys = history.expiries.iter().filter_map(|(expiry, id)| {
            let remaining = expiry.saturating_duration_since(now).as_secs() + 1;
            Some((history.keys.get(id)?.clone(), remaining))
        });
        let epoch = history.epoch.clone();
        let mut snapshot = Snapshot {
            keys: keys.collect(),
            ..Snapshot::of(&self.index(), epoch, history.floor, &history.recent)
        };
        for stored in &mut snapshot.documents {
            if history.outdated.contains(&stored.path.0) {
                stored.summary.set_outdated();
            }
        }
        snapshot
    }
}

impl FileStore {
    /// Copies the state for a migration. Nothing may write to the store meanwhile.
    pub fn snapshot(&self) -> Snapshot {
        let (floor, recent) = retained_changes(self.feed());
        Snapshot::of(&self.parts.index(), floor.epoch, floor.seq, &recent)
    }

    /// Reads a version file unchanged, with its header.
    pub fn read_file(&self, file: &FileId) -> io::Result<Bytes> {
        let name = Place::of(&file.path).version(file.number);
        let bytes = self
            .parts
            .storage
            .open(&name)?
            .read_all(file_len_max(&name))?;
        match ContentHash::of(&bytes) == file.hash {
            true => Ok(bytes.into()),
            false => Err(io::Error::other(
                "the file was edited; run `tidings doctor`",
            )),
        }
    }
}

/// Returns the oldest cursor from which `feed` resumes, and the changes after it.
fn retained_changes(feed: &Feed<Change>) -> (Cursor, VecDeque<(Seq, Change)>) {
    let (head, outlet) = (feed.head(), Outlet::new());
    let (floor, _) = feed.retained();
    let mut changes = VecDeque::new();
    if let Ok(mut subscription) = feed.subscribe(Scope::Prefix("/".into()), Some(&floor), &outlet) {
        while let Next::Change(slot) = subscription.next() {
            changes.push_back((slot.seq(), slot.change().clone()));
        }
    }
    match changes.back() {
        Some((last, _)) if *last == head.seq => (floor, changes),
        _ => (head, VecDeque::new()),
    }
}
