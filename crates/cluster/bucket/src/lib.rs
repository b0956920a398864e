//! Documents in an S3, GCS or Azure bucket that any number of nodes share.
//!
//! The bucket holds one immutable object per version and a log of commits. The newest commits are
//! in the head object, which is replaced only by compare-and-swap: that is the commit point and the
//! only coordination between nodes. Each node applies the log to a
//! [`Catalog`](documents::replica::Catalog), so it keeps nothing on disk. `docs/formats.md`
//! describes the objects.
//!
//! A node reads the head before each read and subscription, after a hint from another node
//! ([`Peers`], or the caller's own transport), and on a timer. Hints only reduce latency.
//!
//! A leader that holds a lease was rejected: it adds a hop to writes and a pause to every failover.

mod bucket;
mod cache;
mod checkpoint;
mod driver;
mod error;
mod follower;
mod format;
mod migrate;
mod pacer;
mod peers;
mod store;
mod upgrade;
mod url;
mod writer;

pub use bucket::Bucket;
pub use error::Error;
pub use follower::start_epoch;
pub use format::{decode_hint, encode_hint};
pub use migrate::{Migrated, migrate};
pub use peers::Peers;
pub use store::{BucketStore, Config};
pub use url::BucketUrl;
