//! The interface between sources of changes and the transports that deliver them.
//!
//! A [`Source`] authorises a request and returns a [`Subscription`], which opens [`Reader`]s. A
//! reader fills a [`Batch`], and the transport encodes it once for all subscriptions with the same
//! [`ShareKey`]. Sources name no transport and transports name no source.
//!
//! Nothing here blocks or needs a runtime. `docs/architecture.md` explains how to add a source.

mod batch;
mod fault;
mod login;
mod principal;
mod reader;
mod replay;
pub mod retention;
mod share_key;
mod source;
mod subscription;

pub use batch::{Batch, Item, Kind};
pub use fault::{Code, ErrorBody, Fault, RETRY_SOON};
pub use login::{Login, LoginEnd, LoginSecret};
pub use principal::{Access, Client, Credential, ForwardedCookies, Principal};
pub use reader::{Opened, ReadStatus, Reader, Since, Snapshot, Start, open_feed};
pub use replay::{Entry, Page, Replay, Step};
pub use share_key::{Scopes, ShareKey};
pub use source::{
    Decision, Publication, Published, Source, SourceStatus, Sources, SubscribeOptions, feed_gaps,
    ready,
};
pub use subscription::{BoxFuture, Recheck, Replacement, Subscription};
