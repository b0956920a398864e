//! Syncs the files of logged versions, and writes checkpoints, after writers have their response.
//!
//! A *logged* version is durable because its journal record holds the whole file. The file, its
//! directory and the link are visible at once, and are synced here in batches. A marker file then
//! records how far the tree is durable; [`crate::redo`] restores the versions after the marker.
//!
//! A checkpoint first syncs every version it includes, so the journal never drops the only durable
//! copy. If the backlog reaches its limit, writers sync their own files. A failed sync of a file
//! cannot be repeated: it disables writes, and the next start writes the file again.
//!
//! A store on a real disk has a [`Worker`] thread. Without one, the writer that fills a batch does
//! the work, which keeps the order of operations on a simulated disk deterministic.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use mutex::lock;
use storage::Mode;
use wire::{DocPath, Seq};

use crate::file_store::Parts;
use crate::layout::{Place, SYNCED};

/// The largest version file that is logged. Larger ones would cost more to write twice, and with
/// this limit 512 concurrent writers fit in the journal's queue.
pub(crate) const LOGGED_BYTES_MAX: usize = 8 << 10;
/// How long a logged version waits for a batch to fill.
const WRITE_BACK_DELAY: Duration = Duration::from_secs(1);
/// A batch of this many versions starts at once, and is synced with one call where possible.
/// A larger one would delay the journal's syncs for longer.
const WRITE_BACK_BATCH: usize = 512;
/// From this many versions on, one sync of the file system is cheaper than one of each file.
pub(crate) const SYNCFS_VERSIONS_MIN: usize = 256;
/// Bounds the work of recovery. Writes in progress can exceed it.
const WRITE_BACK_BACKLOG_MAX: usize = 4096;

/// The work that writers leave behind.
#[derive(Debug, Default)]
pub(crate) struct WriteBack {
    backlog: Mutex<Backlog>,
    /// Notified when the worker may have something to do.
    changed: Condvar,
    /// Held during a batch.
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Backlog {
    /// The path and number of each logged version that is not synced.
    versions: BTreeMap<Seq, (DocPath, u64)>,
    is_checkpoint_due: bool,
    has_worker: bool,
}

#[derive(Debug, Default)]
struct Progress {
    /// What this process last wrote to the marker.
    marked: Option<Seq>,
    has_failed: bool,
    /// `syncfs` reports an error only once, so a retry must sync each file.
    needs_each: bool,
}

impl WriteBack {
    /// Returns true if another version may be logged.
    pub(crate) fn has_room(&self) -> bool {
        lock(&self.backlog).versions.len() < WRITE_BACK_BACKLOG_MAX
    }

    /// Adds a logged version. Call it after the link has moved and before the change is published.
    pub(crate) fn push(&self, seq: Seq, path: &DocPath, number: u64) {
        let mut backlog = lock(&self.backlog);
        backlog.versions.insert(seq, (path.clone(), number));
        if matches!(backlog.versions.len(), 1 | WRITE_BACK_BATCH) {
            self.changed.notify_one();
        }
    }

    /// Blocks until there is work. Returns whether it includes a checkpoint, or `None` to stop.
    fn wait(&self, is_retry: bool) -> Option<bool> {
        let is_idle = |it: &mut Backlog| it.has_worker && it.versions.is_empty() && !it.is_urgent();
        let backlog = self.changed.wait_while(lock(&self.backlog), is_idle);
        let backlog = backlog.unwrap_or_else(PoisonError::into_inner);
        let can_wait = |it: &mut Backlog| it.has_worker && (is_retry || !it.is_urgent());
        let waited = self
            .changed
            .wait_timeout_while(backlog, WRITE_BACK_DELAY, can_wait);
        let (mut backlog, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let is_checkpoint_due = std::mem::take(&mut backlog.is_checkpoint_due);
        backlog.has_worker.then_some(is_checkpoint_due)
    }
}

impl Backlog {
    fn is_urgent(&self) -> bool {
        self.is_checkpoint_due || self.versions.len() >= WRITE_BACK_BATCH
    }

    /// Without a worker, this limits the retries after a failure to one per batch.
    fn has_filled_batch(&self, added: usize) -> bool {
        let len = self.versions.len();
        len >= WRITE_BACK_BATCH && len % WRITE_BACK_BATCH < added
    }
}

impl Parts {
    /// Starts a checkpoint or a batch if the last `count` writes have made one due.
    pub(crate) fn after_writes(&self, count: usize) {
        let is_checkpoint_due = self.claim_checkpoint();
        let mut backlog = lock(&self.write_back.backlog);
        if backlog.has_worker {
            if is_checkpoint_due {
                backlog.is_checkpoint_due = true;
                self.write_back.changed.notify_one();
            }
        } else if is_checkpoint_due || backlog.has_filled_batch(count) {
            drop(backlog);
            self.maintain(is_checkpoint_due);
        }
    }

    /// Makes the files of all published changes durable. Returns the number of versions synced.
    pub(crate) fn sync_logged(&self) -> io::Result<usize> {
        let mut progress = lock(&self.write_back.progress);
        if progress.has_failed {
            return Err(io::Error::other("an earlier sync of a version file failed"));
        }
        let published = self.committer.told();
        let batch: Vec<_> = {
            let backlog = lock(&self.write_back.backlog);
            let versions = backlog.versions.range(..=published);
            versions.map(|(_, version)| version.clone()).collect()
        };
        // An error of the whole file system may concern another program's file.
        let is_bulk = batch.len() >= SYNCFS_VERSIONS_MIN && !progress.needs_each;
        if !is_bulk || !self.storage.sync_file_system().unwrap_or(false) {
            progress.needs_each = true;
            self.sync_each(&batch, &mut progress)?;
            progress.needs_each = false;
        }
        let mut backlog = lock(&self.write_back.backlog);
        backlog.versions = backlog.versions.split_off(&published.next());
        drop(backlog);
        if progress.marked != Some(published) {
            // An outdated marker only makes recovery repeat some work.
            match self.write_marker(published) {
                Ok(()) => progress.marked = Some(published),
                Err(error) => tracing::debug!(%error, "cannot write the write-back marker"),
            }
        }
        Ok(batch.len())
    }

    /// Returns true if it made progress. What fails stays in the journal and is tried again.
    fn maintain(&self, is_checkpoint_due: bool) -> bool {
        let result = match is_checkpoint_due {
            true => self.write_checkpoint().map(|()| true),
            false => self.sync_logged().map(|count| count > 0),
        };
        result.unwrap_or_else(|error| {
            match is_checkpoint_due {
                true => tracing::warn!(%error, "cannot write checkpoint"),
                false => tracing::warn!(%error, "cannot sync version files"),
            }
            false
        })
    }

    fn sync_each(&self, batch: &[(DocPath, u64)], progress: &mut Progress) -> io::Result<()> {
        let mut dirs = BTreeSet::new();
        for (path, number) in batch {
            let place = Place::of(path);
            if let Some(file) = unless_deleted(self.storage.open(&place.version(*number)))?
                && let Err(error) = file.sync_all()
            {
                progress.has_failed = true;
                let reason = format!("sync of version {number} of {path} failed: {error}");
                self.committer.disable(&reason);
                return Err(error);
            }
            dirs.extend([place.versions(), place.shelf(), place.dir]);
        }
        for dir in dirs {
            unless_deleted(self.storage.sync_dir(&dir))?;
        }
        Ok(())
    }

    fn write_marker(&self, seq: Seq) -> io::Result<()> {
        let text = format!("{seq}\n");
        let (temp, _) = self.temps.write(text.as_bytes(), Mode::Private)?;
        temp.replace(Path::new(SYNCED))
    }
}

/// The thread that does a store's write-back. Dropping it stops the thread.
#[derive(Debug)]
pub(crate) struct Worker {
    parts: Arc<Parts>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Worker {
    pub(crate) fn start(parts: &Arc<Parts>) -> io::Result<Self> {
        lock(&parts.write_back.backlog).has_worker = true;
        let own = Arc::clone(parts);
        let builder = std::thread::Builder::new().name("write-back".to_owned());
        let thread = builder.spawn(move || {
            let mut is_retry = false;
            while let Some(is_checkpoint_due) = own.write_back.wait(is_retry) {
                is_retry = !own.maintain(is_checkpoint_due);
                if lock(&own.write_back.progress).has_failed {
                    break;
                }
            }
        })?;
        Ok(Self {
            parts: Arc::clone(parts),
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Waits for the batch or checkpoint in progress, and ends the thread.
    pub(crate) fn stop(&self) {
        lock(&self.parts.write_back.backlog).has_worker = false;
        self.parts.write_back.changed.notify_one();
        if let Some(thread) = lock(&self.thread).take() {
            // A panic has been reported by the panic hook.
            let _ = thread.join();
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Retention, or another program, may have deleted a file since it was written.
fn unless_deleted<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
