//! A [`Broker`] on a [`Journal`].
//!
//! One thread writes all waiting entries with one sync, and then applies them. A restart continues
//! the epoch with every acknowledged entry that is still retained, and skips sequence numbers. A
//! journal that is damaged, is a copy or has no numbers left is set aside for a new epoch.
//!
//! A restart reads the journal twice: `open` verifies it, and `start` applies one entry at a time.
//! So only the sink keeps entries in memory, within its own limits.

use std::collections::VecDeque;
use std::future::ready;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, mpsc};
use std::time::Instant;

use bytes::Bytes;
use futures_channel::oneshot;
use jiff::Timestamp;
use journal::{Journal, JournalError, OpenError, Opened};
use storage::Storage;
use wire::{Cursor, Epoch, Seq};

use crate::{
    Broker, BrokerError, Deduplicator, Entry, Outage, Pending, Published, QUEUE_BYTES_MAX, Sink,
};

/// The first byte of a record.
const FORMAT: u8 = 1;

/// What each waiting entry adds to its length, for [`QUEUE_BYTES_MAX`].
const ENTRY_OVERHEAD: usize = 256;

/// About what a record takes on disk besides its payload.
const RECORD_OVERHEAD: usize = 40;

/// Smaller segments would spend most syncs on the directory.
const SEGMENT_BYTES_MIN: u64 = 64 << 10;

/// The time in Unix microseconds, the id and the payload.
type Record<'a> = (i64, Option<&'a str>, &'a [u8]);

/// The error and the time of the failed sync or replay, after which every write is rejected.
type Poison = OnceLock<(String, Instant)>;

/// The location and limits of a [`JournalBroker`].
#[derive(Clone, Debug)]
pub struct JournalConfig {
    /// The directory, relative to the root of the storage. Its parent must exist.
    pub dir: PathBuf,
    /// The oldest entries are dropped beyond this size, a segment at a time.
    pub bytes_max: u64,
    /// The sequence numbers of one entry. It must be the same at every start.
    pub span: u64,
}

/// Orders the entries of one node, and keeps them across restarts.
#[derive(Debug)]
pub struct JournalBroker {
    span: u64,
    queue: mpsc::Sender<Request>,
    queued_bytes: Arc<AtomicUsize>,
    poison: Arc<Poison>,
    /// True if the last write failed for lack of disk space.
    is_full: Arc<AtomicBool>,
    /// The writer, until it starts.
    unstarted: Mutex<Option<Writer>>,
}

#[derive(Debug)]
enum Request {
    Store(Queued),
    /// Discards the records below this number.
    Discard(Seq, oneshot::Sender<Result<(), BrokerError>>),
}

#[derive(Debug)]
struct Queued {
    id: Option<String>,
    payload: Bytes,
    reply: oneshot::Sender<Result<Published, BrokerError>>,
}

#[derive(Debug)]
struct Stored {
    number: Seq,
    time: Timestamp,
    id: Option<String>,
    payload: Bytes,
}

#[derive(Debug)]
struct Writer {
    journal: Arc<Journal>,
    config: JournalConfig,
    queue: mpsc::Receiver<Request>,
    queued_bytes: Arc<AtomicUsize>,
    /// The first record and the size of each run of records, which is about a segment.
    runs: VecDeque<(Seq, u64)>,
    /// The open segment has no record before this one.
    segment_start: Seq,
    is_failing: bool,
    is_full: Arc<AtomicBool>,
    poison: Arc<Poison>,
}

impl JournalBroker {
    /// Verifies the journal, or begins one with `new_epoch`. Blocks on the disk.
    pub fn open(
        storage: Arc<dyn Storage>,
        config: JournalConfig,
        new_epoch: Epoch,
    ) -> Result<Self, OpenError> {
        let limits = journal::Config {
            segment_bytes_max: config.segment_bytes(),
            queue_bytes_max: 2 * QUEUE_BYTES_MAX,
            record_bytes_max: 2 * QUEUE_BYTES_MAX,
            ..journal::Config::new(&config.dir)
        };
        let mut is_decodable = true;
        let opened = Journal::open(storage.clone(), limits.clone(), &mut |record| {
            is_decodable &= Stored::decode(record).is_some();
        })?;
        let replace = |reason: &str| {
            tracing::warn!(
                journal = %config.dir.display(),
                reason,
                "journal started a new epoch; reconnecting clients will receive a gap"
            );
            Journal::create(
                storage.clone(),
                limits.clone(),
                new_epoch.clone(),
                Seq::new(1),
            )
        };
        let journal = match opened {
            Opened::Absent => Journal::create(storage, limits, new_epoch, Seq::new(1))?,
            Opened::Unusable { reason } => replace(&reason.to_string())?,
            Opened::Ready { .. } if !is_decodable => replace("a record has an unknown format")?,
            Opened::Ready { journal, .. } if journal.last() > config.last_number_max() => {
                replace("its sequence numbers are used up")?
            }
            Opened::Ready { journal, .. } => journal,
        };
        let ((sender, queue), queued_bytes) = (mpsc::channel(), Arc::<AtomicUsize>::default());
        let (span, runs) = (config.span, VecDeque::new());
        let writer = Writer {
            segment_start: journal.oldest(),
            journal: Arc::new(journal),
            config,
            queue,
            queued_bytes: queued_bytes.clone(),
            runs,
            is_failing: false,
            is_full: Arc::default(),
            poison: Arc::default(),
        };
        Ok(Self {
            span,
            queue: sender,
            queued_bytes,
            poison: writer.poison.clone(),
            is_full: writer.is_full.clone(),
            unstarted: Mutex::new(Some(writer)),
        })
    }
}

impl Broker for JournalBroker {
    fn start(&self, sink: Arc<dyn Sink>) -> Pending<()> {
        let unstarted = self.unstarted.lock();
        let unstarted = unstarted.unwrap_or_else(PoisonError::into_inner).take();
        let (started, result) = oneshot::channel();
        if let Some(writer) = unstarted {
            let thread = std::thread::Builder::new().name("broker".into());
            if let Err(error) = thread.spawn(move || writer.run(sink, started)) {
                return Box::pin(ready(Err(BrokerError::Unavailable(error.to_string()))));
            }
        }
        Box::pin(async { result.await.unwrap_or_else(|_| Err(stopped())) })
    }

    fn publish(&self, payload: Bytes, id: Option<&str>) -> Pending<Published> {
        let (id, (reply, result)) = (id.map(str::to_owned), oneshot::channel());
        let queued = Queued { id, payload, reply };
        let size = queued.size();
        if self.queued_bytes.fetch_add(size, Ordering::Relaxed) + size > QUEUE_BYTES_MAX {
            self.queued_bytes.fetch_sub(size, Ordering::Relaxed);
            return Box::pin(ready(Err(BrokerError::Full)));
        }
        // If the writer has stopped, this drops `reply`.
        let _ = self.queue.send(Request::Store(queued));
        Box::pin(async { result.await.unwrap_or_else(|_| Err(stopped())) })
    }

    fn catch_up(&self) -> Pending<()> {
        Box::pin(ready(Ok(())))
    }

    fn discard(&self, last: &Cursor) -> Pending<()> {
        let first_kept = Seq::new(last.seq.get() / self.span).next();
        let (reply, result) = oneshot::channel();
        let _ = self.queue.send(Request::Discard(first_kept, reply));
        Box::pin(async { result.await.unwrap_or_else(|_| Err(stopped())) })
    }

    fn outage(&self) -> Option<Outage> {
        self.poison.get().map(|(reason, since)| Outage {
            reason: reason.clone(),
            duration: since.elapsed(),
        })
    }

    fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    fn span(&self) -> u64 {
        self.span
    }
}

impl Writer {
    /// Runs until the broker is dropped.
    fn run(mut self, sink: Arc<dyn Sink>, started: oneshot::Sender<Result<(), BrokerError>>) {
        let floor = Seq::new(self.journal.oldest().get() * self.config.span - 1);
        let mut applier = Applier::new(sink, &Cursor::new(self.journal.epoch().clone(), floor));
        let replayed = self.journal.clone().replay(&mut |record| {
            // `open` has decoded the same records.
            if let Some(stored) = Stored::decode(record) {
                self.apply(stored, &mut applier);
            }
        });
        if let Err(error) = replayed {
            // A new entry would follow a hole that the sink does not know of.
            let cause = &error.source;
            let reason = format!("cannot read the {error}: {cause}; check the disk and restart");
            self.poison.get_or_init(|| (reason.clone(), Instant::now()));
            let _ = started.send(Err(BrokerError::Unavailable(reason)));
            return;
        }
        let _ = started.send(Ok(()));
        while let Ok(first) = self.queue.recv() {
            let requests: Vec<_> = [first].into_iter().chain(self.queue.try_iter()).collect();
            let mut group = Vec::with_capacity(requests.len());
            for request in requests {
                match request {
                    Request::Store(queued) => group.push(queued),
                    Request::Discard(first_kept, reply) => _ = reply.send(self.discard(first_kept)),
                }
            }
            if !group.is_empty() {
                self.commit(group, &mut applier);
            }
        }
    }

    fn discard(&mut self, first_kept: Seq) -> Result<(), BrokerError> {
        let failed = |error: JournalError| match error.is_storage_full() {
            true => BrokerError::StorageFull,
            false => BrokerError::Unavailable(error.to_string()),
        };
        // This comes first, because a new segment needs room.
        self.journal.retain_from(first_kept).map_err(failed)?;
        // Only whole segments can be deleted, so the open one ends once it has a discarded record.
        if first_kept > self.segment_start {
            self.journal.begin_segment().map_err(failed)?;
            self.segment_start = self.journal.last().next();
            self.journal.retain_from(first_kept).map_err(failed)?;
        }
        while self
            .runs
            .get(1)
            .is_some_and(|(first, _)| *first <= first_kept)
        {
            self.runs.pop_front();
        }
        Ok(())
    }

    fn commit(&mut self, group: Vec<Queued>, applier: &mut Applier) {
        self.trim();
        let (first, size) = (
            self.journal.next_after(self.journal.last()),
            group.iter().map(Queued::size).sum(),
        );
        let time = Timestamp::from_microsecond(Timestamp::now().as_microsecond());
        let time = time.unwrap_or_default();
        let written = self.write(first, time, &group);
        let is_full = written.as_ref().is_err_and(JournalError::is_storage_full);
        self.is_full.store(is_full, Ordering::Relaxed);
        let written = written.map_err(|error| {
            let cause = std::error::Error::source(&error).map(|it| format!(": {it}"));
            format!("{error}{}", cause.unwrap_or_default())
        });
        self.queued_bytes.fetch_sub(size, Ordering::Relaxed);
        if let (Err(error), false) = (&written, self.is_failing) {
            tracing::warn!(journal = %self.config.dir.display(), error, "cannot store entries");
        }
        self.is_failing = written.is_err();
        // A full disk is no outage: only a later write could show that it has ended.
        if let (Err(error), true) = (&written, self.journal.is_poisoned()) {
            self.poison.get_or_init(|| (error.clone(), Instant::now()));
        }
        for (number, Queued { id, payload, reply }) in (first.get()..).map(Seq::new).zip(group) {
            let stored = Stored {
                number,
                time,
                id,
                payload,
            };
            let _ = reply.send(match &written {
                Ok(()) => Ok(self.apply(stored, applier)),
                Err(_) if is_full => Err(BrokerError::StorageFull),
                Err(error) => Err(BrokerError::Unavailable(error.clone())),
            });
        }
    }

    /// The journal's limits exceed the queue's, so it takes all of `group` or none.
    fn write(&self, first: Seq, time: Timestamp, group: &[Queued]) -> Result<(), JournalError> {
        let mut last = None;
        for (number, entry) in (first.get()..).map(Seq::new).zip(group) {
            // Serde would encode the payload a byte at a time.
            let header = (time.as_microsecond(), &entry.id, entry.payload.len());
            let mut bytes = vec![FORMAT];
            postcard::to_extend(&header, &mut bytes).expect("a vector has room for any header");
            bytes.extend_from_slice(&entry.payload);
            last = Some(self.journal.append(number, &bytes)?);
        }
        last.map_or(Ok(()), |ticket| self.journal.wait(&ticket))
    }

    fn apply(&mut self, stored: Stored, applier: &mut Applier) -> Published {
        let size = (stored.payload.len() + RECORD_OVERHEAD) as u64;
        match self.runs.back_mut() {
            Some((_, bytes)) if *bytes < self.config.segment_bytes() => *bytes += size,
            _ => self.runs.push_back((stored.number, size)),
        }
        let seq = Seq::new(stored.number.get() * self.config.span);
        let entry = Entry {
            cursor: Cursor::new(self.journal.epoch().clone(), seq),
            time: stored.time,
            payload: stored.payload,
        };
        applier.apply(entry, stored.id.as_deref())
    }

    /// Deletes the segments that are not needed to keep `bytes_max`.
    fn trim(&mut self) {
        while self.runs.iter().skip(1).map(|it| it.1).sum::<u64>() > self.config.bytes_max {
            self.runs.pop_front();
            // A segment that stays is tried again with the next one.
            let _ = self.journal.retain_from(self.runs[0].0);
        }
    }
}

impl JournalConfig {
    /// A start leaves a sixteenth of all numbers for its run: 10^12 entries at a span of 2^20.
    const fn last_number_max(&self) -> Seq {
        Seq::new(u64::MAX / self.span / 16 * 15)
    }

    fn segment_bytes(&self) -> u64 {
        (self.bytes_max / 4).clamp(SEGMENT_BYTES_MIN, journal::Config::SEGMENT_BYTES_MAX)
    }
}

impl Queued {
    fn size(&self) -> usize {
        self.payload.len() + self.id.as_deref().map_or(0, str::len) + ENTRY_OVERHEAD
    }
}

impl Stored {
    fn decode(record: journal::Record<'_>) -> Option<Self> {
        let encoded = record.payload.strip_prefix(&[FORMAT])?;
        let (time, id, payload): Record<'_> = postcard::from_bytes(encoded).ok()?;
        Some(Self {
            number: record.seq,
            time: Timestamp::from_microsecond(time).ok()?,
            id: id.map(str::to_owned),
            payload: Bytes::copy_from_slice(payload),
        })
    }
}

fn stopped() -> BrokerError {
    BrokerError::Unavailable("the journal's writer has stopped".into())
}

/// Passes entries to a sink, except those that repeat an id.
pub(crate) struct Applier {
    sink: Arc<dyn Sink>,
    ids: Deduplicator,
}

impl Applier {
    /// Resets `sink` to `floor`.
    pub(crate) fn new(sink: Arc<dyn Sink>, floor: &Cursor) -> Self {
        sink.reset(floor);
        let ids = Deduplicator::default();
        Self { sink, ids }
    }

    pub(crate) fn apply(&mut self, entry: Entry, id: Option<&str>) -> Published {
        let mut cursor = entry.cursor.clone();
        let repeated = id.filter(|id| !self.ids.insert(id, cursor.seq, entry.time));
        match repeated.and_then(|id| self.ids.get(id)) {
            Some(first) => cursor.seq = first,
            None => self.sink.apply(entry),
        }
        Published {
            cursor,
            is_duplicate: repeated.is_some(),
        }
    }
}
