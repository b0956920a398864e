//! Notices that the cluster has lost events which this node had cached.
//!
//! Each history of the log has its own cache directory, and a file names the one that the node last
//! served. A node that joins another history compares the two. If the old one has more, it may be
//! the only copy, so the node serves nothing until an operator recovers it or accepts the loss.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use journal::log::LogError;
use serde::{Deserialize, Serialize};
use storage::Disk;
use wire::Seq;

use crate::config::Config;
use crate::log::{EventLog, Location};
use crate::store::{OpenError, Recovery, Shard, read_json, write_json};

const SERVED_FILE: &str = "served.json";

#[derive(Serialize, Deserialize)]
struct Served {
    /// Relative to the data directory.
    cache: PathBuf,
}

/// Records that the node serves `cache`.
pub(super) fn record(root: &Path, cache: &Path) -> Result<(), OpenError> {
    let disk = Disk::open(root).map_err(LogError::at(root))?;
    let served = Served {
        cache: cache.to_owned(),
    };
    Ok(write_json(
        &disk,
        Path::new(EventLog::CACHE_DIR),
        SERVED_FILE,
        served,
    )?)
}

/// The cache that the node last served, if it still exists.
pub(super) fn last_served(root: &Path) -> Result<Option<PathBuf>, OpenError> {
    let disk = Disk::open(root).map_err(LogError::at(root))?;
    let caches = Path::new(EventLog::CACHE_DIR);
    if let Some(Served { cache }) = read_json(&disk, &caches.join(SERVED_FILE))? {
        return Ok(root.join(&cache).is_dir().then_some(cache));
    }
    // An older release wrote no file. It served the cache that it created last.
    let entries = fs::read_dir(root.join(caches))
        .into_iter()
        .flatten()
        .flatten();
    let newest = entries
        .filter(|entry| entry.path().extension().is_none())
        .max_by_key(|entry| entry.metadata().and_then(|stat| stat.modified()).ok())
        .map(|entry| caches.join(entry.file_name()));
    newest.iter().try_for_each(|cache| record(root, cache))?;
    Ok(newest)
}

/// The number of changes that the cache in `previous` has and `current` lacks.
pub(super) fn count(root: &Path, previous: &Path, current: &EventLog) -> Result<u64, OpenError> {
    let disk = Arc::new(Disk::open(root).map_err(LogError::at(root))?);
    let location = Location {
        root,
        dir: previous,
        epochs: None,
    };
    let old = EventLog::open_at(
        disk,
        location,
        &Config::default(),
        Recovery::Normal,
        &mut |_| {},
    )?;
    let lost = old.shards().iter().enumerate().map(|(number, shard)| {
        let common = current
            .shards()
            .get(number)
            .map(|new| common_changes(shard, new));
        shard.head().get() - common.unwrap_or(0)
    });
    let lost = lost.sum();
    old.close();
    Ok(lost)
}

/// The length of the common prefix. After it, the commit times differ. Changes that have expired
/// in either history cannot be compared, and are no loss.
fn common_changes(old: &Shard, new: &Shard) -> u64 {
    let agree = |seq| {
        if [old, new]
            .iter()
            .any(|shard| shard.is_dropped(Seq::new(seq)).unwrap_or(false))
        {
            return true;
        }
        let [old_time, new_time] = [old, new].map(|shard| shard.commit_time(Seq::new(seq)).ok());
        old_time.is_some() && old_time == new_time
    };
    let mut common = 0;
    let mut limit = old.head().min(new.head()).get();
    while common < limit {
        let middle = limit - (limit - common) / 2;
        if agree(middle) {
            common = middle;
        } else {
            limit = middle - 1;
        }
    }
    common
}
