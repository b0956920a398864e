//! Passes commits to the sink: those of the stream or, while that is late, empty ones for polling.
//!
//! ```text
//! Starting ── the slot is ready ──▶ Streaming ◀── the stream has passed the head ──┐
//!     │                                 └── a commit has waited for seconds ──▶ Polling
//!     └── the slot is late, or there is none ─────────────────────────────────────┘
//! ```
//!
//! During polling the stream is still read, but its commits are discarded. Each snapshot that is
//! newer than all earlier ones moves the head to the end of the log, or at least by one:
//!
//! ```text
//! snapshot   completed transactions   end of the log   its position
//! a sync     7                        100              100
//! a read     7                        130              100, since it has the same rows
//! a read     8                        130              130
//! a read     9                        130              131; that commit was logged earlier
//! ```
//!
//! So a result at a position has every commit of the snapshot which received that position.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use broker::OUTAGE_GRACE;
use database::{
    CaptureMode, Commit, Error, Polled, ReadAhead, Row, Sink, Statement, TableId, Visibility,
};
use mutex::lock;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::backlog::Backlog;
use crate::baseline::Baseline;
use crate::client::connection::statement;
use crate::client::pool::{Lease, Pool, READ};
use crate::flush::flush_up_to;
use crate::monitor::samples_in;
use crate::publication::Fingerprint;
use crate::snapshot::{Progress, SNAPSHOT, SNAPSHOT_WITHOUT_LOG, Sample, not_running};
use crate::transaction::Transaction;

/// Polling begins when the stream is behind by the poll interval, within these bounds. Each switch
/// has every result read again, which a short delay or the failover of a leader is not worth.
pub(crate) const LAG_MIN: Duration = Duration::from_secs(1);
pub(crate) const LAG_MAX: Duration = Duration::from_secs(3);

/// During polling, how long a sync waits for a stream that is about to catch up.
const CATCH_UP_WAIT: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Starting,
    Streaming,
    Polling,
    Ended,
}

/// One call of [`database::Database::follow`], as its readers and its sink see it.
pub(crate) struct Delivery {
    history: String,
    capture: CaptureMode,
    pub(crate) baseline: watch::Sender<Arc<Baseline>>,
    /// Held from reading `baseline` until replacing it.
    pub(crate) baseline_update: tokio::sync::Mutex<()>,
    /// Wakes the monitor when a reader has found that the schema or the publication has changed.
    pub(crate) schema_changed: Notify,
    has_stream: Notify,
    /// It changes only while `state` is locked.
    mode: watch::Sender<Mode>,
    state: Mutex<State>,
}

/// The sink is called while this is locked, so that its calls come one at a time.
struct State {
    /// `None` once the delivery has ended.
    sink: Option<Arc<dyn Sink>>,
    /// The last position that the sink has.
    head: u64,
    /// During polling, the completed transactions in the snapshot of the head.
    completed: u64,
    /// The stream, once it has reached the present schema.
    stream: Option<Arc<Progress>>,
    streamed_to: u64,
    backlog: Backlog,
    /// True if the last sync has found that no transaction had completed since a schema check.
    was_quiet: bool,
    /// The tables that are not published yet, or whose earlier writers the stream still waits for.
    late_tables: BTreeSet<TableId>,
}

/// Ends a delivery when it is dropped.
pub(crate) struct DeliveryGuard(pub(crate) Arc<Delivery>);

impl Delivery {
    pub(crate) fn begin(
        history: String,
        capture: CaptureMode,
        baseline: watch::Sender<Arc<Baseline>>,
        sink: Arc<dyn Sink>,
    ) -> DeliveryGuard {
        let state = State {
            sink: Some(sink),
            head: 0,
            completed: 0,
            stream: None,
            streamed_to: 0,
            backlog: Backlog::default(),
            was_quiet: false,
            late_tables: BTreeSet::new(),
        };
        DeliveryGuard(Arc::new(Self {
            history,
            capture,
            baseline,
            baseline_update: tokio::sync::Mutex::default(),
            schema_changed: Notify::new(),
            has_stream: Notify::new(),
            mode: watch::Sender::new(Mode::Starting),
            state: Mutex::new(state),
        }))
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self.mode(), Mode::Streaming | Mode::Polling)
    }

    pub(crate) fn is_polling(&self) -> bool {
        self.mode() == Mode::Polling
    }

    pub(crate) fn stream(&self) -> Option<Arc<Progress>> {
        lock(&self.state).stream.clone()
    }

    pub(crate) fn lag(&self) -> Duration {
        lock(&self.state).backlog.lag(Instant::now())
    }

    pub(crate) fn has_late_tables(&self) -> bool {
        !lock(&self.state).late_tables.is_empty()
    }

    /// True if the sink had every change to the tables of `publication` when it ended at `seq`.
    pub(crate) fn has_streamed(&self, publication: &Fingerprint, seq: u64) -> bool {
        let state = lock(&self.state);
        let stream = state.stream.as_ref().filter(|_| state.streamed_to == seq);
        stream.is_some_and(|stream| stream.streamed.covers(publication))
    }

    /// Completes once it has a stream.
    pub(crate) async fn attached(&self) {
        self.has_stream.notified().await;
    }

    /// Takes a stream that delivers every commit after `seq`.
    pub(crate) fn attach(&self, stream: Arc<Progress>, seq: u64) {
        let state = &mut *lock(&self.state);
        state.late_tables = stream.streamed.late_tables(&self.baseline.borrow().clone());
        state.stream = Some(stream);
        self.has_stream.notify_one();
        state.streamed_to = seq;
        state.backlog.reach(seq);
        if self.mode() == Mode::Starting {
            state.head = seq;
            self.switch(state, Mode::Streaming);
        }
        self.end_polling_if_caught_up(state);
    }

    /// Takes the stream's next commit.
    pub(crate) fn commit(&self, commit: Commit) {
        let state = &mut *lock(&self.state);
        state.streamed_to = commit.seq;
        state.backlog.reach(commit.seq);
        if self.mode() == Mode::Streaming {
            state.deliver(commit);
        }
        self.end_polling_if_caught_up(state);
    }

    /// Notes a record from the leader of a cluster, with or without a commit.
    pub(crate) fn hear_leader(&self) {
        lock(&self.state).backlog.hear_leader();
    }

    /// Has the tables polled that the baseline covers and the stream does not yet.
    pub(crate) fn update_late_tables(&self) {
        let state = &mut *lock(&self.state);
        let Some(stream) = &state.stream else { return };
        let tables = stream.streamed.late_tables(&self.baseline.borrow().clone());
        if tables != state.late_tables {
            state.late_tables = tables;
            self.switch(state, self.mode());
        }
    }

    /// Takes a snapshot, on the server that has the slot if there is one.
    pub(crate) async fn probe(&self, control: &Pool) -> Result<Sample, Error> {
        if let Some(stream) = self.stream() {
            return stream.probe(control).await;
        }
        let [rows] = control.read([self.snapshot_statement()]).await?;
        Sample::parse(&rows)
    }

    /// Polls until the stream has passed `sample`.
    pub(crate) fn start_polling(&self, sample: &Sample) {
        let state = &mut *lock(&self.state);
        state.completed = sample.completed();
        let seq = self.position_for(sample).max(state.head + 1);
        match self.mode() {
            Mode::Starting => {
                state.head = seq;
                self.switch(state, Mode::Polling);
            }
            Mode::Streaming => {
                self.switch(state, Mode::Polling);
                state.advance(seq);
            }
            Mode::Polling | Mode::Ended => {}
        }
    }

    /// During polling, moves the head if `sample` is newer than it.
    pub(crate) fn poll_at(&self, sample: &Sample) {
        self.advance_to(sample, Target::Near);
    }

    /// Takes the monitor's next sample, and begins to poll if a commit has waited for too long.
    pub(crate) async fn observe(&self, sample: &Sample, control: &Pool) -> Result<(), Error> {
        self.poll_at(sample);
        if self.capture == CaptureMode::Poll {
            return Ok(());
        }
        let (missed_samples, spans_failover, target) = {
            let state = &mut *lock(&self.state);
            let backlog = &mut state.backlog;
            if state.stream.as_ref().is_some_and(|stream| stream.is_held()) {
                backlog.note_invisible_commit();
            }
            backlog.sample(sample.wal_flushed, sample.completed(), Instant::now());
            backlog.reach(state.streamed_to);
            if state.stream.is_none() {
                return Ok(());
            }
            let target = state.head.max(sample.wal_end);
            (backlog.missed_samples(), backlog.spans_failover(), target)
        };
        let lag_max = if spans_failover {
            OUTAGE_GRACE
        } else {
            control.options.poll_interval.clamp(LAG_MIN, LAG_MAX)
        };
        if missed_samples >= samples_in(lag_max) && !self.is_polling() {
            self.start_polling(sample);
        }
        // The flushed log can end within a record, and the head can lie beyond the log.
        if missed_samples == 1 || (self.is_polling() && missed_samples == 0) {
            flush_up_to(control, target).await?;
        }
        Ok(())
    }

    pub(crate) async fn begin_read<'a>(
        self: Arc<Self>,
        reads: &'a Pool,
        control: &'a Pool,
        ahead: &mut ReadAhead,
    ) -> Result<Transaction<'a>, Error> {
        let lent = &mut *ahead;
        let streamed =
            |stream: Arc<Progress>| async move { stream.begin_read(reads, control, lent).await };
        let (connection, visibility) = match self.while_streaming(streamed).await? {
            Some(begun) => begun,
            None => self.begin_poll(reads).await?,
        };
        Ok(Transaction {
            connection: Some(connection),
            visibility,
            delivery: self,
            control,
            has_read: ahead.results.is_some(),
        })
    }

    /// Takes a snapshot, and fails if the schema has changed before it.
    async fn verified_sample(&self, control: &Pool) -> Result<Sample, Error> {
        let baseline = self.baseline.borrow().clone();
        let query = baseline.revision.query.clone();
        let Some(stream) = self.stream() else {
            let [rows, revision] = control.read([self.snapshot_statement(), query]).await?;
            self.verify(control, &baseline, revision).await?;
            return Sample::parse(&rows);
        };
        // A busy database needs the revision each time, which then saves a round trip.
        let is_expected = !lock(&self.state).was_quiet;
        let commit = statement("commit", &[]);
        let further = Vec::from_iter(
            is_expected
                .then(|| query.clone())
                .into_iter()
                .chain([commit]),
        );
        let mut connection = control.begin(READ).await?;
        let (sample, results) = stream.take_snapshot(&mut connection, &further).await?;
        drop(connection);
        let is_quiet = baseline.revision.check_in(&sample.visibility).is_some();
        lock(&self.state).was_quiet = is_quiet;
        if !is_quiet {
            let [revision] = match results.into_iter().next().filter(|_| is_expected) {
                Some(revision) => [revision],
                None => control.read([query]).await?,
            };
            self.verify(control, &baseline, revision).await?;
        }
        Ok(sample)
    }

    pub(crate) async fn sync(&self, control: &Pool) -> Result<u64, Error> {
        let sample = self.verified_sample(control).await?;
        // Frequent calls would otherwise keep the head ahead of a stream that has recovered.
        let close_stream = lock(&self.state).close_stream().cloned();
        if let Some(stream) = close_stream.filter(|_| self.is_polling()) {
            let reach = stream.reach(control, &sample, sample.wal_end);
            drop(timeout(CATCH_UP_WAIT, reach).await);
        }
        loop {
            let reach =
                async |stream: Arc<Progress>| stream.reach(control, &sample, sample.wal_end).await;
            if let Some(seq) = self.while_streaming(reach).await? {
                return Ok(seq);
            }
            self.advance_to(&sample, Target::Exact);
            let state = lock(&self.state);
            if self.is_polling() {
                return Ok(state.head);
            }
        }
    }

    pub(crate) async fn wait_until_visible(&self, control: &Pool) -> Result<(), Error> {
        let wait = async |stream: Arc<Progress>| stream.wait_until_visible(control).await;
        self.while_streaming(wait).await.map(drop)
    }

    /// Like [`Baseline::verify`], but also has the monitor end the stream.
    pub(crate) async fn verify(
        &self,
        control: &Pool,
        baseline: &Baseline,
        revision: Vec<Row>,
    ) -> Result<(), Error> {
        let outcome = baseline.verify(control, revision).await;
        if outcome.is_err() {
            self.schema_changed.notify_one();
        }
        outcome
    }

    /// Runs `work`, which waits for the stream. Returns `None` as soon as tables are polled.
    async fn while_streaming<T, F: Future<Output = Result<T, Error>>>(
        &self,
        work: impl FnOnce(Arc<Progress>) -> F,
    ) -> Result<Option<T>, Error> {
        let mut modes = self.mode.subscribe();
        let mode = *modes.borrow_and_update();
        let stream = match mode {
            Mode::Streaming => self.stream().ok_or_else(not_running)?,
            Mode::Polling => return Ok(None),
            Mode::Starting | Mode::Ended => return Err(not_running()),
        };
        tokio::select! {
            biased;
            _ = modes.changed() => self.is_running().then_some(None).ok_or_else(not_running),
            outcome = work(stream) => outcome.map(Some),
        }
    }

    async fn begin_poll<'a>(&self, reads: &'a Pool) -> Result<(Lease<'a>, Visibility), Error> {
        let mut connection = reads.begin(READ).await?;
        let before = lock(&self.state).head;
        connection.queue_prepared(&[self.snapshot_statement()])?;
        let sample = Sample::parse(&connection.run(usize::MAX).await?.pop())?;
        let seq = self.advance_to(&sample, Target::Near).unwrap_or(before);
        Ok((connection, Visibility::UpTo(seq)))
    }

    /// During polling, returns the position of a snapshot, unless a newer one has overtaken it.
    fn advance_to(&self, sample: &Sample, target: Target) -> Option<u64> {
        let state = &mut *lock(&self.state);
        match sample.completed().cmp(&state.completed) {
            _ if !self.is_polling() => return None,
            Ordering::Less => return None,
            Ordering::Equal => return Some(state.head),
            Ordering::Greater => state.completed = sample.completed(),
        }
        // Under constant writes, even a fast stream would never pass the end of the log.
        let seq = match target {
            Target::Near if state.close_stream().is_some() => 0,
            Target::Near | Target::Exact => self.position_for(sample),
        };
        state.advance(seq.max(state.head + 1));
        Some(state.head)
    }

    fn end_polling_if_caught_up(&self, state: &mut State) {
        if self.is_polling() && state.streamed_to >= state.head {
            if state.streamed_to > state.head {
                state.advance(state.streamed_to);
            }
            self.switch(state, Mode::Streaming);
        }
    }

    /// Enters `mode`, and reports to the sink what is polled in it.
    fn switch(&self, state: &State, mode: Mode) {
        let Some(sink) = &state.sink else { return };
        let previous = self.mode();
        self.mode
            .send_if_modified(|current| std::mem::replace(current, mode) != mode);
        sink.set_polled(match mode {
            Mode::Polling => Polled::All,
            _ => Polled::Tables(state.late_tables.clone()),
        });
        if previous == Mode::Starting {
            sink.start(&self.history, state.head);
        }
    }

    fn mode(&self) -> Mode {
        *self.mode.borrow()
    }

    fn snapshot_statement(&self) -> Statement {
        let sql = match self.capture {
            CaptureMode::Stream => SNAPSHOT,
            CaptureMode::Poll => SNAPSHOT_WITHOUT_LOG,
        };
        statement(sql, &[])
    }

    fn position_for(&self, sample: &Sample) -> u64 {
        match self.capture {
            CaptureMode::Stream => sample.wal_end,
            CaptureMode::Poll => sample.completed(),
        }
    }
}

/// How far a snapshot moves the head.
#[derive(Clone, Copy)]
enum Target {
    /// To the end of the log, because a client can compare the position with another node's.
    Exact,
    /// Likewise, but only by one while the stream is about to catch up.
    Near,
}

impl State {
    /// The stream, if it had every commit of the monitor's previous sample at the last one.
    fn close_stream(&self) -> Option<&Arc<Progress>> {
        let is_close = self.backlog.missed_samples() == 0;
        self.stream.as_ref().filter(|_| is_close)
    }

    fn deliver(&mut self, commit: Commit) {
        self.head = commit.seq;
        if let Some(sink) = &self.sink {
            sink.commit(commit);
        }
    }

    fn advance(&mut self, seq: u64) {
        self.deliver(Commit {
            seq,
            is_visible: true,
            ..Commit::default()
        });
    }
}

impl Drop for DeliveryGuard {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.sink = None;
        self.0.mode.send_replace(Mode::Ended);
    }
}
