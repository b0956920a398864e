//! A shard's one writer, and the queue in front of it.
//!
//! The writer takes everything that is queued as one group. It decides the commands in order,
//! writes their records with one sync, updates the index, notifies watchers and then replies. If
//! the write fails, the whole group fails: a rejection may depend on a record that was lost.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Instant;

use jiff::Timestamp;
use journal::JournalError;
use journal::log::{Appender, LogError};
use mutex::lock;
use source::{Code, Fault, RETRY_SOON};
use storage::Storage;
use tracing::{error, info, warn};
use wire::Seq;

use super::prefetch::Prefetcher;
use super::shard::Shard;
use crate::limits::WRITE_QUEUE_BYTES_MAX;
use crate::model::{Command, Decision, Record, Transaction, Written, decide, fault};
use crate::output::{AggregateVersion, Committed};

/// The index is checkpointed after this much journal at the latest, which bounds recovery.
const CHECKPOINT_JOURNAL_BYTES: u64 = 256 << 20;

/// Receives a command's result, on the writer's thread. It must not block.
pub(crate) type Reply = Box<dyn FnOnce(Result<Committed, Fault>) + Send>;

/// Runs on the writer's thread, between two groups.
type Job = Box<dyn FnOnce(&mut Writer) + Send>;

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<Queued>,
    has_work: Condvar,
}

#[derive(Default)]
struct Queued {
    group: Group,
    is_closed: bool,
    is_writer_idle: bool,
}

#[derive(Default)]
struct Group {
    commands: Vec<Command>,
    replies: Vec<Reply>,
    bytes: usize,
    jobs: Vec<Job>,
}

impl Queue {
    pub(crate) fn submit(&self, command: Command, reply: Reply) -> Result<(), Fault> {
        let bytes = command.bytes();
        self.enqueue(|group| {
            if group.bytes > WRITE_QUEUE_BYTES_MAX {
                return Err(fault::queue_full());
            }
            group.bytes += bytes;
            group.commands.push(command);
            group.replies.push(reply);
            Ok(())
        })
    }

    pub(super) fn run(&self, job: Job) -> Result<(), Fault> {
        self.enqueue(|group| {
            group.jobs.push(job);
            Ok(())
        })
    }

    /// Rejects further commands. The writer ends after those that are queued.
    pub(crate) fn close(&self) {
        lock(&self.state).is_closed = true;
        self.has_work.notify_one();
    }

    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.state).is_closed
    }

    /// Reads the queued commands. The next group starts with them.
    pub(super) fn peek<T>(&self, read: impl FnOnce(&[Command]) -> T) -> T {
        read(&lock(&self.state).group.commands)
    }

    fn enqueue(&self, add: impl FnOnce(&mut Group) -> Result<(), Fault>) -> Result<(), Fault> {
        let mut state = lock(&self.state);
        if state.is_closed {
            return Err(Fault::new(Code::Draining).retry_after(RETRY_SOON));
        }
        add(&mut state.group)?;
        let must_wake = std::mem::take(&mut state.is_writer_idle);
        drop(state);
        if must_wake {
            self.has_work.notify_one();
        }
        Ok(())
    }

    /// Waits for the next group. Returns `None` once the queue is closed and empty.
    fn take(&self) -> Option<Group> {
        let mut state = lock(&self.state);
        while state.group.commands.is_empty() && state.group.jobs.is_empty() {
            if state.is_closed {
                return None;
            }
            state.is_writer_idle = true;
            state = self
                .has_work
                .wait(state)
                .unwrap_or_else(PoisonError::into_inner);
        }
        Some(std::mem::take(&mut state.group))
    }
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").finish_non_exhaustive()
    }
}

pub(crate) struct Writer {
    pub(crate) shard: Arc<Shard>,
    appender: Appender,
    /// Journal bytes written since the last checkpoint.
    unflushed_bytes: u64,
    /// A background flush is running or has failed.
    is_flushing: Arc<AtomicBool>,
    prefetcher: Prefetcher,
    /// The last write failed. Only the first failure of a series is logged.
    is_failing: bool,
    /// Where to store the epochs before this run's first change. A start must not need disk space.
    epochs_due: Option<(Arc<dyn Storage>, PathBuf)>,
}

impl Writer {
    pub(super) fn new(
        shard: Arc<Shard>,
        appender: Appender,
        unflushed_bytes: u64,
        epochs_due: Option<(Arc<dyn Storage>, PathBuf)>,
    ) -> Self {
        Self {
            shard,
            appender,
            unflushed_bytes,
            is_flushing: Arc::default(),
            prefetcher: Prefetcher::default(),
            is_failing: false,
            epochs_due,
        }
    }

    /// Commits groups until the queue is closed.
    pub(crate) fn run(mut self) {
        self.shard.compact_if_due();
        let shard = self.shard.clone();
        self.shard
            .workers
            .merge
            .run(move || shard.index.refresh_view(|| shard.queue.is_closed()));
        while let Some(Group {
            commands,
            replies,
            jobs,
            ..
        }) = self.shard.queue.take()
        {
            match self.commit(&commands) {
                Ok(results) => replies
                    .into_iter()
                    .zip(results)
                    .for_each(|(reply, it)| reply(it)),
                Err(fault) => replies
                    .into_iter()
                    .for_each(|reply| reply(Err(fault.clone()))),
            }
            for job in jobs {
                // A job may change aggregates.
                self.prefetcher.clear();
                job(&mut self);
            }
            self.checkpoint_if_due();
        }
    }

    /// Seals the active segment.
    pub(super) fn roll(&mut self) -> Result<(), Fault> {
        let rolled = self.appender.roll();
        rolled.map_err(|error| self.journal_failed(&error))
    }

    pub(super) fn make_room(&mut self) -> Result<(), Fault> {
        let shard = self.shard.clone();
        if shard.index.buffered_bytes() > 3 * shard.tuning.index_buffer_bytes {
            // The background flush is slow or has failed, and memory must stay bounded.
            shard
                .checkpoint()
                .map_err(|error| self.write_failed(&error))?;
            self.is_flushing.store(false, Ordering::SeqCst);
        }
        Ok(())
    }

    fn commit(&mut self, commands: &[Command]) -> Result<Vec<Result<Committed, Fault>>, Fault> {
        self.make_room().inspect_err(|_| self.prefetcher.clear())?;
        let (shard, at_ms) = (self.shard.clone(), Timestamp::now().as_millisecond());
        let mut transaction = Transaction::new(&shard.index, shard.index.totals());
        transaction.reserve(commands.len());
        let (mut records, mut payload) = (Vec::with_capacity(commands.len()), Vec::new());
        self.prefetcher.begin_group(&shard, commands);
        let now = Instant::now();
        let results = commands.iter().enumerate().map(|(at, command)| {
            self.prefetcher.preload(at, &shard.index, &mut transaction);
            let (written, is_replayed) = match decide(command, &mut transaction, at_ms)? {
                Decision::Commit(record) => {
                    if command.has_events() {
                        shard.admit_append(command.bytes() as u64, now)?;
                    }
                    self.store_epochs()?;
                    let written = transaction.apply(&record)?;
                    payload.clear();
                    record.encode_into(&mut payload);
                    self.push(transaction.last(), &payload);
                    records.push((transaction.last(), record));
                    (written, false)
                }
                Decision::Replayed(written) => (written, true),
                Decision::Unchanged(written) => (written, false),
            };
            Ok(committed(&shard, &written, transaction.last(), is_replayed))
        });
        let results = results.collect();
        self.prefetcher.clear();
        self.prefetcher.look_ahead(&shard, &transaction);
        self.finish(transaction, &records)?;
        Ok(results)
    }

    fn store_epochs(&mut self) -> Result<(), Fault> {
        if let Some((storage, dir)) = &self.epochs_due {
            let written = self.shard.epochs.write(&**storage, dir);
            written.map_err(|error| match error {
                LogError::Io { cause, .. } => self.write_failed(&cause),
                other => self.write_failed(&io::Error::other(other)),
            })?;
            self.epochs_due = None;
        }
        Ok(())
    }

    pub(super) fn push(&mut self, seq: Seq, payload: &[u8]) {
        self.appender.push(seq, payload);
        self.unflushed_bytes += payload.len() as u64;
    }

    /// Syncs the `records` that were pushed, makes them readable and notifies the watchers.
    pub(super) fn finish(
        &mut self,
        transaction: Transaction<'_>,
        records: &[(Seq, Record<'_>)],
    ) -> Result<(), Fault> {
        if records.is_empty() {
            return Ok(());
        }
        let shard = self.shard.clone();
        let before = shard.index.totals();
        self.appender
            .commit()
            .map_err(|error| self.journal_failed(&error))?;
        if std::mem::take(&mut self.is_failing) {
            info!("the event log accepts writes again");
        }
        shard.index.apply(transaction.finish());
        let after = shard.index.totals();
        shard.watchers.publish(records);
        shard.counters.syncs.fetch_add(1, Ordering::Relaxed);
        shard
            .counters
            .changes
            .fetch_add(after.last - before.last, Ordering::Relaxed);
        if after.garbage_bytes > before.garbage_bytes {
            shard.compact_if_due();
        }
        Ok(())
    }

    fn checkpoint_if_due(&mut self) {
        let is_due = self.shard.index.buffered_bytes() > self.shard.tuning.index_buffer_bytes
            || self.unflushed_bytes > CHECKPOINT_JOURNAL_BYTES;
        if !is_due || self.is_flushing.swap(true, Ordering::SeqCst) {
            return;
        }
        self.unflushed_bytes = 0;
        let (shard, is_flushing) = (self.shard.clone(), self.is_flushing.clone());
        self.shard.workers.flush.run(move || {
            let warn = |error| warn!(%error, "cannot write the event index; it will be retried");
            let flushed = shard.checkpoint();
            // After a failure, the writer retries once the buffer is full.
            is_flushing.store(flushed.is_err(), Ordering::SeqCst);
            flushed.unwrap_or_else(warn);
            let summarized = shard.clone();
            (shard.workers.compact).run(move || summarized.summarize_times());
            let merge = shard.workers.merge.clone();
            merge.run(move || {
                shard
                    .index
                    .merge(|| shard.queue.is_closed())
                    .unwrap_or_else(warn)
            });
        });
    }

    fn journal_failed(&mut self, error: &JournalError) -> Fault {
        match error {
            JournalError::Write { cause } => self.write_failed(cause),
            _ => {
                self.shard.poison.get_or_init(|| {
                    error!(?error, "the event log rejects writes until it is restarted");
                    error.to_string()
                });
                Code::Unready.into()
            }
        }
    }

    fn write_failed(&mut self, error: &io::Error) -> Fault {
        if !std::mem::replace(&mut self.is_failing, true) {
            error!(%error, "cannot write to the event log");
        }
        match storage::is_full(error) {
            true => Code::StorageFull.into(),
            false => Code::Internal.into(),
        }
    }
}

/// Also runs if the writer panics, so that no caller waits forever.
impl Drop for Writer {
    fn drop(&mut self) {
        self.shard.queue.close();
        drop(self.shard.queue.take());
        self.shard.watchers.close();
        if std::thread::panicking() {
            self.shard
                .poison
                .get_or_init(|| "the writer crashed; restart the server".into());
        }
    }
}

impl Shard {
    /// Flushes the index, so that the next start need not replay what was committed so far.
    pub(crate) fn checkpoint(&self) -> io::Result<()> {
        // After a panic, the index may hold part of a group.
        if self.head() == Seq::ZERO || self.poison.get().is_some() {
            return Ok(());
        }
        self.index.flush(
            self.epoch.as_str(),
            self.compaction.reclaimed_bytes(),
            || self.queue.is_closed(),
        )
    }
}

pub(super) fn committed(
    shard: &Shard,
    written: &[Written],
    last: Seq,
    is_replayed: bool,
) -> Committed {
    let version = |written: &Written| AggregateVersion {
        version: written.version,
        incarnation: written.incarnation,
        cursor: shard.cursor(Seq::new(written.seq)),
    };
    Committed {
        versions: written.iter().map(version).collect(),
        cursor: shard.cursor(written.last().map_or(last, |it| Seq::new(it.seq))),
        is_replayed,
    }
}
