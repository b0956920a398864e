//! Starts a new epoch in every unpacked store, before the stores are moved into place.
//!
//! A server also detects most copies by itself. Doing it here does not depend on the file system,
//! keeps the history of holds and channels, and proves that the stores open.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use commands::stderr::{self, say};
use documents::FileStore;
use events::{EventLog, Recovery};
use jiff::Timestamp;
use journal::Inspected;
use storage::Disk;
use wire::Epoch;

use super::{HISTORY_DIRS, HOLDS_DIR};
use crate::event_log;

/// Prepares the unpacked data directory `root`, and returns its number of documents.
pub(super) fn start_epochs(root: &Path) -> anyhow::Result<usize> {
    let disk = Arc::new(Disk::open(root)?);
    restart_histories(root, &disk, &HISTORY_DIRS)?;
    if root.join(EventLog::DIR).is_dir() {
        let log = event_log::open(root, &events::Config::default(), Recovery::NewEpoch);
        log.context("restore the event log")?.close();
    }
    let config = documents::Config {
        new_epoch: true,
        ..documents::Config::default()
    };
    let mut report = stderr::reporter("Indexing documents");
    let store = FileStore::open_in(disk, config, &mut |progress| {
        report(progress.done as u64, progress.total as u64);
    })
    .context("restore the documents")?;
    let documents = store.health().documents;
    store.close()?;
    Ok(documents)
}

/// Gives the journals `dirs`, of channels or holds, a new epoch and keeps their records.
pub(crate) fn restart_histories(
    root: &Path,
    disk: &Arc<Disk>,
    dirs: &[&str],
) -> anyhow::Result<()> {
    for dir in dirs {
        if let Inspected::Unusable(reason) = journal::relabel(&**disk, Path::new(dir), &epoch()?)? {
            say!("warning: the history in {dir} cannot be restored: {reason}");
            std::fs::remove_dir_all(root.join(dir))?;
        }
    }
    if dirs.contains(&HOLDS_DIR) && root.join(HOLDS_DIR).is_dir() {
        mark_holds_lost(disk.clone()).context("restore the history of held streams")?;
    }
    Ok(())
}

/// A held stream can resume by a publisher's id, which has no epoch. The marker gives it a gap for
/// whatever was published after the backup.
fn mark_holds_lost(disk: Arc<Disk>) -> anyhow::Result<()> {
    let limits = holds::Limits {
        journal_bytes: u64::MAX,
        ..holds::Limits::default()
    };
    let dir = Path::new(HOLDS_DIR);
    let (hub, _) = holds::Hub::open(
        disk,
        dir,
        epoch()?,
        limits,
        Duration::ZERO,
        Timestamp::now(),
    )?;
    Ok(hub.lose_all(Duration::ZERO)?)
}

fn epoch() -> anyhow::Result<Epoch> {
    let mut random = [0; 6];
    getrandom::fill(&mut random).context("generate random bytes")?;
    Ok(Epoch::from_random(random))
}
