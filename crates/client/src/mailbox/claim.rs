//! Finding a message and taking its lease.
//!
//! A scan reads the inbox in name order, which is oldest first, and stops at its first successful
//! claim. Its cost therefore depends on the number of workers rather than the size of the inbox.
//! A listing shows versions but no metadata, so only a message at version 1 is surely open.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use tokio::time::Instant;
use wire::limits::{PUBLISHER_KEYS_MAX, PUBLISHER_LEN_MAX};
use wire::{DocPath, Metadata, Op, Status};

use super::changes::Changes;
use super::clock::ServerClock;
use super::message::{Message, WRITE_TRIES_MAX};
use super::state::{Holder, LEASE_MAX, MessageState, State};
use super::stored::{Stored, keyed_write_id};
use super::{Mailbox, MailboxError, NAME_BYTES_MAX, check_lease, check_name, unique_id};
use crate::live::{backoff, is_transient, sleep_until, subtree};
use crate::{Client, Error, ListQuery, Refusal};

/// Usually enough to get past the messages that other workers hold.
const PAGE_SIZE: u32 = 32;

/// After fetching this many messages that are leased, a scan tries the unclaimed ones first.
const LEASED_FETCHES_MAX: usize = 16;

/// A busy worker looks for expired leases this often, and otherwise tries unclaimed messages first.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// After a lost race, a scan continues at random among this many messages, so that workers
/// do not collide again on the next one.
const SPREAD: usize = 16;

/// A message whose lease a worker has taken.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Claim {
    /// The message.
    pub path: DocPath,
    /// The version that records the claim.
    pub version: u64,
    /// The name under which it was claimed.
    pub worker: String,
    /// The number of claims so far. Above 1, an earlier worker may have done part of the task.
    pub attempt: u32,
    /// The limit on attempts, if the message has one.
    pub max_attempts: Option<u32>,
    /// The text, including any replies.
    pub body: Bytes,
}

impl Claim {
    fn new(path: &DocPath, version: u64, worker: &str, state: &State, stored: &Stored) -> Self {
        Self {
            path: path.clone(),
            version,
            worker: worker.to_owned(),
            attempt: state.attempt(),
            max_attempts: state.attempts_max,
            body: stored.document.body.clone(),
        }
    }

    /// Returns a handle that can change the message until this claim is taken over.
    pub fn message<'a>(&'a self, client: &'a Client) -> Message<'a> {
        let (worker, attempt) = (&*self.worker, self.attempt);
        Message::new(client, &self.path, Holder::Claim { worker, attempt })
    }
}

/// The state of one pass over the inbox.
struct Scan<'a> {
    worker: &'a str,
    lease: Duration,
    /// Read when the first lease is found.
    clock: Option<ServerClock>,
    /// When the first of the leases seen expires.
    next_expiry: Option<Instant>,
    leased_fetches_left: usize,
}

enum Outcome {
    Claimed(Claim),
    /// Another writer changed the message first. It may still be open.
    Conflict(Error),
    Unavailable,
}

impl Mailbox {
    /// Claims a message that is open or whose lease has expired, preferring the oldest.
    /// Returns `None` if there is none. A message that has used its last attempt is passed over.
    ///
    /// If cancelled, a message may be claimed; it returns to the inbox when its lease expires.
    pub async fn claim(
        &mut self,
        worker: &str,
        lease: Duration,
    ) -> Result<Option<Claim>, MailboxError> {
        let mut scan = Scan::new(worker, lease)?;
        if let Some(claim) = Box::pin(self.find_repeated_claim(&mut scan)).await? {
            return Ok(Some(claim));
        }
        Ok(self.scan(&mut scan).await?)
    }

    /// Like [`claim`](Self::claim), but sleeps until a message arrives or a lease expires, and
    /// waits through outages that start meanwhile. Returns `None` only after `timeout`.
    pub async fn wait(
        &mut self,
        worker: &str,
        lease: Duration,
        timeout: Option<Duration>,
    ) -> Result<Option<Claim>, MailboxError> {
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let is_over = || deadline.is_some_and(|deadline| Instant::now() >= deadline);
        // A busy inbox needs no watch.
        match self.claim(worker, lease).await {
            Ok(None) | Err(MailboxError::Request(Error::Conflict { .. })) => {}
            result => return result,
        }
        let mut scan = Scan::new(worker, lease)?;
        let mut changes = Changes::open(&self.client, subtree(&self.inbox)).await?;
        let mut backoff = backoff();
        loop {
            match self.scan(&mut scan).await {
                Ok(None) if !is_over() => backoff.reset(),
                Err(error) if can_retry(&error) && !is_over() => {
                    tracing::warn!("{error}; retrying");
                    let retry = Instant::now() + backoff.pause();
                    sleep_until(deadline.into_iter().chain([retry]).min()).await;
                    continue;
                }
                result => return Ok(result?),
            }
            tokio::select! {
                changed = changes.next(Some(Op::Archive)) => if !changed? {
                    return Ok(None);
                },
                () = sleep_until(scan.next_expiry) => {}
                () = sleep_until(deadline) => return Ok(None),
            }
            scan = Scan::new(worker, lease)?;
        }
    }

    async fn scan(&mut self, scan: &mut Scan<'_>) -> Result<Option<Claim>, Error> {
        let mut query = ListQuery {
            page_size: Some(PAGE_SIZE),
            details: true,
            ..ListQuery::default()
        };
        if self.next_lease_check <= Instant::now() {
            self.next_lease_check = Instant::now() + LEASE_CHECK_INTERVAL;
            scan.leased_fetches_left = LEASED_FETCHES_MAX;
        }
        let (mut listed, mut deferred) = (HashSet::new(), VecDeque::new());
        loop {
            let page = match self.client.list(&self.inbox, &query).await {
                Err(error) if error.status() == Some(Status::NotFound) => break,
                result => result?,
            };
            let documents = page.entries.iter().filter(|entry| !entry.is_directory);
            let candidates: VecDeque<_> = documents
                .filter_map(|entry| Some((self.inbox.child(&entry.name).ok()?, entry.version)))
                .collect();
            listed.extend(candidates.iter().map(|(path, _)| path.clone()));
            // Messages that have left the listed range were closed.
            let end = candidates.back().filter(|_| page.next.is_some());
            self.unavailable.retain(|path, _| {
                listed.contains(path) || end.is_some_and(|(last, _)| path > last)
            });
            if let Some(claim) = self
                .claim_any(candidates, Some(&mut deferred), scan)
                .await?
            {
                return Ok(Some(claim));
            }
            query.cursor = page.next;
            if query.cursor.is_none() {
                break;
            }
        }
        self.claim_any(deferred, None, scan).await
    }

    /// Tries each candidate, given with its listed version, or moves it to `deferred`.
    async fn claim_any(
        &mut self,
        mut candidates: VecDeque<(DocPath, Option<u64>)>,
        mut deferred: Option<&mut VecDeque<(DocPath, Option<u64>)>>,
        scan: &mut Scan<'_>,
    ) -> Result<Option<Claim>, Error> {
        let mut conflicts = HashMap::new();
        while let Some((path, version)) = candidates.pop_front() {
            let known = self.unavailable.get(&path).copied();
            if let Some((_, expiry)) = known.filter(|(known, _)| Some(*known) == version)
                && !self.has_expired(expiry, scan).await?
            {
                continue;
            }
            if let Some(deferred) = &mut deferred
                && scan.leased_fetches_left == 0
                && self.claim_key.is_none()
                && version != Some(1)
            {
                deferred.push_back((path, version));
                continue;
            }
            match self.try_claim(&path, scan).await? {
                Outcome::Claimed(claim) => return Ok(Some(claim)),
                Outcome::Conflict(error) => {
                    // Behind a cache that serves an old version, every try conflicts.
                    let count = conflicts.entry(path.clone()).or_insert(0);
                    *count += 1;
                    if *count == WRITE_TRIES_MAX {
                        return Err(error);
                    }
                    if self.claim_key.is_some() {
                        // The winner may be another call with the same key.
                        candidates.push_front((path, None));
                        continue;
                    }
                    candidates.push_back((path, None));
                    let random = getrandom::u32().unwrap_or(0) as usize;
                    candidates.rotate_left(random % candidates.len().min(SPREAD));
                }
                Outcome::Unavailable => {}
            }
        }
        Ok(None)
    }

    async fn try_claim(&mut self, path: &DocPath, scan: &mut Scan<'_>) -> Result<Outcome, Error> {
        let stored = match Stored::fetch(&self.client, path).await {
            Err(error) if is_gone(&error) => return Ok(Outcome::Unavailable),
            result => result?,
        };
        let mut state = match stored.state() {
            Ok(state) => state,
            Err(rejection) => return Ok(self.skip(path, &stored, &rejection)),
        };
        let expiry = state.expiry(stored.modified);
        let has_expired = !state.is_closed && self.has_expired(expiry, scan).await?;
        match state.visible(has_expired) {
            MessageState::Waiting => state.lease = Some(state.next_lease(scan.worker, scan.lease)),
            MessageState::Failed if !state.is_marked_failed() => state.end_lease(),
            MessageState::Closed => {
                // Its worker has not archived it yet, and may have crashed.
                self.client.archive_final(path, stored.version).await?;
                return Ok(Outcome::Unavailable);
            }
            MessageState::Claimed | MessageState::Failed | MessageState::Unknown => {
                if let Some(claim) = self.repeated_claim(path, &stored, scan).await? {
                    return Ok(Outcome::Claimed(claim));
                }
                scan.leased_fetches_left = scan.leased_fetches_left.saturating_sub(1);
                let available_at = expiry.filter(|_| !has_expired);
                self.unavailable
                    .insert(path.clone(), (stored.version, available_at));
                return Ok(Outcome::Unavailable);
            }
        }
        let keyed_id = self
            .keyed_claim_id(&state)
            .filter(|_| !state.is_marked_failed());
        let draft = stored.with_state(&state, &keyed_id.unwrap_or_else(unique_id));
        match self.client.publish(path, &draft).await {
            Ok(_) if state.is_marked_failed() => Ok(Outcome::Unavailable),
            Ok(written) => {
                let claim = Claim::new(path, written.version, scan.worker, &state, &stored);
                Ok(Outcome::Claimed(claim))
            }
            Err(error @ Error::Conflict { .. }) => Ok(Outcome::Conflict(error)),
            Err(error) if is_gone(&error) => Ok(Outcome::Unavailable),
            Err(error) if error.status() == Some(Status::BadRequest) => {
                Ok(self.skip(path, &stored, &error))
            }
            Err(error) => Err(error),
        }
    }

    /// Searches the whole inbox for the lease that an earlier call with the same key took. A scan
    /// could first meet a message that has become available since then.
    async fn find_repeated_claim(&self, scan: &mut Scan<'_>) -> Result<Option<Claim>, Error> {
        if self.claim_key.is_none() {
            return Ok(None);
        }
        let query = ListQuery {
            details: true,
            ..ListQuery::default()
        };
        let entries = match self.client.list_all(&self.inbox, &query).await {
            Err(error) if error.status() == Some(Status::NotFound) => return Ok(None),
            result => result?,
        };
        for entry in entries.iter().filter(|entry| entry.version > Some(1)) {
            let Ok(path) = self.inbox.child(&entry.name) else {
                continue;
            };
            let stored = match Stored::fetch(&self.client, &path).await {
                Err(error) if is_gone(&error) => continue,
                result => result?,
            };
            if let Some(claim) = self.repeated_claim(&path, &stored, scan).await? {
                return Ok(Some(claim));
            }
        }
        Ok(None)
    }

    /// Returns the claim of `stored`, if this worker made it with this key and it has not expired.
    async fn repeated_claim(
        &self,
        path: &DocPath,
        stored: &Stored,
        scan: &mut Scan<'_>,
    ) -> Result<Option<Claim>, Error> {
        let state = stored.state().unwrap_or_default();
        let is_own = state
            .lease
            .as_ref()
            .is_some_and(|lease| lease.worker == scan.worker);
        let Some(write_id) = self.keyed_claim_id(&state).filter(|_| is_own) else {
            return Ok(None);
        };
        if state.is_closed
            || self
                .has_expired(state.expiry(stored.modified), scan)
                .await?
        {
            return Ok(None);
        }
        let version = stored.find_write(&self.client, path, &write_id).await?;
        Ok(version.map(|version| Claim::new(path, version, scan.worker, &state, stored)))
    }

    /// The ID of the write that takes the lease in `state`, if claims have a key.
    fn keyed_claim_id(&self, state: &State) -> Option<String> {
        let key = self.claim_key.as_ref()?;
        let lease = state.lease.as_ref()?;
        let request = format!("{} {}\nclaim", lease.worker, lease.attempt);
        Some(keyed_write_id(key, request.as_bytes()))
    }

    /// Returns true if the server's clock has passed `expiry`, and otherwise records it in `scan`.
    async fn has_expired(
        &self,
        expiry: Option<Timestamp>,
        scan: &mut Scan<'_>,
    ) -> Result<bool, Error> {
        let Some(expiry) = expiry else {
            return Ok(false);
        };
        let clock = match scan.clock {
            Some(clock) => clock,
            None => *scan
                .clock
                .insert(ServerClock::read(&self.client, &self.inbox).await?),
        };
        let instant = clock.instant_of(expiry);
        let has_expired = instant.is_some_and(|instant| instant <= Instant::now());
        if !has_expired {
            scan.next_expiry = scan.next_expiry.into_iter().chain(instant).min();
        }
        Ok(has_expired)
    }

    /// Passes over a message that cannot be claimed, so that it does not block the others.
    fn skip(&mut self, path: &DocPath, stored: &Stored, cause: &dyn std::error::Error) -> Outcome {
        tracing::warn!("skipping {path}: {cause}");
        self.unavailable
            .insert(path.clone(), (stored.version, None));
        Outcome::Unavailable
    }
}

impl<'a> Scan<'a> {
    fn new(worker: &'a str, lease: Duration) -> Result<Self, MailboxError> {
        check_name(worker)?;
        check_lease(lease)?;
        Ok(Self {
            worker,
            lease,
            clock: None,
            next_expiry: None,
            leased_fetches_left: 0,
        })
    }
}

/// Rejects metadata that would exceed the server's limits once the message is claimed.
pub(super) fn check_room_for_lease(metadata: &Metadata) -> Result<(), Error> {
    let mut lease = State::default().next_lease(&"w".repeat(NAME_BYTES_MAX), LEASE_MAX);
    lease.attempt = u32::MAX;
    let mut claimed = metadata.clone();
    let state = State {
        lease: Some(lease),
        ..State::default()
    };
    state.encode(&unique_id(), &mut claimed);
    // The server adds a default type.
    claimed.set("type", metadata.get("type").unwrap_or("Document"));
    let bytes: usize = claimed
        .iter()
        .map(|(key, value)| key.len() + value.len())
        .sum();
    if bytes <= PUBLISHER_LEN_MAX && claimed.len() <= PUBLISHER_KEYS_MAX {
        return Ok(());
    }
    Err(Error::Refused(Refusal {
        status: Status::BadRequest,
        message: format!(
            "metadata too large: with a lease it has {bytes} bytes in {} keys (limits \
             {PUBLISHER_LEN_MAX} and {PUBLISHER_KEYS_MAX})",
            claimed.len()
        ),
    }))
}

fn can_retry(error: &Error) -> bool {
    is_transient(error) || matches!(error, Error::Conflict { .. })
}

fn is_gone(error: &Error) -> bool {
    matches!(error.status(), Some(Status::Archived | Status::NotFound))
}
