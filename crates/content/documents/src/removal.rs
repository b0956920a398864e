//! Removes the archived documents that [retention](crate::retention) has expired, from files.
//!
//! 1. The record of the removal is made durable, and the change is published. Reads no longer find
//!    the document.
//! 2. Its files are deleted, and that is synced. After a crash, the next opening [`finish`]es this.
//! 3. Directories that have become empty are deleted.
//!
//! No checkpoint is written between 1 and 2, so the record of an unfinished removal is always
//! replayed. The path's lock is held as long, so a new document never meets the old one's files.
//!
//! On a full disk, the record does not fit. The version files are then deleted first, to make room
//! for it. A crash in between starts a new epoch, since watchers were not notified.

use std::collections::BTreeSet;
use std::io;

use jiff::Timestamp;
use mutex::lock;
use storage::Storage;
use wire::{DocPath, Seq};

use crate::commit::Effect;
use crate::dirs::Dirs;
use crate::file_store::Parts;
use crate::index::{self, Document};
use crate::landing::is_absent;
use crate::layout::{self, LinkTarget, Place};
use crate::record::{WriteKind, WriteRecord};
use crate::retention::Due;
use crate::{Change, Op, WriteError};

/// The removals that share one sync of the journal.
const BATCH_LEN: usize = 64;

impl Parts {
    /// See [`Store::expire`](crate::Store::expire).
    pub(crate) fn expire(&self, now: Timestamp) -> Result<usize, WriteError> {
        let paths = index::select(|| self.index(), |document| self.has_expired(document, now));
        let mut count = 0;
        let mut lack_of_space = None;
        for batch in paths.chunks(BATCH_LEN) {
            match self.remove_batch(batch, now) {
                Ok(removed) => count += removed,
                // The next batch frees more, and the next pass records this one.
                Err(error) if error.is_full() => lack_of_space = Some(error),
                Err(error) => return Err(error),
            }
            self.after_writes(batch.len());
        }
        lack_of_space.map_or(Ok(count), Err)
    }

    fn has_expired(&self, document: &Document, now: Timestamp) -> bool {
        self.config.retention.due(document, now) == Some(Due::Remove)
    }

    fn remove_batch(&self, paths: &[DocPath], now: Timestamp) -> Result<usize, WriteError> {
        let _no_checkpoint = lock(&self.checkpoint_writer);
        let mut locks = Vec::new();
        let mut pending = Vec::new();
        for path in paths {
            // A path that is being written waits for the next pass.
            if let Some(lock) = self.locks.try_lock(path)
                && let Some(document) = self.index().document(path)
                && self.has_expired(document, now)
            {
                locks.push(lock);
                pending.push(record(document));
            }
        }
        // A directory that is deleted can no longer be synced.
        let published = self.committer.told();
        self.committer.pay_up_to(&*self.storage, published)?;
        let mut removed = Vec::new();
        let mut result = self.commit_removals(&mut pending, &mut removed);
        if result.as_ref().is_err_and(WriteError::is_full) {
            for WriteRecord { change, .. } in &pending {
                delete_versions(&*self.storage, &Place::of(&change.path), change.version)?;
            }
            result = self.commit_removals(&mut pending, &mut removed);
        }
        delete_files(&*self.storage, &self.dirs, &removed);
        for dir in parents(&removed) {
            let _no_writer = self.dirs.exclude_pruning();
            // A reservation fails if a document is below the directory, or is being written there.
            prune(&self.dirs, dir, |dir| self.index().reserve(dir).is_ok());
        }
        result.map(|()| removed.len())
    }

    /// Commits and publishes `pending`, and leaves those in it that have failed.
    fn commit_removals(
        &self,
        pending: &mut Vec<WriteRecord>,
        removed: &mut Vec<(DocPath, u64)>,
    ) -> Result<(), WriteError> {
        let writes = pending.iter().map(|record| (record.clone(), None));
        let commits = self.committer.begin_all(writes.collect(), &|_| true);
        let mut result = Ok(());
        for (record, committed) in std::mem::take(pending).into_iter().zip(commits) {
            match committed.and_then(|committed| committed.tell(Effect::Removal)) {
                Ok(_) => removed.push((record.change.path, record.change.version)),
                Err(error) => {
                    pending.push(record);
                    result = Err(error);
                }
            }
        }
        result
    }
}

fn record(document: &Document) -> WriteRecord {
    let current = document.current();
    WriteRecord {
        change: Change {
            op: Op::Archive,
            path: document.path().clone(),
            composed_path: document.path().composed(),
            version: current.number,
            hash: current.content_hash,
            agent: None,
        },
        file_hash: current.file_hash,
        archived: true,
        kind: WriteKind::Removal,
        kept_from: current.number + 1,
        told: Seq::ZERO,
    }
}

/// Deletes what is left of documents, each given with its last version. No writer may be running.
pub(crate) fn finish(storage: &dyn Storage, dirs: &Dirs, removed: &[(DocPath, u64)]) {
    delete_files(storage, dirs, removed);
    for dir in parents(removed) {
        prune(dirs, dir, |_| true);
    }
}

/// A failure only wastes space: a later opening finds an archived document, or stray files.
fn delete_files(storage: &dyn Storage, dirs: &Dirs, removed: &[(DocPath, u64)]) {
    let mut changed = BTreeSet::new();
    for (path, last) in removed {
        let place = Place::of(path);
        match delete_document(storage, &place, *last) {
            Ok(()) => {
                // It stays if it has a quarantined file.
                dirs.remove(&[place.versions()]);
                changed.extend([place.versions(), place.shelf(), place.dir]);
            }
            Err(error) => tracing::warn!(%path, %error, "cannot delete a removed document's files"),
        }
    }
    for dir in changed {
        if let Err(error) = unless_absent(storage.sync_dir(&dir)) {
            tracing::warn!(?dir, %error, "sync failed; deleted files may reappear on a crash");
        }
    }
}

fn delete_document(storage: &dyn Storage, place: &Place, last: u64) -> io::Result<()> {
    delete_versions(storage, place, last)?;
    // Whatever else has the document's name is not ours.
    let target = storage.read_link(&place.link());
    if let Ok(LinkTarget::Version(number)) = target.map(|text| place.parse_link(&text))
        && number <= last
    {
        storage.remove_file(&place.link())?;
    }
    unless_absent(storage.remove_file(&place.sidecar()))
}

/// Deletes the versions up to `last`, oldest first, so that an interruption leaves no hole.
fn delete_versions(storage: &dyn Storage, place: &Place, last: u64) -> io::Result<()> {
    let mut numbers = BTreeSet::new();
    unless_absent(storage.read_dir(&place.versions(), &mut |entry| {
        numbers.extend(entry.name.to_str().and_then(layout::parse_version_name));
    }))?;
    let mut numbers = numbers.range(..=last);
    numbers.try_for_each(|number| storage.remove_file(&place.version(*number)))
}

fn parents(removed: &[(DocPath, u64)]) -> BTreeSet<DocPath> {
    let paths = removed.iter().map(|(path, _)| path);
    paths.filter_map(DocPath::parent).collect()
}

/// Deletes `dir` and its parents, as far as they are unused and empty. Nothing is synced, since an
/// empty directory that reappears is harmless.
fn prune(dirs: &Dirs, dir: DocPath, is_unused: impl Fn(&DocPath) -> bool) {
    let ancestors = std::iter::successors(Some(dir), DocPath::parent);
    for dir in ancestors.take_while(|dir| !dir.is_root() && is_unused(dir)) {
        let dir = layout::dir_of(&dir);
        dirs.remove(&[dir.join(layout::VERSIONS_DIR)]);
        dirs.remove(&[dir]);
    }
}

fn unless_absent(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if is_absent(&error) => Ok(()),
        result => result,
    }
}
