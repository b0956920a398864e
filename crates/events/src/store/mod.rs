//! One shard on disk: its journal, its index and its writer.

mod compact;
mod index;
mod list;
mod manifest;
mod open;
mod read;
mod shard;
mod writer;

pub(crate) use index::SharedCaches;
pub use list::ListOptions;
pub(crate) use list::merge_pages;
pub(crate) use manifest::{read_layout, write_layout};
pub(crate) use open::Opener;
pub use open::{OpenError, Progress, Recovery};
pub use read::{LogOptions, ReadOptions};
pub(crate) use shard::{Shard, Workers};
pub(crate) use writer::{Reply, Writer};
