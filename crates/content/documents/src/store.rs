//! The interface between the [`Service`](crate::Service) and document storage.

use std::sync::Arc;

use feed::Feed;
use jiff::Timestamp;
use source::BoxFuture;
use wire::{ContentHash, DocPath};

use crate::relay::RelayStore;
use crate::replica::Sequencer;
use crate::{
    CanRead, Change, Current, Draft, Fetched, FileStore, Health, ListPage, ListRequest, Lookup,
    Matches, OpenError, ReadError, Resolved, StillAllowed, Unavailable, VersionsPage,
    VersionsRequest, Which, WriteError, Written,
};

/// Versioned document storage. Methods may block. Permissions reach a store only as callbacks.
pub trait Store: std::fmt::Debug + Send + Sync {
    /// Returns the feed of committed changes.
    fn feed(&self) -> &Feed<Change>;

    /// Reports the document count and whether writes are disabled.
    fn health(&self) -> Health;

    /// Determines what `path` refers to.
    fn resolve(&self, path: &DocPath) -> Resolved;

    /// Returns `path` with each name that is stored in another Unicode form spelled as it is
    /// stored. Does no I/O. Every other method takes a path byte for byte.
    fn spelling(&self, path: &DocPath) -> DocPath {
        path.clone()
    }

    /// Describes the current version of a live or archived document.
    fn current(&self, path: &DocPath) -> Result<Current, ReadError>;

    /// Returns the last known version number of a document, without I/O.
    fn current_number(&self, path: &DocPath) -> Option<u64>;

    /// Returns the number that the next version at `path` will exceed, also if the document has
    /// been removed. Only a store without a [`sequencer`](Self::sequencer) has to know the latter.
    fn last_number(&self, path: &DocPath) -> u64 {
        self.current_number(path).unwrap_or(0)
    }

    /// Reads one version of a document.
    fn fetch(&self, path: &DocPath, which: Which) -> Result<Fetched, ReadError>;

    /// Reads a version with this content hash from a document that passes `filter`.
    fn fetch_by_hash(&self, hash: &ContentHash, filter: CanRead) -> Result<Fetched, ReadError>;

    /// Reads one page of the directory entries that pass `filter`.
    fn list(
        &self,
        dir: &DocPath,
        page: &ListRequest,
        filter: CanRead,
    ) -> Result<ListPage, ReadError>;

    /// Reads one page of a document's history.
    fn versions(&self, path: &DocPath, page: &VersionsRequest) -> Result<VersionsPage, ReadError>;

    /// Searches the live documents below `dir` that pass `filter`.
    fn lookup(&self, query: &Lookup, dir: &DocPath, filter: CanRead) -> Result<Matches, ReadError>;

    /// Checks the expected version and applies `op`, atomically. Calls `allowed` just before the
    /// commit. On success the change is durable, readable and in the feed.
    fn write(&self, op: WriteOp, allowed: StillAllowed) -> Result<Written, WriteError>;

    /// Creates those of `drafts` that are new and can share one commit, and returns for each
    /// whether it was created, with the guarantees of [`write`](Self::write). The caller writes the
    /// others one by one. Returns `None` if the store does not support batches.
    fn create_batch(
        &self,
        _drafts: Vec<Draft>,
        _allowed: &dyn Fn(&DocPath) -> bool,
    ) -> Option<Vec<bool>> {
        None
    }

    /// Removes what the store's [`Retention`](crate::Retention) does not keep at `now`, and returns
    /// the number of documents that were due. Whatever fails is due again in the next call.
    fn expire(&self, _now: Timestamp) -> Result<usize, WriteError> {
        Ok(0)
    }

    /// Returns the interface through which the [`Service`](crate::Service) writes to a store that
    /// several nodes share, in place of [`write`](Self::write).
    fn sequencer(&self) -> Option<&dyn Sequencer> {
        None
    }

    /// Applies the writes that other nodes have acknowledged, so that the reads that follow see
    /// them. Called once per request.
    fn refresh(&self) -> Result<(), Unavailable> {
        Ok(())
    }

    /// Brings the feed up to date before a subscription starts, so that a cursor from another node
    /// is not reported as `ahead`. Returns `None` if the feed cannot lag. Neither the call nor the
    /// future may block, and the future must finish in bounded time.
    fn catch_up(&self) -> Option<BoxFuture<Result<(), Unavailable>>> {
        None
    }

    /// Reports whether remote storage is unreachable. Must be cheap: every delivery calls it.
    fn outage(&self) -> Option<Outage> {
        None
    }

    /// Returns the additional operations of a store that copies another server's.
    fn as_relay(&self) -> Option<&dyn RelayStore> {
        None
    }

    /// Ends the feed and rejects further writes.
    fn close(&self) -> Result<(), OpenError> {
        self.feed().close();
        Ok(())
    }
}

impl From<FileStore> for Arc<dyn Store> {
    fn from(store: FileStore) -> Self {
        Arc::new(store)
    }
}

/// A period in which a store cannot reach its remote storage. The server is not ready meanwhile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The cause, for the operator.
    pub reason: Arc<str>,
    /// True once the grace period is over. Subscriptions then end with a retryable error, at their
    /// next heartbeat.
    pub ends_subscriptions: bool,
}

/// A validated write and the version it expects: 0 for no document, `None` for any version.
#[derive(Clone, Debug)]
pub enum WriteOp {
    /// Appends the draft's body to the document.
    Append(Draft, u64),
    /// Archives the document.
    Archive(DocPath, Option<u64>),
    /// Creates a version, or unarchives the document if the draft's body is empty.
    Publish(Draft, Option<u64>),
}

impl WriteOp {
    /// Returns the target document.
    pub fn path(&self) -> &DocPath {
        match self {
            Self::Append(draft, _) | Self::Publish(draft, _) => draft.path(),
            Self::Archive(path, _) => path,
        }
    }
}
