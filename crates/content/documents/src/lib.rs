//! Versioned documents over plain files, with a change for every write.
//!
//! Transports call the [`Service`], which enforces permissions and preconditions on a [`Store`].
//! [`FileStore`] keeps documents in the layout of the Mark specification, with an in-memory index,
//! a commit journal and a [`feed::Feed`]. Reads and writes block and cannot be cancelled, so async
//! callers run them on a blocking thread.

mod answer;
mod attachment;
mod backup;
mod batch;
mod checkpoint;
mod commit;
mod dirs;
mod disabled;
mod draft;
mod edit;
mod error;
mod file_store;
mod front_matter;
mod header;
mod import;
mod inline_tags;
mod landing;
mod layout;
mod lineage;
mod migrate;
mod open;
mod path_locks;
mod plain_file;
mod read;
mod record;
mod redo;
mod removal;
pub mod replica;
mod retention;
mod rules;
mod service;
mod spelling;
mod store;
mod summary;
mod temp;
mod undo;
mod version_file;
mod watch;
mod write;
mod write_back;

mod importance;
mod index;
mod inspect;
mod listing;
mod lookup;
mod markdown;
mod title;

pub mod relay;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use wire::{ContentHash, DocPath, DocumentScope};

pub use answer::{
    Current, ListEntry, ListPage, ListRequest, Outcome, Resolved, VersionsPage, VersionsRequest,
    Written,
};
pub use backup::{Backup, BackupEntry};
pub use disabled::DisabledStore;
pub use draft::{Draft, DraftError, MetadataError, RESERVED_KEYS};
pub use error::{OpenError, ReadError, Unavailable, WriteError};
pub use file_store::{Config, FileStore, Health, Progress, Stats};
pub use front_matter::{Publication, describe_invalid_front_matter};
pub use import::{Candidate, Existing, Folder, ImportError, ImportVisit};
pub use index::{fold, is_invisible};
pub use inspect::{CheckpointState, Inspection, inspect};
pub use journal::Inspected as JournalState;
pub use listing::{Detail, Listing};
pub use lookup::{Lookup, LookupError, LookupPage, LookupRequest, Match, Matches, Table};
pub use open::nesting::check_ancestors;
pub use open::origin::Origin;
pub use open::{Difference, Report, lock_data_dir};
pub use plain_file::{describe_invalid_utf8, detect_utf16, is_markdown};
pub use retention::{Retention, RetentionRule};
pub use service::{
    Action, ETags, InvalidETag, Moved, Precondition, Service, ServiceError, WriteRequest,
};
pub use store::{Outage, Store, WriteOp};
pub use summary::Summary;
pub use title::DESCRIPTION_REVISION;
pub use watch::{DocumentSource, denial};

/// What happened to a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Op {
    /// A version was made by APPEND.
    Append,
    /// The document was archived, or retention removed it afterwards.
    Archive,
    /// A version was made by PUBLISH, or the document was unarchived.
    Publish,
}

/// A committed write, as the feed carries it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// What happened.
    pub op: Op,
    /// Which document.
    pub path: DocPath,
    /// [`DocPath::composed`] of `path`, by which the feed finds the watches of every spelling.
    pub composed_path: DocPath,
    /// Its current version after the write.
    pub version: u64,
    /// The hash of that version's body.
    pub hash: ContentHash,
    /// Who wrote, as the write's metadata said.
    pub agent: Option<Arc<str>>,
}

impl feed::Change for Change {
    const SKIP_MIN: Option<u64> = Some(journal::SKIP_MIN);

    fn name(&self) -> &str {
        self.composed_path.as_str()
    }
}

/// What the feed of the changes calls `scope`.
pub fn feed_scope(scope: &DocumentScope) -> feed::Scope {
    let path = scope.path.composed();
    if scope.subtree {
        feed::Scope::Prefix(path.with_slash().into())
    } else {
        feed::Scope::Exact(path.as_str().into())
    }
}

/// Publisher metadata of a version: bare keys (without `meta.`) to values.
pub type PublisherMetadata = BTreeMap<String, String>;

/// A version as it is stored, without its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionInfo {
    /// Its number, from 1.
    pub version: u64,
    /// The hash of the body.
    pub content_hash: ContentHash,
    /// The hash of the whole stored file, which is the etag.
    pub file_hash: ContentHash,
    /// The modification time of the stored file.
    pub modified: Timestamp,
    /// What the publisher said of it.
    pub metadata: Arc<PublisherMetadata>,
}

/// A version with its body.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// Where it was found.
    pub path: DocPath,
    /// The version.
    pub info: VersionInfo,
    /// The document's current version number.
    pub current: u64,
    /// The document is archived.
    pub archived: bool,
    /// The body, byte for byte.
    pub body: Bytes,
}

/// What a read finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    /// The current version.
    Current,
    /// One version by number.
    Version(u64),
}

/// A caller's right to see a path, asked per entry of a listing or a search.
pub type CanRead<'a> = &'a dyn Fn(&DocPath) -> bool;

/// The right to write, asked once more under the commit lock; false refuses the write.
pub type StillAllowed<'a> = &'a dyn Fn() -> bool;
