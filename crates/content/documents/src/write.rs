//! Writing: applies the [rules](crate::rules) to the files.
//!
//! Each holds its path's lock from the first look to the answer, so the check and the write are one
//! step.

use std::io;
use std::path::PathBuf;

use storage::Mode;
use wire::{DocPath, Seq};

use crate::answer::{Outcome, Written};
use crate::commit::Effect;
use crate::draft::Draft;
use crate::file_store::Parts;
use crate::index::Standing;
use crate::landing::{Landed, Landing};
use crate::layout::{self, Place};
use crate::record::{WriteKind, WriteRecord};
use crate::rules::{self, Before, Decision};
use crate::undo::Undo;
use crate::{Change, FileStore, Op, ReadError, StillAllowed, WriteError, WriteOp};

impl FileStore {
    /// Writes a version, or unarchives if the draft's body is empty.
    ///
    /// `expected` is the version the writer knows: 0 for none, `None` for whatever is there.
    pub fn publish(
        &self,
        draft: Draft,
        expected: Option<u64>,
        still_allowed: StillAllowed<'_>,
    ) -> Result<Written, WriteError> {
        self.apply(WriteOp::Publish(draft, expected), still_allowed)
    }

    /// Makes the next version of a document out of the flat file that bears its name. The draft's
    /// body is what the file was seen to hold; where it lies is told if it holds something else by
    /// now.
    pub(crate) fn adopt(&self, mut draft: Draft) -> Result<(Written, Option<PathBuf>), WriteError> {
        let _writer = self.parts.locks.lock(&draft.path);
        let before = self.before(&draft.path)?;
        rules::check_expected(before.as_ref(), 0)?;
        draft.add_default_type();
        let mut landing = self.parts.landing(Op::Publish, &draft, before);
        landing.adopts_flat = true;
        let landed = self.parts.land(landing, &|| true)?;
        Ok((created(&landed), landed.kept))
    }

    /// Writes a version that is version `expected` and the draft's body.
    pub fn append(
        &self,
        draft: Draft,
        expected: u64,
        still_allowed: StillAllowed<'_>,
    ) -> Result<Written, WriteError> {
        self.apply(WriteOp::Append(draft, expected), still_allowed)
    }

    /// Archives the document at `path`.
    pub fn archive(
        &self,
        path: &DocPath,
        still_allowed: StillAllowed<'_>,
    ) -> Result<Written, WriteError> {
        self.apply(WriteOp::Archive(path.clone(), None), still_allowed)
    }

    pub(crate) fn apply(&self, op: WriteOp, allowed: StillAllowed) -> Result<Written, WriteError> {
        let path = op.path().clone();
        let _writer = self.parts.locks.lock(&path);
        match rules::decide(op, self.before(&path)?)? {
            Decision::Append(mut draft, mut before) => {
                let base = self.take_edit_locked(&path, before.current.number);
                let base = base.map_err(read_failed)?;
                rules::join(&mut draft, &base.body, &base.metadata)?;
                before.current = base.entry;
                self.land(Op::Append, &draft, Some(before), allowed)
            }
            Decision::Publish(draft, before) => self.land(Op::Publish, &draft, before, allowed),
            Decision::SetArchived(archived, before) => {
                self.set_archived(&path, &before, archived, allowed)
            }
            Decision::Unchanged(before) => Ok(self.unchanged(&before)),
        }
    }

    fn land(
        &self,
        op: Op,
        draft: &Draft,
        before: Option<Before>,
        still_allowed: StillAllowed<'_>,
    ) -> Result<Written, WriteError> {
        let landing = self.parts.landing(op, draft, before);
        let landed = self.parts.land(landing, still_allowed)?;
        Ok(created(&landed))
    }

    fn set_archived(
        &self,
        path: &DocPath,
        before: &Before,
        archived: bool,
        still_allowed: StillAllowed<'_>,
    ) -> Result<Written, WriteError> {
        let parts = &*self.parts;
        let place = Place::of(path);
        // The directory of a logged version may not be durable yet.
        parts.dirs.sync_existing(&place.versions())?;
        let mut undo = Undo::new(parts);
        let text = layout::sidecar_text(archived);
        let (sidecar, _) = parts.temps.write(text, Mode::Public)?;
        let record = state_record(path, before, archived);
        let committed = parts.committer.begin(record, None, still_allowed)?;
        undo.wrote_sidecar(&place, parts.sidecar(&place, !archived)?);
        sidecar.replace(&place.sidecar())?;
        parts.storage.sync_dir(&place.versions())?;
        let (standing, outcome) = match archived {
            true => (Standing::Archived, Outcome::Archived),
            false => (Standing::Live, Outcome::Unarchived),
        };
        let cursor = committed.tell(Effect::Standing(standing))?;
        undo.keep();
        parts.after_writes(1);
        Ok(Written {
            outcome,
            version: before.current.number,
            modified: before.current.modified,
            hash: before.current.content_hash,
            cursor,
        })
    }

    fn unchanged(&self, before: &Before) -> Written {
        Written {
            outcome: Outcome::Unchanged,
            version: before.current.number,
            modified: before.current.modified,
            hash: before.current.content_hash,
            cursor: self.parts.feed.head(),
        }
    }

    /// What is there. An edit by hand that shows in the current version's stamp is told first, so
    /// that what follows is chained to the bytes that are there.
    fn before(&self, path: &DocPath) -> Result<Option<Before>, WriteError> {
        let Some(before) = self.known(path) else {
            return Ok(None);
        };
        let file = Place::of(path).version(before.current.number);
        if self.parts.storage.stat(&file)?.stamp() == before.current.stamp {
            return Ok(Some(before));
        }
        let taken = self.take_edit_locked(path, before.current.number);
        taken.map_err(read_failed)?;
        Ok(self.known(path))
    }

    fn known(&self, path: &DocPath) -> Option<Before> {
        self.parts.index().document(path).map(Before::of)
    }
}

impl Parts {
    /// What the sidecar says, if there is one; it agrees with the document's state, `archived`.
    fn sidecar(&self, place: &Place, archived: bool) -> io::Result<Option<bool>> {
        match self.storage.stat(&place.sidecar()) {
            Ok(_) => Ok(Some(archived)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the sidecar and makes it durable.
    pub(crate) fn write_sidecar(&self, place: &Place, archived: bool) -> io::Result<()> {
        let text = layout::sidecar_text(archived);
        let (sidecar, _) = self.temps.write(text, Mode::Public)?;
        sidecar.replace(&place.sidecar())?;
        self.storage.sync_dir(&place.versions())
    }

    /// Describes the version that `draft` becomes. The caller holds the path's lock.
    pub(crate) fn landing<'a>(
        &self,
        op: Op,
        draft: &'a Draft,
        before: Option<Before>,
    ) -> Landing<'a> {
        let retention = &self.config.retention;
        Landing {
            op,
            path: &draft.path,
            body: &draft.body,
            metadata: &draft.metadata,
            number: self.index().last_number(&draft.path) + 1,
            retention: retention.versions_kept(&draft.path, draft.retention),
            options: draft.options,
            adopts_flat: false,
            before: before.map(|before| (before.current, before.standing)),
        }
    }
}

fn created(landed: &Landed) -> Written {
    Written {
        outcome: Outcome::Created,
        version: landed.entry.number,
        modified: landed.entry.modified,
        hash: landed.entry.content_hash,
        cursor: landed.cursor.clone(),
    }
}

fn state_record(path: &DocPath, before: &Before, archived: bool) -> WriteRecord {
    WriteRecord {
        change: Change {
            op: if archived { Op::Archive } else { Op::Publish },
            path: path.clone(),
            composed_path: path.composed(),
            version: before.current.number,
            hash: before.current.content_hash,
            agent: None,
        },
        file_hash: before.current.file_hash,
        archived,
        kind: WriteKind::State,
        kept_from: 0,
        told: Seq::ZERO,
    }
}

fn read_failed(error: ReadError) -> WriteError {
    match error {
        ReadError::Storage(error) => error.into(),
        ReadError::Archived(_) | ReadError::NotFound => WriteError::NotFound,
        ReadError::Unavailable(error) => error.into(),
    }
}
