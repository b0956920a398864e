//! Write requests and their preconditions.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use wire::{ContentHash, DocPath};

use super::{Result, ServiceError, WriteTarget, log_read};
use crate::{Current, Draft, ReadError, Store, WriteError};

/// A write as the client sent it, before validation.
#[derive(Clone, Debug)]
pub struct WriteRequest {
    /// The operation.
    pub action: Action,
    /// The target document.
    pub path: DocPath,
    /// The content to publish or append; empty for the other actions.
    pub body: Bytes,
    /// Publisher metadata. Its order affects the idempotency digest.
    pub metadata: Vec<(String, String)>,
    /// The required state of the document.
    pub precondition: Precondition,
}

impl WriteRequest {
    /// Returns true if the expected version is derived from the document's current state.
    pub(super) fn reads_state(&self) -> bool {
        self.precondition.has_etags()
            || self.action == Action::Append && self.precondition.version.is_none()
    }

    /// Validates the content. An archive request has none.
    pub(crate) fn draft(&self, target: &WriteTarget) -> Result<Option<Draft>> {
        let (path, body) = (target.path.clone(), self.body.clone());
        let metadata = self.metadata.iter().map(|(key, value)| (&**key, &**value));
        let draft = match self.action {
            Action::Append => Draft::append(path, body, metadata),
            Action::Archive => return Ok(None),
            Action::Publish | Action::Unarchive => Draft::publish(path, body, metadata),
        };
        let mut draft = draft.map_err(WriteError::from)?;
        draft.options = target.options;
        Ok(Some(draft))
    }
}

/// The operation of a [`WriteRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Appends to the current version.
    Append,
    /// Archives the document.
    Archive,
    /// Creates a version.
    Publish,
    /// Restores an archived document.
    Unarchive,
}

/// Conditions that must all hold for a write to proceed. The default is unconditional.
#[derive(Clone, Debug, Default)]
pub struct Precondition {
    /// The required version; 0 means that the document must not exist.
    pub version: Option<u64>,
    /// The document must exist and match one of these.
    pub if_match: Option<ETags>,
    /// The document must be absent or match none of these.
    pub if_none_match: Option<ETags>,
}

impl Precondition {
    /// Reduces the conditions to an expected version. The store checks that atomically with the
    /// write, so only one of several writers with the same ETag succeeds.
    pub(super) fn resolve(&self, store: &dyn Store, path: &DocPath) -> Result<Option<u64>> {
        if !self.has_etags() {
            return Ok(self.version);
        }
        match store.current(path) {
            Err(ReadError::NotFound) => self.check(None),
            result => self.check(Some(log_read(path, result)?)),
        }
    }

    /// Like [`resolve`](Self::resolve), for a document in a known state.
    pub(crate) fn check(&self, current: Option<Current>) -> Result<Option<u64>> {
        if !self.has_etags() {
            return Ok(self.version);
        }
        let version = current.map_or(0, |current| current.version);
        let matches = |tags: &ETags| current.is_some_and(|current| tags.contains(&current.hash));
        let unmatched = self.if_match.as_ref().filter(|tags| !matches(tags));
        if let (Some(ETags::List(_, Some(invalid))), Some(_)) = (unmatched, current) {
            return Err(ServiceError::InvalidETag(*invalid));
        }
        if unmatched.is_some()
            || self.if_none_match.as_ref().is_some_and(matches)
            || self.version.is_some_and(|expected| expected != version)
        {
            return Err(ServiceError::Precondition(version));
        }
        Ok(Some(version))
    }

    const fn has_etags(&self) -> bool {
        self.if_match.is_some() || self.if_none_match.is_some()
    }
}

/// A set of entity tags.
#[derive(Clone, Debug)]
pub enum ETags {
    /// `*`, which matches any content.
    Any,
    /// The valid tags, and the reason if any others were rejected.
    List(Vec<ContentHash>, Option<InvalidETag>),
}

impl ETags {
    /// Returns true if content with this hash matches.
    pub fn contains(&self, hash: &ContentHash) -> bool {
        match self {
            Self::Any => true,
            Self::List(hashes, _) => hashes.contains(hash),
        }
    }
}

/// Why an entity tag can never match.
#[derive(Clone, Copy, Debug, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InvalidETag {
    /// The tag is not a quoted content hash.
    #[error("the ETag is not a quoted content hash; send it exactly as received")]
    Malformed,
    /// The tag is weak, but the comparison is strong.
    #[error(
        "a weak ETag never satisfies If-Match; remove the `W/` prefix, which a compressing proxy \
         adds, or write with `?expect=VERSION`"
    )]
    Weak,
}
