//! One shard on disk: its journal, its index and its writer.

mod compact;
mod index;
mod inspect;
mod list;
mod manifest;
mod omissions;
mod open;
mod prefetch;
mod prune;
mod read;
mod read_log;
mod replicate;
mod reserve;
mod shard;
mod times;
mod writer;

pub(crate) use index::SharedCaches;
pub use list::ListOptions;
pub(crate) use list::merge_pages;
pub(crate) use manifest::{
    Epochs, read as read_json, read_layout, write as write_json, write_layout,
};
pub use open::{OpenError, Progress, Recovery};
pub(crate) use open::{Opener, random_epoch};
pub use read::ReadOptions;
pub use read_log::LogOptions;
pub(crate) use shard::{Shard, Workers};
pub(crate) use writer::{Reply, Writer};
