//! The store of a cluster node that has no bucket.
//!
//! Local files would give every node different documents, so all requests are rejected instead.

use feed::Feed;
use source::BoxFuture;
use wire::{ContentHash, DocPath, Epoch, Seq};

use crate::{
    CanRead, Change, Current, Fetched, Health, ListPage, ListRequest, Lookup, Matches, ReadError,
    Resolved, StillAllowed, Store, Unavailable, VersionsPage, VersionsRequest, Which, WriteError,
    WriteOp, Written,
};

/// A store that fails every request with [`Unavailable::Disabled`].
#[derive(Debug)]
pub struct DisabledStore(pub(crate) Feed<Change>);

impl Default for DisabledStore {
    fn default() -> Self {
        Self(Feed::new(Epoch::from_random([0; 6]), Seq::ZERO, 2))
    }
}

impl Store for DisabledStore {
    fn feed(&self) -> &Feed<Change> {
        &self.0
    }

    fn health(&self) -> Health {
        Health {
            poisoned: None,
            documents: 0,
        }
    }

    fn resolve(&self, path: &DocPath) -> Resolved {
        Resolved::Nothing(path.clone())
    }

    fn current(&self, _: &DocPath) -> Result<Current, ReadError> {
        Err(Unavailable::Disabled.into())
    }

    fn current_number(&self, _: &DocPath) -> Option<u64> {
        None
    }

    fn fetch(&self, _: &DocPath, _: Which) -> Result<Fetched, ReadError> {
        Err(Unavailable::Disabled.into())
    }

    fn fetch_by_hash(&self, _: &ContentHash, _: CanRead) -> Result<Fetched, ReadError> {
        Err(Unavailable::Disabled.into())
    }

    fn list(&self, _: &DocPath, _: &ListRequest, _: CanRead) -> Result<ListPage, ReadError> {
        Err(Unavailable::Disabled.into())
    }

    fn versions(&self, _: &DocPath, _: &VersionsRequest) -> Result<VersionsPage, ReadError> {
        Err(Unavailable::Disabled.into())
    }

    fn lookup(&self, _: &Lookup, _: &DocPath, _: CanRead) -> Result<Matches, ReadError> {
        Err(Unavailable::Disabled.into())
    }

    fn write(&self, _: WriteOp, _: StillAllowed) -> Result<Written, WriteError> {
        Err(Unavailable::Disabled.into())
    }

    fn refresh(&self) -> Result<(), Unavailable> {
        Err(Unavailable::Disabled)
    }

    fn catch_up(&self) -> Option<BoxFuture<Result<(), Unavailable>>> {
        Some(Box::pin(std::future::ready(self.refresh())))
    }
}
