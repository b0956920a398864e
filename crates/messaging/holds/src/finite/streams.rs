//! The finite streams of a server or a cluster, on a broker.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker::{Broker, BrokerError, Pending, Published, Sink};
use jiff::Timestamp;
use mutex::lock;
use quota::Account;
use source::{Code, Fault, RETRY_SOON};
use wire::{Cursor, Epoch, Seq};

use super::entry::{Entry, Key, Maintenance, Operation, Proxy, Publication, Reconnect, Settings};
use super::reader::{Framing, Reader, Start};
use super::stream::{Receipt, State, Status};
use super::table::{Table, Task};
use crate::channel::Channel;
use crate::item::Meta;

/// A caller gets no new stream while they hold this many times what is free, and nobody does while
/// less than one part in so many is. A caller who is alone thus stops at three quarters.
const HELD_PER_FREE_MAX: u64 = 3;
const FREE_PART_MIN: u64 = 16;

/// The bounds that a configuration may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Streams that have not expired.
    pub finite_streams: usize,
    /// The size of one stream's events.
    pub finite_stream_bytes: usize,
    /// The size of all streams. New ones are refused before that, so that the open ones can finish.
    pub finite_bytes: usize,
}

impl Limits {
    /// The highest value of `finite_stream_bytes`. A stream's copy must fit in the broker's queue.
    pub const STREAM_BYTES_MAX: usize = broker::QUEUE_BYTES_MAX / 2;
}

impl Default for Limits {
    /// A stream has room for 50,000 of OpenAI's chunks, which take about 300 bytes each.
    fn default() -> Self {
        Self {
            finite_streams: 100_000,
            finite_stream_bytes: 16 << 20,
            finite_bytes: 512 << 20,
        }
    }
}

/// How long a stream lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// It fails if nothing is published for this long.
    pub idle_ms: u64,
    /// It expires this long after its end.
    pub keep_ms: u64,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            idle_ms: 60_000,
            keep_ms: 3_600_000,
        }
    }
}

/// The figures for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Streams in the state `open`.
    pub open: u64,
    /// Streams in the state `closed`.
    pub closed: u64,
    /// Streams in the state `failed`.
    pub failed: u64,
    /// What counts against [`Limits::finite_bytes`].
    pub bytes: u64,
    /// Requests that this node refused because of [`Limits::finite_streams`].
    pub refused_streams: u64,
    /// The same for [`Limits::finite_stream_bytes`].
    pub refused_stream_bytes: u64,
    /// The same for [`Limits::finite_bytes`].
    pub refused_bytes: u64,
}

/// The finite streams. Clones share them.
///
/// Call [`maintain`](Self::maintain) about once a second. All methods are cancel-safe, but a write
/// that was cancelled, or whose broker failed, may still be applied.
#[derive(Clone, Debug)]
pub struct Streams(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    broker: Arc<dyn Broker>,
    is_clustered: bool,
    limits: Limits,
    replica: Arc<Replica>,
    next_ticket: AtomicU64,
    /// The last cursor that was passed to [`Broker::discard`].
    discarded: Mutex<Option<Cursor>>,
    /// Only its counts of refusals are used.
    refusals: Mutex<Stats>,
}

/// What the broker's entries change.
#[derive(Debug)]
struct Replica {
    table: Mutex<Table>,
    /// The results of this node's entries, by ticket, while their writers wait.
    results: Mutex<HashMap<u64, Option<Result<Receipt, Fault>>>>,
}

/// Removes a ticket from [`Replica::results`], also if its writer is cancelled.
struct TicketGuard<'a>(&'a Replica, u64);

impl Streams {
    /// Applies the entries that `broker` retains, and fails the streams that cannot continue.
    pub async fn start(
        broker: Arc<dyn Broker>,
        limits: Limits,
        is_clustered: bool,
    ) -> Result<Self, Fault> {
        // The broker's first call replaces it.
        let position = Cursor::new(Epoch::from_random([0; 6]), Seq::ZERO);
        let replica = Arc::new(Replica {
            table: Mutex::new(Table::after(position)),
            results: Mutex::default(),
        });
        let streams = Self(Arc::new(Shared {
            broker: broker.clone(),
            is_clustered,
            limits,
            replica: replica.clone(),
            next_ticket: u64::from_le_bytes(random()?).into(),
            discarded: Mutex::default(),
            refusals: Mutex::default(),
        }));
        let started = broker.start(replica).await;
        started.map_err(|error| streams.fault(&error))?;
        let interrupted = streams.table().interrupted(is_clustered);
        match streams.write_maintenance(interrupted).await {
            // Nothing can be published either, so these streams fail once they are idle.
            Ok(()) | Err(BrokerError::StorageFull) => Ok(streams),
            Err(error) => Err(streams.fault(&error)),
        }
    }

    /// Waits until this node has every entry that any node has acknowledged.
    pub fn catch_up(&self) -> impl Future<Output = Result<(), Fault>> {
        let caught_up = self.0.broker.catch_up();
        // Readers may be anonymous, so the error has no details.
        let unavailable = |_| Fault::new(Code::BusUnavailable).retry_after(RETRY_SOON);
        async move { caught_up.await.map_err(unavailable) }
    }

    /// True if this node knows the stream. See [`catch_up`](Self::catch_up).
    pub fn contains(&self, name: &Channel) -> bool {
        self.table().get(name).is_some()
    }

    /// The stream as this node knows it.
    pub fn status(&self, name: &Channel) -> Option<Status> {
        Some(lock(self.table().get(name)?).stream.status())
    }

    /// All streams that this node knows, in no particular order.
    pub fn list(&self) -> Vec<(Channel, Status)> {
        let table = self.table();
        let streams = table.iter();
        streams
            .map(|(name, watched)| (name.clone(), lock(watched).stream.status()))
            .collect()
    }

    /// Returns `None` if the stream is unknown, or lacks the event that `start` names.
    /// [`disconnect`](Self::disconnect) finds the reader by `labels`.
    pub fn read(
        &self,
        name: &Channel,
        start: Start<'_>,
        framing: Framing,
        labels: Meta,
    ) -> Option<Reader> {
        Reader::open(self.table().get(name)?.clone(), start, framing, labels)
    }

    /// The stream whose first reader has received the ID `last`, if it has made `request` too.
    pub fn reconnect(&self, last: &Cursor, request: Key) -> Option<(Channel, Reconnect)> {
        let table = self.table();
        let name = table.name_of(&last.epoch)?;
        let stream = &lock(table.get(name)?).stream;
        let (reconnect, _) = stream.reconnect.as_ref()?;
        let is_same = stream.secret_epoch()? == last.epoch && reconnect.request == Some(request);
        is_same.then(|| (name.clone(), reconnect.clone()))
    }

    /// Creates a stream, unless it exists.
    pub async fn create(
        &self,
        name: &Channel,
        timeouts: Timeouts,
        owner: Account,
    ) -> Result<(), Fault> {
        self.write_creation(name, timeouts, owner, None).await
    }

    /// Creates a stream for a backend's response, or takes one to which nothing was published.
    /// Returns its producer. On a single server, the stream fails if the process ends first.
    pub async fn create_proxied(
        &self,
        name: &Channel,
        timeouts: Timeouts,
        owner: Account,
        reconnect: Option<Reconnect>,
    ) -> Result<Key, Fault> {
        let producer = Key::of(random::<16>()?);
        let secret = u64::from_le_bytes(random()?);
        let proxy = Proxy {
            producer,
            reconnect: reconnect.map(|reconnect| (reconnect, secret)),
        };
        self.write_creation(name, timeouts, owner, Some(proxy))
            .await?;
        Ok(producer)
    }

    /// Returns the cursor of each part, or `None` for a repeat.
    pub async fn publish(
        &self,
        name: &Channel,
        publication: Publication,
    ) -> Result<Vec<Option<Cursor>>, Fault> {
        let bytes: usize = publication.blocks().map(str::len).sum();
        self.admit_bytes(name, bytes as u64)?;
        let published = self.write(name, Operation::Publish(publication)).await;
        if matches!(&published, Err(fault) if fault.code == Code::TooLarge) {
            lock(&self.0.refusals).refused_stream_bytes += 1;
        }
        published
    }

    /// Aborts the readers that have all of `labels`, on every node. Returns the same as
    /// [`publish`](Self::publish) for one part.
    pub async fn disconnect(
        &self,
        name: &Channel,
        labels: Meta,
        key: Option<Key>,
    ) -> Result<Vec<Option<Cursor>>, Fault> {
        self.write(name, Operation::Disconnect(labels, key)).await
    }

    /// Fails idle streams, removes expired ones, and discards the entries that no stream needs.
    /// `now` is a monotonic clock, and `time` the wall clock.
    pub async fn maintain(&self, now: Duration, time: Timestamp) -> Result<(), Fault> {
        let broker = &self.0.broker;
        if broker.outage().is_some_and(|outage| outage.is_prolonged()) {
            self.table().disconnect_open();
        }
        let tasks = self.table().maintenance(now, time);
        let written = self.write_maintenance(tasks).await;
        let discardable = match written {
            Err(BrokerError::StorageFull) => self.table().discardable_when_full(now, time),
            _ => self.table().discardable(),
        };
        if lock(&self.0.discarded).as_ref() != Some(&discardable) {
            let discarded = broker.discard(&discardable).await;
            discarded.map_err(|error| self.fault(&error))?;
            *lock(&self.0.discarded) = Some(discardable);
        }
        written.map_err(|error| self.fault(&error))
    }

    /// The bounds of the streams.
    pub fn limits(&self) -> Limits {
        self.0.limits
    }

    /// The position of the last entry.
    pub fn head(&self) -> Cursor {
        self.table().position().clone()
    }

    /// The figures for metrics.
    pub fn stats(&self) -> Stats {
        let mut stats = *lock(&self.0.refusals);
        let table = self.table();
        stats.bytes = table.bytes.total();
        for (_, watched) in table.iter() {
            match lock(watched).stream.state() {
                State::Open => stats.open += 1,
                State::Closed => stats.closed += 1,
                State::Failed => stats.failed += 1,
            }
        }
        stats
    }

    async fn write_creation(
        &self,
        name: &Channel,
        timeouts: Timeouts,
        owner: Account,
        proxy: Option<Proxy>,
    ) -> Result<(), Fault> {
        let is_new = !self.contains(name);
        if is_new {
            self.admit_stream(&owner)?;
        }
        let settings = Settings {
            id: random()?,
            epoch: self.table().epoch().to_string(),
            idle_ms: timeouts.idle_ms,
            keep_ms: timeouts.keep_ms,
            bytes_max: self.0.limits.finite_stream_bytes as u64,
        };
        self.write(name, Operation::Create(settings, proxy)).await?;
        if is_new {
            self.table().set_owner(name, owner);
        }
        Ok(())
    }

    fn admit_stream(&self, owner: &Account) -> Result<(), Fault> {
        let table = self.table();
        let streams = self.0.limits.finite_streams as u64;
        let bytes = self.0.limits.finite_bytes as u64;
        let free = bytes.saturating_sub(table.bytes.total());
        let mut refusals = lock(&self.0.refusals);
        let limit = if !table.counts.admits(owner, 1, streams) {
            refusals.refused_streams += 1;
            format!("{streams} finite streams (`holds.finite_streams`)")
        } else if free < bytes / FREE_PART_MIN || table.bytes.of(owner) >= HELD_PER_FREE_MAX * free
        {
            refusals.refused_bytes += 1;
            format!("{bytes} bytes of finite streams (`holds.finite_bytes`)")
        } else {
            return Ok(());
        };
        Err(busy(&limit, &table))
    }

    fn admit_bytes(&self, name: &Channel, bytes: u64) -> Result<(), Fault> {
        let table = self.table();
        let limit = self.0.limits.finite_bytes as u64;
        let is_refused = |owner| bytes > 0 && !table.bytes.admits(owner, bytes, limit);
        if table.owner(name).is_some_and(is_refused) {
            lock(&self.0.refusals).refused_bytes += 1;
            let limit = format!("{limit} bytes of finite streams (`holds.finite_bytes`)");
            return Err(busy(&limit, &table));
        }
        Ok(())
    }

    /// Writes an entry, and returns its result on this node.
    async fn write(&self, name: &Channel, operation: Operation) -> Result<Receipt, Fault> {
        let results = &self.0.replica.results;
        let ticket = self.0.next_ticket.fetch_add(1, Ordering::Relaxed);
        lock(results).insert(ticket, None);
        let _guard = TicketGuard(&self.0.replica, ticket);
        let stored = self.queue(ticket, name, operation).await;
        stored.map_err(|error| self.fault(&error))?;
        let result = lock(results).get_mut(&ticket).and_then(Option::take);
        let dropped = || BrokerError::Unavailable("the entry was dropped from the log".into());
        result.unwrap_or_else(|| Err(self.fault(&dropped())))
    }

    async fn write_maintenance(&self, tasks: Vec<Task>) -> Result<(), BrokerError> {
        let queue = |(name, operation): Task| {
            let is_failure = matches!(operation, Operation::Maintain(_, Maintenance::Fail));
            let ticket = self.0.next_ticket.fetch_add(1, Ordering::Relaxed);
            (self.queue(ticket, &name, operation), name, is_failure)
        };
        let queued: Vec<_> = tasks.into_iter().map(queue).collect();
        let mut result = Ok(());
        for (stored, name, is_failure) in queued {
            let Err(error) = stored.await else { continue };
            // Its readers would otherwise wait for as long as nothing can be stored.
            if is_failure && let Some(watched) = self.table().get(&name) {
                lock(watched).disconnect(&Meta::new());
            }
            result = Err(error);
        }
        result
    }

    fn queue(&self, ticket: u64, name: &Channel, operation: Operation) -> Pending<Published> {
        let entry = Entry {
            ticket,
            name: name.as_str().to_owned(),
            operation,
        };
        self.0.broker.publish(entry.encode().into(), None)
    }

    fn table(&self) -> std::sync::MutexGuard<'_, Table> {
        lock(&self.0.replica.table)
    }

    fn fault(&self, error: &BrokerError) -> Fault {
        let code = match error {
            BrokerError::Full => Code::Busy,
            BrokerError::StorageFull => return Code::StorageFull.into(),
            BrokerError::Unavailable(_) if self.0.is_clustered => Code::BusUnavailable,
            BrokerError::Unavailable(_) => Code::Unready,
        };
        Fault::detailed(code, error.to_string()).retry_after(RETRY_SOON)
    }
}

impl Sink for Replica {
    fn reset(&self, cursor: &Cursor) {
        let mut table = lock(&self.table);
        table.disconnect_open();
        *table = Table::after(cursor.clone());
    }

    fn apply(&self, stored: broker::Entry) {
        let decoded = Entry::decode(&stored.payload);
        let named = decoded.and_then(|entry| Some((Channel::new(&entry.name).ok()?, entry)));
        let Some((name, entry)) = named else {
            // Any stream may have a hole now.
            return self.reset(&stored.cursor);
        };
        let result = lock(&self.table).apply((name, entry.operation), &stored);
        if let Some(slot) = lock(&self.results).get_mut(&entry.ticket) {
            *slot = Some(result);
        }
    }
}

impl Drop for TicketGuard<'_> {
    fn drop(&mut self) {
        lock(&self.0.results).remove(&self.1);
    }
}

fn busy(limit: &str, table: &Table) -> Fault {
    let detail = format!("this caller has its share of {limit}; raise that, or lower `keep_ms`");
    Fault::detailed(Code::Busy, detail).retry_after(table.next_expiry.max(RETRY_SOON))
}

fn random<const N: usize>() -> Result<[u8; N], Fault> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|_| Code::Internal)?;
    Ok(bytes)
}
