//! A shard's index: an LSM tree that is derived from the journal.
//!
//! The tree has no write-ahead log of its own. Its write buffer is sealed only between groups,
//! together with a checkpoint, and recovery replays the journal from the last flushed checkpoint.
//! An index that cannot be opened or verified is deleted and rebuilt.

mod keys;
mod verify;

use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, RwLockReadGuard};

use lsm_tree::compaction::Leveled;
use lsm_tree::{
    AbstractTree, AnyTree, Cache, DescriptorTable, Guard, SeqNo, SequenceNumberCounter,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use source::{Code, Fault};
use tracing::{error, warn};

use keys::{AGGREGATE, CHECKPOINT, aggregate_key, chunk_key, highest_key, receipt_key};
use verify::{DAMAGE_MARKER, into_io, invalid, verify_manifest, verify_tables};

use crate::lock;
use crate::model::{Aggregate, Chunk, IdempotencyKey, Lookup, Receipt, Totals, Updates, encode};

/// An index of another version is rebuilt.
const FORMAT: u8 = 1;

/// Index blocks in memory, over all shards. The operating system caches the rest.
const CACHE_BYTES: u64 = 64 << 20;
const OPEN_FILES_MAX: usize = 128;

/// The tree's manifest cannot list more than 255 runs in a level.
const UNMERGED_RUNS_MAX: usize = 200;

/// What the indexes of all shards share.
#[derive(Clone)]
pub(crate) struct SharedCaches(Arc<Cache>, Arc<DescriptorTable>);

/// How far the flushed part of the index reaches.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    format: u8,
    pub(super) epoch: String,
    pub(super) totals: Totals,
    /// The part of `totals.garbage_bytes` that compaction has dealt with.
    pub(super) reclaimed_bytes: u64,
}

pub(super) struct Index {
    tree: AnyTree,
    dir: PathBuf,
    seqno: SequenceNumberCounter,
    /// The newest snapshot.
    visible: Mutex<(SeqNo, Totals)>,
    /// Held shared by snapshots, so that the versions they read are not collected.
    snapshots: RwLock<()>,
    damage: OnceLock<String>,
}

/// The index at one position. It delays flushes, so it is held only briefly.
pub(super) struct Snapshot<'a> {
    index: &'a Index,
    seqno: SeqNo,
    pub(super) totals: Totals,
    _guard: RwLockReadGuard<'a, ()>,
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

    fn new(dir: &Path, SharedCaches(cache, files): &SharedCaches) -> io::Result<Self> {
        let seqno = SequenceNumberCounter::default();
        let config = lsm_tree::Config::new(dir, seqno.clone(), SequenceNumberCounter::default())
            .use_cache(cache.clone())
            .use_descriptor_table(Some(files.clone()));
        let tree = config.open().map_err(into_io)?;
        seqno.set(tree.get_highest_seqno().unwrap_or(0) + 1);
        Ok(Self {
            tree,
            dir: dir.to_owned(),
            visible: Mutex::new((seqno.get(), Totals::default())),
            seqno,
            snapshots: RwLock::default(),
            damage: OnceLock::new(),
        })
    }

    fn recover(dir: &Path, caches: &SharedCaches) -> io::Result<(Self, Checkpoint)> {
        verify_manifest(dir)?;
        let index = Self::new(dir, caches)?;
        verify_tables(&index.tree)?;
        let checkpoint: Checkpoint =
            match index.tree.get(CHECKPOINT, SeqNo::MAX).map_err(into_io)? {
                Some(bytes) if bytes.starts_with(&[FORMAT]) => {
                    postcard::from_bytes(&bytes).map_err(invalid)?
                }
                Some(_) => return Err(invalid("it has another format version")),
                None => Checkpoint::default(),
            };
        lock(&index.visible).1 = checkpoint.totals;
        Ok((index, checkpoint))
    }

    /// Adds `updates`, and makes them visible to snapshots all at once. For the writer only.
    pub(super) fn apply(&self, updates: &Updates) {
        let (seqno, mut value) = (self.seqno.next(), Vec::new());
        for (key, incarnation, chunk) in &updates.chunks {
            self.put(
                &chunk_key(key, *incarnation, chunk.number),
                chunk,
                seqno,
                &mut value,
            );
        }
        for (key, aggregate) in updates
            .aggregates
            .iter()
            .filter(|(_, it)| it.seq > updates.since)
        {
            self.put(&aggregate_key(key), aggregate, seqno, &mut value);
        }
        for ((key, client), receipts) in &updates.receipts {
            for (sequence, receipt) in receipts {
                self.put(
                    &receipt_key(key, *client, *sequence),
                    receipt,
                    seqno,
                    &mut value,
                );
            }
            if let Some(highest) = receipts.iter().rev().find_map(|(sequence, _)| *sequence) {
                self.put(&highest_key(key, *client), &highest, seqno, &mut value);
            }
        }
        *lock(&self.visible) = (seqno + 1, updates.totals);
    }

    /// Ends the write buffer with a checkpoint, ready for [`Self::flush`]. For the writer only.
    pub(super) fn seal(&self, epoch: &str, reclaimed_bytes: u64) {
        let checkpoint = Checkpoint {
            format: FORMAT,
            epoch: epoch.to_owned(),
            totals: self.totals(),
            reclaimed_bytes,
        };
        self.put(CHECKPOINT, &checkpoint, self.seqno.next(), &mut Vec::new());
        self.tree.rotate_memtable();
    }

    /// Writes the sealed buffers to disk.
    pub(super) fn flush(&self) -> io::Result<()> {
        if self.tree.l0_run_count() >= UNMERGED_RUNS_MAX {
            self.merge(|| false)?;
        }
        let flushing = self.tree.get_flush_lock();
        self.tree
            .flush(&flushing, self.watermark())
            .map(drop)
            .map_err(into_io)
    }

    /// Merges the tree's files until they are in shape or `should_stop`.
    pub(super) fn merge(&self, should_stop: impl Fn() -> bool) -> io::Result<()> {
        let mut before = None;
        while !should_stop() && before != Some(self.tree.current_version().id()) {
            before = Some(self.tree.current_version().id());
            let merged = self
                .tree
                .compact(Arc::new(Leveled::default()), self.watermark());
            merged
                .map_err(into_io)
                .inspect_err(|it| self.note_damage(it))?;
        }
        Ok(())
    }

    pub(super) fn snapshot(&self) -> Snapshot<'_> {
        let guard = self
            .snapshots
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        let (seqno, totals) = *lock(&self.visible);
        Snapshot {
            index: self,
            seqno,
            totals,
            _guard: guard,
        }
    }

    pub(super) fn totals(&self) -> Totals {
        lock(&self.visible).1
    }

    /// A complete chunk. These never change.
    pub(super) fn chunk(&self, key: &str, incarnation: u64, number: u64) -> Result<Chunk, Fault> {
        let chunk = self.get(&chunk_key(key, incarnation, number), SeqNo::MAX)?;
        chunk.ok_or_else(|| self.fault(&invalid("an entry is missing")))
    }

    /// The size of the buffer that is not sealed yet.
    pub(super) fn buffered_bytes(&self) -> u64 {
        self.tree.active_memtable().size()
    }

    pub(super) fn has_unflushed_seal(&self) -> bool {
        self.tree.sealed_memtable_count() > 0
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
        let _none_open = self.snapshots.write();
        lock(&self.visible).0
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

/// Reads the newest state, which may be ahead of every snapshot.
impl Lookup for Index {
    fn aggregate(&self, key: &str) -> Result<Aggregate, Fault> {
        Ok(self
            .get(&aggregate_key(key), SeqNo::MAX)?
            .unwrap_or_default())
    }

    fn receipt(&self, key: &str, id: IdempotencyKey) -> Result<Option<Receipt>, Fault> {
        self.get(&receipt_key(key, id.client, id.sequence), SeqNo::MAX)
    }

    fn highest_sequence(&self, key: &str, client: [u8; 16]) -> Result<Option<u64>, Fault> {
        self.get(&highest_key(key, client), SeqNo::MAX)
    }
}

impl Snapshot<'_> {
    pub(super) fn aggregate(&self, key: &str) -> Result<Aggregate, Fault> {
        Ok(self
            .index
            .get(&aggregate_key(key), self.seqno)?
            .unwrap_or_default())
    }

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

impl Default for SharedCaches {
    fn default() -> Self {
        let cache = Cache::with_capacity_bytes(CACHE_BYTES);
        Self(cache.into(), DescriptorTable::new(OPEN_FILES_MAX).into())
    }
}

impl fmt::Debug for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Index({})", self.dir.display())
    }
}
