//! What a relay and its upstream server share: the relay protocol and [`RelayStore`].
//!
//! A relay sends a JSON [`Request`] as the body of `FETCH /.relay`. The public verbs are not enough
//! for it: their responses omit paths, hashes and permissions. `docs/formats.md` has the format.

mod message;

use std::sync::Arc;

use auth::Caller;
use wire::{ContentHash, DocPath};

use crate::{ReadError, Resolved, Store, Unavailable};

pub use message::{
    Availability, Call, Document, History, Missing, Permissions, Principal, Query, Reply, Request,
    Response, Status, SyncOptions,
};

/// The path of relay requests.
pub const PATH: &str = "/.relay";

/// The metadata key that marks a relay request, and holds its [`VERSION`].
pub const VERSION_KEY: &str = "relay-version";

/// The version of the relay protocol.
pub const VERSION: &str = "1";

/// The largest body that is delivered with its change. Half of a watch block leaves room for the
/// path and for escapes.
pub const INLINE_BYTES_MAX: usize = 4_096;

/// The bodies that one request can ask for, which bounds the size of the response.
pub const INLINE_BODIES_MAX: usize = 128;

/// The additional operations of a [`Store`] that is a read-only copy of another server's.
pub trait RelayStore: Send + Sync {
    /// Returns the URL of the server that accepts writes.
    fn origin(&self) -> String;

    /// Returns the ids of this relay and of the relays between it and the origin.
    fn chain(&self) -> Vec<String>;

    /// Returns a store whose listings and searches the origin filters for `caller`.
    fn for_caller(&self, caller: &Caller) -> Arc<dyn Store>;

    /// Like [`Store::resolve`], but reports a failure. Blocks.
    fn try_resolve(&self, path: &DocPath) -> Result<Resolved, ReadError>;

    /// Blocks until the feed has every change that the origin had acknowledged before the call.
    fn synchronize(&self) -> Result<(), Unavailable>;

    /// Starts to fetch small bodies together with their changes.
    fn enable_inline(&self);

    /// Returns the body of a recent change if it is small. Does not block.
    fn inline_body(&self, hash: &ContentHash) -> Option<Arc<str>>;
}
