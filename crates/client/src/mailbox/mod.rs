//! Task queues for agents, stored as documents at `/agents/ID/inbox/ULID.md`.
//!
//! Every change to a message is a write with an expected version, so at most one worker holds its
//! lease, and only that worker can reply or close. Clocks decide only when a lease can be taken
//! over, and only the server's clock is used. A worker that crashes after doing the work but
//! before closing causes a second attempt: tasks run at least once, and are closed once. The sender
//! can limit the attempts, and [wait](Message::wait) for the result.
//!
//! ```no_run
//! # async fn work(client: &client::Client) -> Result<(), client::mailbox::MailboxError> {
//! use client::mailbox::{DEFAULT_LEASE, Mailbox};
//!
//! let mut mailbox = Mailbox::new(client, "translator")?;
//! while let Some(claim) = mailbox.wait("worker-1", DEFAULT_LEASE, None).await? {
//!     let message = claim.message(client);
//!     message.reply(b"Done.").await?;
//!     message.close().await?;
//! }
//! # Ok(())
//! # }
//! ```

mod changes;
mod claim;
mod clock;
mod message;
mod state;
mod stored;
mod summary;

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use thiserror::Error;
use tokio::time::Instant;
use ulid::Ulid;
use wire::{DocPath, Metadata, Status};

use crate::{Client, Draft, Error, WatchError};
pub use claim::Claim;
pub use message::Message;
use message::REPLY_HEADING;
use state::State;
pub use state::{Holder, LEASE_MAX, MessageState, Rejection};
use stored::Stored;
pub use summary::{Summary, SummaryPage};

/// Long enough for most tasks of a language model, which cannot renew while it generates.
pub const DEFAULT_LEASE: Duration = Duration::from_secs(600);

/// Keeps the state within the metadata limit of a document.
const NAME_BYTES_MAX: usize = 64;

/// Why a mailbox operation failed.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum MailboxError {
    /// The lease is zero or longer than [`LEASE_MAX`].
    #[error("invalid lease: it must be between 1 ms and 7 days")]
    InvalidLease,
    /// The name of an agent or worker, or the ID of a message, is not valid.
    #[error(
        "invalid name {0:?}: use 1 to {NAME_BYTES_MAX} bytes of letters, digits and `-_.@`, \
         starting with a letter or digit"
    )]
    InvalidName(String),
    /// The path is not in an inbox.
    #[error("{0} is not a message; expected a path such as /agents/NAME/inbox/ID.md")]
    InvalidPath(DocPath),
    /// The message's state does not allow the operation.
    #[error("{path}: {rejection}")]
    Rejected {
        /// The message.
        path: DocPath,
        /// The cause.
        rejection: Rejection,
    },
    /// A request failed.
    #[error(transparent)]
    Request(#[from] Error),
    /// The watch of the inbox was rejected or has ended.
    #[error(transparent)]
    Watch(#[from] WatchError),
}

/// Options of [`Mailbox::send_with`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SendOptions {
    /// The message's file name without `.md`, in place of a new ULID. Sending the same text with
    /// the same ID again creates no second message. Workers prefer the first name in byte order.
    pub id: Option<String>,
    /// The message fails when the lease of this attempt expires. By default, it never fails.
    pub max_attempts: Option<NonZeroU32>,
}

/// The inbox of one agent, which any number of workers can share.
#[derive(Debug)]
pub struct Mailbox {
    client: Client,
    inbox: DocPath,
    /// The messages that could not be claimed, with the version seen and the end of any lease.
    /// They are not fetched again until one of these changes.
    unavailable: HashMap<DocPath, (u64, Option<Timestamp>)>,
    next_lease_check: Instant,
    claim_key: Option<String>,
}

impl Mailbox {
    /// Returns the mailbox of `agent`. It needs no set-up on the server.
    pub fn new(client: &Client, agent: &str) -> Result<Self, MailboxError> {
        check_name(agent)?;
        let inbox = DocPath::parse(&format!("/agents/{agent}/inbox"));
        Ok(Self {
            client: client.clone(),
            inbox: inbox.map_err(|_| MailboxError::InvalidName(agent.to_owned()))?,
            unavailable: HashMap::new(),
            next_lease_check: Instant::now(),
            claim_key: None,
        })
    }

    /// Makes a claim safe to repeat. While a worker holds the lease that it took with this key, its
    /// claims with the key return that message.
    #[must_use]
    pub fn idempotency_key(mut self, key: &str) -> Self {
        self.claim_key = Some(key.to_owned());
        self
    }

    /// Creates a message, and returns its path. If cancelled, the message may have been created.
    pub async fn send(&self, body: Bytes, metadata: Metadata) -> Result<DocPath, MailboxError> {
        self.send_with(body, metadata, &SendOptions::default())
            .await
    }

    /// Like [`send`](Self::send), with an ID or a limit on attempts.
    pub async fn send_with(
        &self,
        body: Bytes,
        mut metadata: Metadata,
        options: &SendOptions,
    ) -> Result<DocPath, MailboxError> {
        let write_id = unique_id();
        let id = options.id.as_deref().unwrap_or(&write_id);
        check_name(id)?;
        let path = self.inbox.child(&format!("{id}.md"));
        let path = path.map_err(|_| MailboxError::InvalidName(id.to_owned()))?;
        let state = State {
            attempts_max: options.max_attempts.map(NonZeroU32::get),
            ..State::default()
        };
        state.encode(&write_id, &mut metadata);
        claim::check_room_for_lease(&metadata)?;
        let draft = Draft {
            body,
            expected: Some(0),
            metadata,
        };
        match self.client.publish(&path, &draft).await {
            Err(error)
                if options.id.is_some()
                    && matches!(error.status(), Some(Status::Archived | Status::Conflict)) =>
            {
                self.check_repeated(&path, &draft.body).await?;
            }
            result => _ = result?,
        }
        Ok(path)
    }

    /// Fails unless the message at `path` was sent with the text `body`.
    async fn check_repeated(&self, path: &DocPath, body: &[u8]) -> Result<(), MailboxError> {
        match Stored::fetch_last(&self.client, path).await {
            Ok(stored) if is_same_task(&stored.document.body, body) => Ok(()),
            Err(error) if error.status() != Some(Status::NotPermitted) => Err(error.into()),
            Ok(_) | Err(_) => Err(MailboxError::Rejected {
                path: path.clone(),
                rejection: Rejection::IdTaken,
            }),
        }
    }
}

/// True if `stored` is `sent` followed by any number of replies.
fn is_same_task(stored: &[u8], sent: &[u8]) -> bool {
    // An append first ends the last line.
    let line_end: &[u8] = if sent.ends_with(b"\n") { b"" } else { b"\n" };
    stored == sent || stored.starts_with(&[sent, line_end, REPLY_HEADING].concat())
}

/// True if `path` is that of a message in an inbox.
pub fn is_message(path: &DocPath) -> bool {
    let segments = Vec::from_iter(path.segments());
    matches!(segments[..], ["agents", _, "inbox", name] if name.ends_with(".md"))
}

fn check_path(path: &DocPath) -> Result<(), MailboxError> {
    is_message(path)
        .then_some(())
        .ok_or_else(|| MailboxError::InvalidPath(path.clone()))
}

/// Returns a worker name that no other worker has.
pub fn unique_worker_name() -> String {
    // The first ten characters of a ULID are its time.
    format!("worker-{}", unique_id()[16..].to_lowercase())
}

fn unique_id() -> String {
    Ulid::generate().to_string()
}

fn check_name(name: &str) -> Result<(), MailboxError> {
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(char::is_alphanumeric)
        && name
            .chars()
            .all(|it| it.is_alphanumeric() || "-_.@".contains(it));
    is_valid
        .then_some(())
        .ok_or_else(|| MailboxError::InvalidName(name.to_owned()))
}

fn check_lease(lease: Duration) -> Result<(), MailboxError> {
    let is_valid = (Duration::from_millis(1)..=LEASE_MAX).contains(&lease);
    is_valid.then_some(()).ok_or(MailboxError::InvalidLease)
}
