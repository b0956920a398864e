//! A shard's index: an LSM tree that is derived from the journal.
//!
//! The tree has no write-ahead log of its own. Each flush stores a checkpoint, and recovery replays
//! the journal from there. An index that cannot be opened or verified is deleted and rebuilt.
//!
//! Changed aggregates wait in a hash map until a flush or a list needs them in the tree. The tree's
//! own buffer is a skip list, which would take most of the writer's time. Other aggregates are
//! looked up in a [`View`] of the tree.

mod items;
mod keys;
mod locator;
mod verify;
mod view;

use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard};

use indexmap::IndexMap;
use lsm_tree::compaction::Leveled;
use lsm_tree::config::{BlockSizePolicy, PinningPolicy};
use lsm_tree::{
    AbstractTree, AnyTree, Cache, DescriptorTable, Guard, SeqNo, SequenceNumberCounter,
};
use mutex::lock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use source::{Code, Fault};
use tracing::{error, warn};

pub(super) use items::{Item, StoredItem};
use keys::{
    AGGREGATE, CHECKPOINT, HORIZON, aggregate_key, chunk_key, highest_key, horizon_key,
    push_aggregate_key, receipt_key, times_key,
};
use locator::Locators;
use verify::{DAMAGE_MARKER, into_io, invalid, verify_manifest, verify_tables};
use view::View;

use super::times::Times;
use crate::model::{
    Aggregate, Chunk, Horizons, IdempotencyKey, Lookup, Receipt, Totals, Updates, encode,
};

/// An index of another version is rebuilt.
const FORMAT: u8 = 1;

/// Index blocks in memory, over all shards. The operating system caches the rest.
const CACHE_BYTES: u64 = 64 << 20;
const OPEN_FILES_MAX: usize = 128;

/// Looking up an aggregate that is not cached reads and checksums one block.
const BLOCK_BYTES: u32 = 2 << 10;

/// Flushed runs that start a merge. Each adds a probe to lookups, but a merge rewrites a level.
const RUNS_PER_MERGE: u8 = 8;

/// The tree's manifest cannot list more than 255 runs in a level.
const UNMERGED_RUNS_MAX: usize = 200;

/// What the indexes of all shards share.
#[derive(Clone)]
pub(crate) struct SharedCaches(Arc<Cache>, Arc<DescriptorTable>, Arc<Locators>);

/// How far the flushed part of the index reaches.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    format: u8,
    pub(super) epoch: String,
    pub(super) totals: Totals,
    /// The part of `totals.garbage_bytes` that compaction has dealt with.
    pub(super) reclaimed_bytes: u64,
}

/// The state that is newer than the tree. An `IndexMap` grows without hashing its keys again, and
/// its table is small enough for the CPU cache.
struct Recent {
    /// The default state stands for a removal.
    aggregates: IndexMap<Box<str>, Aggregate>,
    /// Older than `aggregates`, and being moved to the tree.
    moving: Arc<IndexMap<Box<str>, Aggregate>>,
    /// Has all other aggregates.
    view: Arc<View>,
}

pub(super) struct Index {
    tree: AnyTree,
    dir: PathBuf,
    seqno: SequenceNumberCounter,
    locators: Arc<Locators>,
    /// Held while a new view is prepared. Locked before `mover`.
    refresher: Mutex<()>,
    /// Held while aggregates are moved to the tree or its memtable is sealed.
    /// Locked before `recent`.
    mover: Mutex<()>,
    recent: Mutex<Recent>,
    /// Changed only while `recent` is locked.
    totals: Mutex<Totals>,
    /// All that are in the tree.
    horizons: RwLock<Horizons>,
    /// The tree's sequence number for the newest snapshot.
    visible: AtomicU64,
    /// The open snapshots, whose versions must not be collected.
    snapshots: Mutex<Vec<SeqNo>>,
    /// Lookups of aggregates that were not in `recent`.
    misses: AtomicU64,
    damage: OnceLock<String>,
}

/// All aggregates at one position.
pub(super) struct Snapshot<'a> {
    index: &'a Index,
    seqno: SeqNo,
    pub(super) totals: Totals,
}

impl Index {
    /// Opens the index in `dir`, or an empty one if that is missing or damaged.
    pub(super) fn open(dir: &Path, caches: &SharedCaches) -> io::Result<(Self, Checkpoint)> {
        if dir.join("current").exists() {
            match Self::recover(dir, caches) {
                Ok(opened) => return Ok(opened),
                Err(error) => {
                    warn!(%error, dir = %dir.display(), "rebuilding a damaged event index")
                }
            }
        }
        Ok((Self::create(dir, caches)?, Checkpoint::default()))
    }

    /// Replaces whatever is in `dir` with an empty index.
    pub(super) fn create(dir: &Path, caches: &SharedCaches) -> io::Result<Self> {
        if dir.exists() {
            // First, so that an interruption leaves no index rather than part of one.
            let _ = fs::remove_file(dir.join("current"));
            fs::remove_dir_all(dir)?;
        }
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)?;
        Self::new(dir, caches)
    }

    fn new(dir: &Path, SharedCaches(cache, files, locators): &SharedCaches) -> io::Result<Self> {
        let seqno = SequenceNumberCounter::default();
        // The cache has four shards per core, and never admits a block that is larger than a shard.
        // A merged table's filter takes megabytes, and every lookup would read it again. So merges
        // split filters and block indexes into small partitions, and whole ones are pinned.
        let partitioning = PinningPolicy::new([false, true]);
        let config = lsm_tree::Config::new(dir, seqno.clone(), SequenceNumberCounter::default())
            .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
            .filter_block_partitioning_policy(partitioning.clone())
            .index_block_partitioning_policy(partitioning)
            .filter_block_pinning_policy(PinningPolicy::all(true))
            .index_block_pinning_policy(PinningPolicy::all(true))
            .use_cache(cache.clone())
            .use_descriptor_table(Some(files.clone()));
        let tree = config.open().map_err(into_io)?;
        seqno.set(tree.get_highest_seqno().unwrap_or(0) + 1);
        let recent = Recent {
            aggregates: IndexMap::new(),
            moving: Arc::default(),
            view: View::current(&tree).into(),
        };
        Ok(Self {
            tree,
            locators: locators.clone(),
            refresher: Mutex::default(),
            dir: dir.to_owned(),
            mover: Mutex::default(),
            recent: recent.into(),
            totals: Mutex::default(),
            horizons: RwLock::default(),
            visible: seqno.get().into(),
            seqno,
            snapshots: Mutex::default(),
            misses: AtomicU64::new(0),
            damage: OnceLock::new(),
        })
    }

    pub(super) fn recover(dir: &Path, caches: &SharedCaches) -> io::Result<(Self, Checkpoint)> {
        verify_manifest(dir)?;
        let mut index = Self::new(dir, caches)?;
        verify_tables(&index.tree)?;
        let mut horizons = Horizons::default();
        for entry in index.tree.prefix([HORIZON], SeqNo::MAX, None) {
            let (key, value) = entry.into_inner().map_err(into_io)?;
            let horizon = postcard::from_bytes(&value).map_err(invalid)?;
            horizons.advance(&String::from_utf8_lossy(&key[1..]), horizon);
        }
        index.horizons = horizons.into();
        let checkpoint: Checkpoint =
            match index.tree.get(CHECKPOINT, SeqNo::MAX).map_err(into_io)? {
                Some(bytes) if bytes.starts_with(&[FORMAT]) => {
                    postcard::from_bytes(&bytes).map_err(invalid)?
                }
                Some(_) => return Err(invalid("it has another format version")),
                None => Checkpoint::default(),
            };
        *lock(&index.totals) = checkpoint.totals;
        Ok((index, checkpoint))
    }

    /// Adds `updates`, which become visible all at once. For the writer only.
    pub(super) fn apply(&self, updates: Updates) {
        // Nothing refers to these entries until the aggregates are updated.
        let (seqno, mut buffer) = (self.seqno.next(), Vec::new());
        for (key, incarnation, chunk) in &updates.chunks {
            let key = chunk_key(key, *incarnation, chunk.number);
            self.put(&key, chunk, seqno, &mut buffer);
        }
        for ((key, client), receipts) in &updates.receipts {
            for (sequence, receipt) in receipts {
                let key = receipt_key(key, *client, *sequence);
                self.put(&key, receipt, seqno, &mut buffer);
            }
            if let Some(highest) = receipts.iter().rev().find_map(|(sequence, _)| *sequence) {
                self.put(&highest_key(key, *client), &highest, seqno, &mut buffer);
            }
        }
        let (mut recent, aggregates) = (lock(&self.recent), updates.aggregates.into_iter());
        recent
            .aggregates
            .extend(aggregates.filter(|(_, it)| it.seq > updates.since));
        // After the aggregates, which a horizon would otherwise forget in an earlier state.
        for (name, horizon) in updates.horizons.iter() {
            let mut horizons = self
                .horizons
                .write()
                .unwrap_or_else(PoisonError::into_inner);
            let advanced = horizons.advance(name, *horizon);
            self.put(&horizon_key(name), &advanced, seqno, &mut buffer);
        }
        *lock(&self.totals) = updates.totals;
    }

    /// Writes everything that was applied to disk, with a checkpoint. It runs beside the writer.
    pub(super) fn flush(
        &self,
        epoch: &str,
        reclaimed_bytes: u64,
        should_stop: impl Fn() -> bool,
    ) -> io::Result<()> {
        // After a failure, the tree's buffer is full already and must not grow further.
        self.flush_sealed()?;
        let mover = lock(&self.mover);
        let checkpoint = Checkpoint {
            format: FORMAT,
            epoch: epoch.to_owned(),
            totals: self.move_to_tree(&mover).1,
            reclaimed_bytes,
        };
        self.put(CHECKPOINT, &checkpoint, self.seqno.next(), &mut Vec::new());
        // This may include chunks and receipts of later changes. A replay writes them again.
        self.tree.rotate_memtable();
        let active = self.tree.active_memtable();
        Arc::make_mut(&mut lock(&self.recent).view)
            .memtables
            .push(active);
        drop(mover);
        self.flush_sealed()?;
        // A flush must not wait for another refresh. The merge that follows it refreshes again.
        if let Ok(refresher) = self.refresher.try_lock() {
            self.replace_view(&refresher, should_stop);
        }
        Ok(())
    }

    /// Makes lookups use the tree's current tables. Reads the new ones, until `should_stop`.
    pub(super) fn refresh_view(&self, should_stop: impl Fn() -> bool) {
        self.replace_view(&lock(&self.refresher), should_stop);
    }

    fn replace_view(&self, _refresher: &MutexGuard<'_, ()>, should_stop: impl Fn() -> bool) {
        let mover = lock(&self.mover);
        if self.tree.sealed_memtable_count() > 0 {
            // Their flush is followed by another refresh.
            return;
        }
        let (mut view, previous) = (View::current(&self.tree), lock(&self.recent).view.clone());
        drop(mover);
        view.add_locators(&previous, &self.locators, should_stop, |error| {
            let error = into_io(error);
            warn!(%error, dir = %self.dir.display(), "cannot read the event index");
            self.note_damage(&error);
        });
        let mut recent = lock(&self.recent);
        let added = &recent.view.memtables[previous.memtables.len()..];
        view.memtables.extend_from_slice(added);
        let replaced = std::mem::replace(&mut recent.view, view.into());
        // Dropping a view frees memtables and deletes files, which lookups must not wait for.
        drop(recent);
        drop(replaced);
    }

    fn flush_sealed(&self) -> io::Result<()> {
        if self.tree.l0_run_count() >= UNMERGED_RUNS_MAX {
            self.merge(|| false)?;
        }
        let flushing = self.tree.get_flush_lock();
        self.tree
            .flush(&flushing, self.watermark())
            .map(drop)
            .map_err(into_io)
    }

    /// Merges the tree's files until no merge is due, or `should_stop`.
    pub(super) fn merge(&self, should_stop: impl Fn() -> bool) -> io::Result<()> {
        let mut before = None;
        while !should_stop() && before != Some(self.tree.current_version().id()) {
            before = Some(self.tree.current_version().id());
            let strategy = Leveled::default().with_l0_threshold(RUNS_PER_MERGE);
            let merged = self.tree.compact(Arc::new(strategy), self.watermark());
            merged
                .map_err(into_io)
                .inspect_err(|it| self.note_damage(it))?;
            self.refresh_view(&should_stop);
        }
        Ok(())
    }

    pub(super) fn snapshot(&self) -> Snapshot<'_> {
        let mover = lock(&self.mover);
        let (seqno, totals) = self.move_to_tree(&mover);
        // Before `visible` can advance again.
        lock(&self.snapshots).push(seqno);
        Snapshot {
            index: self,
            seqno,
            totals,
        }
    }

    pub(super) fn totals(&self) -> Totals {
        *lock(&self.totals)
    }

    /// The complete chunk that has `version`. These never change, but can expire.
    pub(super) fn chunk(&self, key: &str, incarnation: u64, version: u64) -> Result<Chunk, Fault> {
        let number = Chunk::number_of(version);
        match self.get(&chunk_key(key, incarnation, number), SeqNo::MAX)? {
            Some(chunk) => Ok(chunk),
            None if self.current(key)?.is_readable(incarnation, version) => {
                Err(self.fault(&invalid("an entry is missing")))
            }
            None => Err(Code::EventsTrimmed.into()),
        }
    }

    pub(super) fn times(&self, block: u64) -> Result<Option<Times>, Fault> {
        self.get(&times_key(block), SeqNo::MAX)
    }

    pub(super) fn put_times(&self, block: u64, times: Times) {
        self.put(
            &times_key(block),
            &times,
            self.seqno.next(),
            &mut Vec::new(),
        );
    }

    /// The size of the buffer that no flush has taken yet.
    pub(super) fn buffered_bytes(&self) -> u64 {
        let recent = lock(&self.recent).aggregates.len() * size_of::<Aggregate>();
        self.tree.active_memtable().size() + recent as u64
    }

    /// How many aggregates were looked up in the tree since the last call.
    pub(super) fn take_misses(&self) -> u64 {
        self.misses.swap(0, Ordering::Relaxed)
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        self.tree.disk_space()
    }

    /// The first corruption that was found since start-up.
    pub(super) fn damage(&self) -> Option<&String> {
        self.damage.get()
    }

    /// No snapshot that is open or will be opened is older than this.
    fn watermark(&self) -> SeqNo {
        let visible = self.visible.load(Ordering::Acquire);
        lock(&self.snapshots)
            .iter()
            .copied()
            .fold(visible, SeqNo::min)
    }

    /// Returns the sequence number of a snapshot that has every aggregate, and its totals.
    fn move_to_tree(&self, _mover: &MutexGuard<'_, ()>) -> (SeqNo, Totals) {
        let mut recent = lock(&self.recent);
        let next = IndexMap::with_capacity(recent.aggregates.len());
        let (moving, totals) = (
            Arc::new(std::mem::replace(&mut recent.aggregates, next)),
            self.totals(),
        );
        recent.moving = moving.clone();
        drop(recent);
        // Neighbours share their path through the skip list, which then stays in the CPU cache.
        let seqno = self.seqno.next();
        for_each_sorted(&moving, |key, value| {
            match value {
                [] => self.tree.remove(key, seqno),
                _ => self.tree.insert(key, value, seqno),
            };
        });
        lock(&self.recent).moving = Arc::default();
        self.visible.store(seqno + 1, Ordering::Release);
        (seqno + 1, totals)
    }

    fn put(&self, key: &[u8], value: &impl Serialize, seqno: SeqNo, buffer: &mut Vec<u8>) {
        buffer.clear();
        encode(value, buffer);
        self.tree.insert(key, &buffer[..], seqno);
    }

    fn get<T: DeserializeOwned>(&self, key: &[u8], seqno: SeqNo) -> Result<Option<T>, Fault> {
        let bytes = self
            .tree
            .get(key, seqno)
            .map_err(|it| self.fault(&into_io(it)))?;
        bytes.map(|bytes| self.decode(&bytes)).transpose()
    }

    fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, Fault> {
        postcard::from_bytes(bytes).map_err(|it| self.fault(&invalid(it)))
    }

    fn fault(&self, error: &io::Error) -> Fault {
        self.note_damage(error);
        match self.damage() {
            Some(damage) => Fault::detailed(Code::LogDamaged, damage),
            None => {
                error!(%error, dir = %self.dir.display(), "cannot read the event index");
                Code::Internal.into()
            }
        }
    }

    fn note_damage(&self, error: &io::Error) {
        use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
        if matches!(error.kind(), InvalidData | NotFound | UnexpectedEof) {
            self.damage.get_or_init(|| {
                let marked = fs::write(self.dir.join(DAMAGE_MARKER), "").is_ok();
                error!(%error, dir = %self.dir.display(), marked, "the event index is damaged");
                "the index is damaged; restart the server to rebuild it".into()
            });
        }
    }
}

/// Passes the tree's key and value for each aggregate to `visit`, in the order of the keys. The
/// value of a removed one is empty.
///
/// They are first encoded into one buffer, because sorting the map's scattered keys would miss the
/// CPU cache at almost every comparison.
fn for_each_sorted(
    aggregates: &IndexMap<Box<str>, Aggregate>,
    mut visit: impl FnMut(&[u8], &[u8]),
) {
    let (mut buffer, mut bounds) = (Vec::new(), Vec::with_capacity(aggregates.len()));
    for (key, aggregate) in aggregates {
        let start = buffer.len();
        push_aggregate_key(key, &mut buffer);
        let middle = buffer.len();
        if aggregate.seq > 0 {
            encode(aggregate, &mut buffer);
        }
        bounds.push([start, middle, buffer.len()]);
    }
    bounds.sort_unstable_by_key(|&[start, middle, _]| &buffer[start..middle]);
    for [start, middle, end] in bounds {
        visit(&buffer[start..middle], &buffer[middle..end]);
    }
}

/// Reads the newest state.
impl Lookup for Index {
    fn aggregate(&self, key: &str) -> Result<Aggregate, Fault> {
        let recent = lock(&self.recent);
        if let Some(aggregate) = recent
            .aggregates
            .get(key)
            .or_else(|| recent.moving.get(key))
        {
            return Ok(*aggregate);
        }
        let view = recent.view.clone();
        drop(recent);
        self.misses.fetch_add(1, Ordering::Relaxed);
        match view.get(&aggregate_key(key), &self.locators) {
            Ok(Some(entry)) if !entry.is_tombstone() => self.decode(&entry.value),
            Ok(_) => Ok(Aggregate::default()),
            Err(error) => Err(self.fault(&into_io(error))),
        }
    }

    fn horizons(&self) -> RwLockReadGuard<'_, Horizons> {
        self.horizons.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn receipt(&self, key: &str, id: IdempotencyKey) -> Result<Option<Receipt>, Fault> {
        self.get(&receipt_key(key, id.client, id.sequence), SeqNo::MAX)
    }

    fn highest_sequence(&self, key: &str, client: [u8; 16]) -> Result<Option<u64>, Fault> {
        self.get(&highest_key(key, client), SeqNo::MAX)
    }
}

impl Snapshot<'_> {
    /// The aggregates whose key is `from` or sorts after it, in order.
    pub(super) fn aggregates(
        &self,
        from: &str,
    ) -> impl Iterator<Item = Result<(String, Aggregate), Fault>> + use<'_> {
        let (index, range) = (self.index, aggregate_key(from)..vec![AGGREGATE + 1]);
        index.tree.range(range, self.seqno, None).map(move |entry| {
            let (key, value) = entry.into_inner().map_err(|it| index.fault(&into_io(it)))?;
            Ok((
                String::from_utf8_lossy(&key[1..]).into_owned(),
                index.decode(&value)?,
            ))
        })
    }
}

impl Drop for Snapshot<'_> {
    fn drop(&mut self) {
        // Each snapshot has a sequence number of its own.
        lock(&self.index.snapshots).retain(|seqno| *seqno != self.seqno);
    }
}

impl Default for SharedCaches {
    fn default() -> Self {
        let cache = Cache::with_capacity_bytes(CACHE_BYTES);
        Self(
            cache.into(),
            DescriptorTable::new(OPEN_FILES_MAX).into(),
            Arc::default(),
        )
    }
}

impl fmt::Debug for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Index({})", self.dir.display())
    }
}
