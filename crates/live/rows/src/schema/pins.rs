//! Keeps a migration from changing what a name in a policy means.
//!
//! ```sql
//! select d.id from docs d join folders f on f.id = d.folder   -- policy: owner = claims.sub
//! ```
//!
//! The first plan *pins* `owner` to `d.owner`. If a migration renames that column and adds
//! `folders.owner`, the declaration is disabled until the migration is undone or its text changes.
//! Pins are stored beside the histories of results, so they also hold across a restart.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use database::{ResumeId, ResumeStore, Row, Saved, Value};
use mutex::lock;
use sql::PlanError;
use tokio::task::spawn_blocking;
use tracing::warn;

/// Part of each entry's ID. No query has such a name, and another format needs another.
const FORMAT: &str = "pinned names 1";

type Names = BTreeSet<String>;

#[derive(Debug)]
pub(crate) struct Pins {
    store: Arc<dyn ResumeStore>,
    /// By the texts of a declaration.
    pinned: Mutex<HashMap<ResumeId, Names>>,
    unsaved: Mutex<Vec<(ResumeId, Option<Saved>)>>,
}

impl Pins {
    pub(crate) fn new(store: Arc<dyn ResumeStore>) -> Self {
        Self {
            store,
            pinned: Mutex::default(),
            unsaved: Mutex::default(),
        }
    }

    /// Fails if a name in these `texts` of a declaration meant something else in its first plan.
    pub(super) async fn check(
        &self,
        subject: &str,
        texts: &[&str],
        names: &Names,
    ) -> Result<(), PlanError> {
        if names.is_empty() {
            return Ok(());
        }
        let id = id(texts);
        let known = lock(&self.pinned).get(&id).cloned();
        let is_first_use = known.is_none();
        let pinned = match known {
            Some(pinned) => pinned,
            None => self.restore(id, names).await,
        };
        if pinned.is_subset(names) {
            return Ok(());
        }
        let lost = Vec::from_iter(pinned.difference(names).map(String::as_str)).join(" and ");
        let message =
            format!("a name no longer means {lost}; undo the migration, or qualify the name");
        // The check before the server starts has no pins, so it has not reported this.
        if is_first_use {
            warn!("disabled until it fits the database again: {subject}: {message}");
        }
        Err(PlanError::Invalid("policy", message))
    }

    /// Stores the new pins without moving the store's `watermark`. Blocks.
    pub(crate) fn save(&self, watermark: u64) {
        let entries = std::mem::take(&mut *lock(&self.unsaved));
        // The saves of histories report a store that fails.
        if !entries.is_empty() && self.store.save(&entries, watermark).is_err() {
            lock(&self.unsaved).extend(entries);
        }
    }

    /// Pins what an earlier process has stored, or else `names`.
    async fn restore(&self, id: ResumeId, names: &Names) -> Names {
        let store = self.store.clone();
        let load = move || serde_json::from_slice::<Names>(&store.load(&id).ok()??.data).ok();
        let stored = spawn_blocking(load).await.ok().flatten();
        let pinned = stored.unwrap_or_else(|| names.clone());
        // An open entry is the last to be evicted, and each start closes those of the last.
        let saved = Saved {
            data: serde_json::to_vec(&pinned).expect("a set of strings is JSON"),
            until: 0,
            is_open: true,
        };
        lock(&self.unsaved).push((id, Some(saved)));
        lock(&self.pinned).insert(id, pinned.clone());
        pinned
    }
}

fn id(texts: &[&str]) -> ResumeId {
    let row = Row::from_iter(texts.iter().map(|text| Value::from(*text)));
    matcher::resume_id(FORMAT, &[row])
}

#[cfg(test)]
mod tests {
    use wire::ContentHash;

    use super::*;

    /// A later release finds a stored pin only under this ID.
    #[test]
    fn a_pin_has_a_known_id() {
        let hash = ContentHash::of(br#"pinned names 1 [[Text("select 1"), Text("true")]]"#);
        assert_eq!(id(&["select 1", "true"]), hash.as_bytes()[..16]);
    }
}
