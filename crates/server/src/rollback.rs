//! Starts new epochs in a data directory that has gone back in time.
//!
//! A journal notices that it is a copy by its inode. It cannot notice that a backup was copied over
//! it, which keeps the inode. So the server keeps a file that contains its own inode, and replaces
//! it with a new one as it works:
//!
//! | step | inode | contents |
//! |---|---|---|
//! | the backup is taken | 17 | `17` |
//! | the server writes, and renews the file | 23 | `23` |
//! | the backup is copied over the directory | 23 | `17` |

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context;
use documents::FileStore;
use holds::finite::Streams;
use journal::Inspected;
use sqlite::ResumeFile;
use storage::Disk;
use wire::Cursor;

use crate::backup::{HISTORY_DIRS, restart_histories};
use crate::config::Settings;
use crate::event_log;
use crate::sources::Sources;

const MARKER_FILE: &str = ".tidings/generation";
const DOCUMENT_JOURNAL_DIR: &str = ".tidings/journal";

/// After a crash, a rollback by less than this is not noticed.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts a new epoch in every store. Returns the number of documents and their cursor.
pub(crate) fn start_epochs(settings: &Settings) -> anyhow::Result<(usize, Cursor)> {
    let store = restart_documents(settings)?;
    let documents = (store.health().documents, store.feed().head());
    restart_other_stores(settings, &HISTORY_DIRS)?;
    store.close()?;
    Ok(documents)
}

/// Starts new epochs if the directory was overwritten or copied since a server last used it.
pub(crate) fn detect(settings: &Settings) -> anyhow::Result<()> {
    if settings.is_clustered() || settings.upstream().is_some() || !has_moved(&settings.data) {
        return Ok(());
    }
    tracing::warn!("the data directory was restored or copied; starting new epochs");
    // A journal that knows itself to be a copy starts its own epoch.
    let disk = Disk::open(&settings.data)?;
    let is_unaware = |dir: &&str| {
        matches!(
            journal::inspect(&disk, Path::new(dir)),
            Ok(Inspected::Sound { .. })
        )
    };
    if is_unaware(&DOCUMENT_JOURNAL_DIR) {
        restart_documents(settings)?.close()?;
    }
    let _lock = documents::lock_data_dir(&settings.data)?;
    let histories: Vec<_> = HISTORY_DIRS.into_iter().filter(is_unaware).collect();
    restart_other_stores(settings, &histories)
}

fn restart_documents(settings: &Settings) -> anyhow::Result<FileStore> {
    let config = documents::Config {
        ring_len: settings.ring_len,
        new_epoch: true,
        ..documents::Config::default()
    };
    Ok(FileStore::open(&settings.data, config, &mut |_| {})?)
}

/// The caller has locked the data directory.
fn restart_other_stores(settings: &Settings, histories: &[&str]) -> anyhow::Result<()> {
    if event_log::exists(settings) {
        let config = settings.events.config()?;
        event_log::open(&settings.data, &config, events::Recovery::NewEpoch)?.close();
    }
    restart_histories(
        &settings.data,
        &Arc::new(Disk::open(&settings.data)?),
        histories,
    )?;
    // If the database was rolled back too, its positions are used again.
    for suffix in ["", "-wal", "-shm"] {
        let name = format!("{}{suffix}", ResumeFile::NAME);
        let path = settings.private_dir().join(name);
        if path.exists() {
            fs::remove_file(&path).with_context(|| format!("remove {}", path.display()))?;
        }
    }
    renew(&settings.data);
    Ok(())
}

/// Renews the marker whenever a source has advanced. Runs until it is dropped.
pub(crate) fn keep_renewing(root: PathBuf, sources: &Sources) -> impl Future<Output = ()> + use<> {
    let documents = sources.documents.store.clone();
    let channels = sources.channels.clone();
    let pusher = sources.pusher.clone();
    let holds = sources.holds.clone();
    let events = sources.events.clone();
    let heads = move || {
        let shards = events.iter().flat_map(|log| log.stats().shards);
        let others = [documents.feed().head(), channels.head(), holds.head()];
        let finite = holds.finite().map(Streams::head);
        let pusher = pusher.as_ref().map(|pusher| pusher.hub().head());
        let heads = shards.map(|shard| shard.cursor).chain(others);
        Vec::from_iter(heads.chain(finite).chain(pusher))
    };
    async move {
        let mut renewed_at = Vec::new();
        loop {
            let current = heads();
            if current != renewed_at {
                renewed_at = current;
                let root = root.clone();
                let _ = tokio::task::spawn_blocking(move || renew(&root)).await;
            }
            tokio::time::sleep(RENEWAL_INTERVAL).await;
        }
    }
}

/// Replaces the marker. It is not synced, because one that a power cut has emptied is ignored.
pub(crate) fn renew(root: &Path) {
    let path = root.join(MARKER_FILE);
    let replace = || -> io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(root))?;
        let text = identity(&file.as_file().metadata()?);
        file.write_all(text.as_bytes())?;
        file.persist(&path)?;
        Ok(())
    };
    if let Err(error) = replace() {
        tracing::debug!(%error, "cannot renew {MARKER_FILE}");
    }
}

/// True if the directory was overwritten or copied since a server last used it.
pub(crate) fn has_moved(root: &Path) -> bool {
    let compare = || -> io::Result<bool> {
        let file = File::open(root.join(MARKER_FILE))?;
        let recorded = io::read_to_string(&file)?;
        Ok(recorded.ends_with('\n') && recorded != identity(&file.metadata()?))
    };
    compare().unwrap_or(false)
}

/// The inode, and the birth time because inodes are reused.
fn identity(metadata: &Metadata) -> String {
    let born = metadata
        .created()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    format!(
        "{} {}\n",
        metadata.ino(),
        born.unwrap_or_default().as_nanos()
    )
}
