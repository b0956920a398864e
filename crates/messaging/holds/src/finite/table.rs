//! The finite streams of one node, as a function of the log.
//!
//! The log is discarded up to the *origin* of the oldest stream. So that a stream which is kept for
//! a day does not hold back a day of others, it is copied to the end of the log:
//!
//! ```text
//! entry 1        creates `report`; that is its origin
//! entries 2-899  other streams, which have expired
//! entry 900      copies `report` as of entry 899; that is its new origin
//!                entries 1 to 899 are discarded
//! ```
//!
//! A node decides by its own clock to fail, expire or copy a stream. Its entry names the position
//! at which it decided, and has no effect if a later entry has named the stream.
//!
//! A node that starts from the middle of the log ignores entries for streams that it does not know.
//! It may also build a wrong stream, from a repeated creation or an outdated copy. But the origin
//! of that stream was discarded, so an effective expiry or copy follows, and corrects it.

use std::collections::HashMap;
use std::collections::hash_map::Entry::{Occupied, Vacant};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::Timestamp;
use mutex::lock;
use quota::{Account, Balances};
use source::{Code, Fault};
use wire::{Cursor, Epoch, Seq};

use super::entry::{End, Maintenance, Operation, Publication};
use super::reader::Watched;
use super::stream::{Receipt, State, Stream};
use crate::channel::Channel;
use crate::item::Meta;

/// The log may exceed twice the size of the streams by this much before any is copied.
const LOG_SLACK_BYTES: u64 = 16 << 20;

/// What one round of maintenance may write, so that producers are not held up.
const COPIED_BYTES_MAX: usize = 8 << 20;
const TASKS_MAX: usize = 20_000;

/// An operation on the stream with this name.
pub(super) type Task = (Channel, Operation);

#[derive(Debug)]
pub(super) struct Table {
    slots: HashMap<Channel, Slot>,
    /// The stream of each secret epoch. Maintenance removes those that have expired.
    by_secret: HashMap<Epoch, Channel>,
    /// The last entry.
    position: Cursor,
    /// The size of all entries that this node has applied.
    log_bytes: u64,
    /// The size and the number of each owner's streams.
    pub(super) bytes: Balances,
    pub(super) counts: Balances,
    /// When the next stream expires, as of the last round of maintenance.
    pub(super) next_expiry: Duration,
}

#[derive(Debug)]
struct Slot {
    watched: Arc<Mutex<Watched>>,
    /// Who has created it, if that was on this node since its start.
    owner: Account,
    origin: Origin,
    /// The last entry that named the stream, with or without an effect.
    last_entry: Seq,
    /// The first round of maintenance since the last publication, by this node's clock.
    idle_since: Option<Duration>,
}

/// The log's position and size before the first entry that a stream needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Origin {
    after: Seq,
    log_bytes: u64,
}

impl Table {
    /// An empty table, for the entries after `position`.
    pub(super) fn after(position: Cursor) -> Self {
        Self {
            slots: HashMap::new(),
            by_secret: HashMap::new(),
            position,
            log_bytes: 0,
            bytes: Balances::default(),
            counts: Balances::default(),
            next_expiry: Duration::ZERO,
        }
    }

    /// Applies the operation that `entry` holds.
    pub(super) fn apply(&mut self, task: Task, entry: &broker::Entry) -> Result<Receipt, Fault> {
        let is_whole = matches!(
            task.1,
            Operation::Create(..) | Operation::Maintain(_, Maintenance::Copy(_))
        );
        let name = is_whole.then(|| task.0.clone());
        let receipt = self.apply_to_slot(task, entry);
        if let Some(name) = name
            && let Some(secret) = self
                .get(&name)
                .and_then(|it| lock(it).stream.secret_epoch())
        {
            self.by_secret.insert(secret, name);
        }
        receipt
    }

    fn apply_to_slot(&mut self, task: Task, entry: &broker::Entry) -> Result<Receipt, Fault> {
        let (name, operation) = task;
        let origin = Origin {
            after: self.position.seq,
            log_bytes: self.log_bytes,
        };
        self.position = entry.cursor.clone();
        self.log_bytes += entry.payload.len() as u64;
        match self.slots.entry(name) {
            Vacant(vacant) => {
                let stream = match operation {
                    Operation::Create(settings, proxy) => Stream::new(settings, proxy),
                    Operation::Maintain(_, Maintenance::Copy(stream)) => *stream,
                    _ => return Err(Code::NotFinite.into()),
                };
                self.bytes
                    .add(&Account::Server, stream.memory_bytes() as u64);
                self.counts.add(&Account::Server, 1);
                vacant.insert(Slot {
                    watched: Watched::new(stream),
                    owner: Account::Server,
                    origin,
                    last_entry: entry.cursor.seq,
                    idle_since: None,
                });
                Ok(Receipt::new())
            }
            Occupied(mut occupied) => {
                let slot = occupied.get_mut();
                let previous = std::mem::replace(&mut slot.last_entry, entry.cursor.seq);
                if matches!(operation, Operation::Maintain(seen, _) if seen < previous.get()) {
                    return Ok(Receipt::new());
                }
                self.bytes.remove(&slot.owner, slot.memory_bytes());
                if let Operation::Maintain(_, Maintenance::Expire) = operation {
                    self.counts.remove(&occupied.remove().owner, 1);
                    return Ok(Receipt::new());
                }
                let receipt = slot.apply(operation, origin, entry.time);
                self.bytes.add(&slot.owner, slot.memory_bytes());
                receipt
            }
        }
    }

    /// The entries that this node should write at `now`, which is `time` on the wall clock.
    pub(super) fn maintenance(&mut self, now: Duration, time: Timestamp) -> Vec<Task> {
        if self.slots.len() < self.slots.capacity() / 4 {
            self.slots.shrink_to(2 * self.slots.len());
        }
        self.by_secret
            .retain(|_, name| self.slots.contains_key(name));
        let seen = self.position.seq.get();
        let wanted_bytes = 2 * self.bytes.total() + LOG_SLACK_BYTES;
        let streams = self.slots.values().map(|slot| lock(&slot.watched));
        let lifetimes = streams.map(|watched| watched.stream.least_lifetime(time));
        self.next_expiry = lifetimes.min().unwrap_or_default();
        let mut tasks = Vec::new();
        let mut too_old = Vec::new();
        for (name, slot) in &mut self.slots {
            if let Some(due) = slot.due(now, time) {
                tasks.push((name.clone(), Operation::Maintain(seen, due)));
            } else if self.log_bytes - slot.origin.log_bytes > wanted_bytes {
                too_old.push((slot.origin, name, &slot.watched));
            }
        }
        too_old.sort_unstable_by_key(|(origin, ..)| *origin);
        let mut copied_bytes = 0;
        for (_, name, watched) in too_old {
            if copied_bytes >= COPIED_BYTES_MAX {
                break;
            }
            let stream = Box::new(lock(watched).stream.clone());
            copied_bytes += stream.memory_bytes();
            let copy = Operation::Maintain(seen, Maintenance::Copy(stream));
            tasks.push((name.clone(), copy));
        }
        tasks.truncate(TASKS_MAX);
        tasks
    }

    /// The entries that fail the open streams which cannot continue after this node's start: those
    /// in a restored log, and on a single server those that its proxy was producing.
    pub(super) fn interrupted(&self, is_clustered: bool) -> Vec<Task> {
        let is_interrupted = |slot: &Slot| {
            let stream = &lock(&slot.watched).stream;
            let has_lost_producer = stream.is_proxied && !is_clustered;
            let is_restored = !stream.was_created_in(self.epoch());
            stream.state() == State::Open && (has_lost_producer || is_restored)
        };
        let seen = self.position.seq.get();
        let slots = self.slots.iter().filter(|(_, slot)| is_interrupted(slot));
        slots
            .map(|(name, _)| (name.clone(), Operation::Maintain(seen, Maintenance::Fail)))
            .collect()
    }

    /// The last entry that no stream needs.
    pub(super) fn discardable(&self) -> Cursor {
        self.before_oldest(self.slots.values())
    }

    /// The same as if every overdue stream had been failed and removed. A log that is full would
    /// otherwise stay full, because those entries cannot be written.
    pub(super) fn discardable_when_full(&self, now: Duration, time: Timestamp) -> Cursor {
        self.before_oldest(
            self.slots
                .values()
                .filter(|slot| !slot.is_overdue(now, time)),
        )
    }

    fn before_oldest<'a>(&self, slots: impl Iterator<Item = &'a Slot>) -> Cursor {
        let last = slots.map(|slot| slot.origin.after).min();
        Cursor::new(self.epoch().clone(), last.unwrap_or(self.position.seq))
    }

    /// Aborts the readers of all open streams.
    pub(super) fn disconnect_open(&self) {
        for slot in self.slots.values() {
            let mut watched = lock(&slot.watched);
            if watched.stream.state() == State::Open {
                watched.disconnect(&Meta::new());
            }
        }
    }

    pub(super) fn get(&self, name: &Channel) -> Option<&Arc<Mutex<Watched>>> {
        self.slots.get(name).map(|slot| &slot.watched)
    }

    pub(super) fn name_of(&self, secret: &Epoch) -> Option<&Channel> {
        self.by_secret.get(secret)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&Channel, &Mutex<Watched>)> {
        self.slots.iter().map(|(name, slot)| (name, &*slot.watched))
    }

    pub(super) const fn position(&self) -> &Cursor {
        &self.position
    }

    pub(super) const fn epoch(&self) -> &Epoch {
        &self.position.epoch
    }

    pub(super) fn owner(&self, name: &Channel) -> Option<&Account> {
        self.slots.get(name).map(|slot| &slot.owner)
    }

    pub(super) fn set_owner(&mut self, name: &Channel, owner: Account) {
        let Some(slot) = self.slots.get_mut(name) else {
            return;
        };
        for (balances, amount) in [
            (&mut self.bytes, slot.memory_bytes()),
            (&mut self.counts, 1),
        ] {
            balances.remove(&slot.owner, amount);
            balances.add(&owner, amount);
        }
        slot.owner = owner;
    }
}

impl Slot {
    fn apply(
        &mut self,
        operation: Operation,
        origin: Origin,
        time: Timestamp,
    ) -> Result<Receipt, Fault> {
        let mut watched = lock(&self.watched);
        let mut receipt = Receipt::new();
        match operation {
            Operation::Create(_, None) | Operation::Maintain(_, Maintenance::Expire) => {}
            Operation::Create(settings, Some(proxy)) => {
                watched.stream.claim(proxy, settings.idle_ms)?;
                self.idle_since = None;
            }
            Operation::Publish(publication) => {
                receipt = watched.stream.publish(&publication, time)?;
                self.idle_since = None;
            }
            Operation::Disconnect(labels, key) => {
                let is_new = key.is_none_or(|key| watched.stream.use_key(key));
                receipt.push(is_new.then(|| watched.stream.status().cursor));
                if is_new {
                    watched.stream.forbid_reconnect(&labels);
                    watched.disconnect(&labels);
                }
            }
            Operation::Maintain(_, Maintenance::Fail) => {
                watched
                    .stream
                    .publish(&Publication::ending(End::Fail), time)?;
            }
            Operation::Maintain(_, Maintenance::Copy(stream)) => {
                watched.stream = *stream;
                self.origin = origin;
            }
        }
        watched.wake_readers();
        Ok(receipt)
    }

    fn due(&mut self, now: Duration, time: Timestamp) -> Option<Maintenance> {
        let stream = &lock(&self.watched).stream;
        if stream.state() != State::Open {
            return stream.is_expired(time).then_some(Maintenance::Expire);
        }
        let idle_time = now.saturating_sub(*self.idle_since.get_or_insert(now));
        (idle_time >= stream.idle_limit()).then_some(Maintenance::Fail)
    }

    /// True if it has expired, or would have if it had failed in time.
    fn is_overdue(&self, now: Duration, time: Timestamp) -> bool {
        let stream = &lock(&self.watched).stream;
        let idle_time = now.saturating_sub(self.idle_since.unwrap_or(now));
        match stream.state() {
            State::Open => idle_time >= stream.idle_limit() + stream.keep_time(),
            State::Closed | State::Failed => stream.is_expired(time),
        }
    }

    fn memory_bytes(&self) -> u64 {
        lock(&self.watched).stream.memory_bytes() as u64
    }
}
