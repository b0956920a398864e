//! Decides which documents a pass has to look at. Does no I/O.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use wire::{ContentHash, DocPath};

use super::folder::Folder;
use crate::import::place::Outcome;
use crate::import::twins;
use crate::import::walk::Rejection;

/// How long a file must stay missing or empty before its document is archived. Some editors save
/// by moving the old file away, or by truncating it.
pub(super) const REMOVAL_DELAY: Duration = Duration::from_secs(1);

/// A document as the server last reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::import) struct Remote {
    pub(super) version: u64,
    pub(super) hash: ContentHash,
    pub(in crate::import) is_archived: bool,
}

/// A path at which the folder and the server may differ.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) path: DocPath,
    pub(super) file: PathBuf,
    /// The file is missing or empty, and the document is live.
    pub(super) is_removal: bool,
    /// This run has archived the document, so restoring it needs no warning.
    pub(super) was_removed: bool,
    /// The file is an attachment that no imported note uses.
    pub(super) is_unused_attachment: bool,
    pub(super) remote: Option<Remote>,
    /// The content that file and document last had in common during this run.
    pub(super) base: Option<ContentHash>,
    /// The versions up to this one are known to lack the mirror's marker.
    pub(super) foreign_up_to: u64,
    /// The hash of the file when it was scanned.
    pub(super) local: Option<ContentHash>,
}

/// The result of a [`Job`].
#[derive(Debug)]
pub(super) struct Synced {
    /// `None` if the document is not the mirror's concern.
    pub(super) outcome: Option<Outcome>,
    /// This and `foreign_up_to` are passed on to the next [`Job`].
    pub(super) base: Option<ContentHash>,
    pub(super) foreign_up_to: u64,
    /// The hash of the file as the job read it, which may differ from the scan.
    pub(super) local: Option<ContentHash>,
    pub(super) remote: Option<Remote>,
}

/// What the mirror remembers between passes.
#[derive(Debug, Default)]
pub(super) struct State {
    remote: BTreeMap<DocPath, Remote>,
    handled: BTreeMap<DocPath, Handled>,
    /// Live documents without a file, and when a scan first found them so.
    missing: BTreeMap<DocPath, Instant>,
}

/// The last job for a path.
#[derive(Debug)]
struct Handled {
    /// The file and document after the job; `None` to repeat the job even if they are unchanged.
    contents: Option<Contents>,
    base: Option<ContentHash>,
    foreign_up_to: u64,
    outcome: Option<Outcome>,
}

/// The hashes of the file and of the live document. The version is left out, or two mirrors with
/// the same file would claim its document in turn for ever.
type Contents = (Option<ContentHash>, Option<ContentHash>);

fn contents(local: Option<ContentHash>, remote: Option<Remote>) -> Contents {
    let live = remote.filter(|remote| !remote.is_archived);
    (local, live.map(|remote| remote.hash))
}

impl State {
    /// Applies a new listing of the server, and makes the next pass retry refused files.
    pub(super) fn replace_listing(&mut self, listing: BTreeMap<DocPath, Remote>) {
        self.remote = listing;
        for handled in self.handled.values_mut() {
            if matches!(handled.outcome, Some(Outcome::Refused(_))) {
                handled.contents = None;
            }
        }
    }

    /// Files a document under the Unicode form of its file's name, which the server accepts too.
    /// Otherwise it would seem to have no file, and be archived. Refuses a second file for it.
    pub(super) fn match_spellings(&mut self, folder: &mut Folder) {
        let is_stored = |path: &DocPath| self.remote.contains_key(path);
        for (path, other) in twins::find(folder.notes.keys(), is_stored) {
            let file = folder.notes.remove(&path).map(|note| note.file);
            folder
                .refused
                .extend(file.map(|file| (file, Rejection::Twin(other))));
        }
        let new = folder.notes.keys().filter(|path| !is_stored(path));
        let mut new = BTreeMap::from_iter(new.map(|path| (path.composed(), path)));
        let without_file = self
            .remote
            .keys()
            .filter(|path| !folder.notes.contains_key(*path));
        let pairs =
            without_file.filter_map(|path| Some((path.clone(), new.remove(&path.composed())?)));
        for (stored, local) in Vec::from_iter(pairs) {
            let remote = self.remote.remove(&stored);
            self.remote
                .extend(remote.map(|remote| (local.clone(), remote)));
        }
    }

    /// Returns the jobs of one pass, with the known differences first.
    pub(super) fn plan(&mut self, folder: &Folder, now: Instant) -> Vec<Job> {
        let live = self.remote.iter().filter(|(_, remote)| !remote.is_archived);
        let removed = live.map(|(path, _)| path).filter(|path| folder.lacks(path));
        let mut missing = BTreeMap::new();
        let mut jobs = Vec::new();
        for job in removed.filter_map(|path| self.job(folder, path, true)) {
            let since = self.missing.get(&job.path).copied().unwrap_or(now);
            missing.insert(job.path.clone(), since);
            jobs.extend((now - since >= REMOVAL_DELAY).then_some(job));
        }
        self.missing = missing;
        let present = folder.notes.iter().filter(|(path, _)| {
            !folder.lacks(path) || self.remote.get(*path).is_none_or(|it| it.is_archived)
        });
        jobs.extend(present.filter_map(|(path, _)| self.job(folder, path, false)));
        jobs.sort_by_key(|job| job.remote.is_some_and(|it| Some(it.hash) == job.local));
        jobs
    }

    /// Applies the result of a job. Returns the outcome unless it repeats a reported problem.
    pub(super) fn record(&mut self, job: &Job, synced: Synced) -> Option<Outcome> {
        let Synced {
            outcome,
            base,
            foreign_up_to,
            local,
            remote,
        } = synced;
        self.missing.remove(&job.path);
        self.remote.remove(&job.path);
        self.remote.extend(remote.map(|it| (job.path.clone(), it)));
        let is_problem = matches!(outcome, Some(Outcome::Refused(_) | Outcome::Skipped(_)));
        let handled = Handled {
            contents: Some(contents(local, remote)),
            base,
            foreign_up_to,
            outcome: outcome.clone(),
        };
        let previous = self.handled.insert(job.path.clone(), handled);
        let is_repeated = is_problem && previous.is_some_and(|it| it.outcome == outcome);
        outcome.filter(|_| !is_repeated)
    }

    /// Returns true if a file is missing and its [`REMOVAL_DELAY`] is running.
    pub(super) fn has_pending_removals(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Returns the live documents without a file that were found not to belong to the mirror.
    pub(super) fn orphans(&self, folder: &Folder) -> Vec<&DocPath> {
        let is_foreign = |path| {
            self.handled
                .get(path)
                .is_some_and(|it| it.outcome.is_none())
        };
        let live = self.remote.iter().filter(|(_, remote)| !remote.is_archived);
        live.map(|(path, _)| path)
            .filter(|path| is_foreign(*path) && folder.lacks(path))
            .collect()
    }

    pub(super) fn has_live_documents(&self) -> bool {
        self.remote.values().any(|remote| !remote.is_archived)
    }

    /// Returns the job for `path`, unless nothing has changed since its last one.
    fn job(&self, folder: &Folder, path: &DocPath, is_removal: bool) -> Option<Job> {
        let is_unused_attachment = folder.unused_attachments.contains(path);
        // Without a hash, the attachment counts as changed once a published note uses it.
        let note = folder.notes.get(path).filter(|_| !is_unused_attachment);
        let local = note.and_then(|note| note.hash);
        let (remote, handled) = (self.remote.get(path).copied(), self.handled.get(path));
        let is_handled = handled.is_some_and(|it| it.contents == Some(contents(local, remote)));
        (!is_handled).then(|| Job {
            path: path.clone(),
            file: folder.file_of(path),
            is_removal,
            was_removed: handled.is_some_and(|last| last.outcome == Some(Outcome::Archived)),
            is_unused_attachment,
            remote,
            base: handled.and_then(|handled| handled.base),
            foreign_up_to: handled.map_or(0, |handled| handled.foreign_up_to),
            local,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::import::unpublished::Selection;

    #[test]
    fn a_document_is_removed_only_if_its_file_is_certainly_gone() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("notes");
        let remote = Remote {
            version: 1,
            hash: ContentHash::of(b"x"),
            is_archived: false,
        };
        let mut state = State::default();
        let listing = ["/n/a.md", "/n/d/b.md"].map(|it| (DocPath::parse(it).unwrap(), remote));
        state.replace_listing(listing.into());
        let mut now = Instant::now();
        let mut removals = |folder: &Folder| {
            now += REMOVAL_DELAY;
            let jobs = state.plan(folder, now).into_iter();
            Vec::from_iter(
                jobs.filter(|it| it.is_removal)
                    .map(|it| it.path.to_string()),
            )
            .join(" ")
        };

        let prefix = DocPath::parse("/n").unwrap();
        let missing = Folder::new(root.clone(), prefix, Selection::default()).rescan();
        fs::create_dir(&root).unwrap();
        let mount_point = missing.rescan();
        fs::write(root.join("a.md"), "x").unwrap();
        let mut unreadable = mount_point.rescan();
        let denied = Rejection::Read(std::io::ErrorKind::PermissionDenied.into());
        unreadable.refused.push((root.join("d"), denied));
        let partial = unreadable.rescan();
        fs::write(root.join("a.md"), "").unwrap();
        let truncated = partial.rescan();
        fs::remove_file(root.join("a.md")).unwrap();
        let emptied = truncated.rescan();
        fs::rename(&root, dir.path().join("away")).unwrap();
        fs::create_dir(&root).unwrap();
        let unmounted = emptied.rescan();

        for (folder, first, second) in [
            (&missing, "", ""),
            (&mount_point, "", ""),
            (&unreadable, "", ""),
            (&partial, "", "/n/d/b.md"),
            (&truncated, "/n/d/b.md", "/n/a.md /n/d/b.md"),
            (&unmounted, "", ""),
            (&emptied, "", "/n/a.md /n/d/b.md"),
        ] {
            assert_eq!([removals(folder), removals(folder)], [first, second]);
        }
    }
}
