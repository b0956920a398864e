//! One client's connection: accepts its streams and lets it have more while it uses them.
//!
//! A connection starts with few streams, because the transport makes state for each one allowed,
//! used or not. The number doubles up to the limit when half of it is open and a request on the
//! connection was answered with more than a refusal, so that whoever may do nothing here never
//! costs more than a beginner.
//!
//! A connection has a longest age, so that load can move to a node that joined late. It ends like
//! a drain, of this one connection: its watches are told when to come back, what is under way is
//! finished, and it is closed.
//!
//! The code of a close says whether a request that crossed with it may be sent again, so that a
//! writer who has no watch, and so no warning, loses nothing either.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use gate::{Phase, Seat, jittered};
use quinn::{ConnectionError, VarInt};
use quota::Network;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument, debug, debug_span};
use wire::close::{CLOSED, SETTLED};

use crate::face::Face;
use crate::request;
use crate::watch::{Opening, Order, Serving};

/// Watches that may wait for their serving task to take them in. It takes them at once; the rest
/// of a burst waits on its streams.
const OPENINGS_MAX: usize = 16;

/// What a client reads whose connection reached its longest age.
const AGED_REASON: &[u8] = b"maximum connection lifetime reached";

/// What a client reads whose server leaves.
pub(crate) const LEFT_REASON: &[u8] = b"server closed";

/// What the streams of one connection share.
#[derive(Debug)]
pub(crate) struct Client {
    /// Its network's share of the bytes of answers.
    pub(crate) answers: Arc<Semaphore>,
    pub(crate) face: Arc<Face>,
    /// The last request had a valid token.
    pub(crate) is_backend: AtomicBool,
    pub(crate) network: Network,
    /// Its network's share of the requests.
    pub(crate) network_requests: Arc<Semaphore>,
    /// Places for requests that are worked on or answered.
    pub(crate) requests: Semaphore,
    /// Its network's share of the uploads.
    pub(crate) uploads: Arc<Semaphore>,
    /// Places for running watches.
    pub(crate) watches: Semaphore,
    connection: quinn::Connection,
    /// Streams that are open now.
    open: AtomicU32,
    /// Told when the last open stream is over.
    idle: Notify,
    /// The answer to a request may have been given up, and its client not know of it.
    gave_up: AtomicBool,
    /// Streams that the client may have open.
    allowed: AtomicU32,
    /// The way to the task that serves the watches; there is none before the first watch. The
    /// channel makes room for 32 at once, so what goes through is small.
    serving: OnceLock<mpsc::Sender<Order>>,
}

/// A stream whose request is read and answered.
#[derive(Debug)]
pub(crate) struct OpenStream {
    client: Arc<Client>,
    accepted: Instant,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        // Nobody gives an answer up earlier, unless by a fault of ours.
        let patience = self.client.face.limits.request_timeout;
        if self.accepted.elapsed() >= patience || std::thread::panicking() {
            self.client.gave_up.store(true, Ordering::Relaxed);
        }
        self.client.end_stream();
    }
}

/// Serves `connection` until it is closed, by whichever side.
pub(crate) async fn serve(connection: quinn::Connection, seat: Seat, face: Arc<Face>) {
    face.metrics.connections.inc();
    let client = Client::new(connection.clone(), seat.network(), face.clone());
    let reason = client.accept_streams().await;
    debug!(%reason, remote = %connection.remote_address(), "connection closed");
    drop(client);
    drop(seat);
    face.metrics.connections.dec();
}

impl Client {
    fn new(connection: quinn::Connection, network: Network, face: Arc<Face>) -> Arc<Self> {
        Arc::new(Self {
            answers: face.answer_shares.of(network),
            network_requests: face.request_shares.of(network),
            uploads: face.upload_shares.of(network),
            is_backend: AtomicBool::new(false),
            network,
            requests: Semaphore::new(face.limits.requests_per_connection),
            watches: Semaphore::new(face.limits.watches_per_connection()),
            connection,
            open: AtomicU32::new(0),
            idle: Notify::new(),
            gave_up: AtomicBool::new(false),
            allowed: AtomicU32::new(face.limits.streams_initial),
            serving: OnceLock::new(),
            face,
        })
    }

    async fn accept_streams(self: &Arc<Self>) -> ConnectionError {
        let mut signal = self.face.signal.subscribe();
        let span = debug_span!(
            "connection",
            id = self.connection.stable_id(),
            remote = %self.connection.remote_address(),
        );
        let accepting = async {
            loop {
                match self.connection.accept_bi().await {
                    Ok((send, recv)) => {
                        self.begin_stream();
                        let stream = OpenStream {
                            client: self.clone(),
                            accepted: Instant::now(),
                        };
                        let serving = request::serve(send, recv, stream, self.clone());
                        self.face.pending.spawn(serving.instrument(span.clone()));
                    }
                    Err(reason) => return reason,
                }
            }
        };
        let stopping = async {
            let seen = signal
                .wait_for(|signal| signal.phase == Phase::Stopping)
                .await;
            drop(seen);
        };
        // Streams opened after this stay unanswered until the connection is closed.
        let reason = tokio::select! {
            lost = accepting => return lost,
            () = stopping => LEFT_REASON,
            () = self.grow_old() => AGED_REASON,
        };
        self.retire(reason).await;
        self.connection.closed().await
    }

    /// Waits for the connection's longest age, has its watches leave, and gives it time to come to
    /// a moment without an open stream: then nothing is under way that a close would cut.
    async fn grow_old(&self) {
        let limits = &self.face.limits;
        sleep(jittered(self.face.ticket(), limits.lifetime)).await;
        debug!("maximum connection lifetime reached");
        self.face.metrics.aged.inc();
        self.order(Order::Leave).await;
        let _ = timeout(limits.closing_window_max + limits.write_stall, self.idle()).await;
    }

    /// Closes the connection when what is under way is finished.
    async fn retire(&self, reason: &[u8]) {
        let finished = timeout(self.face.limits.drain_timeout, self.idle()).await;
        let is_settled = finished.is_ok() && !self.gave_up.load(Ordering::Relaxed);
        let code = if is_settled { SETTLED } else { CLOSED };
        self.connection.close(VarInt::from_u32(code), reason);
    }

    /// Completes at a moment without an open stream.
    async fn idle(&self) {
        while self.open.load(Ordering::Acquire) > 0 {
            self.idle.notified().await;
        }
    }

    /// Counts a stream as open until [`end_stream`](Self::end_stream).
    pub(crate) fn begin_stream(&self) {
        self.open.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn end_stream(&self) {
        if self.open.fetch_sub(1, Ordering::Release) == 1 {
            self.idle.notify_one();
        }
    }

    /// Lets the client have more streams if it uses those it has. Called after a request that was
    /// authorised.
    pub(crate) fn grow(&self) {
        let max = self.face.limits.streams_max;
        let open = self.open.load(Ordering::Relaxed);
        let grown = self
            .allowed
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |allowed| {
                let is_busy = open.saturating_mul(2) >= allowed;
                (is_busy && allowed < max).then(|| allowed.saturating_mul(2).min(max))
            });
        if grown.is_ok() {
            let allowed = self.allowed.load(Ordering::Relaxed);
            self.connection
                .set_max_concurrent_bi_streams(VarInt::from_u32(allowed));
        }
    }

    /// Hands a watch to the connection's serving task, which is started for the first one.
    pub(crate) async fn open_watch(&self, opening: Opening) {
        self.order(Order::Open(Box::new(opening))).await;
    }

    async fn order(&self, order: Order) {
        let serving = self.serving.get_or_init(|| {
            let (sender, orders) = mpsc::channel(OPENINGS_MAX);
            let span = debug_span!("watches", connection = self.connection.stable_id());
            let serving = Serving::new(self.face.clone(), orders).run();
            tokio::spawn(serving.instrument(span));
            sender
        });
        // The task ends only with the connection, and then nobody waits for it.
        let _ = serving.send(order).await;
    }
}
