//! Views of documents that stay current: cached reads, searches and the link graph.
//!
//! Each view opens a [`Watch`](crate::Watch) before its first read, and reads again after a gap,
//! so it misses no change. While the server is unreachable a view keeps its state and retries.

mod cache;
mod crawl;
mod graph;
mod lookup;

use std::pin::Pin;
use std::time::Duration;

use thiserror::Error;
pub use views::{Edge, Graph, GraphDiff, GraphLimits, RowChange};
use wire::{DocPath, DocumentScope, Status};

use crate::{Backoff, Error, WatchError};
pub use cache::LiveCache;
pub use graph::LiveGraph;
pub use lookup::LiveLookup;

const RETRY_PAUSE: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);

/// Why a view cannot continue.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum LiveError {
    /// A read failed permanently, or before the view's first result.
    #[error(transparent)]
    Read(#[from] Error),
    /// The graph's directory has too many documents to index.
    #[error("more than {max} documents below {directory}")]
    TooManyDocuments {
        /// The directory.
        directory: DocPath,
        /// The limit.
        max: usize,
    },
    /// The watch was rejected or has ended.
    #[error(transparent)]
    Watch(#[from] WatchError),
}

/// Whether a read waits for a server that is unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnOutage {
    Fail,
    Retry,
}

impl OnOutage {
    /// Runs `attempt`, repeating it after rate limits and, if so configured, after outages.
    pub(crate) async fn run<T, F: Future<Output = Result<T, Error>>>(
        self,
        attempt: impl Fn() -> F,
    ) -> Result<T, Error> {
        let mut backoff = backoff();
        loop {
            match attempt().await {
                Err(error) if error.status() == Some(Status::RateLimited) => {}
                Err(error) if self == Self::Retry && is_transient(&error) => {
                    tracing::warn!("{error}; retrying");
                }
                result => return result,
            }
            tokio::time::sleep(backoff.pause()).await;
        }
    }
}

/// A read that a view owns, so that it continues when the caller's future is dropped.
struct Pending<T>(Option<Pin<Box<dyn Future<Output = T> + Send>>>);

impl<T> Pending<T> {
    fn start(&mut self, future: impl Future<Output = T> + Send + 'static) {
        self.0 = Some(Box::pin(future));
    }

    /// Waits for the read, or forever if there is none. Cancel-safe.
    async fn finish(&mut self) -> T {
        let Some(future) = &mut self.0 else {
            return std::future::pending().await;
        };
        let output = future.await;
        self.0 = None;
        output
    }

    const fn is_idle(&self) -> bool {
        self.0.is_none()
    }
}

impl<T> std::fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.is_idle() { "Idle" } else { "Pending" })
    }
}

pub(crate) fn backoff() -> Backoff {
    Backoff::new(RETRY_PAUSE, RETRY_PAUSE_MAX)
}

pub(crate) fn is_transient(error: &Error) -> bool {
    match error {
        Error::Unreachable { .. } => !error.is_untrusted(),
        Error::UnknownOutcome { .. } => true,
        _ => matches!(
            error.status(),
            Some(Status::RateLimited | Status::ServerError)
        ),
    }
}

pub(crate) fn subtree(directory: &DocPath) -> DocumentScope {
    DocumentScope {
        path: directory.clone(),
        subtree: true,
    }
}

/// Sleeps until `deadline`, or forever.
pub(crate) async fn sleep_until(deadline: Option<tokio::time::Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
