//! Lists and removes the entries of the index that belong to an aggregate.

use std::io;

use lsm_tree::{AbstractTree, Guard, SeqNo, Slice};
use mutex::lock;
use source::Fault;

use super::keys::{AGGREGATE, CHUNK, HIGHEST, RECEIPT, receipt_key, split_key};
use super::verify::{into_io, invalid};
use super::{Index, Snapshot};
use crate::model::{Aggregate, Chunk, Lookup, Receipt};

/// The size of a table after a full merge, as after an ordinary one.
const TABLE_BYTES: u64 = 64 << 20;

pub(in crate::store) enum Item {
    Aggregate(Aggregate),
    Chunk { incarnation: u64, chunk: Chunk },
    Receipt(Receipt),
    HighestSequence { client: [u8; 16] },
}

impl Item {
    /// A client's highest sequence number expires with its last receipt, so it comes later.
    pub(in crate::store) const KINDS: [u8; 4] = [AGGREGATE, CHUNK, RECEIPT, HIGHEST];
}

pub(in crate::store) struct StoredItem {
    /// The aggregate.
    pub(in crate::store) name: String,
    pub(in crate::store) item: Item,
    key: Slice,
    value: Slice,
}

impl Snapshot<'_> {
    /// The entries of one of the [`Item::KINDS`].
    pub(in crate::store) fn items(
        &self,
        kind: u8,
    ) -> impl Iterator<Item = Result<StoredItem, Fault>> {
        let index = self.index;
        index
            .tree
            .prefix([kind], self.seqno, None)
            .map(move |entry| {
                let (key, value) = entry
                    .into_inner()
                    .map_err(|error| index.fault(&into_io(error)))?;
                let (name, suffix) = split_key(&key);
                let truncated = || index.fault(&invalid("a key is truncated"));
                let item = match kind {
                    AGGREGATE => Item::Aggregate(index.decode(&value)?),
                    CHUNK => Item::Chunk {
                        incarnation: u64::from_be_bytes(
                            *suffix.first_chunk().ok_or_else(truncated)?,
                        ),
                        chunk: index.decode(&value)?,
                    },
                    RECEIPT => Item::Receipt(index.decode(&value)?),
                    _ => Item::HighestSequence {
                        client: *suffix.first_chunk().ok_or_else(truncated)?,
                    },
                };
                Ok(StoredItem {
                    name: String::from_utf8_lossy(name).into_owned(),
                    item,
                    key,
                    value,
                })
            })
    }
}

impl Index {
    pub(in crate::store) fn has_receipts(&self, key: &str, client: [u8; 16]) -> bool {
        let prefix = receipt_key(key, client, None);
        self.tree.prefix(prefix, SeqNo::MAX, None).next().is_some()
    }

    /// Removes an entry, unless it has changed since it was listed. For the writer only.
    pub(in crate::store) fn remove_unchanged(&self, stored: &StoredItem) -> Result<(), Fault> {
        if let Item::Aggregate(listed) = &stored.item {
            if self.aggregate(&stored.name)?.seq == listed.seq {
                let mut recent = lock(&self.recent);
                let name = stored.name.as_str().into();
                recent.aggregates.insert(name, Aggregate::default());
                let count = &mut lock(&self.totals).aggregates;
                *count = count.saturating_sub(listed.has_batches().into());
            }
            return Ok(());
        }
        let value = self.tree.get(&stored.key, SeqNo::MAX);
        let value = value.map_err(|error| self.fault(&into_io(error)))?;
        if value.as_ref() == Some(&stored.value) {
            self.tree.remove(stored.key.clone(), self.seqno.next());
        }
        Ok(())
    }

    /// Rewrites all of the tree's files, which frees the removed entries.
    pub(in crate::store) fn merge_all(&self, flush: impl Fn() -> io::Result<()>) -> io::Result<()> {
        flush()?;
        let merged = self.tree.major_compact(TABLE_BYTES, self.watermark());
        merged
            .map_err(into_io)
            .inspect_err(|error| self.note_damage(error))?;
        // The tree deletes the replaced files at a later flush, and only if no view has them.
        self.refresh_view(|| false);
        flush()
    }
}
