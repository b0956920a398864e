//! Follows a log without a JetStream consumer.
//!
//! NATS republishes each stored message on core NATS, which is the fast path and may drop messages.
//! Whatever is missing is fetched by sequence number from any replica. A message counts as lost
//! only if [no replica has it](crate::replicas). A poll of the head finds a lost last message, a
//! recreated stream and an outage.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::{Message, StatusCode, Subscriber};
use futures_util::StreamExt;
use mutex::lock;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use wire::{Cursor, Seq};

use crate::connection::{REQUEST_TIMEOUT, RETRY_DELAY};
use crate::error::Error;
use crate::log::{Head, Log, Stored};
use crate::record::{Assembler, Event, Part, Reset};
use crate::replicas::Query;

/// How often the head is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A new leader may report an old head while it applies its backlog, but not for this long.
const REGRESSION_GRACE: Duration = Duration::from_secs(3);

/// The size of one fetch.
const FETCH_MESSAGES: usize = 1024;
const FETCH_BYTES: usize = 4 << 20;

/// What is read ahead of the owner. A single record may be larger.
const QUEUE_EVENTS: usize = 64;
const QUEUE_BYTES: usize = 2 << 20;

/// An event, and its share of [`QUEUE_BYTES`].
type Queued = (Event, OwnedSemaphorePermit);

/// The events of a log, in order. It never ends: failures are retried, and reported by
/// [`Log::outage`]. Dropping it stops following.
#[derive(Debug)]
pub struct Follower(mpsc::Receiver<Queued>);

impl Follower {
    /// Waits for the next event. Cancel-safe.
    pub async fn next(&mut self) -> Event {
        match self.0.recv().await {
            Some((event, _room)) => event,
            // The runtime is shutting down.
            None => std::future::pending().await,
        }
    }

    /// The next event, if it has arrived.
    pub fn try_next(&mut self) -> Option<Event> {
        self.0.try_recv().ok().map(|(event, _room)| event)
    }
}

impl Log {
    /// Follows the log from after the record at `after`. Without it, the first event is
    /// [`Reset::Start`], followed by the oldest record.
    pub fn follow(&self, after: Option<Cursor>) -> Follower {
        self.start_follower(after, false)
    }

    /// Like [`follow`](Self::follow), for a log that its owner [purges](Self::purge). A hole at the
    /// start of the stream is neither logged nor counted as a loss.
    pub fn follow_with_purges(&self, after: Cursor) -> Follower {
        self.start_follower(Some(after), true)
    }

    fn start_follower(&self, after: Option<Cursor>, expects_purges: bool) -> Follower {
        let (events, receiver) = mpsc::channel(QUEUE_EVENTS);
        let task = Task {
            log: self.clone(),
            head: self.known_head(),
            is_started: after.is_some(),
            assembler: Assembler::after(after.unwrap_or_else(|| self.known_head().cursor)),
            events: events.clone(),
            room: Arc::new(Semaphore::new(QUEUE_BYTES)),
            live: None,
            regressed: None,
            expects_purges,
        };
        tokio::spawn(async move {
            tokio::select! {
                () = task.run() => {}
                () = events.closed() => {}
            }
        });
        Follower(receiver)
    }
}

struct Task {
    log: Log,
    head: Head,
    is_started: bool,
    assembler: Assembler,
    events: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
    /// The republished messages. Dropped while far behind, so that they do not pile up in memory.
    live: Option<Subscriber>,
    /// Since when the leader reports a head below this follower's position.
    regressed: Option<Instant>,
    expects_purges: bool,
}

impl Task {
    async fn run(mut self) {
        let client = self.log.0.bus.client().clone();
        loop {
            if self.live.is_none() {
                // This fails only when the client has shut down.
                let Ok(live) = client.subscribe(self.log.live_subjects()).await else {
                    return;
                };
                self.live = Some(live);
            }
            let began = Instant::now();
            let result = self.synchronize().await;
            self.report(began, result.as_ref().err());
            let pause = match result {
                Ok(()) => POLL_INTERVAL,
                Err(_) => RETRY_DELAY,
            };
            self.listen(Instant::now() + pause).await;
            if result.is_err() {
                sleep_until(began + RETRY_DELAY).await;
            }
        }
    }

    fn report(&self, began: Instant, error: Option<&Error>) {
        let (mut failure, stream) = (lock(&self.log.0.failure), self.log.stream());
        match (failure.take(), error) {
            (None, None) => {}
            (Some(_), None) => tracing::info!(stream, "following the stream again"),
            (None, Some(error)) => {
                tracing::warn!(stream, %error, "cannot follow the stream");
                *failure = Some((began, error.to_string()));
            }
            (Some((since, _)), Some(error)) => *failure = Some((since, error.to_string())),
        }
    }

    /// Takes republished messages until `deadline`, or until one is out of sequence.
    async fn listen(&mut self, deadline: Instant) {
        let mut poll = pin!(sleep_until(deadline));
        while let Some(live) = &mut self.live {
            let message = tokio::select! {
                biased;
                () = &mut poll => return,
                Some(message) = live.next() => message,
            };
            let Some(part) = self.parse(message).filter(|_| self.is_started) else {
                return;
            };
            let is_known = part.seq <= self.assembler.seq();
            if is_known && self.assembler.time.is_none_or(|last| part.time <= last) {
                continue;
            }
            if part.seq != self.assembler.seq() + 1 || self.regressed.is_some() {
                return;
            }
            self.push(part).await;
        }
    }

    /// Reads up to the leader's head.
    async fn synchronize(&mut self) -> Result<(), Error> {
        self.head = self.log.head().await?;
        let is_same = self.head.cursor.epoch == self.assembler.cursor.epoch;
        if !self.is_started || !is_same {
            let reason = match self.is_started {
                true => Reset::Epoch,
                false => Reset::Start,
            };
            let floor = self.floor().await?;
            (self.assembler, self.is_started) = (Assembler::after(floor.clone()), true);
            self.send(Event::Reset(floor, reason)).await;
        }
        self.check_history().await?;
        while self.assembler.seq() < self.head.cursor.seq.get() {
            let before = self.assembler.seq();
            if self.head.cursor.seq.get() - before > FETCH_MESSAGES as u64 {
                self.live = None;
            }
            // A replica that skips a message is damaged, unless the others lack it too.
            if self.fetch().await > Some(self.assembler.seq()) {
                let query = self.query_from(self.assembler.seq() + 1);
                self.log.0.bus.audit(self.log.stream(), query);
            }
            if self.assembler.seq() == before {
                self.fetch_from_any().await?;
            }
            self.report(Instant::now(), None);
        }
        Ok(())
    }

    /// Begins a new epoch if the stream no longer has the last message that was read from it.
    async fn check_history(&mut self) -> Result<(), Error> {
        let seq = self.assembler.seq();
        let is_lost = if self.head.cursor.seq.get() < seq {
            let since = *self.regressed.get_or_insert_with(Instant::now);
            if since.elapsed() < REGRESSION_GRACE {
                return Err(Error::unavailable("the stream's leader is behind"));
            }
            true
        } else if let Some(time) = self.assembler.time {
            let stored = self.get(json!({ "seq": seq })).await?;
            stored.is_some_and(|it| it.time != time)
        } else {
            false
        };
        if !is_lost {
            self.regressed = None;
            return Ok(());
        }
        self.regressed.get_or_insert_with(Instant::now);
        self.log.replace_epoch(&self.assembler.cursor.epoch).await?;
        sleep(RETRY_DELAY).await;
        Err(Error::unavailable("the stream has lost stored messages"))
    }

    /// Takes as many of the next messages as one replica delivers in sequence. If it lacks the
    /// next, returns the first that it may have instead.
    async fn fetch(&mut self) -> Option<u64> {
        let client = self.log.0.bus.client().clone();
        let (inbox, stream) = (client.new_inbox(), self.log.stream());
        let mut responses = client.subscribe(inbox.clone()).await.ok()?;
        let request = json!({
            "seq": self.assembler.seq() + 1,
            "next_by_subj": self.head.subject,
            "batch": FETCH_MESSAGES,
            "max_bytes": FETCH_BYTES,
        });
        let (subject, body) = (format!("$JS.API.DIRECT.GET.{stream}"), request.to_string());
        let sent = client.publish_with_reply(subject, inbox, body.into());
        sent.await.ok()?;
        loop {
            let message = timeout(REQUEST_TIMEOUT, responses.next()).await.ok()??;
            let part = self.parse(message)?;
            if part.seq != self.assembler.seq() + 1 {
                return Some(part.seq);
            }
            if part.numbers.is_none() {
                return Some(part.seq + 1);
            }
            self.push(part).await;
        }
    }

    /// Takes the next message that any replica has, behind a hole if there is one.
    async fn fetch_from_any(&mut self) -> Result<(), Error> {
        let next = self.assembler.seq() + 1;
        let query = self.query_from(next);
        let mut found = self.get(query.to_json()).await?.map(Stored::into_part);
        // Another replica may have an intact copy of a message without its numbers.
        let known = found
            .as_ref()
            .map(|part| part.seq + u64::from(part.numbers.is_none()));
        let bus = &self.log.0.bus;
        if known != Some(next) {
            let better = bus.search_replicas(self.log.stream(), &query, known);
            found = better.await?.or(found);
        }
        let end = found.as_ref().map(|part| part.seq - 1);
        let end = end.unwrap_or_else(|| self.head.cursor.seq.get());
        if end >= next {
            self.skip_hole(&query, end).await?;
        }
        if let Some(part) = found {
            self.push(part).await;
        }
        Ok(())
    }

    /// Passes over the messages up to `end`, which `query` has found on no replica.
    async fn skip_hole(&mut self, query: &Query, end: u64) -> Result<(), Error> {
        // The responses may come from a deposed leader, from a new one that is behind, or from a
        // new stream.
        let head = self.log.head().await?;
        let is_below_floor = head.floor.get() >= end;
        let mut is_confirmed = is_below_floor;
        if !is_confirmed {
            sleep(POLL_INTERVAL).await;
            let stored = self.get(query.to_json()).await?;
            is_confirmed = stored.is_none_or(|message| message.seq > end);
            is_confirmed &= head.cursor.seq.get() >= end;
        }
        if !is_confirmed || head.cursor.epoch != self.head.cursor.epoch {
            return Err(Error::unavailable("the stream changed while it was read"));
        }
        let hole = self.assembler.skip(end);
        if self.expects_purges && is_below_floor {
            self.enqueue(hole).await;
        } else {
            self.send(hole).await;
        }
        Ok(())
    }

    /// The position before the first message that any replica has.
    async fn floor(&self) -> Result<Cursor, Error> {
        let mut floor = self.head.floor.get();
        if floor > 0 {
            let query = self.query_from(1);
            let bus = &self.log.0.bus;
            let older = bus.search_replicas(self.log.stream(), &query, Some(floor + 1));
            floor = older.await?.map_or(floor, |part| part.seq - 1);
        }
        Ok(Cursor::new(self.head.cursor.epoch.clone(), Seq::new(floor)))
    }

    fn query_from(&self, seq: u64) -> Query {
        let subject = self.head.subject.clone();
        Query::From { subject, seq }
    }

    async fn get(&self, query: serde_json::Value) -> Result<Option<Stored>, Error> {
        Stored::get(&self.log.0.bus, self.log.stream(), &query).await
    }

    /// `None` for a status, and for a message of another stream with the same name.
    fn parse(&self, message: Message) -> Option<Part> {
        let headers = message.headers.as_ref()?;
        let is_data = message.status.is_none_or(|it| it == StatusCode::OK);
        (is_data && headers.get_last("Nats-Subject")?.as_str() == self.head.subject)
            .then(|| Part::parse(headers, message.payload))?
    }

    async fn push(&mut self, part: Part) {
        if let Some(event) = self.assembler.push(part) {
            self.send(event).await;
        }
    }

    async fn send(&mut self, event: Event) {
        if let Event::Reset(cursor, reason @ (Reset::Epoch | Reset::Hole)) = &event
            && lock(&self.log.0.reported_hole)
                .replace(cursor.clone())
                .as_ref()
                != Some(cursor)
        {
            self.log.0.bus.0.losses.fetch_add(1, Ordering::Relaxed);
            let stream = self.log.stream();
            tracing::warn!(stream, %cursor, ?reason, "messages of the stream are missing");
        }
        self.enqueue(event).await;
    }

    async fn enqueue(&mut self, event: Event) {
        let bytes = match &event {
            Event::Record(record) => record.payload.len().min(QUEUE_BYTES),
            Event::Reset(..) => 0,
        };
        let mut sending = pin!(async {
            let room = self.room.clone().acquire_many_owned(bytes as u32).await;
            let room = room.expect("the semaphore is never closed");
            // If the follower is gone, this task is about to be dropped.
            let _ = self.events.send((event, room)).await;
        });
        if timeout(POLL_INTERVAL, &mut sending).await.is_err() {
            self.live = None;
            sending.await;
        }
    }
}
