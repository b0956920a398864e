//! Moves a note, and repairs the links that the move would change.
//!
//! 1. The service copies the history to the destination.
//! 2. Other notes are rewritten. Both paths exist meanwhile, so no link is dead at any time.
//! 3. The service archives the source.
//! 4. The note's own links are rewritten, as one more version.
//!
//! Each step finds its remaining work in the documents, so a repeated move finishes one that was
//! interrupted. Only notes that the caller can read are examined or reported.

use std::cell::Cell;
use std::collections::BTreeSet;

use auth::{Caller, Operation};
use documents::{
    Action, Fetched, Moved, Precondition, ReadError, ServiceError, Which, WriteError, WriteRequest,
};
use wire::DocPath;

use crate::Library;
use crate::indexer::{Freshness, Patience};
use crate::relink::Relinker;

/// How often a note is read again because another write came first.
const REPAIR_ATTEMPTS_MAX: usize = 8;

/// The result of a move.
#[derive(Clone, Debug)]
pub struct MoveReport {
    /// The stored spelling of the source.
    pub from: DocPath,
    /// The stored spelling of the destination.
    pub to: DocPath,
    /// The current version of the destination.
    pub version: u64,
    /// The notes whose links this request has rewritten.
    pub repaired: BTreeSet<DocPath>,
    /// The notes with a link that no longer leads where it did.
    pub unrepaired: BTreeSet<DocPath>,
}

/// The repairs of one request.
struct Repairs<'a> {
    library: &'a Library,
    caller: &'a Caller,
    repaired: BTreeSet<DocPath>,
    unrepaired: BTreeSet<DocPath>,
}

impl Library {
    /// Moves the note `from`, which must be at the version `expected`, if that is given. `None`
    /// means that the link index is not ready, and that nothing was changed.
    pub fn move_document(
        &self,
        caller: &Caller,
        from: &DocPath,
        to: &DocPath,
        expected: Option<u64>,
    ) -> Result<Option<MoveReport>, ServiceError> {
        self.service.authorize(caller, Operation::Publish, from)?;
        let _moving = mutex::lock(&self.move_lock);
        self.service.refresh()?;
        if self.indexer.catch_up(Patience::REQUEST) != Freshness::Current {
            return Ok(None);
        }
        let mut repairs = Repairs {
            library: self,
            caller,
            repaired: BTreeSet::new(),
            unrepaired: BTreeSet::new(),
        };
        let on_copied = |moved: &Moved| repairs.repair_others(moved);
        let moved = self
            .service
            .move_document(caller, from, to, expected, on_copied)?;
        let version = repairs.repair_own(&moved)?;
        Ok(Some(MoveReport {
            from: moved.from,
            to: moved.to,
            version,
            repaired: repairs.repaired,
            unrepaired: repairs.unrepaired,
        }))
    }
}

impl Repairs<'_> {
    fn repair_others(&mut self, moved: &Moved) -> Result<(), ServiceError> {
        let catalog = self.library.indexer.index().read();
        let mut notes = catalog.links.possible_backlinks(&moved.from);
        // The new name can attract wiki links that lead to another note.
        if !moved.is_repeat {
            notes.append(&mut catalog.links.possible_backlinks(&moved.to));
        }
        drop(catalog);
        notes.retain(|note| *note != moved.from && *note != moved.to);
        notes
            .iter()
            .try_for_each(|note| self.repair_other(moved, note))
    }

    fn repair_other(&mut self, moved: &Moved, note: &DocPath) -> Result<(), ServiceError> {
        for _ in 0..REPAIR_ATTEMPTS_MAX {
            let fetched = match self
                .library
                .service
                .fetch(self.caller, note, Which::Current)
            {
                Err(
                    ServiceError::Denied(_)
                    | ServiceError::Read(ReadError::Archived(_) | ReadError::NotFound),
                ) => return Ok(()),
                result => result?,
            };
            // After a finished move, a link may have been written for the notes as they are now.
            match self.repair(moved, note, &fetched, !moved.is_repeat) {
                Err(ServiceError::Write(WriteError::Conflict { .. })) => {}
                result => return result.map(drop),
            }
        }
        self.unrepaired.insert(note.clone());
        Ok(())
    }

    /// Returns the current version of the moved note.
    fn repair_own(&mut self, moved: &Moved) -> Result<u64, ServiceError> {
        let service = &self.library.service;
        let copy = service.fetch(self.caller, &moved.to, Which::Version(moved.copy_version))?;
        // A later version may have links that are relative to the destination already.
        if moved.is_repeat && copy.current != moved.copy_version {
            return Ok(copy.current);
        }
        match self.repair(moved, &moved.from, &copy, true) {
            Err(ServiceError::Write(WriteError::Conflict { server, .. })) => {
                self.unrepaired.insert(moved.to.clone());
                Ok(server)
            }
            result => result,
        }
    }

    /// Rewrites the links of `note`, which were written at `origin`. Returns its current version.
    fn repair(
        &mut self,
        moved: &Moved,
        origin: &DocPath,
        note: &Fetched,
        should_write: bool,
    ) -> Result<u64, ServiceError> {
        let service = &self.library.service;
        let grants = service.authority().current();
        let is_withheld = Cell::new(false);
        let can_name = |path: &DocPath| {
            let is_protected = grants.is_protected_apart(path, &note.path);
            is_withheld.set(is_withheld.get() || is_protected);
            !is_protected
        };
        let relinker = Relinker {
            can_name: &can_name,
            catalog: self.library.indexer.index(),
            can_read: &service.read_filter(self.caller),
            moved,
            origin,
            location: &note.path,
        };
        let text = String::from_utf8_lossy(&note.body);
        let rewritten = relinker.rewrite(&text).unwrap_or_else(|| text.to_string());
        let is_changed = rewritten != text;
        let is_writable = service
            .authorize(self.caller, Operation::Publish, &note.path)
            .is_ok();
        let is_written = is_changed && is_writable && should_write;
        let is_incomplete = is_withheld.get() || is_changed && !is_written;
        if is_incomplete || !relinker.keeps_targets(&text, &rewritten) {
            self.unrepaired.insert(note.path.clone());
        }
        if !is_written {
            return Ok(note.current);
        }
        let request = WriteRequest {
            action: Action::Publish,
            path: note.path.clone(),
            body: rewritten.into(),
            metadata: Vec::from_iter((*note.info.metadata).clone()),
            precondition: Precondition {
                version: Some(note.info.version),
                ..Precondition::default()
            },
        };
        match service.write(self.caller, &request) {
            Ok(written) => {
                self.repaired.insert(request.path);
                Ok(written.version)
            }
            // Repeating the move would not help these.
            Err(ServiceError::Write(WriteError::Archived | WriteError::Draft(_))) => {
                self.unrepaired.insert(request.path);
                Ok(note.current)
            }
            Err(error) => Err(error),
        }
    }
}
