//! Replying to a message, renewing its lease, closing it and retrying it.

use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;
use wire::{DocPath, Metadata, Status};

use super::state::{Holder, MessageState, Rejection, State};
use super::stored::{Stored, keyed_write_id};
use super::summary::Reader;
use super::{DEFAULT_LEASE, MailboxError, check_lease, check_path, unique_id};
use crate::{Client, Draft, Error};

/// How often a write is tried while other writers change the message without taking its lease.
pub(super) const WRITE_TRIES_MAX: u32 = 16;

/// Precedes each reply.
pub(super) const REPLY_HEADING: &[u8] = b"\n## Reply\n\n";

/// A handle on one message, on behalf of a [`Holder`].
///
/// Each write returns the version that it wrote. If cancelled, the write may have been applied.
#[derive(Clone, Copy, Debug)]
pub struct Message<'a> {
    pub(super) client: &'a Client,
    pub(super) path: &'a DocPath,
    holder: Holder<'a>,
    key: Option<&'a str>,
}

/// A write that depends on the current version.
enum Write {
    Append(Bytes),
    Nothing,
    Publish,
}

impl<'a> Message<'a> {
    /// Returns a handle on the message at `path`.
    pub const fn new(client: &'a Client, path: &'a DocPath, holder: Holder<'a>) -> Self {
        Self {
            client,
            path,
            holder,
            key: None,
        }
    }

    /// Makes writes safe to repeat. If the same holder has made the same write with this key in one
    /// of the last 16 versions, that version is returned, and nothing is written.
    #[must_use]
    pub const fn idempotency_key(mut self, key: &'a str) -> Self {
        self.key = Some(key);
        self
    }

    /// Appends `text` under a heading, and restarts the lease.
    pub async fn reply(&self, text: &[u8]) -> Result<u64, MailboxError> {
        let addition = Bytes::from([REPLY_HEADING, text].concat());
        self.write(&addition, |state, _| {
            state.authorize(self.holder)?;
            match state.is_closed {
                true => Err(Rejection::Closed),
                false => Ok(Write::Append(addition.clone())),
            }
        })
        .await
    }

    /// Restarts the lease, with a new duration if one is given.
    pub async fn renew(&self, duration: Option<Duration>) -> Result<u64, MailboxError> {
        duration.map(check_lease).transpose()?;
        let request = format!("renew {}", duration.unwrap_or_default().as_millis());
        self.write(request.as_bytes(), |state, _| {
            state.authorize(self.holder)?;
            if state.is_closed {
                return Err(Rejection::Closed);
            }
            let lease = state.lease.as_mut().ok_or(Rejection::NotClaimed)?;
            // A lease that was ended no longer has a duration.
            let previous = Some(lease.duration).filter(|previous| !previous.is_zero());
            lease.duration = duration.or(previous).unwrap_or(DEFAULT_LEASE);
            Ok(Write::Publish)
        })
        .await
    }

    /// Finishes the message and archives it. Its holder can repeat this safely.
    pub async fn close(&self) -> Result<u64, MailboxError> {
        // Archiving creates no version, so the write before it decides who closes.
        let closed = self.write(b"close", |state, _| {
            state.authorize(self.holder)?;
            Ok(match std::mem::replace(&mut state.is_closed, true) {
                true => Write::Nothing,
                false => Write::Publish,
            })
        });
        let version = closed.await?;
        self.client.archive_final(self.path, version).await?;
        Ok(version)
    }

    /// Returns a failed message to the inbox for `attempts` further attempts. It needs no claim.
    pub async fn retry(&self, attempts: NonZeroU32) -> Result<u64, MailboxError> {
        check_path(self.path)?;
        let seen = Reader::new(self.client).read(self.path).await?.summary;
        self.write(format!("retry {attempts}").as_bytes(), |state, version| {
            if state.is_closed {
                return Err(Rejection::Closed);
            }
            let has_expired = seen.state == MessageState::Failed && seen.version == version;
            if !has_expired && !state.is_marked_failed() {
                return Err(Rejection::NotFailed);
            }
            state.retry(attempts.get());
            Ok(Write::Publish)
        })
        .await
    }

    /// Reads the message, and stores the state that `plan` makes of the current state and version.
    /// `request` distinguishes this write from others with the same key.
    async fn write(
        &self,
        request: &[u8],
        plan: impl Fn(&mut State, u64) -> Result<Write, Rejection>,
    ) -> Result<u64, MailboxError> {
        check_path(self.path)?;
        let Self { client, path, .. } = *self;
        let rejected = |rejection| MailboxError::Rejected {
            path: path.clone(),
            rejection,
        };
        let keyed_id = self.keyed_write_id(request);
        let mut tries = 1;
        loop {
            let stored = Stored::fetch_last(client, path).await?;
            if let Some(write_id) = &keyed_id
                && let Some(version) = stored.find_write(client, path, write_id).await?
            {
                return Ok(version);
            }
            let mut state = stored.state().map_err(rejected)?;
            let write = plan(&mut state, stored.version).map_err(rejected)?;
            let write_id = keyed_id.clone().unwrap_or_else(unique_id);
            let written = match write {
                Write::Append(body) => {
                    let mut metadata = Metadata::new();
                    state.encode(&write_id, &mut metadata);
                    let expected = Some(stored.version);
                    client
                        .append(
                            path,
                            &Draft {
                                body,
                                expected,
                                metadata,
                            },
                        )
                        .await
                }
                Write::Nothing => return Ok(stored.version),
                Write::Publish => {
                    client
                        .publish(path, &stored.with_state(&state, &write_id))
                        .await
                }
            };
            let status = written.as_ref().err().and_then(Error::status);
            if tries == WRITE_TRIES_MAX
                || !matches!(status, Some(Status::Conflict | Status::Archived))
            {
                return Ok(written?.version);
            }
            tries += 1;
        }
    }

    fn keyed_write_id(&self, request: &[u8]) -> Option<String> {
        let key = self.key?;
        let holder = match self.holder {
            Holder::Claim { worker, attempt } => format!("{worker} {attempt}\n"),
            Holder::Worker(worker) => format!("{worker}\n"),
            Holder::Unspecified => "\n".to_owned(),
        };
        Some(keyed_write_id(key, &[holder.as_bytes(), request].concat()))
    }
}
