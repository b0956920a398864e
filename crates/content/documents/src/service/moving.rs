//! Moves a document with its history, by ordinary writes.
//!
//! Each version is published at the destination with its metadata and its original time, and the
//! source is archived last. A copy has the time, content and [lineage](crate::lineage) of its
//! original, so a repeated move continues where the last one stopped:
//!
//! ```text
//! source                 destination    the move
//!
//! v1 v2 v3               nothing        copies all three, and archives the source
//! v1 v2 v3               v1             copies v2 and v3, and archives the source
//! v1 v2 v3               v1 v2 v3 v4    archives the source
//! v1 v2 v3, archived     v1 v2 v3       has nothing left to do
//! v1 v2 v3               v1, archived   moves back: restores it, and copies v2 and v3
//! v1 v2 v3               anything else  fails
//! ```

use auth::{Caller, Operation};
use bytes::Bytes;
use jiff::Timestamp;
use wire::limits::PAGE_ENTRIES_MAX;
use wire::{ContentHash, DocPath};

use super::{Action, Precondition, Result, Service, ServiceError, WriteRequest, log_read};
use crate::draft::remove_excess_type;
use crate::{Outcome, ReadError, VersionsRequest, Which, WriteError, lineage};

/// How often a move catches up with concurrent writes before the client has to repeat it.
const MOVE_ATTEMPTS_MAX: usize = 8;

/// How many versions one request copies. Each costs several syncs, or a commit to the bucket.
pub(super) const MOVE_VERSIONS_MAX: usize = 1_000;

/// One request copies no further version after this many bytes, which are 32 of the largest.
pub(super) const MOVE_BYTES_MAX: usize = 32 << 20;

/// A document whose history is at its destination.
#[derive(Clone, Debug)]
pub struct Moved {
    /// The stored spelling of the source.
    pub from: DocPath,
    /// The stored spelling of the destination.
    pub to: DocPath,
    /// The destination's copy of the last version of the source.
    pub copy_version: u64,
    /// True if an earlier request has already archived the source.
    pub is_repeat: bool,
    source_version: u64,
}

/// The number, time and content hash of a version.
type Version = (u64, Timestamp, ContentHash);

struct History {
    path: DocPath,
    /// Oldest first.
    versions: Vec<Version>,
    current: Version,
    is_archived: bool,
}

/// What one request has done, in all its attempts.
#[derive(Default)]
struct Progress {
    versions: usize,
    bytes: usize,
    /// The result of the last complete copy.
    copied: Option<Moved>,
}

impl Service {
    /// Moves the note `from` to `to`. `expected` is the version that `from` must have.
    ///
    /// `on_copied` runs when the history is at the destination, before the source is archived. It
    /// runs again if the source has changed meanwhile.
    pub fn move_document(
        &self,
        caller: &Caller,
        from: &DocPath,
        to: &DocPath,
        expected: Option<u64>,
        mut on_copied: impl FnMut(&Moved) -> Result<()>,
    ) -> Result<Moved> {
        let mut progress = Progress::default();
        for _ in 0..MOVE_ATTEMPTS_MAX {
            let copied = self.copy_history(caller, from, to, expected, &mut progress);
            let result = copied.and_then(|moved| {
                progress.copied = Some(moved.clone());
                on_copied(&moved)?;
                if !moved.is_repeat {
                    self.archive_source(caller, &moved)?;
                }
                Ok(moved)
            });
            if !matches!(
                result,
                Err(ServiceError::Write(WriteError::Conflict { .. }))
            ) {
                return result;
            }
        }
        Err(ServiceError::Contended)
    }

    /// Archives the source, unless that would leave the note without a live path.
    ///
    /// Two opposite moves each archive the other's destination. Each checks after its own write, so
    /// at least one of them sees both writes, and restores its source.
    fn archive_source(&self, caller: &Caller, moved: &Moved) -> Result<()> {
        let write =
            |action| self.write(caller, &request(action, &moved.from, moved.source_version));
        if write(Action::Archive)?.outcome == Outcome::Unchanged {
            return Err(ServiceError::MoveOvertaken(moved.to.clone()));
        }
        self.refresh()?;
        if log_read(&moved.to, self.store.current(&moved.to))?.archived {
            write(Action::Unarchive)?;
            return Err(ServiceError::Contended);
        }
        Ok(())
    }

    fn copy_history(
        &self,
        caller: &Caller,
        from: &DocPath,
        to: &DocPath,
        expected: Option<u64>,
        progress: &mut Progress,
    ) -> Result<Moved> {
        let (from, to) = self.authorize_move(caller, from, to)?;
        let source = self.history(&from)?;
        let source = source.ok_or(ServiceError::Read(ReadError::NotFound))?;
        let (source_version, ..) = source.current;
        let is_unexpected = expected.is_some_and(|version| version != source_version);
        match &progress.copied {
            Some(earlier) if source.is_archived && !earlier.is_repeat => {
                return Err(ServiceError::MoveOvertaken(to));
            }
            Some(_) if is_unexpected => return Err(ServiceError::MoveOutdated(source_version, to)),
            None if is_unexpected => return Err(ServiceError::Precondition(source_version)),
            _ => {}
        }
        let target = self.history(&to)?;
        let finished_copy = || match target.as_ref().filter(|target| !target.is_archived) {
            Some(live) => self.find_current(&source, live),
            None => Ok(None),
        };
        let mut copy =
            |versions, base| self.copy_versions(caller, &from, versions, &to, base, progress);
        let copy_version = match &target {
            _ if source.is_archived => finished_copy()?.ok_or(WriteError::Archived)?,
            None => copy(&source.versions[..], 0)?,
            Some(target) => match self.find_current(target, &source)? {
                Some(copied) => {
                    let (base, ..) = target.current;
                    self.write(caller, &request(Action::Unarchive, &to, base))?;
                    let start = source
                        .versions
                        .partition_point(|version| version.0 <= copied);
                    copy(&source.versions[start..], base)?
                }
                None => finished_copy()?.ok_or_else(|| ServiceError::Occupied(to.clone()))?,
            },
        };
        Ok(Moved {
            to: self.locate(caller, &to)?,
            from,
            copy_version,
            is_repeat: source.is_archived,
            source_version,
        })
    }

    /// Finds the copy or the original of `note`'s current version in `other`. Versions from one
    /// tick of the clock can be alike, and then the one with the same number is preferred.
    fn find_current(&self, note: &History, other: &History) -> Result<Option<u64>> {
        let (number, time, hash) = note.current;
        let versions = other.versions.iter();
        let alike = versions.filter(|version| version.1 == time && version.2 == hash);
        let numbers = alike.map(|version| version.0);
        let Some(found) = numbers.min_by_key(|candidate| *candidate != number) else {
            return Ok(None);
        };
        let lineage_of = |path, number| -> Result<String> {
            let fetched = log_read(path, self.store.fetch(path, Which::Version(number)))?;
            Ok(lineage::of(path, &fetched.info.metadata))
        };
        let is_related = lineage_of(&note.path, number)? == lineage_of(&other.path, found)?;
        Ok(is_related.then_some(found))
    }

    /// Returns the stored spellings, on both of which `caller` can read and publish.
    fn authorize_move(
        &self,
        caller: &Caller,
        from: &DocPath,
        to: &DocPath,
    ) -> Result<(DocPath, DocPath)> {
        self.refresh()?;
        let from = self.write_target(caller, from)?.path;
        let to = self.write_target(caller, to)?.path;
        for path in [&from, &to] {
            self.check(caller, Operation::Read, path)?;
            if !path.name().ends_with(".md") {
                let reason = "only a note can be moved, so both paths must end in .md";
                return Err(ServiceError::InvalidMove(reason));
            }
        }
        if from == to {
            let reason = "both paths name the same document";
            return Err(ServiceError::InvalidMove(reason));
        }
        Ok((from, to))
    }

    fn history(&self, path: &DocPath) -> Result<Option<History>> {
        let mut versions = Vec::<Version>::new();
        loop {
            let request = VersionsRequest {
                page_size: PAGE_ENTRIES_MAX,
                before: versions.last().map(|(number, ..)| *number),
            };
            let page = match self.store.versions(path, &request) {
                Err(ReadError::NotFound) => return Ok(None),
                result => log_read(path, result)?,
            };
            versions.extend(page.versions);
            if page.complete {
                versions.reverse();
                return Ok(versions.last().copied().map(|current| History {
                    path: path.clone(),
                    versions,
                    current,
                    is_archived: page.archived,
                }));
            }
        }
    }

    /// Publishes `versions` after the version `base` of `to`, and returns its last version.
    fn copy_versions(
        &self,
        caller: &Caller,
        from: &DocPath,
        versions: &[Version],
        to: &DocPath,
        mut base: u64,
        progress: &mut Progress,
    ) -> Result<u64> {
        for (index, &(number, modified, _)) in versions.iter().enumerate() {
            if progress.versions >= MOVE_VERSIONS_MAX || progress.bytes >= MOVE_BYTES_MAX {
                return Err(ServiceError::MoveUnfinished(versions.len() - index));
            }
            let fetched = match self.fetch_exact(caller, from, Which::Version(number)) {
                // Retention has just removed it.
                Err(ServiceError::Read(ReadError::NotFound)) => continue,
                result => result?,
            };
            progress.versions += 1;
            progress.bytes += fetched.body.len();
            let written = self.with_target(caller, to, |mut target| {
                let mut metadata = (*fetched.info.metadata).clone();
                remove_excess_type(&mut metadata);
                lineage::pass_on(from, &target.path, &mut metadata);
                let copy = WriteRequest {
                    body: fetched.body.clone(),
                    metadata: Vec::from_iter(metadata),
                    ..request(Action::Publish, to, base)
                };
                target.options.modified = Some(modified);
                self.write_to(caller, &copy, &target)
            });
            base = written?.version;
        }
        Ok(base)
    }
}

fn request(action: Action, path: &DocPath, expected: u64) -> WriteRequest {
    WriteRequest {
        action,
        path: path.clone(),
        body: Bytes::new(),
        metadata: Vec::new(),
        precondition: Precondition {
            version: Some(expected),
            ..Precondition::default()
        },
    }
}
