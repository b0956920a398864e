//! Recognises and reports a NATS that has no room for writes.
//!
//! At the limit of an account or a stream, or of a single server, NATS refuses each write with an
//! error code. At `max_file_store`, a replicated stream does that only once:
//!
//! 1. Node A appends. The stream's leader refuses, and steps down.
//! 2. No full server stands for election, so every later write looks like an outage.
//! 3. A therefore broadcasts the stream's name, and every node *stalls*: its writes fail at once
//!    with [`Error::Full`].
//! 4. Each node polls that stream, and ends its stall when the stream has a leader again.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Weak};
use std::time::Duration;

use async_nats::Subscriber;
use async_nats::jetstream::stream::StorageType;
use async_nats::jetstream::{self, ErrorCode};
use futures_util::{FutureExt, StreamExt};
use mutex::lock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::api::stream_info;
use crate::connection::{Bus, Shared};
use crate::error::Error;
use crate::log::check_leader;

/// A refusal is logged unless the previous one is more recent than this.
const LOG_QUIET_TIME: Duration = Duration::from_secs(60);

/// How long after a refusal [`Bus::is_full`] is true. Sources retry their own writes more often.
const FULL_TIME: Duration = Duration::from_secs(2);

/// How long after a refusal readiness reports it. Longer than the interval of a scraper.
const REPORT_TIME: Duration = Duration::from_secs(30);

const STALL_POLL_INTERVAL: Duration = Duration::from_millis(250);

const SERVER_FULL: &str =
    "a server has reached `max_file_store`; raise that limit, or delete other streams";

/// The writes that failed for lack of room.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    count: AtomicU64,
    last: Mutex<Option<(Instant, Error)>>,
    is_stalled: watch::Sender<bool>,
}

impl Refusals {
    /// Counts and reports a write that has failed with `error`.
    pub(crate) fn record(&self, stream: &str, error: &Error) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.report(stream, error);
    }

    fn report(&self, stream: &str, error: &Error) {
        let previous = lock(&self.last).replace((Instant::now(), error.clone()));
        if previous.is_none_or(|(time, _)| time.elapsed() >= LOG_QUIET_TIME) {
            tracing::error!(stream, "{error}. Writes resume when there is room");
        }
    }
}

impl Bus {
    /// How many of this node's writes have failed because NATS was full.
    pub fn refusals(&self) -> u64 {
        self.0.refusals.count.load(Ordering::Relaxed)
    }

    /// True if NATS has just refused a write for lack of room, or cannot elect leaders without it.
    pub fn is_full(&self) -> bool {
        let last = lock(&self.0.refusals.last).as_ref().map(|(time, _)| *time);
        last.is_some_and(|time| time.elapsed() < FULL_TIME) || self.stall().is_some()
    }

    /// The error of the last write that was refused for lack of room, if that was recent.
    pub(crate) fn last_refusal(&self) -> Option<Error> {
        let (time, error) = lock(&self.0.refusals.last).clone()?;
        (time.elapsed() < REPORT_TIME).then_some(error)
    }

    /// [`Error::Full`], while the streams have no leaders because the servers are full.
    pub fn stall(&self) -> Option<Error> {
        let is_stalled = *self.0.refusals.is_stalled.borrow();
        is_stalled.then(|| Error::Full(SERVER_FULL.into()))
    }

    /// Runs `write` until it ends or there is a [stall](Self::stall), which cancels it.
    pub async fn unless_stalled<T, E: From<Error>>(
        &self,
        write: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut stalls = self.0.refusals.is_stalled.subscribe();
        let stalled = stalls.wait_for(|is_stalled| *is_stalled).map(drop);
        tokio::select! {
            biased;
            () = stalled => {
                self.0.refusals.count.fetch_add(1, Ordering::Relaxed);
                Err(Error::Full(SERVER_FULL.into()).into())
            }
            result = write => result,
        }
    }

    /// Classifies the response to a write to `stream`, and reports it if NATS is full.
    pub(crate) async fn write_error(
        &self,
        stream: &str,
        storage: StorageType,
        response: jetstream::Error,
    ) -> Error {
        let Some(cause) = lack_of_room(&response, storage) else {
            return response.into();
        };
        let error = Error::Full(cause.into());
        self.0.refusals.record(stream, &error);
        if cause == SERVER_FULL && self.replicas() > 1 {
            let name = stream.to_owned().into();
            // This fails only when the client has shut down.
            let _ = self.client().publish(self.stall_subject(), name).await;
        }
        error
    }

    pub(crate) fn stall_subject(&self) -> String {
        self.subject(&["full"])
    }
}

/// The limit that a refused write has reached, and the fix.
pub(crate) fn lack_of_room(error: &jetstream::Error, storage: StorageType) -> Option<&'static str> {
    Some(match error.error_code() {
        ErrorCode::INSUFFICIENT_RESOURCES if storage == StorageType::File => SERVER_FULL,
        ErrorCode::INSUFFICIENT_RESOURCES => {
            "a server has reached `max_memory_store`; raise that limit, or delete other streams"
        }
        ErrorCode::ACCOUNT_RESOURCES_EXCEEDED => {
            "the account has reached its JetStream limit; raise it, or delete other streams"
        }
        ErrorCode::STREAM_STORE_FAILED if error.to_string().contains("maximum bytes") => {
            "the stream has reached its size; raise it with `nats stream edit --max-bytes`"
        }
        _ => return None,
    })
}

/// Stalls the node for each stream that `notices` names, until that stream has a leader.
pub(crate) async fn follow_stalls(shared: Weak<Shared>, mut notices: Subscriber) -> Option<()> {
    loop {
        let notice = notices.next().await?;
        let stream = String::from_utf8_lossy(&notice.payload);
        let mut has_recovered = false;
        while !has_recovered {
            let bus = Bus(shared.upgrade()?);
            let refusals = &bus.0.refusals;
            refusals.report(&stream, &Error::Full(SERVER_FULL.into()));
            // Without a connection, the outage is the cause that matters.
            refusals.is_stalled.send_replace(bus.is_connected());
            sleep(STALL_POLL_INTERVAL).await;
            has_recovered = match stream_info(bus.jetstream(), &stream).await {
                Ok(Ok(info)) => check_leader(&info).is_ok(),
                Ok(Err(error)) => error.error_code() == ErrorCode::STREAM_NOT_FOUND,
                Err(_) => false,
            };
        }
        // The notices that have queued up are about the same stall.
        while notices.next().now_or_never().flatten().is_some() {}
        shared.upgrade()?.refusals.is_stalled.send_replace(false);
    }
}
