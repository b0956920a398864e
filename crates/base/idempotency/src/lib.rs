//! Durable idempotency keys: a retried write returns the original response.
//!
//! A key is reserved on disk before its write starts, and the response is stored before it is sent.
//! Retries within 24 hours receive that response, even after a restart. If the process crashes
//! between the two records, the next start passes the stored intent to the source, which determines
//! the outcome ([`Recovery`]). If it cannot, retries are rejected rather than applied twice.
//!
//! The records have their own [`Journal`], because a rejected write leaves no record in its source
//! but must be replayed too. Forgetting a key could repeat a write, so a damaged journal is
//! refused, and so are new keys beyond a token's share. Methods block on disk I/O.

mod record;
mod scoped_key;
mod shares;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::collections::hash_map::{Entry as Place, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use journal::{Journal, JournalError, Opened, Unusable};
use quota::Balances;
use storage::Storage;
use thiserror::Error;
use tracing::{error, warn};
use wire::{ContentHash, Epoch, Seq};

use record::Record;

pub use record::StoredResponse;
pub use scoped_key::{KEY_LEN_MAX, ScopedKey};
pub use shares::{Owner, check_share};

/// How long a key is remembered: as long as a client may sensibly go on repeating.
const KEPT_FOR: SignedDuration = SignedDuration::from_hours(24);

/// Where the journal lies beneath the data directory.
const DIR: &str = ".tidings/idempotency";

/// The digest by which a key, or an input, is known. Neither is kept itself.
pub type Digest = ContentHash;

/// Identifies `key` within the namespace of `owner`, so that callers never share a key.
pub fn key_digest(owner: &str, key: &str) -> Digest {
    Digest::of(format!("{owner}\n{key}").as_bytes())
}

/// The outcome of a write that a crash interrupted.
#[derive(Clone, Debug)]
pub enum Recovery {
    /// The write was applied; retries receive this response.
    Applied(StoredResponse),
    /// The write was not applied; the key is released.
    NotApplied,
}

/// The keys. A cheap handle: clones share them.
#[derive(Clone, Debug)]
pub struct Keys(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    journal: Journal,
    keys_max: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    entries: HashMap<Digest, Entry>,
    /// Every reservation that the journal holds, oldest first. It may be of a key that was freed.
    reserved: VecDeque<(Timestamp, Seq, Digest, Owner)>,
    /// Each owner's number of those.
    shares: Balances<Owner>,
    last: Seq,
}

#[derive(Debug)]
struct Entry {
    input: Digest,
    /// Which reservation made it.
    seq: Seq,
    outcome: Outcome,
}

#[derive(Clone, Debug)]
enum Outcome {
    Kept(Arc<StoredResponse>),
    Running,
    Unknown,
}

/// What a key means for a request.
#[derive(Debug)]
pub enum Begun {
    /// The write is to be done, and its outcome noted.
    Fresh(Reservation),
    /// The write was done; this was the answer.
    Repeat(Arc<StoredResponse>),
}

/// Why a request with a key is refused.
#[derive(Debug, Error)]
pub enum KeyError {
    /// The caller has their share of the keys.
    #[error(
        "this token has its share of {keys_max} idempotency keys (`limits.web.idempotency_keys`), \
         which are kept for 24 hours"
    )]
    Full {
        /// The limit of all callers together.
        keys_max: usize,
        /// When enough keys will have expired.
        retry_after: Duration,
    },
    /// The first request still runs.
    #[error("a request with this idempotency key is in progress")]
    InProgress,
    /// The note can't be made durable.
    #[error("cannot store the idempotency key: {0}")]
    Journal(#[from] JournalError),
    /// The key was used with another input.
    #[error("the idempotency key was used for a different request")]
    Reused,
    /// The process died under the first request, and nobody can tell what became of it.
    #[error("the outcome of the first request is unknown")]
    Unknown,
}

/// Why the keys can't be opened.
#[derive(Debug, Error)]
pub enum KeysError {
    /// A file cannot be read or written.
    #[error("cannot open the idempotency journal in {DIR}")]
    File(#[from] journal::OpenError),
    /// Keys may be missing, so a retry could repeat its write.
    #[error(
        "the idempotency journal is unusable: {0}; restore a backup, or move {DIR} out of the data \
         directory, after which a retry of an earlier write can take effect again"
    )]
    Unusable(Unusable),
}

impl Keys {
    /// Loads the keys from the data directory. `recover` receives the intent of each interrupted
    /// write and returns its outcome, or `None` if that is unknown.
    pub fn open(
        storage: Arc<dyn Storage>,
        keys_max: usize,
        epoch: Epoch,
        now: Timestamp,
        recover: &mut dyn FnMut(&serde_json::Value) -> Option<Recovery>,
    ) -> Result<Self, KeysError> {
        let config = journal::Config::new(DIR);
        let mut replay = Replay::default();
        // A restored backup starts a new epoch, but it still contains the writes of these keys.
        let opened =
            Journal::open_accepting_copies(storage.clone(), config.clone(), &mut |record| {
                replay.take(record.seq, record.payload);
                replay.state.expire(now);
            })?;
        let journal = match opened {
            Opened::Ready { journal, .. } => journal,
            Opened::Absent => Journal::create(storage, config, epoch, Seq::ZERO.next())?,
            Opened::Unusable { reason } => return Err(KeysError::Unusable(reason)),
        };
        replay.state.last = journal.last();
        let intents = std::mem::take(&mut replay.intents);
        let keys = Self(Arc::new(Inner {
            journal,
            keys_max,
            state: Mutex::new(replay.state),
        }));
        keys.delete_segments();
        keys.settle(intents, recover);
        Ok(keys)
    }

    /// Begins a request with the key `id`. When this gives a reservation, it is durable.
    pub fn begin(
        &self,
        (id, owner): (Digest, Owner),
        input: Digest,
        intent: serde_json::Value,
        now: Timestamp,
    ) -> Result<Begun, KeyError> {
        self.forget(now);
        let (seq, ticket) = {
            let mut state = self.state();
            if let Some(entry) = state.entries.get(&id) {
                return entry.answer(input);
            }
            let expiries = state.reserved.iter().map(|(at, .., owner)| {
                let remaining = KEPT_FOR - now.duration_since(*at);
                (remaining.unsigned_abs(), *owner)
            });
            check_share(&state.shares, (owner, 1), self.0.keys_max, expiries)?;
            let seq = state.last.next();
            let record = Record::Reserve {
                id,
                input,
                at: now.as_millisecond(),
                intent,
                owner,
            };
            let ticket = self.0.journal.append(seq, &record.encode())?;
            state.last = seq;
            state.reserve(now, seq, id, owner);
            let outcome = Outcome::Running;
            state.entries.insert(
                id,
                Entry {
                    input,
                    seq,
                    outcome,
                },
            );
            (seq, ticket)
        };
        let reservation = Reservation {
            keys: self.clone(),
            id,
            seq,
            is_settled: false,
        };
        match self.0.journal.wait(&ticket) {
            Ok(()) => Ok(Begun::Fresh(reservation)),
            Err(failure) => {
                // Otherwise the retries during a full disk would use up the keys for a day.
                let mut state = self.state();
                let index = state.reserved.iter().rposition(|(_, own, ..)| *own == seq);
                if let Some(index) = index {
                    state.reserved.remove(index);
                    state.shares.remove(&owner, 1);
                }
                drop(state);
                reservation.release();
                Err(failure.into())
            }
        }
    }

    /// Forgets what is older than [`KEPT_FOR`].
    fn forget(&self, now: Timestamp) {
        let has_expired = self.state().expire(now);
        if has_expired {
            self.delete_segments();
        }
    }

    /// Deletes the segments before the oldest reservation.
    fn delete_segments(&self) {
        let state = self.state();
        let oldest = state.reserved.front().map(|(_, seq, ..)| *seq);
        let oldest = oldest.unwrap_or(state.last);
        drop(state);
        if let Err(error) = self.0.journal.retain_from(oldest) {
            warn!(%error, "cannot delete expired idempotency keys");
        }
    }

    /// Settles the keys that were running when the process died.
    fn settle(
        &self,
        intents: HashMap<Digest, serde_json::Value>,
        recover: &mut dyn FnMut(&serde_json::Value) -> Option<Recovery>,
    ) {
        for (id, intent) in intents {
            let running = self.state().entries.get(&id).map(|entry| entry.seq);
            let Some(seq) = running else { continue };
            let reservation = Reservation {
                keys: self.clone(),
                id,
                seq,
                is_settled: false,
            };
            match recover(&intent) {
                Some(Recovery::Applied(kept)) => reservation.complete(kept),
                Some(Recovery::NotApplied) => reservation.release(),
                None => reservation.lose(),
            }
        }
    }

    /// Makes a record durable under the next number.
    fn note(&self, record: &Record) -> Result<(), JournalError> {
        let ticket = {
            let mut state = self.state();
            let seq = state.last.next();
            let ticket = self.0.journal.append(seq, &record.encode())?;
            state.last = seq;
            ticket
        };
        self.0.journal.wait(&ticket)
    }

    /// Every change of the state is whole between two statements, so poison is ignored.
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn reserve(&mut self, at: Timestamp, seq: Seq, id: Digest, owner: Owner) {
        self.reserved.push_back((at, seq, id, owner));
        self.shares.add(&owner, 1);
    }

    /// Removes the keys that are older than [`KEPT_FOR`]. Returns true if there were any.
    fn expire(&mut self, now: Timestamp) -> bool {
        let count = self.reserved.len();
        while let Some((at, seq, id, owner)) = self.reserved.front().copied()
            && now.duration_since(at) >= KEPT_FOR
        {
            self.reserved.pop_front();
            self.shares.remove(&owner, 1);
            self.remove(id, seq);
        }
        self.reserved.len() < count
    }

    fn remove(&mut self, id: Digest, seq: Seq) {
        if let Place::Occupied(place) = self.entries.entry(id)
            && place.get().seq == seq
        {
            place.remove();
        }
    }

    fn set(&mut self, id: Digest, seq: Seq, outcome: Outcome) {
        if let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.seq == seq) {
            entry.outcome = outcome;
        }
    }
}

impl Entry {
    fn answer(&self, input: Digest) -> Result<Begun, KeyError> {
        if self.input != input {
            return Err(KeyError::Reused);
        }
        match &self.outcome {
            Outcome::Kept(kept) => Ok(Begun::Repeat(kept.clone())),
            Outcome::Running => Err(KeyError::InProgress),
            Outcome::Unknown => Err(KeyError::Unknown),
        }
    }
}

/// A key whose write is under way. Dropped without a word, as by a panic, it stays taken and its
/// outcome is unknown until the next start judges it.
#[derive(Debug)]
pub struct Reservation {
    keys: Keys,
    id: Digest,
    seq: Seq,
    is_settled: bool,
}

impl Reservation {
    /// Notes the answer durably. Repeats get it from here on, also if the note fails: then the
    /// next start judges again.
    pub fn complete(mut self, kept: StoredResponse) {
        self.is_settled = true;
        let record = Record::Keep {
            id: self.id,
            kept: kept.clone(),
        };
        if let Err(error) = self.keys.note(&record) {
            error!(%error, "cannot store the response for an idempotency key");
        }
        let outcome = Outcome::Kept(Arc::new(kept));
        self.keys.state().set(self.id, self.seq, outcome);
    }

    /// Frees the key: nothing was done. It is noted durably, or a later start could take the write
    /// of somebody else for this one.
    pub fn release(mut self) {
        self.is_settled = true;
        if let Err(error) = self.keys.note(&Record::Free { id: self.id }) {
            warn!(%error, "cannot record the release of an idempotency key");
        }
        self.keys.state().remove(self.id, self.seq);
    }

    /// Notes that nobody can tell what became of the write.
    fn lose(mut self) {
        self.is_settled = true;
        if let Err(error) = self.keys.note(&Record::Lose { id: self.id }) {
            error!(%error, "cannot record the unknown outcome of an idempotent write");
        }
        self.keys.state().set(self.id, self.seq, Outcome::Unknown);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !self.is_settled {
            self.keys.state().set(self.id, self.seq, Outcome::Unknown);
        }
    }
}

/// The state as the records make it.
#[derive(Default)]
struct Replay {
    state: State,
    /// What those that still run were meant to do.
    intents: HashMap<Digest, serde_json::Value>,
}

impl Replay {
    fn take(&mut self, seq: Seq, payload: &[u8]) {
        let Some(record) = Record::decode(payload) else {
            return warn!(%seq, "skipping an idempotency record with an unknown format");
        };
        let id = record.id();
        let known = self.state.entries.get(&id).map(|entry| entry.seq);
        match record {
            Record::Reserve {
                input,
                at,
                intent,
                owner,
                ..
            } => {
                let outcome = Outcome::Running;
                let entry = Entry {
                    input,
                    seq,
                    outcome,
                };
                self.state.entries.insert(id, entry);
                let at = Timestamp::from_millisecond(at).unwrap_or(Timestamp::MIN);
                self.state.reserve(at, seq, id, owner);
                self.intents.insert(id, intent);
                return;
            }
            Record::Keep { kept, .. } => {
                if let Some(seq) = known {
                    self.state.set(id, seq, Outcome::Kept(Arc::new(kept)));
                }
            }
            Record::Lose { .. } => {
                if let Some(seq) = known {
                    self.state.set(id, seq, Outcome::Unknown);
                }
            }
            Record::Free { .. } => _ = self.state.entries.remove(&id),
        }
        self.intents.remove(&id);
    }
}
