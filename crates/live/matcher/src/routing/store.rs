//! The entries of one read set, by term and by partition.

use std::collections::{BTreeMap, HashMap};

use database::Row;

use super::index::{Id, Postings, hash};

/// The hash of the values that identify a partition.
pub(super) type PartitionId = u64;

/// The partition of the entries that affect every row of a result.
pub(super) const WHOLE: PartitionId = 0;

/// The memory for an entry here and in the index.
const ENTRY_BYTES: usize = 80;

/// What a term stands for: the key of a row in a reach, or a join value that leads into it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Role {
    reach: u8,
    path: u8,
}

impl Role {
    pub(super) const fn key(reach: usize) -> Self {
        Self {
            reach: reach as u8,
            path: u8::MAX,
        }
    }

    /// Only a plan with few reaches and paths has links.
    pub(super) const fn join(reach: usize, path: usize) -> Self {
        Self {
            reach: reach as u8,
            path: path as u8,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(Rust, packed)]
pub(super) struct Entry {
    pub(super) term: u64,
    pub(super) role: Role,
    pub(super) partition: PartitionId,
}

#[derive(Debug, Default)]
pub(super) struct Store {
    /// For a key, the digest of its row.
    entries: BTreeMap<Entry, u64>,
    partitions: HashMap<PartitionId, Partition>,
    /// The number of entries that partitions list.
    listed: usize,
    /// The terms that were added or removed since the last [`register`](Self::register).
    unpublished: Vec<u64>,
}

#[derive(Debug)]
struct Partition {
    values: Row,
    /// Its entries, including some that were removed.
    entries: Vec<Listed>,
}

#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed)]
struct Listed(u64, Role);

impl Store {
    pub(super) fn size(&self) -> usize {
        self.listed.max(self.entries.len())
    }

    pub(super) fn bytes(&self) -> usize {
        self.size() * ENTRY_BYTES
    }

    /// The partitions that have this term, each with the digest.
    pub(super) fn find(&self, term: u64, role: Role) -> impl Iterator<Item = (PartitionId, u64)> {
        let entry = |partition| Entry {
            term,
            role,
            partition,
        };
        let found = self.entries.range(entry(0)..=entry(PartitionId::MAX));
        found.map(|(entry, digest)| (entry.partition, *digest))
    }

    pub(super) fn contains(&self, entry: Entry) -> bool {
        self.entries.contains_key(&entry)
    }

    /// Returns true if the entry is new.
    pub(super) fn insert(&mut self, entry: Entry, digest: u64) -> bool {
        let Entry {
            term,
            role,
            partition,
        } = entry;
        let is_new = self.entries.insert(entry, digest).is_none();
        if is_new {
            self.unpublished.push(term);
            if let Some(partition) = self.partitions.get_mut(&partition) {
                partition.entries.push(Listed(term, role));
                self.listed += 1;
            }
        }
        is_new
    }

    pub(super) fn remove(&mut self, entry: Entry) {
        self.unpublished
            .extend(self.entries.remove(&entry).map(|_| entry.term));
    }

    /// Adds the partition with these values, unless it exists.
    pub(super) fn add_partition(&mut self, values: Row) -> PartitionId {
        let id = hash(&values);
        self.partitions.entry(id).or_insert_with(|| Partition {
            values,
            entries: Vec::new(),
        });
        id
    }

    pub(super) fn partition(&self, id: PartitionId) -> Option<&Row> {
        self.partitions.get(&id).map(|partition| &partition.values)
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &Row> {
        self.partitions.values().map(|partition| &partition.values)
    }

    pub(super) fn remove_partition(&mut self, partition: PartitionId) {
        let Some(removed) = self.partitions.remove(&partition) else {
            return;
        };
        self.listed -= removed.entries.len();
        for Listed(term, role) in removed.entries {
            self.remove(Entry {
                term,
                role,
                partition,
            });
        }
    }

    pub(super) fn clear(&mut self) {
        let old = std::mem::take(self);
        self.unpublished = old.unpublished;
        self.unpublished
            .extend(old.entries.into_keys().map(|entry| entry.term));
    }

    /// Rebuilds the tree with full nodes.
    pub(super) fn compact(&mut self) {
        self.entries = std::mem::take(&mut self.entries).into_iter().collect();
        for partition in self.partitions.values_mut() {
            partition.entries.shrink_to_fit();
        }
    }

    /// Brings the postings of the instance `id` up to date, and reports the terms that it removes.
    /// Returns true if it has added one.
    pub(super) fn register(
        &mut self,
        id: Id,
        postings: &mut Postings,
        mut on_removed: impl FnMut(u64),
    ) -> bool {
        let mut has_added = false;
        for term in std::mem::take(&mut self.unpublished) {
            let first = Entry {
                term,
                role: Role::join(0, 0),
                partition: 0,
            };
            if self
                .entries
                .range(first..)
                .next()
                .is_some_and(|(entry, _)| entry.term == term)
            {
                has_added |= postings.insert(term, id);
            } else {
                postings.remove(term, id);
                on_removed(term);
            }
        }
        has_added
    }
}
