//! Checks an embedded log as opening it would, but changes nothing and takes no lock.

use std::path::Path;
use std::{fs, io};

use jiff::Timestamp;
use journal::log::{self, LogError};
use source::retention::Survey;
use storage::Disk;
use wire::{Cursor, Seq};

use super::index::{Checkpoint, Index, SharedCaches};
use super::manifest::{Epochs, read_layout};
use super::open::OpenError;
use crate::model::survey::Surveyor;
use crate::model::{Layout, Record, RetentionRule};
use crate::{Config, EventLog};

impl EventLog {
    /// Reads every record of the log in the data directory `root`, and returns the last change of
    /// each shard that has one. `scratch` is an empty directory for temporary files. Blocks.
    pub fn inspect(
        root: &Path,
        config: &Config,
        scratch: &Path,
    ) -> Result<Vec<(usize, Cursor)>, OpenError> {
        let disk = Disk::open(root).map_err(LogError::at(root))?;
        let dir = Path::new(Self::DIR);
        let Some(file) = read_layout(&disk, dir)?.filter(|file| !file.creating) else {
            return Ok(Vec::new());
        };
        let layout = file.layout;
        let mut heads = Vec::new();
        for number in 0..layout.shards {
            let shard = dir.join(number.to_string());
            // Before the journal, which a running server keeps ahead of the index. A damaged index
            // is rebuilt at the next start.
            let index = root.join(&shard).join("index");
            let mirror = scratch.join(number.to_string());
            let checkpoint = read_checkpoint(&index, &mirror).unwrap_or_default();
            heads.extend(verify_shard(&disk, &shard, &checkpoint)?.map(|head| (number, head)));
        }
        if !is_configured(layout, config) && !heads.is_empty() {
            return Err(OpenError::Layout(layout.to_string()));
        }
        Ok(heads)
    }

    /// What `rules` would do at `now` to the log in the directory `dir` of `root`: [`Self::DIR`],
    /// or a node's cache. It reads every record. Blocks.
    pub fn inspect_retention(
        root: &Path,
        dir: &Path,
        rules: &[RetentionRule],
        now: Timestamp,
    ) -> Result<Survey, OpenError> {
        let disk = Disk::open(root).map_err(LogError::at(root))?;
        let file = read_layout(&disk, dir)?.filter(|file| !file.creating);
        let mut survey = Survey::new();
        for number in 0..file.map_or(0, |file| file.layout.shards) {
            let mut surveyor = Surveyor::new(rules, now.as_millisecond());
            let shard = dir.join(number.to_string());
            log::verify(&disk, &shard, Seq::ZERO, &mut |stored| {
                if let Some(record) = Record::decode(stored.payload) {
                    surveyor.pass(&record);
                }
            })?;
            surveyor.finish(&mut survey);
        }
        Ok(survey)
    }

    /// True if the log in `root` was created with other shards or another routing than `config`
    /// has. That only matters if it has data, which [`inspect`](Self::inspect) finds out. Blocks.
    pub fn has_other_layout(root: &Path, config: &Config) -> Result<bool, OpenError> {
        let disk = Disk::open(root).map_err(LogError::at(root))?;
        let file = read_layout(&disk, Path::new(Self::DIR))?;
        Ok(file.is_some_and(|file| !is_configured(file.layout, config)))
    }
}

fn is_configured(layout: Layout, config: &Config) -> bool {
    config.shards.is_none_or(|shards| shards == layout.shards)
        && config
            .routing
            .is_none_or(|routing| routing == layout.routing)
}

fn verify_shard(
    disk: &Disk,
    dir: &Path,
    checkpoint: &Checkpoint,
) -> Result<Option<Cursor>, OpenError> {
    log::require(disk, dir)?;
    let epochs = Epochs::read(disk, dir)?;
    let synced = match epochs.current() {
        Some(epoch) if epoch.as_str() == checkpoint.epoch => Seq::new(checkpoint.totals.last),
        _ => Seq::ZERO,
    };
    let mut invalid = None;
    let last = log::verify(disk, dir, synced, &mut |record| {
        if record.seq > synced && Record::decode(record.payload).is_none() {
            invalid.get_or_insert(record.seq);
        }
    })?;
    match invalid {
        Some(seq) => Err(OpenError::Other(format!(
            "{}: record {seq} is invalid, or from a newer release",
            dir.display()
        ))),
        None => Ok(epochs.origin(last)),
    }
}

/// Opening an index deletes its leftover files, so this opens a mirror.
fn read_checkpoint(index: &Path, mirror: &Path) -> io::Result<Checkpoint> {
    fs::create_dir(mirror)?;
    for entry in fs::read_dir(std::path::absolute(index)?)? {
        let entry = entry?;
        let target = mirror.join(entry.file_name());
        if !entry.file_type()?.is_dir() {
            fs::copy(entry.path(), target)?;
            continue;
        }
        // The tables are large, and never written again.
        fs::create_dir(&target)?;
        for table in fs::read_dir(entry.path())? {
            let table = table?;
            std::os::unix::fs::symlink(table.path(), target.join(table.file_name()))?;
        }
    }
    Ok(Index::recover(mirror, &SharedCaches::default())?.1)
}
