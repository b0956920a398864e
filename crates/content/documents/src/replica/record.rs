//! The records of a shared store's log. Their serialised form is stored; see `docs/formats.md`.

use std::fmt::Display;

use idempotency::Owner;
use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use storage::{Stamp, UnixNanos};
use wire::{ContentHash, Cursor, DocPath, Epoch, Seq, limits};

use crate::index::{Description, VersionEntry};
use crate::{
    DESCRIPTION_REVISION, DraftError, InvalidETag, MetadataError, Op, Outcome, PublisherMetadata,
    ServiceError, WriteError, Written,
};

/// One step of the log: a change, a step of retention, or the result of a write with a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Record(pub(super) Entry);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Entry {
    Archive {
        path: Text<DocPath>,
        archived: bool,
        /// Absent in the records of earlier releases.
        #[serde(default)]
        at: Option<Text<Timestamp>>,
    },
    /// Gives a time to a document that was archived without one.
    Date {
        path: Text<DocPath>,
        at: Text<Timestamp>,
    },
    Key(KeyRecord),
    /// Removes an archived document.
    Remove {
        path: Text<DocPath>,
    },
    /// Removes the versions below `keep_from`.
    Trim {
        path: Text<DocPath>,
        keep_from: u64,
    },
    Version {
        op: Op,
        path: Text<DocPath>,
        version: Version,
        summary: Summary,
        /// Versions below this number are removed.
        keep_from: u64,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) number: u64,
    pub(super) content_hash: Text<ContentHash>,
    pub(super) file_hash: Text<ContentHash>,
    pub(super) previous_hash: Option<Text<ContentHash>>,
    pub(super) modified: Text<Timestamp>,
}

impl From<&VersionEntry> for Version {
    fn from(entry: &VersionEntry) -> Self {
        Self {
            number: entry.number,
            content_hash: Text(entry.content_hash),
            file_hash: Text(entry.file_hash),
            previous_hash: entry.previous_hash.map(Text),
            modified: Text(entry.modified),
        }
    }
}

impl From<&Version> for VersionEntry {
    fn from(version: &Version) -> Self {
        Self {
            number: version.number,
            content_hash: version.content_hash.0,
            file_hash: version.file_hash.0,
            previous_hash: version.previous_hash.as_ref().map(|hash| hash.0),
            modified: version.modified.0,
            // Only the file store compares stamps.
            stamp: Stamp {
                len: 0,
                modified: UnixNanos::new(0),
                inode: 0,
                changed: UnixNanos::new(0),
            },
        }
    }
}

/// What a search needs of a version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) metadata: PublisherMetadata,
    title: String,
    body_tags: String,
    /// False in the records of releases that did not read inline tags.
    #[serde(default)]
    has_inline_tags: bool,
    /// The [`DESCRIPTION_REVISION`] of the title and tags; 0 up to release 0.5.0.
    #[serde(default)]
    revision: u8,
}

impl Summary {
    /// Returns true if the title and tags were read by the rules of an earlier release.
    pub(super) const fn is_outdated(&self) -> bool {
        !self.has_inline_tags || self.revision < DESCRIPTION_REVISION
    }

    pub(super) fn to_description(&self, path: &DocPath) -> Description {
        let metadata = self.metadata.clone().into();
        Description::from_parts(path, metadata, &self.title, &self.body_tags)
    }

    /// Makes every release that reads this summary read its document again.
    pub(super) const fn set_outdated(&mut self) {
        self.has_inline_tags = false;
    }
}

impl From<&Description> for Summary {
    fn from(description: &Description) -> Self {
        Self {
            metadata: (**description.metadata()).clone(),
            title: description.title().to_owned(),
            body_tags: description.body_tags().to_owned(),
            has_inline_tags: true,
            revision: DESCRIPTION_REVISION,
        }
    }
}

/// The result of the write that used an idempotency key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct KeyRecord {
    pub(super) id: Text<ContentHash>,
    /// The digest of the request.
    pub(super) request: Text<ContentHash>,
    pub(super) result: StoredResult,
    #[serde(default)]
    pub(super) owner: Owner,
}

/// A success or a permanent rejection.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StoredResult {
    Archived,
    Collision(Text<DocPath>),
    Conflict {
        server: u64,
        yours: u64,
    },
    InvalidEtag(InvalidETag),
    MetadataTooLarge,
    NotFound,
    Precondition(u64),
    TooLarge,
    TooManyKeys,
    Written {
        outcome: Outcome,
        version: u64,
        modified: Text<Timestamp>,
        hash: Text<ContentHash>,
        epoch: Text<Epoch>,
        seq: u64,
    },
}

impl StoredResult {
    /// Returns `None` for a transient error, after which the key may be used again.
    pub(super) fn of(result: &Result<Written, ServiceError>) -> Option<Self> {
        use DraftError::Metadata;
        use ServiceError::Write;
        Some(match result {
            Ok(written) => Self::Written {
                outcome: written.outcome,
                version: written.version,
                modified: Text(written.modified),
                hash: Text(written.hash),
                epoch: Text(written.cursor.epoch.clone()),
                seq: written.cursor.seq.get(),
            },
            Err(ServiceError::InvalidETag(tag)) => Self::InvalidEtag(*tag),
            Err(ServiceError::Precondition(version)) => Self::Precondition(*version),
            Err(Write(error)) => match *error {
                WriteError::Archived => Self::Archived,
                WriteError::Collision { ref path } => Self::Collision(Text(path.clone())),
                WriteError::Conflict { server, yours } => Self::Conflict { server, yours },
                WriteError::Draft(Metadata(MetadataError::TooLarge)) => Self::MetadataTooLarge,
                WriteError::Draft(Metadata(MetadataError::TooMany)) => Self::TooManyKeys,
                WriteError::NotFound => Self::NotFound,
                WriteError::TooLarge { .. } => Self::TooLarge,
                _ => return None,
            },
            Err(_) => return None,
        })
    }

    pub(super) fn into_result(self) -> Result<Written, ServiceError> {
        Err(ServiceError::Write(match self {
            Self::Archived => WriteError::Archived,
            Self::Collision(Text(path)) => WriteError::Collision { path },
            Self::Conflict { server, yours } => WriteError::Conflict { server, yours },
            Self::InvalidEtag(tag) => return Err(ServiceError::InvalidETag(tag)),
            Self::MetadataTooLarge => DraftError::from(MetadataError::TooLarge).into(),
            Self::NotFound => WriteError::NotFound,
            Self::Precondition(version) => return Err(ServiceError::Precondition(version)),
            Self::TooLarge => WriteError::TooLarge {
                limit: limits::BODY_LEN_MAX,
            },
            Self::TooManyKeys => DraftError::from(MetadataError::TooMany).into(),
            Self::Written {
                outcome,
                version,
                modified: Text(modified),
                hash: Text(hash),
                epoch,
                seq,
            } => {
                return Ok(Written {
                    outcome,
                    version,
                    modified,
                    hash,
                    cursor: Cursor::new(epoch.0, Seq::new(seq)),
                });
            }
        }))
    }
}

/// A value that is stored in its text form.
#[derive(Clone, Debug)]
pub(super) struct Text<T>(pub(super) T);

pub(super) trait FromText: Sized {
    fn from_text(text: &str) -> Option<Self>;
}

impl FromText for ContentHash {
    fn from_text(text: &str) -> Option<Self> {
        Self::parse(text).ok()
    }
}

impl FromText for DocPath {
    fn from_text(text: &str) -> Option<Self> {
        Self::parse(text).ok()
    }
}

impl FromText for Epoch {
    fn from_text(text: &str) -> Option<Self> {
        Self::new(text).ok()
    }
}

impl FromText for Timestamp {
    fn from_text(text: &str) -> Option<Self> {
        text.parse().ok()
    }
}

impl<T: Display> Serialize for Text<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de, T: FromText> Deserialize<'de> for Text<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let invalid = || de::Error::custom(format!("invalid value {text:?}"));
        T::from_text(&text).map(Self).ok_or_else(invalid)
    }
}
