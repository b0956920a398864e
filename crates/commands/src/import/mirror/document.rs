//! Brings one document up to date with its file.
//!
//! Each version that the mirror publishes has a marker in its metadata, which names the mirror and
//! the content. Only a document whose current version has a valid marker is archived. The content
//! hash is part of the marker because APPEND and `tidings edit` copy metadata to their versions.

use std::fs;
use std::path::Path;

use client::{Client, Document, Draft, Error, Which};
use tokio::sync::Mutex;
use wire::attachment::is_attachment;
use wire::limits::BODY_LEN_MAX;
use wire::{ContentHash, DocPath, Metadata, Status};

use super::folder::mount_depth;
use super::plan::{Job, Remote, Synced};
use crate::import::ImportArgs;
use crate::import::place::{Outcome, check_note, refusal_of};
use crate::import::unpublished::{ONLY_IN_DRAFTS, reason_to_skip};
use crate::source::read_file;

/// The metadata key of the marker, whose value is `MIRROR:CONTENT:MOUNT_DEPTH`.
const MARKER_KEY: &str = "import-source";

/// The hexadecimal digits of each hash in a marker. It guards against accidents, not forgery.
const DIGITS: usize = 16;

/// Runs the jobs of one mirror.
pub(super) struct Syncer {
    client: Client,
    id: String,
    update: bool,
    skips_unpublished: bool,
    /// Held for a large attachment. Several that shared a slow link would all miss their deadlines.
    large_transfer: Mutex<()>,
}

impl Syncer {
    pub(super) fn new(client: Client, root: &Path, prefix: &DocPath, args: &ImportArgs) -> Self {
        let source = args.source.clone().unwrap_or_else(|| {
            let machine = ["/etc/machine-id", "/etc/hostname"]
                .iter()
                .filter_map(|file| fs::read_to_string(file).ok())
                .find(|text| !text.trim().is_empty());
            format!("{}:{}", machine.unwrap_or_default().trim(), root.display())
        });
        Self {
            client,
            id: short(ContentHash::of(format!("{source}\n{prefix}").as_bytes())),
            update: args.update,
            skips_unpublished: args.skip_unpublished,
            large_transfer: Mutex::new(()),
        }
    }

    /// Runs `job`. An error that concerns only this document is an outcome.
    pub(super) async fn sync(&self, job: &Job) -> Result<Synced, Error> {
        let (mut local, mut remote) = (job.local, job.remote);
        let is_small = |file: fs::Metadata| file.len() <= BODY_LEN_MAX as u64;
        let _guard = if is_attachment(job.path.name()) && !job.file.metadata().is_ok_and(is_small) {
            Some(self.large_transfer.lock().await)
        } else {
            None
        };
        let result = if job.is_removal {
            self.remove(job, &mut remote).await
        } else if job.is_draft_attachment {
            Ok(Some(Outcome::Skipped(ONLY_IN_DRAFTS.to_owned())))
        } else {
            let read = read_file(&job.file);
            local = read.as_deref().ok().map(ContentHash::of);
            match check_note(&job.file, read) {
                Ok(body) => match self
                    .skips_unpublished
                    .then(|| reason_to_skip(&job.file, &body))
                {
                    Some(Some(reason)) => Ok(Some(Outcome::Skipped(reason))),
                    _ => self.publish(job, body, &mut remote).await.map(Some),
                },
                Err(outcome) => Ok(Some(outcome)),
            }
        };
        let outcome = match result {
            Err(error) if is_refusal(&error) => Some(refusal_of(&job.path, &error)),
            result => result?,
        };
        Ok(Synced {
            outcome,
            local,
            remote,
        })
    }

    async fn publish(
        &self,
        job: &Job,
        body: Vec<u8>,
        remote: &mut Option<Remote>,
    ) -> Result<Outcome, Error> {
        let hash = ContentHash::of(&body);
        let marker = self.marker(hash, &job.file);
        let mut draft = Draft {
            body: body.into(),
            expected: Some(0),
            metadata: Metadata::new(),
        };
        let mut outcome = Outcome::Created;
        let existing = self.fetch_unless_removed(&job.path, remote).await?;
        if let Some((listed, existing)) = remote.as_mut().zip(existing) {
            let is_known = [Some(hash), job.base].contains(&Some(listed.hash));
            if !(self.update || self.owns(&existing) || is_known && !listed.is_archived) {
                return Ok(Outcome::Refused(foreign(listed)));
            }
            if listed.is_archived {
                self.client.unarchive(&job.path).await?;
                listed.is_archived = false;
            } else if listed.hash == hash {
                outcome = Outcome::Unchanged;
            } else {
                outcome = Outcome::Updated;
            }
            if listed.hash == hash && existing.metadata.get(MARKER_KEY) == Some(&marker) {
                return Ok(outcome);
            }
            (draft.expected, draft.metadata) = (Some(listed.version), existing.metadata);
        }
        draft.metadata.set(MARKER_KEY, marker);
        *remote = Some(Remote {
            version: self.client.publish(&job.path, &draft).await?.version,
            hash,
            is_archived: false,
        });
        Ok(outcome)
    }

    async fn remove(
        &self,
        job: &Job,
        remote: &mut Option<Remote>,
    ) -> Result<Option<Outcome>, Error> {
        let Some(listed) = remote else {
            return Ok(None);
        };
        let existing = self.fetch(&job.path, listed).await?;
        let marker = existing.metadata.get(MARKER_KEY).unwrap_or_default();
        if !marker.starts_with(&self.id) {
            return Ok(None);
        }
        if !self.owns(&existing) {
            let reason = "not archived, because it was changed on the server";
            return Ok(Some(Outcome::Skipped(reason.to_owned())));
        }
        if marker != self.marker(listed.hash, &job.file) {
            let reason = "not archived, because the file system that held its file is unmounted";
            return Ok(Some(Outcome::Refused(reason.to_owned())));
        }
        self.client.archive(&job.path).await?;
        listed.is_archived = true;
        Ok(Some(Outcome::Archived))
    }

    /// Like [`Self::fetch`], but clears `remote` if retention has removed the archived document.
    async fn fetch_unless_removed(
        &self,
        path: &DocPath,
        remote: &mut Option<Remote>,
    ) -> Result<Option<Document>, Error> {
        let Some(listed) = remote else {
            return Ok(None);
        };
        match self.fetch(path, listed).await {
            Err(error) if error.status() == Some(Status::NotFound) && listed.is_archived => {
                *remote = None;
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Reads the current version, and updates `listed` to match it.
    async fn fetch(&self, path: &DocPath, listed: &mut Remote) -> Result<Document, Error> {
        let (document, is_archived) = match self.client.fetch(path, Which::Current).await {
            Err(error) if error.status() == Some(Status::Archived) && listed.is_archived => {
                let which = Which::Version(listed.version);
                (self.client.fetch(path, which).await?, true)
            }
            result => (result?, false),
        };
        *listed = Remote {
            version: document.version.unwrap_or_default(),
            hash: document.content_hash,
            is_archived,
        };
        Ok(document)
    }

    /// Returns true if this mirror published the content of `document`.
    fn owns(&self, document: &Document) -> bool {
        let start = format!("{}:{}:", self.id, short(document.content_hash));
        let marker = document.metadata.get(MARKER_KEY);
        marker.is_some_and(|marker| marker.starts_with(&start))
    }

    fn marker(&self, hash: ContentHash, file: &Path) -> String {
        format!("{}:{}:{}", self.id, short(hash), mount_depth(file))
    }
}

fn short(hash: ContentHash) -> String {
    hash.hex()[..DIGITS].to_owned()
}

fn foreign(remote: &Remote) -> String {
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

/// Returns true for an error that other documents need not share. A conflict is among them, so
/// that a document that the token cannot list does not stop the mirror.
fn is_refusal(error: &Error) -> bool {
    let is_shared = |status| matches!(status, Status::RateLimited | Status::Unauthorized);
    matches!(error, Error::Request(_)) || error.status().is_some_and(|status| !is_shared(status))
}
