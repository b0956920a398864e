//! The order of commits: one sequence, one journal, one feed, one index.
//!
//! A write that has its bytes in place calls [`Committer::begin`], which asks for the right once
//! more, gives it the next seq and makes its record durable: that is the commit. It then finishes
//! its work on disk and calls [`Committed::tell`]. Changes become readable and are told strictly in
//! the order of their seqs, each only when all before it are told or taken back (P1, P6, P8), and
//! `tell` returns when this one is.
//!
//! **Promises.** Whatever was told has a durable record and is in the index. A seq whose write
//! failed after the commit is taken back by a durable `void` record before anything later is
//! told; if that record can't be made durable, nothing later is told at all and writes are refused
//! until a restart, because the next opening would tell the change after later ones.
//!
//! A change may be told before the name of its link is durable: the record is, and mends the link.
//! The directory then owes a sync ([`Committed::owe`]). Until it is paid, the records say that the
//! write may not have been finished, and no checkpoint stands in for them. Logged versions are
//! left to [`crate::write_back`] instead.
//!
//! **When it is slow.** The writer whose disk work takes longest delays the telling of those behind
//! it, not their disk work. Readers and watchers are never waited for (P2).
//!
//! **Who may call it.** Writers that hold their path's lock. A [`Committed`] that is dropped, also
//! by a panic, is taken back.
//!
//! Telling in the order of completion with gaps closed later was rejected: a cursor could then
//! stand above a change that is yet to come.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock};

use bytes::Bytes;
use feed::Feed;
use jiff::Timestamp;
use journal::{Journal, JournalError, Ticket};
use storage::Storage;
use wire::{Cursor, DocPath, Seq};

use crate::index::{Description, Index, Standing, VersionEntry};
use crate::record::{LoggedFile, Record, WriteRecord};
use crate::{Change, StillAllowed, WriteError};

/// The order of commits.
#[derive(Debug)]
pub(crate) struct Committer {
    journal: Journal,
    /// Held while a batch is in the journal's queue, so that batches cannot fill it.
    batch: Mutex<()>,
    order: Mutex<Order>,
    tail: Mutex<Tail>,
    /// Notified whenever `tail` moves or breaks.
    moved: Condvar,
    index: Arc<RwLock<Index>>,
    feed: Feed<Change>,
}

/// Where the sequence stands. Its lock is the commit lock.
#[derive(Debug)]
struct Order {
    /// The last seq that was given out.
    last: Seq,
    /// The store was closed: nothing is committed any more.
    is_closed: bool,
}

/// A record in the journal's queue. Its owner must wait for it.
struct Queued {
    seq: Seq,
    ticket: Ticket,
}

/// Where the telling stands.
#[derive(Debug)]
struct Tail {
    /// Everything up to here was told or taken back.
    told: Seq,
    /// What is finished and waits for those before it; `None` for what is taken back.
    done: BTreeMap<Seq, Option<Told>>,
    /// Told changes whose directory owes a sync.
    owed: BTreeMap<Seq, PathBuf>,
    /// The first seq that can't be taken back, and why: nothing from there on is ever told.
    broken: Option<(Seq, Arc<str>)>,
}

impl Tail {
    /// Everything up to here was told, or taken back, and lies on disk as it should.
    fn settled(&self) -> Seq {
        let owed = self.owed.keys().next();
        owed.map_or(self.told, |owed| self.told.min(Seq::new(owed.get() - 1)))
    }
}

/// A change and what it does to the index.
#[derive(Debug)]
struct Told {
    change: Change,
    effect: Effect,
}

/// What a change does to the index.
#[derive(Debug)]
pub(crate) enum Effect {
    /// The current version was edited by hand.
    Edit(VersionEntry, Description),
    /// The document was removed.
    Removal,
    /// The document was archived or unarchived.
    Standing(Standing),
    /// There is a further version.
    Version(VersionEntry, Description),
}

impl Effect {
    fn apply(self, path: &DocPath, index: &mut Index) {
        // Writers hold a reservation and their path's lock, so nothing can be in the way.
        let applied = match self {
            Self::Edit(entry, description) => index.replace_version(path, entry, Some(description)),
            Self::Removal => index.remove_document(path).is_some(),
            Self::Standing(Standing::Archived) => index.archive(path, Some(Timestamp::now())),
            Self::Standing(standing) => index.set_standing(path, standing),
            Self::Version(entry, description) => index.insert_version(path, entry, description),
        };
        debug_assert!(applied, "the index takes what is committed");
    }
}

impl Committer {
    /// Continues after `last` in the journal's epoch.
    pub(crate) fn new(
        journal: Journal,
        last: Seq,
        index: Arc<RwLock<Index>>,
        feed: Feed<Change>,
    ) -> Self {
        Self {
            journal,
            batch: Mutex::new(()),
            order: Mutex::new(Order {
                last,
                is_closed: false,
            }),
            tail: Mutex::new(Tail {
                told: last,
                done: BTreeMap::new(),
                owed: BTreeMap::new(),
                broken: None,
            }),
            moved: Condvar::new(),
            index,
            feed,
        }
    }

    /// Commits a write: when this returns, its record is durable, including `file`.
    pub(crate) fn begin(
        &self,
        write: WriteRecord,
        file: Option<LoggedFile<'_>>,
        still_allowed: StillAllowed<'_>,
    ) -> Result<Committed<'_>, WriteError> {
        let queued = self.enqueue_write(&mut self.order(), write, file, still_allowed)?;
        self.commit(queued)
    }

    /// Like [`Self::begin`] for each write, but with one sync.
    pub(crate) fn begin_all(
        &self,
        writes: Vec<(WriteRecord, Option<LoggedFile<'_>>)>,
        allowed: &dyn Fn(&DocPath) -> bool,
    ) -> Vec<Result<Committed<'_>, WriteError>> {
        let _one = self.batch.lock().unwrap_or_else(PoisonError::into_inner);
        let mut order = self.order();
        // Checked first: a panic in the callback must not leave a seq unfinished.
        let decisions = Vec::from_iter(writes.iter().map(|(write, _)| allowed(&write.change.path)));
        let mut queued = Vec::new();
        for ((write, file), is_allowed) in writes.into_iter().zip(decisions) {
            queued.push(self.enqueue_write(&mut order, write, file, &|| is_allowed));
        }
        drop(order);
        queued.into_iter().map(|it| self.commit(it?)).collect()
    }

    /// Refuses writes from here on and returns when all that are committed are told.
    pub(crate) fn close(&self) {
        let last = {
            let mut order = self.order();
            order.is_closed = true;
            order.last
        };
        let _ = self.wait_told(last);
    }

    /// Rejects new writes until a restart. Those that are committed still complete.
    pub(crate) fn disable(&self, reason: &str) {
        tracing::error!(reason, "writes disabled");
        let never = Seq::new(u64::MAX);
        self.tail()
            .broken
            .get_or_insert_with(|| (never, reason.into()));
    }

    /// Why writes are refused until a restart, if they are.
    pub(crate) fn refusal(&self) -> Option<String> {
        if let Some((_, reason)) = &self.tail().broken {
            return Some(reason.to_string());
        }
        self.journal.poison().map(|cause| cause.to_string())
    }

    /// Everything up to here was told or taken back.
    pub(crate) fn told(&self) -> Seq {
        self.tail().told
    }

    /// A consistent look at the index: `look` sees exactly the changes up to the seq it is given.
    pub(crate) fn at_rest<T>(&self, look: impl FnOnce(Seq, &Index) -> T) -> T {
        let tail = self.tail();
        let index = self.index.read().unwrap_or_else(PoisonError::into_inner);
        look(tail.told, &index)
    }

    /// Syncs `dir` for all changes that were told in it.
    pub(crate) fn pay(&self, storage: &dyn Storage, dir: &Path) -> io::Result<()> {
        // Whoever moves a link from here on owes a sync of its own.
        let owed: Vec<Seq> = {
            let tail = self.tail();
            let owed = tail.owed.iter().filter(|(_, owed)| *owed == dir);
            owed.map(|(seq, _)| *seq).collect()
        };
        storage.sync_dir(dir)?;
        let mut tail = self.tail();
        for seq in owed {
            tail.owed.remove(&seq);
        }
        Ok(())
    }

    /// Syncs what changes up to `seq` owe.
    pub(crate) fn pay_up_to(&self, storage: &dyn Storage, seq: Seq) -> io::Result<()> {
        let dirs: BTreeSet<PathBuf> = {
            let tail = self.tail();
            tail.owed
                .range(..=seq)
                .map(|(_, dir)| dir.clone())
                .collect()
        };
        dirs.iter().try_for_each(|dir| self.pay(storage, dir))
    }

    /// The journal, for its retention.
    pub(crate) fn journal(&self) -> &Journal {
        &self.journal
    }

    fn enqueue_write(
        &self,
        order: &mut Order,
        mut write: WriteRecord,
        file: Option<LoggedFile<'_>>,
        still_allowed: StillAllowed<'_>,
    ) -> Result<(Queued, Change), WriteError> {
        let change = write.change.clone();
        let record = |told| {
            write.told = told;
            Record::Write(write).encode(file)
        };
        Ok((self.enqueue(order, record, Some(still_allowed))?, change))
    }

    fn commit(&self, (queued, change): (Queued, Change)) -> Result<Committed<'_>, WriteError> {
        Ok(Committed {
            committer: self,
            seq: self.wait_durable(&queued)?,
            change: Some(change),
        })
    }

    /// Gives a record the next seq and queues it. A record without a gate takes a write back, which
    /// no loss of rights and no closing may prevent.
    fn enqueue(
        &self,
        order: &mut Order,
        record: impl FnOnce(Seq) -> Bytes,
        gate: Option<StillAllowed<'_>>,
    ) -> Result<Queued, WriteError> {
        if order.is_closed && gate.is_some() {
            return Err(WriteError::Closed);
        }
        let (told, broken) = {
            let tail = self.tail();
            (tail.settled(), tail.broken.clone())
        };
        if let Some((_, reason)) = broken {
            return Err(WriteError::Poisoned(reason.to_string()));
        }
        if gate.is_some_and(|still_allowed| !still_allowed()) {
            return Err(WriteError::NotPermitted);
        }
        let seq = self.journal.next_after(order.last);
        let ticket = self.journal.append(seq, &record(told))?;
        order.last = seq;
        Ok(Queued { seq, ticket })
    }

    fn wait_durable(&self, queued: &Queued) -> Result<Seq, WriteError> {
        match self.journal.wait(&queued.ticket) {
            Ok(()) => Ok(queued.seq),
            Err(error) => {
                // It is not in the journal, so its seq is passed over.
                self.finish(queued.seq, None);
                Err(error.into())
            }
        }
    }

    /// Makes sure that a committed write counts as never made.
    fn take_back(&self, seq: Seq) {
        let queued = self.enqueue(&mut self.order(), |_| Record::Void(seq).encode(None), None);
        match queued.and_then(|queued| self.wait_durable(&queued)) {
            Ok(void) => {
                self.finish(seq, None);
                self.finish(void, None);
            }
            Err(error) => self.break_at(seq, &error),
        }
    }

    fn break_at(&self, seq: Seq, error: &WriteError) {
        tracing::error!(%seq, %error, "cannot roll back a failed write; writes disabled");
        let reason = format!("write {seq} failed and could not be rolled back: {error}");
        let mut tail = self.tail();
        if tail.broken.as_ref().is_none_or(|(first, _)| seq < *first) {
            tail.broken = Some((seq, reason.into()));
        }
        drop(tail);
        self.moved.notify_all();
    }

    /// Notes that `seq` is done with and tells whatever is next in turn.
    fn finish(&self, seq: Seq, told: Option<Told>) {
        let mut tail = self.tail();
        tail.done.insert(seq, told);
        if seq != self.journal.next_after(tail.told) {
            // Nothing can be published yet, so no waiting writer needs to wake.
            return;
        }
        loop {
            let next = self.journal.next_after(tail.told);
            let Some(told) = tail.done.remove(&next) else {
                break;
            };
            if let Some(Told { change, effect }) = told {
                let mut index = self.index.write().unwrap_or_else(PoisonError::into_inner);
                effect.apply(&change.path, &mut index);
                drop(index);
                let fits = self.feed.publish_at(next, change);
                debug_assert!(fits.is_ok(), "the feed is behind the tail");
            }
            tail.told = next;
        }
        drop(tail);
        self.moved.notify_all();
    }

    /// Waits until every change up to `seq` is published or rolled back.
    pub(crate) fn wait_told(&self, seq: Seq) -> Result<(), WriteError> {
        let mut tail = self.tail();
        while tail.told < seq {
            if let Some((first, reason)) = &tail.broken
                && *first <= seq
            {
                return Err(WriteError::Poisoned(reason.to_string()));
            }
            tail = self
                .moved
                .wait(tail)
                .unwrap_or_else(PoisonError::into_inner);
        }
        Ok(())
    }

    fn order(&self) -> MutexGuard<'_, Order> {
        self.order.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A write whose record is durable. Dropping it takes the write back.
#[derive(Debug)]
pub(crate) struct Committed<'a> {
    committer: &'a Committer,
    seq: Seq,
    /// `None` once it is told.
    change: Option<Change>,
}

impl Committed<'_> {
    pub(crate) fn seq(&self) -> Seq {
        self.seq
    }

    /// Notes that a name in `dir` was moved for this change and isn't durable yet.
    pub(crate) fn owe(&self, dir: &Path) {
        let mut tail = self.committer.tail();
        tail.owed.insert(self.seq, dir.to_owned());
    }

    /// Puts the change into the index and tells it, in its turn; returns when that is done.
    pub(crate) fn tell(self, effect: Effect) -> Result<Cursor, WriteError> {
        let committer = self.committer;
        let seq = self.finish(effect);
        committer.wait_told(seq)?;
        Ok(Cursor::new(committer.journal.epoch().clone(), seq))
    }

    /// Like [`Self::tell`], but leaves it to the caller to [wait](Committer::wait_told).
    pub(crate) fn finish(mut self, effect: Effect) -> Seq {
        if let Some(change) = self.change.take() {
            self.committer
                .finish(self.seq, Some(Told { change, effect }));
        }
        self.seq
    }
}

impl Drop for Committed<'_> {
    fn drop(&mut self) {
        if self.change.is_some() {
            self.committer.take_back(self.seq);
        }
    }
}

impl From<JournalError> for WriteError {
    fn from(error: JournalError) -> Self {
        match error {
            JournalError::Poisoned { cause } => Self::Poisoned(cause.to_string()),
            JournalError::Write { cause } => {
                Self::Storage(io::Error::new(cause.kind(), cause.to_string()))
            }
            other => Self::Storage(io::Error::other(other.to_string())),
        }
    }
}
