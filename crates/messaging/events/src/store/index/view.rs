//! The memtables and tables in which the newest version of an aggregate is looked up.
//!
//! Flushes and merges only move entries, so a view stays correct while the tree changes, provided
//! that each new memtable is added to it. It is replaced in the background, once the
//! [locators](super::locator) of new tables are built.

use std::collections::HashMap;
use std::sync::Arc;

use lsm_tree::table::filter::standard_bloom::Builder as Bloom;
use lsm_tree::{AbstractTree, AnyTree, InternalValue, Memtable, SeqNo, Table};

use super::keys::AGGREGATE;
use super::locator::{Locator, Locators};

#[derive(Clone)]
pub(super) struct View {
    /// Oldest first. All are newer than the tables.
    pub(super) memtables: Vec<Arc<Memtable>>,
    /// Newest first. The tables of a run are sorted, and do not overlap.
    runs: Vec<Vec<(Table, Option<Arc<Locator>>)>>,
}

impl View {
    /// The current parts of `tree`, which must have no sealed memtable, without locators.
    pub(super) fn current(tree: &AnyTree) -> Self {
        let version = tree.current_version();
        let runs = version.iter_levels().flat_map(|level| level.iter());
        let runs = runs.map(|run| {
            let tables = run
                .iter()
                .filter(|it| it.metadata.key_range.min().starts_with(&[AGGREGATE]));
            tables.map(|table| (table.clone(), None)).collect()
        });
        Self {
            memtables: vec![tree.active_memtable()],
            runs: runs.collect(),
        }
    }

    /// Takes over the locators of `previous`, and builds the others until `should_stop`.
    pub(super) fn add_locators(
        &mut self,
        previous: &Self,
        locators: &Arc<Locators>,
        should_stop: impl Fn() -> bool,
        on_error: impl Fn(lsm_tree::Error),
    ) {
        let previous = previous.runs.iter().flatten();
        let built: HashMap<_, _> = previous
            .filter_map(|(table, it)| Some((table.id(), it.as_ref()?)))
            .collect();
        for (table, locator) in self.runs.iter_mut().flatten() {
            *locator = built.get(&table.id()).copied().cloned();
            if locator.is_none() && !should_stop() {
                match locators.build(table) {
                    Ok(built) => *locator = built.map(Arc::new),
                    Err(error) => on_error(error),
                }
            }
        }
    }

    /// Returns the newest entry for the aggregate `key`, which may be a tombstone.
    pub(super) fn get(
        &self,
        key: &[u8],
        locators: &Locators,
    ) -> lsm_tree::Result<Option<InternalValue>> {
        let mut memtables = self.memtables.iter().rev().filter(|it| !it.is_empty());
        if let Some(entry) = memtables.find_map(|it| it.get(key, SeqNo::MAX)) {
            return Ok(Some(entry));
        }
        let hash = locators.hash(key);
        let candidates = Vec::from_iter(self.runs.iter().filter_map(|run| {
            run.get(run.partition_point(|(table, _)| **table.metadata.key_range.max() < *key))
        }));
        // The cache misses of all runs then overlap.
        for locator in candidates.iter().filter_map(|(_, it)| it.as_ref()) {
            locator.prefetch(hash);
        }
        for (table, locator) in candidates {
            let entry = match locator {
                Some(locator) => locator.get(key, hash)?,
                None => table.get(key, SeqNo::MAX, Bloom::get_hash(key))?,
            };
            if entry.is_some() {
                return Ok(entry);
            }
        }
        Ok(None)
    }
}
