//! The state of a message and the rules for changing it, without I/O.
//!
//! The state is stored in the document's metadata, in the format that `docs/formats.md` describes.
//! A message that was sent with a limit of two attempts can pass through these states:
//!
//! ```text
//!                                   attempt  limit  lease    state
//! it is sent                           -       2      -      waiting
//! ann claims it, and crashes           1       2    10 min   claimed, and waiting after 10 min
//! bob claims it, and crashes           2       2    10 min   claimed, and failed after 10 min
//! ann finds it, and ends the lease     2       2      0      failed
//! it is retried                        2       3      0      waiting
//! ann claims it                        3       3    10 min   claimed
//! ```
//!
//! A retry raises the limit and keeps the count, so ann's first claim is never valid again. Ending
//! the lease stores the state `failed`, which workers that know no limit skip.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use wire::Metadata;

const FORMAT: &str = "mailbox";
const STATE: &str = "mailbox-state";
const WORKER: &str = "mailbox-worker";
const ATTEMPT: &str = "mailbox-attempt";
const ATTEMPTS_MAX: &str = "mailbox-max-attempts";
const LEASE_MS: &str = "mailbox-lease-ms";
pub(super) const WRITE_ID: &str = "mailbox-write";

const FORMAT_VERSION: &str = "1";

/// A version's time is rounded down to this, so a lease must last this much longer.
const TIME_RESOLUTION: Duration = Duration::from_secs(1);

/// A version's time is its file's, which the kernel takes from a clock that is a few ticks behind.
/// A tick is at most 10 ms.
const FILE_TIME_LAG_MAX: Duration = Duration::from_millis(100);

/// The longest lease. A task that takes longer renews it.
pub const LEASE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// How far a message has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MessageState {
    /// A worker can claim it.
    Waiting,
    /// A worker holds a lease that has not expired.
    Claimed,
    /// It was finished or cancelled.
    Closed,
    /// The lease of its last permitted attempt has expired.
    Failed,
    /// A later release or another program wrote its state, so workers skip it.
    Unknown,
}

impl MessageState {
    /// The name in the output of commands and tools.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Claimed => "claimed",
            Self::Closed => "closed",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }

    /// True if a worker has the message, or will get it.
    pub const fn is_pending(self) -> bool {
        matches!(self, Self::Waiting | Self::Claimed)
    }
}

/// Who asks to change a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder<'a> {
    /// The owner of one [`Claim`](super::Claim).
    Claim {
        /// Distinguishes claims with equal attempt numbers: replacing a message resets its count.
        worker: &'a str,
        /// Distinguishes the claims of workers that share a name.
        attempt: u32,
    },
    /// The worker with this name, which no other running worker may use.
    Worker(&'a str),
    /// Anyone, provided that the message is unclaimed or was claimed only once.
    Unspecified,
}

/// Why a message cannot be changed. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Rejection {
    /// An earlier claimant may still be running, so the caller must identify itself.
    #[error("the message was claimed {attempts} times, most recently by {worker}")]
    Ambiguous {
        /// The number of claims.
        attempts: u32,
        /// The current holder.
        worker: String,
    },
    /// The message is finished.
    #[error("the message is closed")]
    Closed,
    /// A message was sent with the ID of one whose text differs, or cannot be read.
    #[error("the inbox already has a message with this ID")]
    IdTaken,
    /// The caller's lease expired and was taken over, or the caller never held it.
    #[error("lease lost: the message is now claimed by {worker}")]
    LeaseLost {
        /// The current holder.
        worker: String,
    },
    /// There is no lease: the message was never claimed, or was replaced since.
    #[error("the message is not claimed")]
    NotClaimed,
    /// Only a failed message can be retried.
    #[error("the message has not failed")]
    NotFailed,
    /// A later release or another program wrote the state.
    #[error("unsupported value of the metadata key `{key}`")]
    Unsupported {
        /// The key.
        key: &'static str,
    },
}

/// A message is open if it has no lease and is not closed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    /// The last claim. It is kept after it expires and after the message is closed.
    pub(super) lease: Option<Lease>,
    pub(super) is_closed: bool,
    /// The number of the last attempt that may start.
    pub(super) attempts_max: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) worker: String,
    /// Counts the claims, from 1.
    pub(super) attempt: u32,
    /// Measured from the time of the current version. Zero once the lease has been ended.
    pub(super) duration: Duration,
}

impl State {
    /// Reads the state. A document without one is an open message.
    pub(super) fn decode(metadata: &Metadata) -> Result<Self, Rejection> {
        fn parse<T: std::str::FromStr>(from: &Metadata, key: &'static str) -> Result<T, Rejection> {
            let value = from.get(key).and_then(|text| text.parse().ok());
            value.ok_or(Rejection::Unsupported { key })
        }
        let is_closed = match (metadata.get(FORMAT), metadata.get(STATE)) {
            (None, _) => return Ok(Self::default()),
            (Some(FORMAT_VERSION), Some("open" | "claimed" | "failed")) => false,
            (Some(FORMAT_VERSION), Some("closed")) => true,
            (Some(FORMAT_VERSION), _) => return Err(Rejection::Unsupported { key: STATE }),
            (Some(_), _) => return Err(Rejection::Unsupported { key: FORMAT }),
        };
        let lease = match metadata.get(WORKER) {
            _ if metadata.get(STATE) == Some("open") => None,
            None if is_closed => None,
            _ => Some(Lease {
                worker: parse(metadata, WORKER)?,
                attempt: parse(metadata, ATTEMPT)?,
                duration: Duration::from_millis(parse(metadata, LEASE_MS)?).min(LEASE_MAX),
            }),
        };
        let attempts_max = metadata
            .get(ATTEMPTS_MAX)
            .map(|_| parse(metadata, ATTEMPTS_MAX));
        Ok(Self {
            lease,
            is_closed,
            attempts_max: attempts_max.transpose()?,
        })
    }

    /// Stores the state. `write_id` must be unique: it makes every write create a version, and
    /// lets a writer whose response was lost recognise its own.
    pub(super) fn encode(&self, write_id: &str, metadata: &mut Metadata) {
        let state = match (self.is_closed, &self.lease) {
            (true, _) => "closed",
            (false, Some(_)) if self.is_marked_failed() => "failed",
            (false, Some(_)) => "claimed",
            (false, None) => "open",
        };
        metadata.set(FORMAT, FORMAT_VERSION);
        metadata.set(STATE, state).set(WRITE_ID, write_id);
        if let Some(attempts_max) = self.attempts_max {
            metadata.set(ATTEMPTS_MAX, attempts_max.to_string());
        }
        match &self.lease {
            Some(lease) => {
                metadata.set(WORKER, &lease.worker);
                metadata.set(ATTEMPT, lease.attempt.to_string());
                metadata.set(LEASE_MS, lease.duration.as_millis().to_string());
            }
            None => drop(metadata.remove(WORKER)),
        }
    }

    /// Returns when the lease expires, given the server's time of the current version.
    pub(super) fn expiry(&self, modified: Timestamp) -> Option<Timestamp> {
        let duration = self.lease.as_ref()?.duration;
        if duration.is_zero() {
            return Some(Timestamp::UNIX_EPOCH);
        }
        let duration = duration + TIME_RESOLUTION + FILE_TIME_LAG_MAX;
        Some(modified.checked_add(duration).unwrap_or(Timestamp::MAX))
    }

    /// Returns the state that users see, given whether the lease has expired.
    pub(super) fn visible(&self, has_expired: bool) -> MessageState {
        match &self.lease {
            _ if self.is_closed => MessageState::Closed,
            Some(_) if !has_expired => MessageState::Claimed,
            Some(_) if self.is_last_attempt() => MessageState::Failed,
            Some(_) | None => MessageState::Waiting,
        }
    }

    /// The number of claims so far.
    pub(super) fn attempt(&self) -> u32 {
        self.lease.as_ref().map_or(0, |lease| lease.attempt)
    }

    /// True if no further claim may follow the last one.
    pub(super) fn is_last_attempt(&self) -> bool {
        self.lease.is_some() && self.attempts_max.is_some_and(|max| self.attempt() >= max)
    }

    /// True if the message has failed whatever the time is.
    pub(super) fn is_marked_failed(&self) -> bool {
        let has_ended = self
            .lease
            .as_ref()
            .is_some_and(|lease| lease.duration.is_zero());
        has_ended && self.is_last_attempt()
    }

    /// Makes the lease count as expired. Its worker remains the holder until the next claim.
    pub(super) const fn end_lease(&mut self) {
        if let Some(lease) = &mut self.lease {
            lease.duration = Duration::ZERO;
        }
    }

    /// Permits `attempts` further claims, of which the first can start at once.
    pub(super) fn retry(&mut self, attempts: u32) {
        self.attempts_max = Some(self.attempt().saturating_add(attempts));
        self.end_lease();
    }

    /// Returns the lease of the next claim.
    pub(super) fn next_lease(&self, worker: &str, duration: Duration) -> Lease {
        Lease {
            worker: worker.to_owned(),
            attempt: self.attempt().saturating_add(1),
            duration,
        }
    }

    /// Checks that `holder` may change the message. An expired lease stays valid until it is taken
    /// over, so this does not depend on any clock.
    pub(super) fn authorize(&self, holder: Holder<'_>) -> Result<(), Rejection> {
        let Some(Lease {
            worker, attempt, ..
        }) = self.lease.clone()
        else {
            return match holder {
                Holder::Unspecified => Ok(()),
                _ if self.is_closed => Err(Rejection::Closed),
                _ => Err(Rejection::NotClaimed),
            };
        };
        match holder {
            Holder::Claim {
                worker: name,
                attempt: own,
            } if name == worker && own == attempt => Ok(()),
            Holder::Worker(name) if name == worker => Ok(()),
            Holder::Claim { .. } | Holder::Worker(_) => Err(Rejection::LeaseLost { worker }),
            Holder::Unspecified if attempt <= 1 => Ok(()),
            Holder::Unspecified => Err(Rejection::Ambiguous {
                attempts: attempt,
                worker,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Format 1 as it is stored. Later releases must read it.
    const STORED: &str = "mailbox=1 mailbox-state=claimed mailbox-write=01K mailbox-worker=ann \
                          mailbox-attempt=2 mailbox-lease-ms=60000";

    fn metadata(text: &str) -> Metadata {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn format_1_is_stable() {
        let state = State::decode(&metadata(STORED)).unwrap();
        let lease = Lease {
            worker: "ann".to_owned(),
            attempt: 2,
            duration: Duration::from_secs(60),
        };
        assert_eq!((&state.lease, state.is_closed), (&Some(lease), false));
        let mut encoded = Metadata::new();
        state.encode("01K", &mut encoded);
        assert_eq!(encoded, metadata(STORED));
    }

    /// A failed message as it is stored since release 0.6.0.
    const STORED_FAILED: &str = "mailbox=1 mailbox-state=failed mailbox-write=01K \
        mailbox-max-attempts=2 mailbox-worker=ann mailbox-attempt=2 mailbox-lease-ms=0";

    fn encoded(state: &State) -> Metadata {
        let mut metadata = Metadata::new();
        state.encode("01K", &mut metadata);
        metadata
    }

    #[test]
    fn a_message_fails_when_the_lease_of_its_last_attempt_expires() {
        let mut state = State::decode(&metadata(STORED)).unwrap();
        assert_eq!(state.visible(true), MessageState::Waiting);
        state.attempts_max = Some(2);
        assert_eq!(state.visible(false), MessageState::Claimed);
        assert_eq!(state.visible(true), MessageState::Failed);
        state.end_lease();
        assert_eq!(encoded(&state), metadata(STORED_FAILED));
        assert_eq!(State::decode(&metadata(STORED_FAILED)), Ok(state));
    }

    #[test]
    fn a_retry_keeps_the_count_in_a_state_that_earlier_releases_claim() {
        let mut state = State::decode(&metadata(STORED_FAILED)).unwrap();
        state.retry(1);
        assert_eq!(state.visible(true), MessageState::Waiting);
        assert_eq!(encoded(&state).get(STATE), Some("claimed"));
        assert_eq!(state.next_lease("ann", LEASE_MAX).attempt, 3);
        assert_eq!(state.attempts_max, Some(3));
    }

    #[test]
    fn an_unknown_state_is_never_taken_for_open() {
        assert_eq!(State::decode(&metadata("title=Tea")), Ok(State::default()));
        for (from, to, key) in [
            ("mailbox=1", "mailbox=2", FORMAT),
            ("claimed", "paused", STATE),
            ("60000", "-1", LEASE_MS),
            ("mailbox-worker", "other", WORKER),
        ] {
            let state = State::decode(&metadata(&STORED.replace(from, to)));
            assert_eq!(state, Err(Rejection::Unsupported { key }));
        }
    }

    #[test]
    fn a_lease_outlasts_the_rounding_and_the_lag_of_its_start() {
        let state = State::decode(&metadata(STORED)).unwrap();
        let expiry = state.expiry(Timestamp::UNIX_EPOCH).unwrap();
        assert_eq!(expiry.as_millisecond(), 61_100);
        assert_eq!(state.expiry(Timestamp::MAX), Some(Timestamp::MAX));
    }

    #[test]
    fn only_the_last_claimant_is_authorised() {
        let state = State::decode(&metadata(STORED)).unwrap();
        let claim = |worker, attempt| Holder::Claim { worker, attempt };
        for (holder, expected) in [
            (claim("ann", 2), true),
            (Holder::Worker("ann"), true),
            (claim("ann", 1), false),
            (claim("bob", 2), false),
            (Holder::Worker("bob"), false),
            (Holder::Unspecified, false),
        ] {
            assert_eq!(state.authorize(holder).is_ok(), expected, "{holder:?}");
        }
    }
}
