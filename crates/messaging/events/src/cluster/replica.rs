//! One node's view of a shard: how far it has applied the stream, and who waits for it.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker::OUTAGE_GRACE;
use bus::{AppendError, Bus, Log, Reset};
use mutex::lock;
use source::{Code, Fault, RETRY_SOON};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, error, info, warn};
use wire::{Cursor, Epoch, Seq};

use super::format::{Entry, Position, pack};
use super::manifest::loss;
use super::snapshot;
use crate::limits::WRITE_QUEUE_BYTES_MAX;
use crate::model::{Command, fault};
use crate::output::Committed;
use crate::store::{Reply, Shard};

/// How long a command may take. It outlasts a NATS leader election and a change of writer.
pub(super) const WRITE_TIMEOUT: Duration = OUTAGE_GRACE.saturating_add(Duration::from_secs(3));

/// The pause before a failed request is repeated.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How often an idle replica checks that it is up to date. It is below the watches' heartbeat.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A batch ends with the command that brings it to this size, which bounds the time of a round.
pub(super) const BATCH_BYTES: usize = 2 << 20;

/// Commands with their ticket numbers, oldest first.
pub(super) type Batch = Vec<(u64, Arc<Command>)>;

pub(crate) struct Replica {
    pub(super) shard: Arc<Shard>,
    /// The data directory, which has the cache.
    pub(super) root: PathBuf,
    pub(super) bus: Bus,
    pub(super) log: Log,
    /// The stream's epoch. If that changes, the shard stops.
    stream: Epoch,
    /// Random, so that a restarted node inherits neither a claim nor tickets.
    pub(super) node: u64,
    pub(super) state: watch::Sender<State>,
    pending: Mutex<Pending>,
    /// Wakes the proposer.
    pub(super) has_work: Notify,
    /// Held by the proposer's round or by a snapshot, so that they do not race for the fence.
    pub(super) appending: tokio::sync::Mutex<()>,
    snapshots: mpsc::Sender<snapshot::Request>,
    /// Counts the calls of `catch_up`.
    requested: AtomicU64,
    is_requested: Notify,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// Everything up to here is readable, and its commands are no longer pending.
    pub(super) applied: Position,
    /// The calls of `catch_up` that are satisfied.
    confirmed: u64,
    /// Why requests fail at once.
    failure: Option<Fault>,
    /// The shard is closed or stopped, and `failure` is permanent.
    pub(super) has_ended: bool,
    pub(super) suspension: Option<Suspension>,
}

/// Why the follower cannot apply the stream for now. It keeps trying.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Suspension {
    pub(super) cause: Cause,
    pub(super) reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    DiskFull,
    DiskError,
    /// No replica has the messages up to this offset.
    Hole(u64),
}

impl State {
    /// Why requests fail at once. A suspension is retryable, since another node may serve them.
    fn fault(&self) -> Option<Fault> {
        match &self.suspension {
            Some(suspension) if !self.has_ended => {
                Some(Fault::detailed(Code::Unready, &suspension.reason))
            }
            _ => self.failure.clone(),
        }
    }
}

/// This node's commands that have no result yet.
#[derive(Default)]
struct Pending {
    commands: BTreeMap<u64, Waiting>,
    next_number: u64,
    bytes: usize,
}

struct Waiting {
    command: Arc<Command>,
    reply: Reply,
    deadline: Instant,
}

impl Replica {
    pub(super) fn new(
        shard: Arc<Shard>,
        root: PathBuf,
        bus: Bus,
        log: Log,
        stream: Epoch,
        node: u64,
        snapshots: mpsc::Sender<snapshot::Request>,
    ) -> Self {
        Self {
            shard,
            root,
            bus,
            log,
            stream,
            node,
            state: watch::Sender::default(),
            pending: Mutex::default(),
            has_work: Notify::new(),
            appending: tokio::sync::Mutex::default(),
            snapshots,
            requested: AtomicU64::new(0),
            is_requested: Notify::new(),
        }
    }

    pub(crate) fn submit(&self, command: Command, reply: Reply) -> Result<(), Fault> {
        // Locked first, so that `end` either rejects the command or finds it.
        let mut pending = lock(&self.pending);
        if let Some(fault) = self.write_failure() {
            return Err(fault);
        }
        if pending.bytes > WRITE_QUEUE_BYTES_MAX {
            return Err(fault::queue_full());
        }
        pending.bytes += command.bytes();
        pending.next_number += 1;
        let waiting = Waiting {
            command: Arc::new(command),
            reply,
            deadline: Instant::now() + WRITE_TIMEOUT,
        };
        let number = pending.next_number;
        pending.commands.insert(number, waiting);
        drop(pending);
        self.has_work.notify_one();
        Ok(())
    }

    /// Like [`failure`](Self::failure), but `storage-full` if a lack of room is the cause.
    fn write_failure(&self) -> Option<Fault> {
        let state = self.state.borrow();
        let fault = state.fault()?;
        let lack_of_room = match &state.suspension {
            _ if fault.code == Code::BusUnavailable => {
                self.bus.stall().map(|full| full.to_string())
            }
            Some(Suspension {
                cause: Cause::DiskFull,
                reason,
            }) if !state.has_ended => Some(reason.clone()),
            _ => None,
        };
        Some(lack_of_room.map_or(fault, |detail| Fault::detailed(Code::StorageFull, detail)))
    }

    /// Waits until every change that was acknowledged before the call is readable. Cancel-safe.
    pub(crate) async fn catch_up(&self) -> Result<(), Fault> {
        let request = self.requested.fetch_add(1, Ordering::SeqCst) + 1;
        self.is_requested.notify_one();
        self.wait_for(|it| it.confirmed >= request || it.fault().is_some())
            .await;
        match &*self.state.borrow() {
            State { confirmed, .. } if *confirmed >= request => Ok(()),
            state => Err(state.fault().unwrap_or_else(|| unavailable("retry"))),
        }
    }

    /// Requests a snapshot. The result blocks until that is done, and returns the bytes freed.
    pub(crate) fn compact(&self) -> impl FnOnce() -> Result<u64, Fault> {
        let (request, response) = sync_channel(1);
        // If the queue is full or closed, the request is dropped.
        let _ = self.snapshots.try_send(request);
        let busy = || Fault::detailed(Code::Busy, "other compactions are waiting");
        move || (response.recv()).map_err(|_| self.failure().unwrap_or_else(busy))?
    }

    /// Becomes the writer, and waits until that is applied.
    pub(super) async fn claim(&self) -> Result<(), AppendError> {
        let claim = pack(&Entry::Claim { node: self.node });
        let cursor = self.log.append(claim.into(), None).await?;
        debug!(stream = self.log.stream(), term = %cursor.seq, "claimed an event shard");
        self.wait_for_offset(cursor.seq.get()).await;
        Ok(())
    }

    pub(crate) fn failure(&self) -> Option<Fault> {
        self.state.borrow().fault()
    }

    /// Ends the replica's task and fails its commands.
    pub(crate) fn close(&self) {
        let interrupted = unavailable("the node is stopping; the write may have been applied");
        self.end(Fault::new(Code::Draining).retry_after(RETRY_SOON));
        self.fail(u64::MAX, &interrupted);
    }

    /// Stops the shard until the node restarts. The error is retryable: another node may serve it.
    pub(super) fn stop(&self, reason: &str) {
        let detail = format!("NATS stream {}: {reason}", self.log.stream());
        let fault = Fault::detailed(Code::Unready, &detail);
        if self.end(fault.clone()) {
            error!("a shard of the event log has stopped: {detail}");
            self.shard.poison.get_or_init(|| detail);
            self.shard.watchers.interrupt(Some(fault.code));
            self.fail(u64::MAX, &fault);
        }
    }

    /// Rejects requests and ends the watches until [`resume`](Self::resume).
    pub(super) fn suspend(&self, cause: Cause, reason: String) {
        let suspension = Suspension { cause, reason };
        if self.state.borrow().suspension.as_ref() == Some(&suspension) {
            return;
        }
        let reason = &suspension.reason;
        error!("a shard of the event log is suspended: {reason}");
        let detail = format!("{reason}. This write may have been applied");
        self.update(|state| state.suspension = Some(suspension));
        self.fail(u64::MAX, &Fault::detailed(Code::Unready, detail));
    }

    /// Ends a suspension if its cause `is_over`.
    pub(super) fn resume(&self, is_over: impl FnOnce(Cause) -> bool) {
        let cause = (self.state.borrow().suspension.as_ref()).map(|suspension| suspension.cause);
        if cause.is_some_and(is_over) {
            let stream = self.log.stream();
            info!(stream, "a shard of the event log has resumed");
            self.update(|state| state.suspension = None);
        }
    }

    /// Gives the stream a new epoch, because it has lost changes whose cursors clients may hold.
    /// Returns the reason to stop.
    pub(super) async fn abandon_epoch(&self) -> String {
        let stream = self.log.stream();
        warn!(
            stream,
            "the stream lacks changes that this node has cached; starting an epoch"
        );
        while self.log.replace_epoch(&self.stream).await.is_err() {
            sleep(RETRY_DELAY).await;
        }
        loss(&self.cursor(0), Reset::Epoch)
    }

    /// The stream's end, unless it has another epoch now. Waits for NATS.
    pub(super) async fn stream_end(&self) -> Option<u64> {
        loop {
            if let Ok(head) = self.log.head().await {
                return (head.cursor.epoch == self.stream).then_some(head.cursor.seq.get());
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// The oldest commands, and when the first times out.
    pub(super) fn batch(&self) -> (Batch, Option<Instant>) {
        let (pending, mut bytes) = (lock(&self.pending), 0);
        let batch = pending.commands.iter().map_while(|(number, it)| {
            let has_room = bytes < BATCH_BYTES;
            bytes += it.command.bytes();
            has_room.then(|| (*number, it.command.clone()))
        });
        let deadline = pending.commands.values().next().map(|it| it.deadline);
        (batch.collect(), deadline)
    }

    pub(super) fn pending_len(&self) -> usize {
        lock(&self.pending).commands.len()
    }

    /// Replies to those commands that are still pending.
    pub(super) fn resolve(&self, results: Vec<(u64, Result<Committed, Fault>)>) {
        let (mut pending, mut replies) = (lock(&self.pending), Vec::new());
        for (number, result) in results {
            if let Some(waiting) = pending.commands.remove(&number) {
                pending.bytes -= waiting.command.bytes();
                replies.push((waiting.reply, result));
            }
        }
        drop(pending);
        for (reply, result) in replies {
            reply(result);
        }
    }

    /// Fails the commands up to the ticket number `last`.
    pub(super) fn fail(&self, last: u64, fault: &Fault) {
        let pending = lock(&self.pending);
        let failed = pending.commands.range(..=last);
        let results = failed.map(|(it, _)| (*it, Err(fault.clone()))).collect();
        drop(pending);
        self.resolve(results);
    }

    pub(super) fn applied(&self) -> Position {
        self.state.borrow().applied
    }

    /// The stream's cursor at `offset`.
    pub(super) fn cursor(&self, offset: u64) -> Cursor {
        Cursor::new(self.stream.clone(), Seq::new(offset))
    }

    pub(super) async fn wait_for(&self, condition: impl FnMut(&State) -> bool) {
        // The sender is a field of `self`, so the channel stays open.
        let _ = self.state.subscribe().wait_for(condition).await;
    }

    pub(super) async fn wait_for_offset(&self, offset: u64) {
        self.wait_for(|it| it.applied.offset >= offset).await;
    }

    /// Serves `catch_up`, with one request to NATS for all who wait. A replica that cannot catch up
    /// within the grace period rejects requests and ends its watches until it can.
    pub(super) async fn monitor(&self) {
        loop {
            let (requested, cause) = (self.requested.load(Ordering::SeqCst), Mutex::default());
            let mut probe = pin!(self.probe(&cause));
            if timeout(OUTAGE_GRACE, &mut probe).await.is_ok() {
                self.state.send_modify(|it| it.confirmed = requested);
                let _ = timeout(PROBE_INTERVAL, self.is_requested.notified()).await;
                continue;
            }
            if self.state.borrow().suspension.is_some() {
                self.wait_for(|state| state.suspension.is_none()).await;
                continue;
            }
            let stream = self.log.stream();
            let cause = lock(&cause).clone();
            warn!(stream, "a shard of the event log is unavailable: {cause}");
            self.set_outage(Some(unavailable(&format!("stream {stream}: {cause}"))));
            probe.await;
            info!(stream, "a shard of the event log is available");
            self.set_outage(None);
        }
    }

    /// Waits until the stream's current end is applied. Keeps the reason for waiting in `cause`.
    async fn probe(&self, cause: &Mutex<String>) {
        loop {
            match self.log.head().await {
                Ok(head) if head.cursor.epoch == self.stream => {
                    *lock(cause) = match self.log.outage() {
                        Some(outage) => outage.reason,
                        None => "this node is catching up".into(),
                    };
                    return self.wait_for_offset(head.cursor.seq.get()).await;
                }
                // The follower is about to stop the shard.
                Ok(_) => {}
                Err(error) => *lock(cause) = error.to_string(),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn set_outage(&self, fault: Option<Fault>) {
        self.update(|state| {
            if !state.has_ended {
                state.failure = fault;
            }
        });
    }

    /// Changes why requests fail, and ends or admits watches accordingly.
    fn update(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(change);
        let code = self.failure().map(|fault| fault.code);
        self.shard.watchers.interrupt(code);
    }

    /// Returns false if it had ended before.
    fn end(&self, fault: Fault) -> bool {
        self.state.send_if_modified(|state| {
            let is_first = !std::mem::replace(&mut state.has_ended, true);
            if is_first {
                state.failure = Some(fault);
            }
            is_first
        })
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Replica({})", self.log.stream())
    }
}

pub(super) fn unavailable(detail: &str) -> Fault {
    Fault::detailed(Code::BusUnavailable, detail).retry_after(RETRY_SOON)
}
