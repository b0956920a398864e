//! The thread that polls a [`Follower`] and delivers its commits.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use database::{Capture, Error, Polled, Sink};
use mutex::lock;
use tokio::sync::{mpsc, oneshot};

use crate::error::Result;
use crate::follower::{Extension, Follower, Parked};
use crate::log::Position;

const ACTIVE_INTERVAL: Duration = Duration::from_millis(2);
const IDLE_INTERVAL: Duration = Duration::from_millis(10);
const IDLE_AFTER: Duration = Duration::from_millis(500);
const SYNC_QUEUE: usize = 1024;

/// A new follower, or `None` if it cannot resume a parked one, or needs WAL mode first.
type Started = Result<Option<Follower>>;

/// A handle to one stream, which may have ended.
#[derive(Clone, Debug)]
pub(crate) struct Stream {
    thread: Thread,
    /// The last position delivered while the stream is unlogged, and 0 afterwards.
    unlogged_at: Arc<AtomicU64>,
    requests: mpsc::Sender<oneshot::Sender<Result<u64, Error>>>,
    extensions: mpsc::Sender<Extension>,
}

impl Stream {
    /// A position that every later snapshot includes, if the log cannot provide one.
    pub(crate) fn unlogged_position(&self) -> Option<u64> {
        Some(self.unlogged_at.load(Ordering::Acquire)).filter(|position| *position > 0)
    }

    pub(crate) fn wake(&self) {
        self.thread.unpark();
    }

    pub(crate) async fn extend(&self, capture: Capture, timeout: Duration) -> Result<(), Error> {
        let request = async {
            let (reply, outcome) = oneshot::channel();
            let extension = Extension::new(capture, reply);
            self.extensions
                .send(extension)
                .await
                .map_err(|_| stopped())?;
            self.wake();
            outcome.await.map_err(|_| stopped())?
        };
        let outcome = tokio::time::timeout(timeout, request).await;
        outcome.map_err(|_| behind())??;
        // The next poll advances the position beyond the writes that were not logged.
        self.sync(timeout).await.map(drop)
    }

    /// Waits for a poll that starts after this call.
    pub(crate) async fn sync(&self, timeout: Duration) -> Result<u64, Error> {
        let request = async {
            let (reply, position) = oneshot::channel();
            self.requests.send(reply).await.map_err(|_| stopped())?;
            self.wake();
            position.await.map_err(|_| stopped())?
        };
        tokio::time::timeout(timeout, request)
            .await
            .map_err(|_| behind())?
    }
}

/// Removes the sink when `follow` is dropped, so that no call reaches it afterwards.
struct SinkGuard(Arc<Mutex<Option<Arc<dyn Sink>>>>);

impl Drop for SinkGuard {
    fn drop(&mut self) {
        lock(&self.0).take();
    }
}

/// The state that is shared by successive streams.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    current: Mutex<Option<Stream>>,
    position: Mutex<Position>,
    parked: Mutex<Option<Parked>>,
    /// When the poll began that is running.
    poll_began: Mutex<Option<Instant>>,
    data_version: AtomicU64,
}

impl Streams {
    /// Counts the polls that have found a commit to any table, captured or not.
    pub(crate) fn data_version(&self) -> u64 {
        self.data_version.load(Ordering::Acquire)
    }

    /// A poll begins within milliseconds of a commit, so only a slow one leaves commits waiting.
    pub(crate) fn lag(&self) -> Duration {
        lock(&self.poll_began).map_or(Duration::ZERO, |began| began.elapsed())
    }

    pub(crate) fn current(&self) -> Result<Stream, Error> {
        let stream = lock(&self.current).clone();
        stream
            .filter(|it| !it.requests.is_closed())
            .ok_or_else(stopped)
    }

    /// Runs a stream until it fails. `start` receives the last position of the previous one, and
    /// what remains of it. Returns `None` if `start` does.
    pub(crate) async fn follow(
        self: Arc<Self>,
        start: impl FnOnce(&Position, &mut Option<Parked>) -> Started + Send + 'static,
        sink: Arc<dyn Sink>,
    ) -> Option<Error> {
        let sink = Arc::new(Mutex::new(Some(sink)));
        let _guard = SinkGuard(Arc::clone(&sink));
        let (report, ended) = oneshot::channel();
        let spawned = thread::Builder::new()
            .name("sqlite-changes".into())
            .spawn(move || {
                let previous = lock(&self.position).clone();
                let started = start(&previous, &mut lock(&self.parked));
                let _ = report.send(match started {
                    Ok(follower) => follower.map(|follower| self.run_and_park(follower, &sink)),
                    Err(failure) => Some(failure.into()),
                });
            });
        match spawned {
            Ok(_) => ended.await.unwrap_or_else(|_| Some(stopped())),
            Err(error) => Some(Error::Unavailable(format!(
                "cannot start a thread: {error}"
            ))),
        }
    }

    fn run_and_park(&self, mut follower: Follower, sink: &Mutex<Option<Arc<dyn Sink>>>) -> Error {
        let error = self.run(&mut follower, sink);
        if error == Error::SchemaChanged {
            *lock(&self.parked) = follower.park();
        }
        error
    }

    fn run(&self, follower: &mut Follower, sink: &Mutex<Option<Arc<dyn Sink>>>) -> Error {
        let (requests, mut queue) = mpsc::channel(SYNC_QUEUE);
        let (extensions, mut new_extensions) = mpsc::channel(1);
        let mut unfinished = None;
        let unlogged_at = Arc::new(AtomicU64::new(0));
        let record = |position: &Position| {
            let unlogged = if position.is_logged() { 0 } else { position.id };
            unlogged_at.store(unlogged, Ordering::Release);
            lock(&self.position).clone_from(position);
        };
        if let Some(sink) = &*lock(sink) {
            record(&follower.position);
            *lock(&self.current) = Some(Stream {
                thread: thread::current(),
                unlogged_at: Arc::clone(&unlogged_at),
                requests,
                extensions,
            });
            sink.set_polled(Polled::default());
            sink.start(&follower.position.history, follower.position.id);
        }
        let mut last_commit = Instant::now();
        loop {
            let waiting: Vec<_> = std::iter::from_fn(|| queue.try_recv().ok()).collect();
            *lock(&self.poll_began) = Some(Instant::now());
            let version = follower.data_version;
            let polled = follower.poll();
            if version.is_none() || follower.data_version != version {
                self.data_version.fetch_add(1, Ordering::AcqRel);
            }
            let result = polled.map_err(Error::from).and_then(|commit| {
                let sink = lock(sink);
                let sink = sink.as_ref().ok_or_else(stopped)?;
                if let Some(commit) = commit {
                    record(&follower.position);
                    sink.commit(commit);
                    last_commit = Instant::now();
                }
                Ok(follower.position.id)
            });
            *lock(&self.poll_began) = None;
            for reply in waiting {
                let _ = reply.send(result.clone());
            }
            if let Err(error) = result {
                return error;
            }
            unfinished = unfinished
                .or_else(|| new_extensions.try_recv().ok())
                .and_then(|extension| follower.extend(extension));
            let is_idle = unfinished.is_none() && last_commit.elapsed() > IDLE_AFTER;
            thread::park_timeout(if is_idle {
                IDLE_INTERVAL
            } else {
                ACTIVE_INTERVAL
            });
        }
    }
}

fn behind() -> Error {
    Error::Unavailable("the change stream did not catch up within `database.timeout_ms`".into())
}

pub(crate) fn stopped() -> Error {
    Error::Unavailable("the SQLite change stream is not running".into())
}
