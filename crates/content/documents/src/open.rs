//! Opening a data directory: what the tree holds, whether the sequence goes on, what is owed.
//!
//! The journal says what was committed, the checkpoint what the tree was when it was written; the
//! two together say what the tree should be. The tree is scanned, and each document compared:
//!
//! - A committed version that is there and whole but not linked is linked; its change is in the
//!   restored ring, so it is told under the same epoch before the first watch is admitted.
//! - A committed version that never landed is taken back by a `void` record; nobody was told.
//! - A version that nothing proves is set aside under a hidden name.
//! - Any other difference was made by hand or by another program. No change can tell it, so a new
//!   epoch begins and every watcher resyncs (P3). So it does when the journal is missing, damaged
//!   or a copy, or when there is no checkpoint to compare with.
//!
//! Nothing on disk is changed before everything was read, so a directory that can't be read refuses
//! the start and nothing is lost; the exceptions are the end of a [`removal`] and [`redo`], which
//! come first, and the conversion of the older layout. Every step can be killed: the next opening
//! finds the same differences again.

mod known;
pub(crate) mod nesting;
pub(crate) mod origin;
mod reconcile;
mod report;
pub(crate) mod scan;
mod settle;

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, RwLock};

use feed::Feed;
use journal::{Journal, Opened};
use storage::{Lock, LockError, Storage};
use wire::{DocPath, Epoch, Seq};

use self::known::{Known, Replay};
use self::reconcile::{Fix, Outcome};
use self::scan::{Found, FoundLink};
use crate::checkpoint::{self, Checkpoint, Schedule};
use crate::commit::Committer;
use crate::dirs::Dirs;
use crate::file_store::{Config, Counters, Parts, Progress};
use crate::index::{Index, Removed};
use crate::layout::{self, JOURNAL_DIR, LOCK, OWN_DIR, Place};
use crate::path_locks::PathLocks;
use crate::temp::Temps;
use crate::write_back::WriteBack;
use crate::{Change, OpenError, Retention, redo, removal};

pub use self::report::{Difference, Report};

/// Progress is told once in so many documents.
const PROGRESS_EVERY: usize = 256;

/// Opens the data directory.
pub(crate) fn open(
    storage: Arc<dyn Storage>,
    config: Config,
    progress: &mut dyn FnMut(Progress),
) -> Result<Parts, OpenError> {
    let lock = lock(&*storage)?;
    let temps = Temps::new(Arc::clone(&storage), random()?)?;
    let dirs = Dirs::new(Arc::clone(&storage));
    let mut past = Past::read(&storage, &config)?;
    let mut settled = settle::Settled::default();
    if let Some(checkpoint) = &past.checkpoint {
        let removals = past.replay.unfinished_removals(checkpoint);
        removal::finish(&*storage, &dirs, &removals);
    }
    // Opening the journal has made its records durable, so no link can get ahead of its record.
    redo::restore(&*storage, &temps, &dirs, &mut settled.set_aside)?;
    let tree = Tree::read(&*storage, &temps, &mut past, &config.retention, progress)?;
    removal::finish(&*storage, &dirs, &tree.unrecorded_removals);
    let mut report = Report::new(past.break_reason(&config), &tree.differences);

    settle::repair_all(&*storage, &temps, &tree.cases, &mut settled)?;
    report.set_aside = settled.set_aside;
    report.displaced = tree.displaced;
    report.converted = tree.converted;
    report.taken_back = tree.taken_back.len();
    let (journal, replay, checkpoint) = (past.journal, past.replay, past.checkpoint);
    let journal = match (journal, &report.new_epoch) {
        (Some(journal), None) => {
            settle::pay_syncs(&*storage, &dirs, &tree.touched)?;
            settle::take_back(&journal, &tree.taken_back)?;
            journal
        }
        (_, reason) => {
            let journal = new_journal(&storage, &config)?;
            let reason = checkpoint.as_ref().and(reason.as_deref());
            begin_epoch(&temps, journal.epoch(), reason);
            journal
        }
    };
    let feed = match &report.new_epoch {
        None => restored_feed(&journal, replay, &tree.taken_back, config.ring_len)?,
        Some(_) => Feed::new(journal.epoch().clone(), journal.last(), config.ring_len),
    };
    settle::warn_of_unlinked(&tree.index);
    let index = Arc::new(RwLock::new(tree.index));
    let last = journal.last();
    let parts = Parts {
        committer: Committer::new(journal, last, Arc::clone(&index), feed.clone()),
        checkpoints: Mutex::new(Schedule::new(&config)),
        checkpoint_writer: Mutex::new(()),
        write_back: WriteBack::default(),
        locks: PathLocks::default(),
        lock: Mutex::new(Some(lock)),
        storage,
        index,
        feed,
        temps,
        dirs,
        config,
        report,
        counters: Counters::default(),
    };
    if let Err(error) = parts.write_checkpoint() {
        tracing::warn!(%error, "cannot write checkpoint; the next start will scan all files");
    }
    Ok(parts)
}

/// Makes our own directory and takes the lock in it.
fn lock(storage: &dyn Storage) -> Result<Box<dyn Lock>, OpenError> {
    match storage.create_dir(Path::new(OWN_DIR)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error.into()),
        Ok(()) | Err(_) => storage.sync_dir(Path::new(""))?,
    }
    storage.lock(Path::new(LOCK)).map_err(|error| match error {
        LockError::Held { pid } => OpenError::InUse {
            process: pid.map_or_else(|| "unknown".to_owned(), |pid| pid.to_string()),
        },
        LockError::Io(error) => OpenError::Storage(error),
        other => OpenError::Storage(io::Error::other(other)),
    })
}

/// Locks the data directory `root` for a server that keeps its documents elsewhere.
pub fn lock_data_dir(root: &Path) -> Result<Box<dyn Lock>, OpenError> {
    lock(&storage::Disk::open(root)?)
}

/// What is left of the time before this opening.
struct Past {
    journal: Option<Journal>,
    replay: Replay,
    checkpoint: Option<Checkpoint>,
    /// From the checkpoint, and from as much of the journal as can be read.
    removed: Removed,
    /// Why the sequence can't go on, if so.
    reason: Option<String>,
}

impl Past {
    fn read(storage: &Arc<dyn Storage>, config: &Config) -> Result<Self, OpenError> {
        let checkpoint = checkpoint::read(&**storage)?;
        let mut replay = Replay::default();
        let opened = Journal::open(Arc::clone(storage), journal_config(config), &mut |record| {
            replay.take(record.seq, record.payload)
        })?;
        let (journal, mut reason) = match opened {
            Opened::Ready { journal, .. } => (Some(journal), None),
            Opened::Absent => (None, Some("the journal is missing".to_owned())),
            Opened::Unusable { reason } => (None, Some(format!("unusable journal: {reason}"))),
        };
        if journal.is_none() {
            // Opening stops at the first segment of a copy, whose removals still count.
            journal::read(&**storage, Path::new(JOURNAL_DIR), &mut |record| {
                replay.take(record.seq, record.payload);
            })?;
        }
        if reason.is_none() {
            reason = misfit(journal.as_ref(), &replay, checkpoint.as_ref());
        }
        let removed = checkpoint
            .as_ref()
            .map(|checkpoint| checkpoint.removed.clone());
        let mut removed = removed.unwrap_or_default();
        for (path, last) in replay.removals() {
            removed.insert(path, last);
        }
        if reason.is_some() {
            // What the journal says can't be trusted to be all; the checkpoint still knows hashes.
            replay = Replay::default();
        }
        Ok(Self {
            journal,
            replay,
            checkpoint,
            removed,
            reason,
        })
    }

    fn break_reason(&self, config: &Config) -> Option<String> {
        let asked = config
            .new_epoch
            .then(|| "requested by the operator".to_owned());
        // A backup has no journal, so after a restore its absence is no finding.
        asked.or_else(|| self.reason.clone())
    }
}

/// Why journal and checkpoint don't make one history, if they don't.
fn misfit(
    journal: Option<&Journal>,
    replay: &Replay,
    checkpoint: Option<&Checkpoint>,
) -> Option<String> {
    let journal = journal?;
    if let Some((seq, error)) = replay.fault() {
        return Some(format!("journal record {seq}: {error}"));
    }
    let Some(checkpoint) = checkpoint else {
        return Some("the checkpoint is missing".to_owned());
    };
    if checkpoint.epoch != *journal.epoch() {
        return Some("the checkpoint belongs to another epoch".to_owned());
    }
    if checkpoint.seq > journal.last() || checkpoint.seq.next() < journal.oldest() {
        return Some("the checkpoint does not match the journal".to_owned());
    }
    None
}

/// A document whose files need repair.
struct Case {
    path: DocPath,
    place: Place,
    fixes: Vec<Fix>,
}

/// The tree, compared with the past.
#[derive(Default)]
struct Tree {
    /// The documents as they are served. Where two claim one place, the first found has it.
    index: Index,
    displaced: Vec<DocPath>,
    cases: Vec<Case>,
    /// The documents whose directories may owe a sync.
    touched: Vec<Place>,
    /// Documents that were moved out of the older layout.
    converted: usize,
    differences: Vec<Difference>,
    taken_back: HashSet<Seq>,
    /// Expired documents whose versions were deleted on a full disk, with their last numbers.
    unrecorded_removals: Vec<(DocPath, u64)>,
}

impl Tree {
    fn read(
        storage: &dyn Storage,
        temps: &Temps,
        past: &mut Past,
        retention: &Retention,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Self, OpenError> {
        let mut documents = Vec::new();
        let mut plain_files = BTreeSet::new();
        let converted = scan::scan(storage, temps, &mut plain_files, &mut |found| {
            documents.push(found);
            if documents.len() % PROGRESS_EVERY == 0 {
                let total = documents.len();
                progress(Progress { done: 0, total });
            }
        })?;
        if converted > 0 {
            tracing::info!(documents = converted, "migrated from the legacy layout");
        }
        warn_of_unimported(plain_files, &documents);
        let total = documents.len();
        let mut tree = Self {
            converted,
            ..Self::default()
        };
        tree.index.removed = std::mem::take(&mut past.removed);
        let touched = past.checkpoint.as_ref().map(|it| past.replay.touched(it));
        let mut expected = past.checkpoint.as_mut().map(|it| past.replay.expected(it));
        for (done, found) in documents.into_iter().enumerate() {
            if done % PROGRESS_EVERY == 0 {
                progress(Progress { done, total });
            }
            let Some(path) = layout::path_of(&found.place.link()) else {
                tracing::warn!(link = %found.place.link().display(), "invalid document name");
                continue;
            };
            let known = expected.as_mut().and_then(|it| it.take(&path));
            let is_first = expected.is_none();
            let outcome =
                reconcile::found(storage, &path, &found, known.as_ref(), is_first, retention)
                    .map_err(|source| scan::unreadable(&found.place.versions(), source))?;
            if touched.as_ref().is_some_and(|it| it.contains(&path)) {
                tree.touched.push(found.place);
            }
            if let Some(known) = known.filter(|_| outcome.difference.is_some()) {
                tree.keep_numbers(&path, &known, retention);
            }
            tree.add(path, outcome);
        }
        if let Some(mut expected) = expected {
            for path in expected.remaining() {
                if let Some(known) = expected.take(&path) {
                    if let Some(last) = tree.keep_numbers(&path, &known, retention) {
                        tree.unrecorded_removals.push((path.clone(), last));
                    }
                    tree.add(path, reconcile::missing(&known));
                }
            }
        }
        progress(Progress { done: total, total });
        Ok(tree)
    }

    /// If a removal without a record can explain missing files, keeps the document's numbers used,
    /// and returns the last.
    fn keep_numbers(
        &mut self,
        path: &DocPath,
        known: &Known,
        retention: &Retention,
    ) -> Option<u64> {
        let last = known.versions.keys().next_back().copied();
        let last = last.filter(|_| known.archived && retention.has_age(path))?;
        self.index.removed.insert(path, last);
        Some(last)
    }

    fn add(&mut self, path: DocPath, outcome: Outcome) {
        self.taken_back.extend(&outcome.taken_back);
        if let Some(what) = outcome.difference {
            let path = path.clone();
            self.differences.push(Difference { path, what });
        }
        if let Some(document) = outcome.document
            && self.index.insert_document(document).is_err()
        {
            tracing::error!(%path, "path collides with another document or directory");
            self.displaced.push(path.clone());
        }
        if !outcome.fixes.is_empty() {
            let (place, fixes) = (Place::of(&path), outcome.fixes);
            self.cases.push(Case { path, place, fixes });
        }
    }
}

/// Explains why a folder of notes that is used as a data directory appears to be empty.
fn warn_of_unimported(mut plain_files: BTreeSet<PathBuf>, documents: &[Found]) {
    for found in documents.iter().filter(|it| it.link == FoundLink::Flat) {
        plain_files.remove(&found.place.link());
    }
    if let Some(first) = plain_files.first() {
        tracing::warn!(
            count = plain_files.len(),
            ?first,
            "Markdown files in the data directory are not imported, so they are not served; to \
             serve them without changing them, restart with another --data directory and run \
             `tidings import DIR /` (add --watch to follow edits)"
        );
    }
}

fn journal_config(config: &Config) -> journal::Config {
    journal::Config {
        segment_bytes_max: config.segment_bytes_max,
        ..journal::Config::new(JOURNAL_DIR)
    }
}

fn new_journal(storage: &Arc<dyn Storage>, config: &Config) -> Result<Journal, OpenError> {
    let bytes = random()?.to_le_bytes();
    let epoch = Epoch::from_random([bytes[0], bytes[1], bytes[2], bytes[3], bytes[4], bytes[5]]);
    let first = Seq::ZERO.next();
    Ok(Journal::create(
        Arc::clone(storage),
        journal_config(config),
        epoch,
        first,
    )?)
}

/// Says why an epoch begins: `reason`, or that it is the first.
fn begin_epoch(temps: &Temps, epoch: &Epoch, reason: Option<&str>) {
    match reason {
        Some(reason) => tracing::warn!(reason, "starting a new epoch"),
        None => tracing::info!("starting the first epoch"),
    }
    let reason = reason.unwrap_or("new data directory");
    if let Err(error) = origin::write(temps, epoch, reason) {
        tracing::warn!(%error, "cannot record the reason for the new epoch");
    }
}

/// The ring as it was, from the journal: the last changes, whoever was told of them.
fn restored_feed(
    journal: &Journal,
    replay: Replay,
    taken_back: &HashSet<Seq>,
    ring_len: usize,
) -> Result<Feed<Change>, OpenError> {
    let mut changes: Vec<(Seq, Change)> = replay.changes(taken_back).collect();
    let cut = changes.len().saturating_sub(ring_len);
    let oldest_kept = Seq::new(journal.oldest().get().saturating_sub(1));
    let floor = match cut {
        0 => oldest_kept,
        cut => changes[cut - 1].0,
    };
    let feed = Feed::new(journal.epoch().clone(), floor, ring_len);
    for (seq, change) in changes.drain(cut..) {
        let placed = feed.publish_at(seq, change);
        placed.map_err(|error| OpenError::Storage(io::Error::other(error)))?;
    }
    Ok(feed)
}

fn random() -> io::Result<u64> {
    getrandom::u64().map_err(io::Error::other)
}

impl From<journal::OpenError> for OpenError {
    fn from(error: journal::OpenError) -> Self {
        let text = error.to_string();
        Self::Storage(io::Error::new(
            error.source.kind(),
            format!("{text}: {}", error.source),
        ))
    }
}
