//! Passes commits to the sink, and lets readers wait for them.
//!
//! While tables are polled, there is no log. Each read and each sync then takes the next position
//! with an empty commit, so a result has every commit that preceded its position.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use database::{Capture, CaptureMode, Commit, Error, Polled, Sink, Visibility};
use mutex::lock;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::binlog::{Coverage, Decoded, Decoder, Ending, Event, LogEnd, Transaction, decode};
use crate::client::{Connection, Server};
use crate::visibility::{Evidence, Horizon};

/// The position before the first commit. No position in a log is as low.
const START: u64 = 1;

/// The pauses between two questions about a commit, which is usually visible within a millisecond.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// One call of [`database::Database::follow`], as its readers and its sink see it.
pub(crate) struct Delivery {
    pub(crate) server: Server,
    pub(crate) mode: CaptureMode,
    /// The time for which a reader waits for the stream.
    timeout: Duration,
    /// Asks for the server and the schema to be checked at once.
    pub(crate) needs_audit: Notify,
    /// The sink's position, or `None` once the delivery has ended.
    head: watch::Sender<Option<u64>>,
    state: Mutex<State>,
}

/// The sink is called while this is locked, so that its calls come one at a time.
struct State {
    sink: Option<Arc<dyn Sink>>,
    capture: Capture,
    coverage: Arc<Coverage>,
    horizon: Horizon,
}

/// Ends a delivery when it is dropped.
pub(crate) struct DeliveryGuard(pub(crate) Arc<Delivery>);

pub(crate) fn not_running() -> Error {
    Error::Unavailable("the database change stream is not running".into())
}

impl Delivery {
    pub(crate) fn begin(
        server: Server,
        mode: CaptureMode,
        timeout: Duration,
        capture: Capture,
        coverage: Coverage,
    ) -> DeliveryGuard {
        DeliveryGuard(Arc::new(Self {
            server,
            mode,
            timeout,
            needs_audit: Notify::new(),
            head: watch::Sender::new(Some(START)),
            state: Mutex::new(State {
                sink: None,
                capture,
                coverage: coverage.into(),
                horizon: Horizon::new(START),
            }),
        }))
    }

    /// Starts `sink`, and takes it to `end` if there is a log. Unless a cluster has a
    /// `shared_history`, it takes a new one, since another server or a reset log can repeat
    /// positions.
    pub(crate) fn start(
        &self,
        sink: Arc<dyn Sink>,
        shared_history: Option<&str>,
        end: Option<u64>,
    ) {
        let state = &mut *lock(&self.state);
        let random = getrandom::u64().expect("the system provides random numbers");
        if self.mode == CaptureMode::Poll {
            sink.set_polled(Polled::All);
        } else {
            sink.set_polled(Polled::default());
        }
        let own_history = format!("mysql-{random:016x}");
        sink.start(shared_history.unwrap_or(&own_history), START);
        state.sink = Some(sink);
        if let Some(end) = end {
            self.skip(state, end);
        }
    }

    /// Takes one commit for all that the log has up to `end`, which invalidates every table. It
    /// does nothing if the sink is there already.
    pub(crate) fn skip_to(&self, end: u64) {
        self.skip(&mut lock(&self.state), end);
    }

    /// The lock covers the decoding, so that no commit lacks a table once `cover` has returned.
    pub(crate) fn push(&self, decoder: &mut Decoder, event: Event<'_>) -> Result<(), Error> {
        let state = &mut *lock(&self.state);
        if let Some(decoded) = decoder.push(event, &state.coverage)? {
            self.deliver(state, decoded);
        }
        Ok(())
    }

    /// Like [`push`](Self::push), for a transaction from the log of a cluster. It is ignored if the
    /// sink has passed it.
    pub(crate) fn push_transaction(
        &self,
        transaction: &Transaction,
        bytes_max: usize,
    ) -> Result<(), Error> {
        let state = &mut *lock(&self.state);
        if transaction.seq > state.horizon.head() {
            let decoded = decode(transaction, &state.coverage, bytes_max)?;
            self.deliver(state, decoded);
        }
        Ok(())
    }

    pub(crate) fn covered(&self) -> (Capture, Arc<Coverage>) {
        let state = lock(&self.state);
        (state.capture.clone(), state.coverage.clone())
    }

    pub(crate) fn cover(&self, capture: Capture, coverage: Coverage) {
        let mut state = lock(&self.state);
        state.capture = capture;
        state.coverage = coverage.into();
        // The stream has ignored any DDL on the new tables since their schema was read.
        self.needs_audit.notify_one();
    }

    pub(crate) fn is_running(&self) -> bool {
        self.head.borrow().is_some()
    }

    pub(crate) fn head(&self) -> u64 {
        lock(&self.state).horizon.head()
    }

    /// Fails if `connection` leads to another server than the stream's, whose positions differ.
    pub(crate) fn check_server(&self, connection: &Connection) -> Result<(), Error> {
        let checked = connection.check_server(&self.server);
        checked.inspect_err(|_| self.needs_audit.notify_one())
    }

    /// Takes a snapshot on `connection`. See [`database::Database::begin_read`].
    pub(crate) async fn begin_read(
        &self,
        connection: &mut Connection,
    ) -> Result<Visibility, Error> {
        self.check_server(connection)?;
        if self.mode == CaptureMode::Poll {
            let seq = self.advance();
            connection.begin_snapshot().await?;
            return Ok(Visibility::UpTo(seq));
        }
        let lower = self.wait_until_visible(connection).await?;
        connection.begin_snapshot().await?;
        let upper = self.sync(connection).await?;
        Ok(Visibility::Between { lower, upper })
    }

    /// Waits until the sink has every commit that is visible, and returns a position after them.
    pub(crate) async fn sync(&self, connection: &mut Connection) -> Result<u64, Error> {
        if self.mode == CaptureMode::Poll {
            return Ok(self.advance());
        }
        let end = self.log_end(connection).await?.position;
        self.reach(end, self.timeout).await?;
        Ok(end)
    }

    pub(crate) async fn log_end(&self, connection: &mut Connection) -> Result<LogEnd, Error> {
        self.check_server(connection)?;
        LogEnd::read_after(connection, &self.server, self.head()).await
    }

    /// Waits until the sink's commits are visible, and returns a visible position after them.
    pub(crate) async fn wait_until_visible(
        &self,
        connection: &mut Connection,
    ) -> Result<u64, Error> {
        let target = self.head();
        let deadline = Instant::now() + self.timeout;
        let mut pause = PAUSE_MIN;
        while self.is_running() && Instant::now() < deadline {
            let visible = self.confirm(connection).await?;
            if visible >= target {
                return Ok(visible);
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
        Err(Error::Unavailable(
            "the database has not confirmed that its last commits are visible".into(),
        ))
    }

    /// Returns the position up to which commits are visible. It asks the server once at most.
    pub(crate) async fn confirm(&self, connection: &mut Connection) -> Result<u64, Error> {
        let (head, awaits_xa_commit) = {
            let horizon = &lock(&self.state).horizon;
            if horizon.visible() == horizon.head() {
                return Ok(horizon.head());
            }
            (horizon.head(), horizon.awaits_xa_commit())
        };
        self.check_server(connection)?;
        let evidence = Evidence::ask(connection, awaits_xa_commit).await?;
        if let Evidence::LastVisible(seq) = evidence {
            // It counts once the stream has shown it, which may be later or never.
            drop(self.reach(seq, PAUSE_MAX).await);
        }
        let horizon = &mut lock(&self.state).horizon;
        horizon.confirm(evidence, head);
        Ok(horizon.visible())
    }

    async fn reach(&self, seq: u64, limit: Duration) -> Result<(), Error> {
        let mut heads = self.head.subscribe();
        let reached = heads.wait_for(|head| head.is_none_or(|head| head >= seq));
        match timeout(limit, reached).await {
            Ok(Ok(head)) if head.is_some() => Ok(()),
            Ok(_) => Err(not_running()),
            Err(_) => Err(Error::Unavailable("the change stream is behind".into())),
        }
    }

    fn advance(&self) -> u64 {
        let state = &mut *lock(&self.state);
        let seq = state.horizon.head() + 1;
        let commit = Commit {
            seq,
            is_visible: true,
            ..Commit::default()
        };
        let ending = Ending::Bookkeeping;
        self.deliver(state, Decoded { commit, ending });
        seq
    }

    fn skip(&self, state: &mut State, end: u64) {
        if end > state.horizon.head() {
            let commit = Commit {
                seq: end,
                invalidated: state.coverage.captured().clone(),
                ..Commit::default()
            };
            let ending = Ending::Statement;
            self.deliver(state, Decoded { commit, ending });
            // What was skipped can include DDL.
            self.needs_audit.notify_one();
        }
    }

    fn deliver(&self, state: &mut State, Decoded { commit, ending }: Decoded) {
        let Some(sink) = &state.sink else { return };
        let seq = commit.seq;
        state.horizon.push(seq, ending);
        sink.commit(commit);
        self.head.send_replace(Some(seq));
    }
}

impl Drop for DeliveryGuard {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.sink = None;
        self.0.head.send_replace(None);
    }
}
