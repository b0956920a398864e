//! What a write does to a document in a given state. All stores share these rules.
//!
//! The checks follow the protocol's order: conflict, archived, unchanged.

use wire::{ContentHash, limits};

use crate::draft::{self, Draft, DraftError};
use crate::index::{Description, Document, Standing, VersionEntry};
use crate::{PublisherMetadata, WriteError, WriteOp};

/// The state of a document before a write.
#[derive(Clone, Debug)]
pub(crate) struct Before {
    pub(crate) current: VersionEntry,
    pub(crate) standing: Standing,
    pub(crate) description: Description,
}

impl Before {
    pub(crate) fn of(document: &Document) -> Self {
        Self {
            current: document.current().clone(),
            standing: document.standing(),
            description: document.description().clone(),
        }
    }

    /// An unlinked document does not exist for writers, but its version numbers stay used.
    pub(crate) fn exists(&self) -> bool {
        self.standing != Standing::Unlinked
    }

    pub(crate) fn is_archived(&self) -> bool {
        self.standing == Standing::Archived
    }

    fn equals(&self, draft: &Draft) -> bool {
        self.exists()
            && self.current.content_hash == ContentHash::of(&draft.body)
            && draft.says_the_same_as(self.description.metadata())
    }
}

/// What a store must do for an accepted write.
#[derive(Debug)]
pub(crate) enum Decision {
    /// Read the current version, [`join`] the draft to it, and store the result.
    Append(Draft, Before),
    /// Store the draft as the next version.
    Publish(Draft, Option<Before>),
    /// Archive or unarchive the document.
    SetArchived(bool, Before),
    /// Nothing: the document is already in the requested state.
    Unchanged(Before),
}

/// Checks `op` against the state of its document.
pub(crate) fn decide(op: WriteOp, before: Option<Before>) -> Result<Decision, WriteError> {
    let check = |expected: Option<u64>| {
        expected.map_or(Ok(()), |yours| check_expected(before.as_ref(), yours))
    };
    let existing = |before: Option<Before>| {
        let before = before.filter(Before::exists);
        before.ok_or(WriteError::NotFound)
    };
    let set_archived = |archived, before: Before| match before.is_archived() == archived {
        true => Decision::Unchanged(before),
        false => Decision::SetArchived(archived, before),
    };
    match op {
        WriteOp::Append(draft, expected) => {
            let before = existing(before)?;
            check_expected(Some(&before), expected)?;
            match before.is_archived() {
                true => Err(WriteError::Archived),
                false => Ok(Decision::Append(draft, before)),
            }
        }
        WriteOp::Archive(_, expected) => {
            check(expected)?;
            let before = existing(before).map_err(|error| match expected {
                Some(yours) => WriteError::Conflict { server: 0, yours },
                None => error,
            });
            Ok(set_archived(true, before?))
        }
        WriteOp::Publish(mut draft, expected) => {
            check(expected)?;
            if draft.body.is_empty() {
                return Ok(set_archived(false, existing(before)?));
            }
            draft.add_default_type();
            match before {
                Some(before) if before.is_archived() => Err(WriteError::Archived),
                Some(before) if before.equals(&draft) => Ok(Decision::Unchanged(before)),
                before => Ok(Decision::Publish(draft, before)),
            }
        }
    }
}

pub(crate) fn check_expected(before: Option<&Before>, yours: u64) -> Result<(), WriteError> {
    let existing = before.filter(|before| before.exists());
    match existing.map_or(0, |before| before.current.number) {
        server if server == yours => Ok(()),
        server => Err(WriteError::Conflict { server, yours }),
    }
}

/// Turns the draft of an append into the whole next version: `base`, a line feed unless it ends in
/// one, and the draft's body. The draft's metadata overrides `metadata`.
pub(crate) fn join(
    draft: &mut Draft,
    base: &[u8],
    metadata: &PublisherMetadata,
) -> Result<(), WriteError> {
    let separator: &[u8] = if base.ends_with(b"\n") { b"" } else { b"\n" };
    if base.len() + separator.len() + draft.body.len() > limits::BODY_LEN_MAX {
        let limit = limits::BODY_LEN_MAX;
        return Err(WriteError::TooLarge { limit });
    }
    draft.body = [base, separator, &draft.body].concat().into();
    for (key, value) in metadata {
        let entry = draft.metadata.entry(key.clone());
        entry.or_insert_with(|| value.clone());
    }
    draft.add_default_type();
    Ok(draft::check_metadata_size(&draft.metadata).map_err(DraftError::from)?)
}
