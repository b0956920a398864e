//! A [`Broker`] on a [`Log`].
//!
//! Each node appends its waiting entries as one record, with one record in flight. An entry's
//! sequence number is computed from the record's and from its index, so it needs no coordination.

use std::sync::{Arc, Mutex};

use broker::{
    Broker, BrokerError, Deduplicator, Entry, OUTAGE_GRACE, Outage, Pending, Published,
    QUEUE_BYTES_MAX, Sink,
};
use bytes::Bytes;
use mutex::lock;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use wire::{Cursor, Seq};

use crate::connection::RETRY_DELAY;
use crate::error::{AppendError, Error};
use crate::follower::Follower;
use crate::log::Log;
use crate::record::{Event, Record, Reset};

/// The first byte of a record.
const FORMAT: u8 = 1;

/// The sequence numbers of one entry.
const SPAN: u64 = 1 << 12;

/// The distance between the last entries of consecutive records. What a record's other entries do
/// not need belongs to the last entry before it. It leaves room for 2^40 records.
const RECORD_STRIDE: u64 = 1 << 24;
const LAST_SPAN: u64 = RECORD_STRIDE - GROUP_ENTRIES as u64 * SPAN;

/// The size of one record. A single entry may be larger.
const GROUP_ENTRIES: usize = 1024;
const GROUP_BYTES: usize = 512 << 10;

/// What each waiting entry adds to its length, for [`QUEUE_BYTES_MAX`].
const ENTRY_OVERHEAD: usize = 256;

/// The events that a start passes to its thread at once: as many as a follower reads ahead.
const REPLAY_EVENTS_MAX: usize = 64;

/// The id and the payload of each entry of a record.
type Group<'a> = Vec<(Option<&'a str>, &'a [u8])>;

/// Encodes a [`Group`]. Serde would encode each payload a byte at a time.
fn encode_group(group: &[Queued]) -> Vec<u8> {
    const HAS_ROOM: &str = "a vector has room for any header";
    let mut record = vec![FORMAT];
    postcard::to_extend(&group.len(), &mut record).expect(HAS_ROOM);
    for Queued { id, payload, .. } in group {
        postcard::to_extend(&(id.as_deref(), payload.len()), &mut record).expect(HAS_ROOM);
        record.extend_from_slice(payload);
    }
    record
}

/// Orders the entries of all nodes. Its methods may be called from any thread.
#[derive(Debug)]
pub struct JetStreamBroker {
    shared: Arc<Shared>,
    queue: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
    runtime: Handle,
}

#[derive(Debug)]
struct Shared {
    log: Log,
    /// The last record that the sink has applied.
    applied: watch::Sender<Option<Cursor>>,
    ids: Mutex<Deduplicator>,
}

#[derive(Debug)]
struct Queued {
    id: Option<String>,
    payload: Bytes,
    reply: oneshot::Sender<Result<Published, BrokerError>>,
    _room: OwnedSemaphorePermit,
}

impl JetStreamBroker {
    /// Creates a broker on `log`, with tasks on the current runtime that end when it is dropped.
    pub fn new(log: Log) -> Self {
        let (queue, queued) = mpsc::channel(QUEUE_BYTES_MAX / ENTRY_OVERHEAD);
        let shared = Arc::new(Shared {
            log,
            applied: watch::Sender::new(None),
            ids: Mutex::default(),
        });
        tokio::spawn(shared.clone().write(queued));
        Self {
            shared,
            queue,
            room: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
            runtime: Handle::current(),
        }
    }

    /// Runs `future` on the runtime, so that the caller needs none.
    fn spawn(
        &self,
        future: impl Future<Output = Result<(), BrokerError>> + Send + 'static,
    ) -> Pending<()> {
        let task = self.runtime.spawn(future);
        Box::pin(async { task.await.unwrap_or_else(|_| Err(stopped())) })
    }
}

impl Broker for JetStreamBroker {
    fn start(&self, sink: Arc<dyn Sink>) -> Pending<()> {
        let (shared, queue) = (self.shared.clone(), self.queue.downgrade());
        let (starting, started) = oneshot::channel();
        self.runtime.spawn(async move {
            let Some(mut follower) = shared.clone().replay(sink.clone(), started).await else {
                return;
            };
            while queue.strong_count() > 0 {
                if let Ok(event) = timeout(OUTAGE_GRACE, follower.next()).await {
                    shared.apply(&event, &*sink);
                }
            }
        });
        let shared = self.shared.clone();
        self.spawn(async move {
            let _starting = starting;
            // A long log takes a while, so only an outage ends the wait.
            loop {
                match shared.catch_up().await {
                    Err(_) if shared.log.outage().is_none() => {}
                    result => return result,
                }
            }
        })
    }

    fn publish(&self, payload: Bytes, id: Option<&str>) -> Pending<Published> {
        let size = u32::try_from(payload.len() + ENTRY_OVERHEAD).unwrap_or(u32::MAX);
        let Ok(_room) = self.room.clone().try_acquire_many_owned(size) else {
            return Box::pin(std::future::ready(Err(BrokerError::Full)));
        };
        let (id, (reply, replied)) = (id.map(str::to_owned), oneshot::channel());
        // The channel has a slot for every entry that has room.
        let _ = self.queue.try_send(Queued {
            id,
            payload,
            reply,
            _room,
        });
        Box::pin(async { replied.await.unwrap_or_else(|_| Err(stopped())) })
    }

    fn catch_up(&self) -> Pending<()> {
        let shared = self.shared.clone();
        self.spawn(async move { shared.catch_up().await })
    }

    fn discard(&self, last: &Cursor) -> Pending<()> {
        let log = self.shared.log.clone();
        // The next entry may be in a record of several messages, whose number is that of the last.
        let messages_max = (GROUP_BYTES + QUEUE_BYTES_MAX).div_ceil(log.part_bytes()) as u64;
        let record = (last.seq.get() / RECORD_STRIDE).saturating_sub(messages_max);
        let last = Cursor::new(last.epoch.clone(), Seq::new(record));
        self.spawn(async move {
            if last.seq == Seq::ZERO {
                return Ok(());
            }
            Ok(log.purge(&last).await?)
        })
    }

    fn outage(&self) -> Option<Outage> {
        self.shared.log.outage()
    }

    fn is_full(&self) -> bool {
        self.shared.log.0.bus.is_full()
    }

    fn span(&self) -> u64 {
        SPAN
    }

    fn span_at(&self, seq: Seq) -> u64 {
        match seq.get() % RECORD_STRIDE {
            0 => LAST_SPAN,
            _ => SPAN,
        }
    }
}

impl Shared {
    /// Applies the log from its start until the sender of `started` is dropped. Returns `None` if
    /// the runtime shuts down.
    ///
    /// Memory that another thread frees is slow to be reused. So one thread runs the sink, where a
    /// task would leave a history's worth behind on each worker. The records are freed on the
    /// runtime, which has allocated them.
    async fn replay(
        self: Arc<Self>,
        sink: Arc<dyn Sink>,
        mut started: oneshot::Receiver<()>,
    ) -> Option<Follower> {
        let mut follower = self.log.follow(None);
        let (batches, mut received) = mpsc::channel::<(Vec<Event>, oneshot::Sender<_>)>(1);
        spawn_blocking(move || {
            while let Some((batch, reply)) = received.blocking_recv() {
                for event in &batch {
                    self.apply(event, &*sink);
                }
                let _ = reply.send(batch);
            }
        });
        loop {
            let mut batch = tokio::select! {
                biased;
                _ = &mut started => return Some(follower),
                event = follower.next() => vec![event],
            };
            batch.extend(std::iter::from_fn(|| follower.try_next()).take(REPLAY_EVENTS_MAX));
            let (reply, applied) = oneshot::channel();
            batches.send((batch, reply)).await.ok()?;
            applied.await.ok()?;
        }
    }

    async fn write(self: Arc<Self>, mut queued: mpsc::Receiver<Queued>) {
        while let Some(first) = queued.recv().await {
            let (mut bytes, mut group) = (first.payload.len(), vec![first]);
            while group.len() < GROUP_ENTRIES
                && bytes < GROUP_BYTES
                && let Ok(next) = queued.try_recv()
            {
                bytes += next.payload.len();
                group.push(next);
            }
            let stored = self.log.append(encode_group(&group).into(), None).await;
            let stored = stored.map_err(|error| match error {
                AppendError::Bus(error) => error.into(),
                error => BrokerError::Unavailable(error.to_string()),
            });
            tokio::spawn(self.clone().acknowledge(group, stored));
        }
    }

    async fn acknowledge(self: Arc<Self>, group: Vec<Queued>, stored: Result<Cursor, BrokerError>) {
        let stored = match stored {
            Ok(record) => self.applied(&record).await.map(|()| record),
            failed => failed,
        };
        let (count, ids) = (group.len(), lock(&self.ids));
        for (index, entry) in group.into_iter().enumerate() {
            let _ = entry.reply.send(stored.clone().map(|record| {
                let own = entry_seq(record.seq, index, count);
                let first = entry.id.and_then(|id| ids.get(&id));
                let first = first.map_or(own, |first| first.min(own));
                Published {
                    cursor: Cursor::new(record.epoch, first),
                    is_duplicate: first != own,
                }
            }));
        }
    }

    async fn catch_up(&self) -> Result<(), BrokerError> {
        let deadline = Instant::now() + OUTAGE_GRACE;
        loop {
            let is_hopeless = self.log.outage().is_some_and(|it| it.is_prolonged());
            match self.log.head().await {
                Ok(head) => return self.applied(&head.cursor).await,
                Err(Error::Full(_)) => return Err(BrokerError::StorageFull),
                Err(error) if is_hopeless || Instant::now() >= deadline => return Err(error.into()),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Waits until the sink has applied the record at `cursor`.
    async fn applied(&self, cursor: &Cursor) -> Result<(), BrokerError> {
        let mut applied = self.applied.subscribe();
        let waiting = applied.wait_for(|it| it.as_ref().is_some_and(|it| covers(it, cursor)));
        let late = || format!("this node is behind the stream {}", self.log.stream());
        let waited = timeout(OUTAGE_GRACE, waiting).await;
        waited
            .map(drop)
            .map_err(|_| BrokerError::Unavailable(late()))
    }

    fn apply(&self, event: &Event, sink: &dyn Sink) {
        let applied = self.applied.borrow().clone();
        let is_applied = |cursor: &Cursor| applied.as_ref().is_some_and(|it| covers(it, cursor));
        let cursor = match event {
            Event::Record(Record { cursor, .. }) | Event::Reset(cursor, Reset::Hole)
                if is_applied(cursor) =>
            {
                return;
            }
            Event::Record(record) => {
                if self.apply_record(record, sink).is_none() {
                    let (stream, cursor) = (self.log.stream(), &record.cursor);
                    tracing::warn!(stream, %cursor, "skipped a record of an unknown format");
                    sink.reset(&end_of(cursor));
                }
                record.cursor.clone()
            }
            Event::Reset(cursor, _) => {
                let mut cursor = cursor.clone();
                // Subscribers would take the records of an earlier epoch for new ones.
                let head = self.log.known_head();
                if head.cursor.epoch == cursor.epoch {
                    cursor.seq = cursor.seq.max(head.epoch_start);
                }
                if applied.is_some_and(|it| it.epoch != cursor.epoch) {
                    *lock(&self.ids) = Deduplicator::default();
                }
                sink.reset(&end_of(&cursor));
                cursor
            }
        };
        self.applied.send_replace(Some(cursor));
    }

    fn apply_record(&self, record: &Record, sink: &dyn Sink) -> Option<()> {
        let group: Group<'_> = match record.payload.split_first() {
            None => return Some(()),
            Some((&FORMAT, encoded)) => postcard::from_bytes(encoded).ok()?,
            Some(_) => return None,
        };
        let count = Some(group.len()).filter(|count| *count <= GROUP_ENTRIES)?;
        for (index, (id, payload)) in group.into_iter().enumerate() {
            let seq = entry_seq(record.cursor.seq, index, count);
            if id.is_none_or(|id| lock(&self.ids).insert(id, seq, record.time)) {
                sink.apply(Entry {
                    cursor: Cursor::new(record.cursor.epoch.clone(), seq),
                    time: record.time,
                    // A slice would keep the whole record in memory.
                    payload: Bytes::copy_from_slice(payload),
                });
            }
        }
        Some(())
    }
}

fn covers(position: &Cursor, cursor: &Cursor) -> bool {
    position.epoch == cursor.epoch && position.seq >= cursor.seq
}

/// The sequence number of entry `index` of the `count` in the record at `record`.
const fn entry_seq(record: Seq, index: usize, count: usize) -> Seq {
    Seq::new(record.get() * RECORD_STRIDE - (count - 1 - index) as u64 * SPAN)
}

/// The last sequence number that belongs to an entry of `record`.
fn end_of(record: &Cursor) -> Cursor {
    let end = match record.seq {
        Seq::ZERO => 0,
        seq => entry_seq(seq, 0, 1).get() + LAST_SPAN - 1,
    };
    Cursor::new(record.epoch.clone(), Seq::new(end))
}

fn stopped() -> BrokerError {
    BrokerError::Unavailable("the server is shutting down".into())
}
