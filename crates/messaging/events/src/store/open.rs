//! Opens a shard: repairs the journal's end, and brings the index up to date.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use journal::TornTail;
use journal::log::{self, Log, LogError, Opened};
use source::Fault;
use storage::{LockError, Storage};
use thiserror::Error;
use tracing::warn;
use wire::{Epoch, Seq};

use super::compact::Compaction;
use super::index::{Checkpoint, Index, SharedCaches};
use super::manifest::Epochs;
use super::reserve::Reserve;
use super::shard::{Shard, Workers};
use super::writer::Writer;
use crate::config::Tuning;
use crate::model::{Record, Transaction};
use crate::watch::Watchers;

/// Changes that are replayed between two reports of progress.
const REPLAY_STEP: u64 = 16_384;

/// How much of a log is checked and rebuilt when it is opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Recovery {
    /// Replay what the index lacks.
    #[default]
    Normal,
    /// Check the whole journal, and then rebuild the index.
    Reindex,
    /// Like `Reindex`, but truncate a shard at its first damage.
    DiscardDamaged,
    /// Like `Reindex`, and start an epoch, because the files were rolled back in place.
    NewEpoch,
}

/// How far the index of a shard has been rebuilt.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The shard's number.
    pub shard: usize,
    /// The last change that was indexed.
    pub done: u64,
    /// The last change in the journal.
    pub total: u64,
}

/// Why a log cannot be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Another process has it open.
    #[error("cannot lock the event log: {0}")]
    Locked(LockError),
    /// The configuration contradicts a log that has data.
    #[error(
        "the event log was created with {0}, which cannot change; remove or correct `[events]`"
    )]
    Layout(String),
    /// Joining the cluster would hide events of the embedded log.
    #[error(
        "the embedded event log has events that the cluster lacks; run `tidings migrate`, or move \
         .tidings/events out of the data directory"
    )]
    NotMigrated,
    /// Acknowledged data is corrupt or missing.
    #[error("{0}; restore a backup, or run `tidings events reindex --discard-damaged`")]
    Damaged(LogError),
    /// A file cannot be read or written, or has an unknown format.
    #[error(transparent)]
    File(LogError),
    /// Any other failure.
    #[error("{0}")]
    Other(String),
}

/// What opening any shard of a log needs.
pub(crate) struct Opener<'a> {
    pub(crate) storage: Arc<dyn Storage>,
    /// The log's directory within `storage`.
    pub(crate) dir: &'a Path,
    /// Where the indexes are, in the real file system.
    pub(crate) index_dir: &'a Path,
    /// The epochs of each shard, if the log is the cache of a cluster's.
    pub(crate) epochs: Option<&'a [Epochs]>,
    pub(crate) caches: SharedCaches,
    pub(crate) recovery: Recovery,
    pub(crate) workers: Workers,
    pub(crate) progress: &'a mut dyn FnMut(Progress),
}

impl Opener<'_> {
    pub(crate) fn open(&mut self, number: usize, tuning: &Tuning) -> Result<Writer, OpenError> {
        let (storage, dir) = (self.storage.clone(), self.dir.join(number.to_string()));
        Self::ensure_dir(&*storage, &dir)?;
        let index_dir = self.index_dir.join(format!("{number}/index"));
        let failed = |error| OpenError::from(LogError::at(&index_dir)(error));
        let (mut index, mut checkpoint) = Index::open(&index_dir, &self.caches).map_err(failed)?;
        let mut epochs = match self.epochs {
            Some(epochs) => epochs[number].clone(),
            None => Epochs::read(&*storage, &dir)?,
        };
        let is_indexed = |epoch: &Epoch| epoch.as_str() == checkpoint.epoch;
        let synced = match epochs.current() {
            _ if self.recovery == Recovery::NewEpoch => Seq::ZERO,
            Some(epoch) if is_indexed(epoch) => Seq::new(checkpoint.totals.last),
            _ => Seq::ZERO,
        };
        let (opened, epoch) = self.recover_journal(&dir, &mut epochs, tuning, synced)?;
        if checkpoint.totals.last > 0 && (!is_indexed(&epoch) || self.recovery != Recovery::Normal)
        {
            drop(index);
            index = Index::create(&index_dir, &self.caches).map_err(failed)?;
            checkpoint = Checkpoint::default();
        }
        let (total, mut unflushed_bytes) = (opened.log.last().get(), 0);
        while index.totals().last < total {
            unflushed_bytes += replay_step(&opened.log, &index)?;
            if index.buffered_bytes() > tuning.index_buffer_bytes {
                index
                    .flush(epoch.as_str(), checkpoint.reclaimed_bytes, || false)
                    .map_err(failed)?;
                index.merge(|| false).map_err(failed)?;
                unflushed_bytes = 0;
            }
            let (shard, done) = (number, index.totals().last);
            (self.progress)(Progress { shard, done, total });
        }
        let has_run = epochs.used(opened.log.last()).len() < epochs.0.len();
        let shard = Shard {
            epoch,
            epochs,
            is_cache: self.epochs.is_some(),
            watchers: Watchers::new(opened.log.last()),
            journal: opened.log,
            index,
            queue: Default::default(),
            compaction: Compaction::new(checkpoint.reclaimed_bytes),
            reserve: Reserve::new(self.index_dir.to_owned()),
            times: Default::default(),
            workers: self.workers.clone(),
            tuning: tuning.clone(),
            counters: Default::default(),
            poison: OnceLock::new(),
        };
        let epochs_due = has_run.then_some((storage, dir));
        Ok(Writer::new(
            shard.into(),
            opened.appender,
            unflushed_bytes,
            epochs_due,
        ))
    }

    /// Fails if a shard is missing, because it would be recreated empty.
    pub(crate) fn require_shards(&self, shards: usize) -> Result<(), LogError> {
        for dir in (0..shards).map(|number| self.dir.join(number.to_string())) {
            match log::require(&*self.storage, &dir) {
                Err(error @ LogError::Missing(_)) if self.recovery == Recovery::DiscardDamaged => {
                    warn!("{error}; the shard restarts empty");
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Durably creates `dir` unless it exists.
    pub(crate) fn ensure_dir(storage: &dyn Storage, dir: &Path) -> Result<(), LogError> {
        match storage.create_dir(dir) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => storage.sync_dir(dir.parent().unwrap_or(dir)),
        }
        .map_err(LogError::at(dir))
    }

    /// Opens the journal, and starts an epoch if it might reuse sequence numbers.
    fn recover_journal(
        &self,
        dir: &Path,
        epochs: &mut Epochs,
        tuning: &Tuning,
        synced: Seq,
    ) -> Result<(Opened, Epoch), OpenError> {
        let fresh = random_epoch()?;
        let (mut opened, is_cut) = self.open_journal(dir, &fresh, tuning, synced)?;
        if let Some(TornTail { bytes, .. }) = opened.repaired {
            let cause = match opened.is_copy {
                true => "if this copy was not taken during a write, it is truncated",
                false => "it was never acknowledged",
            };
            let dir = dir.display();
            warn!("removed an incomplete write of {bytes} bytes from {dir}: {cause}");
        }
        let is_intact = !(is_cut || opened.is_copy || opened.is_new);
        if let Some(epoch) = epochs.current()
            && is_intact
            && self.recovery != Recovery::NewEpoch
        {
            let epoch = epoch.clone();
            if self.epochs.is_none() {
                epochs.begin_run(&fresh, opened.log.last());
            }
            return Ok((opened, epoch));
        }
        let epoch = match epochs.current().filter(|_| self.epochs.is_some()) {
            // A cache assigns no sequence numbers.
            Some(epoch) => epochs.write(&*self.storage, dir).map(|()| epoch.clone())?,
            None => {
                epochs.begin(&*self.storage, dir, fresh.clone(), opened.log.last())?;
                fresh
            }
        };
        if opened.is_copy {
            warn!(dir = %dir.display(), %epoch, "the event log was copied or restored");
            let failed = |error| OpenError::Other(format!("{}: {error:?}", dir.display()));
            opened.appender.roll().map_err(failed)?;
        }
        Ok((opened, epoch))
    }

    /// Also returns whether damaged data was discarded.
    fn open_journal(
        &self,
        dir: &Path,
        fresh: &Epoch,
        tuning: &Tuning,
        synced: Seq,
    ) -> Result<(Opened, bool), LogError> {
        let open = |synced| {
            let opened = log::open(
                self.storage.clone(),
                dir,
                fresh,
                tuning.segment_bytes,
                synced,
            )?;
            // Before the index is deleted, because it cannot be rebuilt from a damaged journal.
            if self.recovery != Recovery::Normal {
                opened
                    .log
                    .scan(Seq::new(1), &mut |_| ControlFlow::Continue(()))?;
            }
            Ok(opened)
        };
        let (mut result, mut discarded) = (open(synced), None);
        while let Err(
            damage @ &LogError::Damaged {
                segment, offset, ..
            },
        ) = result.as_ref()
            && self.recovery == Recovery::DiscardDamaged
            && discarded.replace((segment, offset)) != Some((segment, offset))
        {
            warn!("{damage}; dropping every later change, but keeping *.discarded-{fresh}");
            log::discard_from(&*self.storage, dir, (segment, offset), fresh.as_str())?;
            result = open(Seq::ZERO);
        }
        Ok((result?, discarded.is_some()))
    }
}

/// Indexes the next `REPLAY_STEP` changes. Returns their size.
fn replay_step(journal: &Log, index: &Index) -> Result<u64, OpenError> {
    let mut transaction = Transaction::new(index, index.totals());
    let (from, mut failure, mut bytes) = (transaction.last().next(), None, 0);
    journal.scan(from, &mut |journal::Record { seq, payload }| {
        bytes += payload.len() as u64;
        let applied = Record::decode(payload).map(|record| transaction.apply(&record).map(drop));
        failure = match applied {
            Some(Ok(())) if transaction.last() == seq => None,
            Some(Err(fault)) => Some(Fault::text(&fault)),
            _ => Some(format!(
                "{}: record {seq} is invalid, or from a newer release",
                journal.path_of(seq).display()
            )),
        };
        match failure.is_none() && seq.get() < from.get() + REPLAY_STEP {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    })?;
    if let Some(failure) = failure {
        return Err(OpenError::Other(failure));
    }
    index.apply(transaction.finish());
    Ok(bytes)
}

pub(crate) fn random_epoch() -> Result<Epoch, OpenError> {
    let mut random = [0; 6];
    getrandom::fill(&mut random)
        .map_err(|it| OpenError::Other(format!("no random bytes: {it}")))?;
    Ok(Epoch::from_random(random))
}

impl From<LogError> for OpenError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Damaged { .. } | LogError::Missing(_) => Self::Damaged(error),
            _ => Self::File(error),
        }
    }
}
