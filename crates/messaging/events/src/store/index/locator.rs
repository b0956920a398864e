//! A hash table in memory that maps each aggregate of one table to the block that holds it.
//!
//! The tree finds a key through a Bloom filter, a block index and a block cache. In a large index,
//! each step misses the CPU cache several times. A locator needs about one miss, and five bytes
//! per aggregate. It is built from the table, which never changes, and is not stored.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::BufReader;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use lsm_tree::table::block::Header;
use lsm_tree::table::{Block, BlockHandle, BlockOffset, DataBlock};
use lsm_tree::{CompressionType, InternalValue, SeqNo, Table};

use super::keys::AGGREGATE;

/// The memory for locators, over all shards. The tree's own lookup serves a table without one.
const LOCATOR_BYTES_MAX: u64 = 128 << 20;

/// What each locator is charged at least. This bounds their number, because each keeps a file open.
const CHARGE_MIN: u64 = 1 << 20;

/// The low bits of a slot are a block number, counted from 1. The others are part of a key's hash.
const BLOCK_MASK: u32 = (1 << 17) - 1;

/// What the locators of all shards share.
#[derive(Default)]
pub(super) struct Locators {
    /// Keyed, because clients choose the names.
    hasher: RandomState,
    charged_bytes: AtomicU64,
}

pub(super) struct Locator {
    /// Open addressing with linear probing. Zero is an empty slot, and there always is one.
    slots: Box<[u32]>,
    blocks: Vec<BlockHandle>,
    file: File,
    compression: CompressionType,
    _charge: Charge,
}

/// A part of [`LOCATOR_BYTES_MAX`], which is returned on drop.
struct Charge(Arc<Locators>, u64);

impl Locators {
    /// The hash that [`Locator::get`] expects.
    pub(super) fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash_one(key)
    }

    /// Reads the aggregates of `table`. Returns `None` if its locator might not fit in memory.
    pub(super) fn build(self: &Arc<Self>, table: &Table) -> lsm_tree::Result<Option<Locator>> {
        let metadata = &table.metadata;
        let block_count = metadata.data_block_count;
        let charge = self.charge(metadata.item_count, block_count);
        let Some(charge) = charge.filter(|_| block_count <= BLOCK_MASK.into()) else {
            return Ok(None);
        };
        let (file, compression) = (File::open(&*table.path)?, metadata.data_block_compression);
        let mut reader = BufReader::with_capacity(64 << 10, &file);
        let (mut blocks, mut offset) = (Vec::new(), 0);
        // Each is a hash whose low bits are replaced with the block number.
        let mut entries = Vec::with_capacity(metadata.item_count as usize);
        let (mut key, mut previous) = (Vec::new(), Vec::new());
        // The data blocks are at the start of the file, and aggregates sort before all other keys.
        'blocks: for number in 1..=block_count {
            let block = DataBlock::new(Block::from_reader(&mut reader, compression)?);
            let size = Header::serialized_len() as u32 + block.inner.header.data_length;
            blocks.push(BlockHandle::new(BlockOffset(offset), size));
            offset += u64::from(size);
            for item in block.iter() {
                key.clear();
                for part in item.prefix.iter().chain([&item.key]) {
                    key.extend_from_slice(&block.as_slice()[part.0..part.1]);
                }
                if key.first() != Some(&AGGREGATE) {
                    break 'blocks;
                }
                // The newest version of a key comes first.
                if key != previous {
                    entries.push(self.hash(&key) & !u64::from(BLOCK_MASK) | number);
                    std::mem::swap(&mut key, &mut previous);
                }
            }
        }
        blocks.shrink_to_fit();
        Ok(Some(Locator {
            slots: fill_slots(&entries),
            _charge: charge.reduced_to(cost(entries.len() as u64, blocks.len() as u64)),
            blocks,
            file,
            compression,
        }))
    }

    fn charge(self: &Arc<Self>, keys: u64, blocks: u64) -> Option<Charge> {
        let bytes = cost(keys, blocks);
        let add = |charged: u64| Some(charged + bytes).filter(|it| *it <= LOCATOR_BYTES_MAX);
        let added = self
            .charged_bytes
            .try_update(Ordering::Relaxed, Ordering::Relaxed, add);
        added.ok().map(|_| Charge(self.clone(), bytes))
    }
}

impl Locator {
    /// Starts to load the first slot for `hash` into the CPU cache.
    pub(super) fn prefetch(&self, hash: u64) {
        std::hint::black_box(
            probe(hash, self.slots.len())
                .next()
                .map(|at| self.slots[at]),
        );
    }

    /// Returns the table's newest entry for the aggregate `key`.
    pub(super) fn get(&self, key: &[u8], hash: u64) -> lsm_tree::Result<Option<InternalValue>> {
        let slots = probe(hash, self.slots.len()).map(|at| self.slots[at]);
        let mut newest: Option<InternalValue> = None;
        // Another key's slot can match too, and its block may have an older version of this key.
        for slot in slots.take_while(|slot| *slot != 0) {
            if (slot ^ hash as u32) & !BLOCK_MASK == 0 {
                let handle = self.blocks[(slot & BLOCK_MASK) as usize - 1];
                let block = Block::from_file(&self.file, handle, self.compression)?;
                let found = DataBlock::new(block).point_read(key, SeqNo::MAX);
                newest = newest
                    .into_iter()
                    .chain(found)
                    .max_by_key(|it| it.key.seqno);
            }
        }
        Ok(newest)
    }
}

impl Charge {
    fn reduced_to(mut self, bytes: u64) -> Self {
        let excess = self.1.saturating_sub(bytes);
        self.0.charged_bytes.fetch_sub(excess, Ordering::Relaxed);
        self.1 -= excess;
        self
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.0.charged_bytes.fetch_sub(self.1, Ordering::Relaxed);
    }
}

fn fill_slots(entries: &[u64]) -> Box<[u32]> {
    let mut slots = vec![0; slot_count(entries.len() as u64) as usize];
    for entry in entries {
        let free = probe(*entry, slots.len()).find(|at| slots[*at] == 0);
        slots[free.expect("there are more slots than entries")] = *entry as u32;
    }
    slots.into()
}

/// The positions to try for `hash`, which depend only on its high half.
fn probe(hash: u64, slot_count: usize) -> impl Iterator<Item = usize> {
    let home = (((hash >> 32) * slot_count as u64) >> 32) as usize;
    (home..slot_count).chain(0..home)
}

const fn slot_count(keys: u64) -> u64 {
    keys + keys / 3 + 1
}

fn cost(keys: u64, blocks: u64) -> u64 {
    let slots = slot_count(keys) * size_of::<u32>() as u64;
    CHARGE_MIN.max(slots + blocks * size_of::<BlockHandle>() as u64)
}
