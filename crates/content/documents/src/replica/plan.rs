//! Turns a group of writes into the records and files of one commit.

use std::collections::{HashMap, HashSet};
use std::io;
use std::time::Instant;

use bytes::Bytes;
use idempotency::{Digest, KeyError, Owner, check_share};
use jiff::Timestamp;
use wire::{Cursor, DocPath};

use super::record::{Entry, KeyRecord, StoredResult, Summary, Text, Version};
use super::{Catalog, FileId, History, Record};
use crate::index::{Description, Document, Index, Reservation, Standing};
use crate::retention::{self, Due, Retention};
use crate::rules::{self, Before, Decision};
use crate::service::WriteTarget;
use crate::version_file::Composed;
use crate::{
    Action, Current, Draft, Op, Outcome, Precondition, ReadError, ServiceError, WriteError,
    WriteOp, WriteRequest, Written,
};

/// Orders the writes of several nodes.
pub trait Sequencer {
    /// Evaluates the idempotency key and the precondition and applies the write, atomically across
    /// all nodes. Blocks until the result is durable.
    fn submit(&self, submission: Submission) -> Reply;
}

/// An authorised write with valid content, or an operation on an idempotency key alone.
#[derive(Clone, Debug)]
pub struct Submission {
    task: Task,
    /// The digests of the idempotency key and of the request, and the key's owner.
    key: Option<(Digest, Digest, Owner)>,
}

/// What to do unless the submission's key is known.
#[derive(Clone, Debug)]
enum Task {
    /// Does what retention requires for this document at this time. Fails with
    /// [`WriteError::NotFound`] if that is nothing.
    Expire(DocPath, Timestamp),
    /// Nothing. The result is [`ReadError::NotFound`], which is not stored.
    FindKey,
    /// Stores the key, with the current version of this document as its result.
    StoreKey(DocPath),
    /// The expected version is taken from the precondition.
    Write(WriteOp, Precondition),
}

impl Submission {
    pub(super) const fn expire(path: DocPath, now: Timestamp) -> Self {
        Self {
            task: Task::Expire(path, now),
            key: None,
        }
    }

    /// Looks up the result of a request that takes several writes.
    pub(crate) const fn find_key(key: Digest, owner: Owner) -> Self {
        Self {
            task: Task::FindKey,
            key: Some((key, key, owner)),
        }
    }

    /// Records that such a request has finished, with its result at `path`.
    pub(crate) const fn store_key(key: Digest, owner: Owner, path: DocPath) -> Self {
        Self {
            task: Task::StoreKey(path),
            key: Some((key, key, owner)),
        }
    }

    pub(crate) fn new(
        request: &WriteRequest,
        target: &WriteTarget,
        key: Option<(Digest, Digest, Owner)>,
    ) -> Result<Self, ServiceError> {
        let op = match request.draft(target)? {
            None => WriteOp::Archive(target.path.clone(), None),
            Some(draft) if request.action == Action::Append => WriteOp::Append(draft, 0),
            Some(draft) => WriteOp::Publish(draft, None),
        };
        Ok(Self {
            task: Task::Write(op, request.precondition.clone()),
            key,
        })
    }

    /// Returns the document whose current body planning needs, if this is an append.
    pub fn appends_to(&self) -> Option<&DocPath> {
        match &self.task {
            Task::Write(op @ WriteOp::Append(..), _) => Some(op.path()),
            Task::Expire(..) | Task::FindKey | Task::StoreKey(_) | Task::Write(..) => None,
        }
    }
}

impl From<WriteOp> for Submission {
    fn from(op: WriteOp) -> Self {
        let version = match op {
            WriteOp::Append(_, expected) => Some(expected),
            WriteOp::Archive(_, expected) | WriteOp::Publish(_, expected) => expected,
        };
        let precondition = Precondition {
            version,
            ..Precondition::default()
        };
        Self {
            task: Task::Write(op, precondition),
            key: None,
        }
    }
}

/// The result of a [`Submission`].
#[derive(Debug)]
pub struct Reply {
    /// The write, or why it was rejected.
    pub result: Result<Written, ServiceError>,
    /// True if this is the stored result of an earlier request with the same idempotency key.
    pub is_replay: bool,
}

impl From<Result<Written, ServiceError>> for Reply {
    fn from(result: Result<Written, ServiceError>) -> Self {
        Self {
            result,
            is_replay: false,
        }
    }
}

/// One commit. It is valid only directly after the last record that the catalog has applied.
#[derive(Debug, Default)]
pub struct Plan {
    /// The version files, which must be stored before the records.
    pub files: Vec<(FileId, Bytes)>,
    /// The records to append to the log.
    pub records: Vec<Record>,
    /// One for each submission. Even a rejection holds only if the catalog was up to date.
    pub replies: Vec<Reply>,
}

impl Catalog {
    /// Plans `group` in order, so that each write sees those before it. `bodies` holds the current
    /// body of each document that the group [appends to](Submission::appends_to).
    pub fn plan(
        &self,
        group: &[Submission],
        bodies: HashMap<DocPath, Bytes>,
        retention: &Retention,
        modified: Timestamp,
        now: Instant,
    ) -> Plan {
        let mut history = self.history();
        history.expire_keys(now);
        let index = self.index();
        let mut planner = Planner {
            index: &index,
            history: &history,
            keys_max: self.bounds.keys_max,
            retention,
            modified,
            now,
            cursor: Cursor::new(history.epoch.clone(), history.seq()),
            bodies,
            documents: HashMap::new(),
            removed: HashSet::new(),
            keys: HashMap::new(),
            reservations: Vec::new(),
            plan: Plan::default(),
        };
        for submission in group {
            let reply = planner.submit(submission);
            planner.plan.replies.push(reply);
        }
        planner.plan
    }
}

/// The catalog, overlaid with the effects of the writes planned so far.
struct Planner<'a> {
    index: &'a Index,
    history: &'a History,
    keys_max: usize,
    retention: &'a Retention,
    modified: Timestamp,
    now: Instant,
    cursor: Cursor,
    bodies: HashMap<DocPath, Bytes>,
    documents: HashMap<DocPath, Before>,
    removed: HashSet<DocPath>,
    keys: HashMap<Digest, KeyRecord>,
    /// Make the group's new documents collide with each other.
    reservations: Vec<Reservation>,
    plan: Plan,
}

impl Planner<'_> {
    fn submit(&mut self, submission: &Submission) -> Reply {
        let Some((id, request, owner)) = submission.key else {
            return self.run(&submission.task).into();
        };
        match self.keys.get(&id).or_else(|| self.history.keys.get(&id)) {
            Some(known) if known.request.0 == request => {
                return Reply {
                    result: known.result.clone().into_result(),
                    is_replay: true,
                };
            }
            Some(_) => return Err(ServiceError::from(KeyError::Reused)).into(),
            None if let Err(error) = self.check_key_share(owner) => {
                return Err(ServiceError::from(error)).into();
            }
            None => {}
        }
        let result = self.run(&submission.task);
        if let Some(result) = StoredResult::of(&result) {
            let key = KeyRecord {
                id: Text(id),
                request: Text(request),
                result,
                owner,
            };
            self.plan.records.push(Record(Entry::Key(key.clone())));
            self.keys.insert(id, key);
        }
        result.into()
    }

    /// The keys of this group count as the caller's own.
    fn check_key_share(&self, owner: Owner) -> Result<(), KeyError> {
        let history = self.history;
        let expiries = history.expiries.iter().map(|(expiry, id)| {
            let remaining = expiry.saturating_duration_since(self.now);
            (remaining, history.keys[id].owner)
        });
        let wanted = (owner, self.keys.len() as u64 + 1);
        check_share(&history.key_shares, wanted, self.keys_max, expiries)
    }

    fn run(&mut self, task: &Task) -> Result<Written, ServiceError> {
        match task {
            Task::Expire(path, now) => Ok(self.expire(path, *now).ok_or(WriteError::NotFound)?),
            Task::FindKey => Err(ServiceError::Read(ReadError::NotFound)),
            Task::StoreKey(path) => {
                let document = self.document(path).ok_or(WriteError::NotFound)?;
                Ok(self.written(Outcome::Unchanged, &document))
            }
            Task::Write(op, precondition) => self.write(op, precondition),
        }
    }

    fn document(&self, path: &DocPath) -> Option<Before> {
        let planned = self.documents.get(path).cloned();
        planned.or_else(|| self.stored(path).map(Before::of))
    }

    /// The catalog's document, unless the group has removed it.
    fn stored(&self, path: &DocPath) -> Option<&Document> {
        let document = self.index.document(path);
        document.filter(|_| !self.removed.contains(path))
    }

    fn expire(&mut self, path: &DocPath, now: Timestamp) -> Option<Written> {
        // A document that the group has written waits for the next pass.
        let document = self
            .stored(path)
            .filter(|_| !self.documents.contains_key(path))?;
        let due = self.retention.due(document, now)?;
        let before = Before::of(document);
        let path = Text(path.clone());
        let entry = match due {
            Due::Date => Entry::Date {
                path,
                at: Text(now),
            },
            Due::Remove => {
                self.removed.insert(path.0.clone());
                self.cursor.seq = self.cursor.seq.next();
                Entry::Remove { path }
            }
            Due::Trim(keep_from) => Entry::Trim { path, keep_from },
        };
        self.plan.records.push(Record(entry));
        Some(self.written(Outcome::Unchanged, &before))
    }

    fn written(&self, outcome: Outcome, document: &Before) -> Written {
        Written {
            outcome,
            version: document.current.number,
            modified: document.current.modified,
            hash: document.current.content_hash,
            cursor: self.cursor.clone(),
        }
    }

    fn write(
        &mut self,
        op: &WriteOp,
        precondition: &Precondition,
    ) -> Result<Written, ServiceError> {
        let path = op.path();
        let before = self.document(path);
        let current = before.as_ref().filter(|it| it.exists()).map(|it| Current {
            version: it.current.number,
            hash: it.current.content_hash,
            archived: it.is_archived(),
        });
        let expected = precondition.check(current)?;
        let op = match op.clone() {
            WriteOp::Append(draft, _) => {
                let latest = current.map_or(0, |current| current.version);
                WriteOp::Append(draft, expected.unwrap_or(latest))
            }
            WriteOp::Archive(path, _) => WriteOp::Archive(path, expected),
            WriteOp::Publish(draft, _) => WriteOp::Publish(draft, expected),
        };
        let (outcome, after) = match rules::decide(op, before)? {
            Decision::Append(mut draft, before) => {
                let unreadable = || io::Error::other("the current version cannot be read");
                let base = self.bodies.get(path).ok_or_else(unreadable);
                let base = base.map_err(WriteError::Storage)?;
                rules::join(&mut draft, base, before.description.metadata())?;
                self.add_version(Op::Append, draft, Some(&before))?
            }
            Decision::Publish(draft, before) => {
                self.add_version(Op::Publish, draft, before.as_ref())?
            }
            Decision::SetArchived(archived, before) => self.set_archived(path, archived, before),
            Decision::Unchanged(before) => (Outcome::Unchanged, before),
        };
        if outcome != Outcome::Unchanged {
            self.cursor.seq = self.cursor.seq.next();
        }
        let written = self.written(outcome, &after);
        self.documents.insert(path.clone(), after);
        Ok(written)
    }

    fn set_archived(
        &mut self,
        path: &DocPath,
        archived: bool,
        before: Before,
    ) -> (Outcome, Before) {
        let path = Text(path.clone());
        let at = Some(Text(self.modified));
        let record = Record(Entry::Archive { path, archived, at });
        self.plan.records.push(record);
        let (outcome, standing) = match archived {
            true => (Outcome::Archived, Standing::Archived),
            false => (Outcome::Unarchived, Standing::Live),
        };
        (outcome, Before { standing, ..before })
    }

    fn add_version(
        &mut self,
        op: Op,
        draft: Draft,
        before: Option<&Before>,
    ) -> Result<(Outcome, Before), WriteError> {
        self.reservations
            .push(self.index.reserve_with(&draft.path, draft.options)?);
        // The catalog's number is that of a document that the group has removed, too.
        let planned = before.map(|before| before.current.number);
        let number = planned.unwrap_or_else(|| self.index.last_number(&draft.path)) + 1;
        let kept = self.retention.versions_kept(&draft.path, draft.retention);
        let previous_hash = before.map(|before| before.current.file_hash);
        let file = Composed::new(number, previous_hash, &draft.metadata, &draft.body);
        let version = Version {
            number,
            content_hash: Text(file.content_hash),
            file_hash: Text(file.file_hash),
            previous_hash: previous_hash.map(Text),
            modified: Text(draft.options.modified.unwrap_or(self.modified)),
        };
        let after = Before {
            current: (&version).into(),
            standing: Standing::Live,
            description: Description::of(&draft.path, draft.metadata.into(), &draft.body),
        };
        let id = FileId::new(&draft.path, &after.current);
        self.plan.files.push((id, file.bytes.into()));
        self.plan.records.push(Record(Entry::Version {
            op,
            path: Text(draft.path.clone()),
            version,
            summary: Summary::from(&after.description),
            keep_from: retention::kept_from(number, kept),
        }));
        self.bodies.insert(draft.path, draft.body);
        Ok((Outcome::Created, after))
    }
}
