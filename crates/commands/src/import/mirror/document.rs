//! Brings one document and its file into agreement.
//!
//! Every write to the server expects the version that was just read, so a concurrent write makes
//! the job start again. Only a document whose current version has a valid [`Marker`] is archived.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use client::{Client, Document, Draft, Error, Which};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use wire::attachment::is_attachment;
use wire::limits::BODY_LEN_MAX;
use wire::{ContentHash, DocPath, Metadata, Status};

use super::conflict::{Action, Ancestry, Policy, copy_path};
use super::folder::mount_depth;
use super::git;
use super::marker::{Marker, ShortHash};
use super::plan::{Job, Remote, Synced};
use super::stale::undoes_change;
use super::{FETCH_COMMAND, write_back};
use crate::failure::Failure;
use crate::import::ImportArgs;
use crate::import::place::{Outcome, check_note, refusal_of};
use crate::import::unpublished::{Selection, UNUSED};
use crate::output::printable;
use crate::source::read_file;
use crate::stderr::say;

/// How often a job starts because another write came first. It then waits for the next listing.
const ATTEMPTS_MAX: usize = 3;

/// How many versions are compared with a file, in case it was fetched from one. Each is a request.
const VERSIONS_COMPARED_MAX: u64 = 32;

/// No document reaches this version, so a write that expects it changes nothing.
const UNREACHABLE_VERSION: u64 = u32::MAX as u64;

/// Why a file is not replaced. [`Syncer::is_stale`] needs the version before a write-back.
const NO_HISTORY: &str = "not written back, because retention keeps only one version, so an \
    editor's outdated save could replace it unnoticed; set `max_versions = 2` or more for this \
    path in `documents.retention`";

/// Runs the jobs of one mirror.
pub(super) struct Syncer {
    client: Client,
    /// Has no token, and so tells which paths are protected.
    anonymous: Client,
    id: ShortHash,
    root: PathBuf,
    policy: Policy,
    selection: Selection,
    /// Held for a large attachment. Several that shared a slow link would all miss their deadlines.
    large_transfer: Mutex<()>,
}

impl Syncer {
    pub(super) fn new(
        client: Client,
        root: &Path,
        prefix: &DocPath,
        args: &ImportArgs,
    ) -> Result<Self, Failure> {
        let source = args.source.clone().unwrap_or_else(|| {
            let machine = ["/etc/machine-id", "/etc/hostname"]
                .iter()
                .filter_map(|file| fs::read_to_string(file).ok())
                .find(|text| !text.trim().is_empty());
            format!("{}:{}", machine.unwrap_or_default().trim(), root.display())
        });
        Ok(Self {
            client,
            anonymous: args.connection.without_token().client()?,
            id: ContentHash::of(format!("{source}\n{prefix}").as_bytes()).into(),
            root: root.to_owned(),
            policy: Policy {
                update: args.update,
                write_back: args.write_back,
            },
            selection: args.selection(),
            large_transfer: Mutex::new(()),
        })
    }

    /// Returns false if the token cannot publish `path`. The server checks that before the version.
    pub(super) async fn may_publish(&self, path: &DocPath) -> Result<bool, Error> {
        let draft = Draft {
            body: "Permission check".into(),
            expected: Some(UNREACHABLE_VERSION),
            metadata: Metadata::new(),
        };
        match self.client.publish(path, &draft).await {
            Err(error) if is_refusal(&error) => Ok(error.status() != Some(Status::NotPermitted)),
            result => result.map(|_| true),
        }
    }

    /// Runs `job`. An error that concerns only this document is an outcome.
    pub(super) async fn sync(&self, job: &Job) -> Result<Synced, Error> {
        let is_small = |file: fs::Metadata| file.len() <= BODY_LEN_MAX as u64;
        let _guard = if is_attachment(job.path.name()) && !job.file.metadata().is_ok_and(is_small) {
            Some(self.large_transfer.lock().await)
        } else {
            None
        };
        let mut synced = Synced {
            outcome: None,
            base: job.base,
            foreign_up_to: job.foreign_up_to,
            local: job.local,
            remote: job.remote,
        };
        let mut result = self.attempt(job, job.remote.is_some(), &mut synced).await;
        for _ in 1..ATTEMPTS_MAX {
            if result.as_ref().is_err_and(is_overtaken) {
                result = self.attempt(job, true, &mut synced).await;
            }
        }
        synced.outcome = match result {
            Err(error) if is_refusal(&error) => Some(refusal_of(&job.path, &error)),
            result => result?,
        };
        Ok(synced)
    }

    /// `may_exist` is false if the document is not worth a read.
    async fn attempt(
        &self,
        job: &Job,
        may_exist: bool,
        synced: &mut Synced,
    ) -> Result<Option<Outcome>, Error> {
        if job.is_removal {
            return self.remove(job, synced).await;
        }
        if job.is_unused_attachment {
            return Ok(Some(Outcome::Skipped(UNUSED.to_owned())));
        }
        let read = read_file(&job.file);
        synced.local = read.as_deref().ok().map(ContentHash::of);
        let body = match check_note(&job.file, read) {
            Ok(body) => body,
            Err(outcome) => return Ok(Some(outcome)),
        };
        if let Some(reason) = self.selection.reason_to_skip(&job.file, &body) {
            return Ok(Some(Outcome::Skipped(reason)));
        }
        let draft = Draft {
            body: body.into(),
            expected: Some(0),
            metadata: Metadata::new(),
        };
        if may_exist && let Some((existing, remote)) = self.fetch(&job.path, synced).await? {
            let outcome = self.update(job, draft, existing, remote, synced).await;
            return outcome.map(Some);
        }
        self.publish(job, draft, synced).await?;
        Ok(Some(Outcome::Created))
    }

    /// Handles a file, whose content is in `draft`, that has the document `existing`.
    async fn update(
        &self,
        job: &Job,
        mut draft: Draft,
        existing: Document,
        mut remote: Remote,
        synced: &mut Synced,
    ) -> Result<Outcome, Error> {
        let hash = ContentHash::of(&draft.body);
        let is_known = [Some(hash), job.base].contains(&Some(remote.hash)) && !remote.is_archived;
        let mut action = match is_known || self.own_marker(&existing).is_some() {
            true => Action::Publish,
            false => (self.ancestry(job, &existing, hash).await?).decide(hash.into(), self.policy),
        };
        if self.policy.write_back
            && action == Action::Publish
            && remote.hash != hash
            && self.is_stale(&job.path, &existing, &draft.body).await?
        {
            action = Action::CopyAndPublish;
        }
        let mut outcome = match remote.hash == hash {
            true => Outcome::Unchanged,
            false => Outcome::Updated,
        };
        if remote.is_archived && action != Action::Refuse {
            self.client.unarchive(&job.path).await?;
            remote.is_archived = false;
            synced.remote = Some(remote);
            outcome = Outcome::Created;
            if !job.was_removed {
                let text = "restored from the archive, because its file exists. To archive or move \
                            a mirrored note, delete or move its file";
                warn(&job.path, text);
            }
        }
        match action {
            Action::Refuse => {
                synced.foreign_up_to = remote.version;
                return Ok(Outcome::Refused(foreign(remote)));
            }
            Action::Warn => {
                synced.base = Some(hash);
                return Ok(Outcome::Refused(ahead_of_file(job, remote)));
            }
            Action::WriteBack if self.earlier_version(&job.path, remote).await?.is_none() => {
                synced.base = Some(hash);
                return Ok(Outcome::Refused(NO_HISTORY.to_owned()));
            }
            Action::WriteBack => return self.write_back(job, existing, Some(hash), synced).await,
            Action::CopyAndPublish => {
                if let Some(refusal) = self.keep_copy(job, &existing).await? {
                    return Ok(refusal);
                }
            }
            Action::Publish => {}
        }
        if self.own_marker(&existing) == Some(self.marker(hash, &job.file)) {
            synced.base = Some(hash);
        } else {
            draft.expected = Some(remote.version);
            draft.metadata = existing.metadata;
            self.publish(job, draft, synced).await?;
        }
        Ok(outcome)
    }

    /// Publishes the content of the job's file with a marker.
    async fn publish(&self, job: &Job, mut draft: Draft, synced: &mut Synced) -> Result<(), Error> {
        let hash = ContentHash::of(&draft.body);
        self.marker(hash, &job.file).add_to(&mut draft.metadata);
        synced.remote = Some(Remote {
            version: self.client.publish(&job.path, &draft).await?.version,
            hash,
            is_archived: false,
        });
        synced.base = Some(hash);
        Ok(())
    }

    /// Reads the versions of a document back to the last one that this mirror wrote.
    async fn ancestry(
        &self,
        job: &Job,
        current: &Document,
        file: ContentHash,
    ) -> Result<Ancestry, Error> {
        let mut ancestry = Ancestry::new(self.id, current, job.base.map(ShortHash::from));
        if ancestry.add(current) || job.base == Some(file) {
            return Ok(ancestry);
        }
        let newest = current.version.unwrap_or_default();
        for version in (job.foreign_up_to + 1..newest).rev() {
            if ancestry.has_base() && newest - version > VERSIONS_COMPARED_MAX {
                break;
            }
            let older = match self.client.fetch(&job.path, Which::Version(version)).await {
                Err(error) if error.status() == Some(Status::NotFound) => {
                    ancestry.may_be_mirrored = true;
                    break;
                }
                result => result?,
            };
            if ancestry.add(&older) {
                break;
            }
        }
        Ok(ancestry)
    }

    /// The version before `current`, or the first one itself. `None` if retention has removed it.
    async fn earlier_version(
        &self,
        path: &DocPath,
        current: Remote,
    ) -> Result<Option<Document>, Error> {
        let earlier = Which::Version(current.version.saturating_sub(1).max(1));
        match self.client.fetch(path, earlier).await {
            Err(error) if error.status() == Some(Status::NotFound) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Returns true if `saved` undoes a change that was written back since the file's last save.
    async fn is_stale(
        &self,
        path: &DocPath,
        current: &Document,
        saved: &[u8],
    ) -> Result<bool, Error> {
        let mut newer = current.clone();
        let mut has_other_writer = false;
        let mut is_undone = false;
        for version in (1..current.version.unwrap_or_default()).rev() {
            let is_newer_own = self.own_marker(&newer).is_some();
            has_other_writer |= !is_newer_own;
            let older = match self.client.fetch(path, Which::Version(version)).await {
                // Retention has removed it, so any line can be the other writer's.
                Err(error) if error.status() == Some(Status::NotFound) => {
                    let is_lacking = is_undone || undoes_change(b"", &current.body, saved);
                    return Ok(has_other_writer && is_lacking);
                }
                result => result?,
            };
            // A write-back repeats the text of the version before it, and a save does not.
            if is_newer_own && newer.content_hash != older.content_hash {
                break;
            }
            is_undone |= undoes_change(&older.body, &current.body, saved);
            // The versions before the mirror's first one were never in the file.
            if is_undone && self.own_marker(&older).is_some() {
                return Ok(true);
            }
            newer = older;
        }
        Ok(false)
    }

    /// Publishes `document` as a conflict copy. Git's own copy is enough. Returns an outcome if it
    /// must not be copied.
    async fn keep_copy(&self, job: &Job, document: &Document) -> Result<Option<Outcome>, Error> {
        let refuse = |cause: &str| {
            Ok(Some(Outcome::Refused(format!(
                "the file and the document have both changed, and no conflict copy can be made: \
                 {cause}. Save your edit elsewhere, fetch the document into the file, and edit \
                 it again"
            ))))
        };
        let (file, text) = (job.file.clone(), document.body.clone());
        let is_committed = spawn_blocking(move || git::is_committed(&file, &text));
        if is_committed.await.unwrap_or(false) {
            return Ok(None);
        }
        let Some(path) = copy_path(&job.path, document) else {
            return refuse("its path would be too long");
        };
        if self.is_protected(&job.path).await? && !self.is_protected(&path).await? {
            return refuse("it would be public, since no token's --read covers the directory");
        }
        let mut draft = Draft {
            body: document.body.clone(),
            expected: Some(0),
            metadata: document.metadata.clone(),
        };
        Marker::remove_from(&mut draft.metadata);
        match self.client.publish(&path, &draft).await {
            Ok(_) => {}
            // An earlier attempt has made the copy.
            Err(error) if is_overtaken(&error) => {}
            Err(error) if is_refusal(&error) => return refuse(&error.to_string()),
            Err(error) => return Err(error),
        }
        let removal = match self.policy.write_back {
            true => "delete the copy's file",
            false => "remove the copy with `tidings archive`",
        };
        let text = format!(
            "conflict: the file replaces text that was written on the server, which is kept as \
             {path}. Merge it into {}, and {removal}",
            job.file.display()
        );
        warn(&job.path, &text);
        Ok(None)
    }

    async fn is_protected(&self, path: &DocPath) -> Result<bool, Error> {
        let Err(error) = self.anonymous.versions(path, None).await else {
            return Ok(false);
        };
        match error.status() {
            Some(Status::NotFound) => Ok(false),
            Some(Status::NotPermitted | Status::Unauthorized) => Ok(true),
            _ => Err(error),
        }
    }

    /// Writes `document` to the file, which has the content `replaced` or does not exist. Then
    /// publishes it with a marker, from which a later run learns what the file had.
    async fn write_back(
        &self,
        job: &Job,
        document: Document,
        replaced: Option<ContentHash>,
        synced: &mut Synced,
    ) -> Result<Outcome, Error> {
        let root = self.root.clone();
        let file = job.file.clone();
        let body = document.body.clone();
        let written = spawn_blocking(move || match replaced {
            Some(hash) => write_back::replace(&file, hash, &body),
            None => write_back::create(&root, &file, &body),
        });
        if let Err(error) = written.await.map_err(io::Error::other).flatten() {
            let reason = format!("cannot write {}: {error}", job.file.display());
            return Ok(Outcome::Refused(reason));
        }
        synced.base = Some(document.content_hash);
        synced.local = synced.base;
        let draft = Draft {
            body: document.body,
            expected: document.version,
            metadata: document.metadata,
        };
        match self.publish(job, draft, synced).await {
            // The next pass handles the newer version.
            Err(error) if is_overtaken(&error) => Ok(Outcome::Written),
            result => result.map(|()| Outcome::Written),
        }
    }

    /// Handles a live document whose file is missing, empty or skipped.
    async fn remove(&self, job: &Job, synced: &mut Synced) -> Result<Option<Outcome>, Error> {
        let fetched = self.fetch(&job.path, synced).await?;
        let Some((existing, mut remote)) = fetched.filter(|(_, remote)| !remote.is_archived) else {
            return Ok(None);
        };
        let marker = Marker::found_in(&existing).filter(|marker| marker.mirror == self.id);
        if marker.is_some_and(|marker| marker.mount_depth != mount_depth(&job.file)) {
            let reason = "not archived, because the file system that held its file is unmounted";
            return Ok(Some(Outcome::Refused(reason.to_owned())));
        }
        if self.own_marker(&existing).is_some() {
            if self.is_written_back(job, remote).await? {
                let reason = "not archived, because another writer has published it";
                return Ok(Some(Outcome::Skipped(reason.to_owned())));
            }
            self.client.archive_at(&job.path, remote.version).await?;
            remote.is_archived = true;
            synced.remote = Some(remote);
            return Ok(Some(Outcome::Archived));
        }
        if self.policy.write_back && job.file.symlink_metadata().is_err() {
            return self.write_back(job, existing, None, synced).await.map(Some);
        }
        let reason = format!(
            "not archived, because it was changed on the server. Keep it with `{FETCH_COMMAND}`, \
             or remove it with `tidings archive PATH`"
        );
        let was_mirrored = marker.is_some() || job.base.is_some();
        Ok(was_mirrored.then_some(Outcome::Skipped(reason)))
    }

    /// Returns true if the job's file is an unchanged copy of another writer's version. Such a file
    /// can be a draft or an unused attachment, and skipping it must not archive their document.
    async fn is_written_back(&self, job: &Job, current: Remote) -> Result<bool, Error> {
        let is_copy = || read_file(&job.file).is_ok_and(|it| ContentHash::of(&it) == current.hash);
        if !self.policy.write_back || !is_copy() {
            return Ok(false);
        }
        let earlier = self.earlier_version(&job.path, current).await?;
        Ok(earlier
            .is_some_and(|it| it.content_hash == current.hash && self.own_marker(&it).is_none()))
    }

    /// Reads the current version, even if it is archived, and records it in `synced`.
    async fn fetch(
        &self,
        path: &DocPath,
        synced: &mut Synced,
    ) -> Result<Option<(Document, Remote)>, Error> {
        let mut result = self.client.fetch(path, Which::Current).await;
        let is_archived = matches!(&result, Err(error) if error.status() == Some(Status::Archived));
        if is_archived {
            result = match self.client.versions(path, None).await {
                Ok(history) => (self.client.fetch(path, Which::Version(history.current))).await,
                Err(error) => Err(error),
            };
        }
        let document = match result {
            // Retention has removed it.
            Err(error) if error.status() == Some(Status::NotFound) => None,
            result => Some(result?),
        };
        synced.remote = document.as_ref().map(|document| Remote {
            version: document.version.unwrap_or_default(),
            hash: document.content_hash,
            is_archived,
        });
        Ok(document.zip(synced.remote))
    }

    /// The marker of `document`, if this mirror published its content.
    fn own_marker(&self, document: &Document) -> Option<Marker> {
        Marker::valid_for(document).filter(|marker| marker.mirror == self.id)
    }

    fn marker(&self, hash: ContentHash, file: &Path) -> Marker {
        Marker {
            mirror: self.id,
            content: hash.into(),
            mount_depth: mount_depth(file),
        }
    }
}

fn warn(path: &DocPath, text: &str) {
    say!("warning: {}", printable(&format!("{path}: {text}")));
}

fn foreign(remote: Remote) -> String {
    let version = remote.version;
    let state = match remote.is_archived {
        true => "archived",
        false => "different",
    };
    format!(
        "the document is {state}, and this mirror did not write its version {version}; --update \
         replaces it, and --source NAME keeps a mirror's identity when its folder moves"
    )
}

fn ahead_of_file(job: &Job, remote: Remote) -> String {
    format!(
        "version {} was written on the server, and {} lacks it. Update the file with \
         `{FETCH_COMMAND}`, or pass --write-back. If you edit the file first, the server's text \
         is kept as a conflict copy",
        remote.version,
        job.file.display()
    )
}

/// Returns true if a write failed because somebody else has written or archived the document.
fn is_overtaken(error: &Error) -> bool {
    matches!(error, Error::Conflict { .. }) || error.status() == Some(Status::Archived)
}

/// Returns true for an error that other documents need not share. A conflict is among them, so
/// that a document that the token cannot list does not stop the mirror.
fn is_refusal(error: &Error) -> bool {
    let is_shared = |status| matches!(status, Status::RateLimited | Status::Unauthorized);
    matches!(error, Error::Request(_)) || error.status().is_some_and(|status| !is_shared(status))
}
