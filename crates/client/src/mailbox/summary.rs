//! Reading the state of messages: listing an inbox, and waiting for a result. Nothing is written.
//!
//! The state depends on the server's time, so a sender learns of a failure even if no worker is
//! left to record it.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use tokio::time::{Instant, sleep};
use wire::{DocPath, DocumentScope, Status};

use super::changes::Changes;
use super::clock::ServerClock;
use super::state::MessageState;
use super::stored::Stored;
use super::{Mailbox, MailboxError, Message, check_path};
use crate::live::{OnOutage, backoff, is_transient, sleep_until};
use crate::{Client, Error, ListQuery, WatchError};

/// A listing has no metadata, so each of these messages costs a read.
const PAGE_SIZE: u32 = 100;

/// Enough to recognise a task.
const TITLE_CHARS_MAX: usize = 80;

/// How long the read at the end of a timeout may take, if the server is not responding.
const LAST_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of one message, without its text.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Summary {
    /// The message.
    #[serde(skip)]
    pub path: DocPath,
    /// Its last version.
    pub version: u64,
    /// How far it has come.
    pub state: MessageState,
    /// The worker that claimed it last.
    pub worker: Option<String>,
    /// The number of claims so far.
    pub attempt: u32,
    /// The limit on attempts, if it has one.
    pub max_attempts: Option<u32>,
    /// The metadata `agent`, which the sender chose.
    pub sender: Option<String>,
    /// The start of its title, or else of its first line.
    pub title: String,
    /// The time of its last version, in RFC 3339.
    pub modified: String,
}

/// A part of an inbox.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SummaryPage {
    /// The messages in the order of their names. It can be empty although more follow.
    pub messages: Vec<Summary>,
    /// The cursor of the next page, unless this is the last.
    pub next: Option<String>,
}

impl Mailbox {
    /// Examines up to 100 messages after `cursor`, and returns those that are in one of `states`,
    /// or all if that is empty. Cancel-safe.
    pub async fn list(
        &self,
        states: &[MessageState],
        cursor: Option<&str>,
    ) -> Result<SummaryPage, MailboxError> {
        let is_wanted = |state| states.is_empty() || states.contains(&state);
        let query = ListQuery {
            cursor: cursor.map(str::to_owned),
            page_size: Some(PAGE_SIZE),
            include_archived: is_wanted(MessageState::Closed),
            details: true,
        };
        let page = match self.client.list(&self.inbox, &query).await {
            Err(error) if error.status() == Some(Status::NotFound) => {
                return Ok(SummaryPage::default());
            }
            result => result?,
        };
        let mut reader = Reader::new(&self.client);
        let mut messages = Vec::new();
        for entry in page.entries.iter().filter(|entry| !entry.is_directory) {
            let Ok(path) = self.inbox.child(&entry.name) else {
                continue;
            };
            let reading = match entry.version.filter(|_| entry.is_archived) {
                Some(last) => reader.read_archived(&path, last).await,
                None => reader.read(&path).await,
            };
            match reading {
                Ok(reading) if is_wanted(reading.summary.state) => messages.push(reading.summary),
                // A message that is not found was removed after the listing.
                Err(error) if error.status() != Some(Status::NotFound) => return Err(error.into()),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(SummaryPage {
            messages,
            next: page.next,
        })
    }
}

impl Message<'_> {
    /// Waits until the message is closed or has failed, and returns its state and its text with all
    /// replies. It waits through outages that start meanwhile. The state [is
    /// pending](MessageState::is_pending) only after `timeout`. Cancel-safe.
    pub async fn wait(&self, timeout: Option<Duration>) -> Result<(Summary, Bytes), MailboxError> {
        check_path(self.path)?;
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let mut last = self.read().await?;
        if !last.summary.state.is_pending() || timeout == Some(Duration::ZERO) {
            return Ok((last.summary, last.body));
        }
        tokio::select! {
            followed = Box::pin(self.follow(&mut last)) => followed?,
            () = sleep_until(deadline) => {}
        }
        if last.summary.state.is_pending() {
            // The message may have been closed while the watch was waiting to reconnect.
            match tokio::time::timeout(LAST_READ_TIMEOUT, self.read()).await {
                Ok(Ok(reading)) => last = reading,
                Ok(Err(error)) if !is_transient(&error) => return Err(error.into()),
                Ok(Err(_)) | Err(_) => {}
            }
        }
        Ok((last.summary, last.body))
    }

    /// Keeps `last` current while it is pending.
    async fn follow(&self, last: &mut Reading) -> Result<(), MailboxError> {
        let scope = DocumentScope {
            path: self.path.clone(),
            subtree: false,
        };
        let mut backoff = backoff();
        let mut changes = loop {
            match Changes::open(self.client, scope.clone()).await {
                Err(WatchError::Unreachable { .. }) => sleep(backoff.pause()).await,
                result => break result?,
            }
        };
        loop {
            *last = OnOutage::Retry.run(|| self.read()).await?;
            if !last.summary.state.is_pending() {
                return Ok(());
            }
            tokio::select! {
                changed = changes.next(None) => if !changed? {
                    return Ok(());
                },
                () = sleep_until(last.fails_at) => {}
            }
        }
    }

    async fn read(&self) -> Result<Reading, Error> {
        Reader::new(self.client).read(self.path).await
    }
}

/// A message at one moment.
pub(super) struct Reading {
    pub(super) summary: Summary,
    body: Bytes,
    /// When the lease of its last attempt expires.
    fails_at: Option<Instant>,
}

/// Reads messages of one inbox, and the server's time when the first lease is found.
pub(super) struct Reader<'a> {
    client: &'a Client,
    clock: Option<ServerClock>,
}

impl<'a> Reader<'a> {
    pub(super) const fn new(client: &'a Client) -> Self {
        Self {
            client,
            clock: None,
        }
    }

    pub(super) async fn read(&mut self, path: &DocPath) -> Result<Reading, Error> {
        let mut stored = Stored::fetch_last(self.client, path).await?;
        let has_lease = stored
            .state()
            .is_ok_and(|state| state.lease.is_some() && !state.is_closed);
        if let Some(inbox) = path.parent().filter(|_| has_lease && self.clock.is_none()) {
            self.clock = Some(ServerClock::read(self.client, &inbox).await?);
            // Otherwise a lease that was renewed between the two reads could look expired.
            stored = Stored::fetch_last(self.client, path).await?;
        }
        Ok(self.describe(path, stored))
    }

    async fn read_archived(&self, path: &DocPath, last: u64) -> Result<Reading, Error> {
        Ok(self.describe(path, Stored::fetch_archived(self.client, path, last).await?))
    }

    fn describe(&self, path: &DocPath, stored: Stored) -> Reading {
        let decoded = stored.state();
        let is_known = decoded.is_ok();
        let state = decoded.unwrap_or_default();
        let timing = self.clock.zip(state.expiry(stored.modified));
        let has_expired = timing.is_some_and(|(clock, expiry)| clock.has_reported(expiry));
        let last_expiry = timing.filter(|_| state.is_last_attempt());
        let summary = Summary {
            path: path.clone(),
            version: stored.version,
            state: match (is_known, stored.is_archived) {
                (true, _) => state.visible(has_expired),
                (false, true) => MessageState::Closed,
                (false, false) => MessageState::Unknown,
            },
            attempt: state.attempt(),
            max_attempts: state.attempts_max,
            worker: state.lease.map(|lease| lease.worker),
            sender: stored.document.metadata.get("agent").map(str::to_owned),
            title: title(&stored),
            modified: stored.modified.to_string(),
        };
        Reading {
            summary,
            body: stored.document.body,
            fails_at: last_expiry.and_then(|(clock, expiry)| clock.instant_of(expiry)),
        }
    }
}

fn title(stored: &Stored) -> String {
    let text = String::from_utf8_lossy(&stored.document.body);
    let first_line = text
        .lines()
        .find(|line| line.contains(char::is_alphanumeric));
    let heading = first_line
        .unwrap_or_default()
        .trim_start_matches(['#', '\u{feff}']);
    let title = stored.document.metadata.get("title").unwrap_or(heading);
    title.trim().chars().take(TITLE_CHARS_MAX).collect()
}
