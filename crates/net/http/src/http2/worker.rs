//! A task that polls many long-lived HTTP/2 streams and their connections.
//!
//! A stream that has a frame passes it to h2, which wakes the connection. The worker therefore
//! alternates: a batch of streams, the connections that they woke, and one system call that sends
//! what those wrote.

use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use std::thread::available_parallelism;

use bytes::BytesMut;
use gate::{Key, KeyWaker, Slab, Wakes};
use source::BoxFuture;
use tokio::sync::mpsc;
use tokio::task::{coop, yield_now};
use tokio_util::sync::CancellationToken;
use tracing::debug;
use volley::Volley;

use super::Connection;

/// Sockets per system call.
const BATCH: u16 = 64;

/// Streams and connections that may be queued for one worker. Further ones wait in their tasks.
const ARRIVALS_MAX: usize = 1_024;

/// A busy worker lets other tasks run after this many polls.
const POLLS_PER_TURN: usize = 2_048;

/// The workers of a server. They start with its first HTTP/2 connection, and end when this and
/// their connections have been dropped.
#[derive(Debug, Default)]
pub struct Workers {
    handles: OnceLock<Vec<Handle>>,
    next: AtomicUsize,
}

impl Workers {
    /// Selects the worker for a new connection. One core is left for requests.
    pub(super) fn next(&self, stopping: &CancellationToken) -> Handle {
        let spawn = |_| {
            let (sender, arrivals) = mpsc::channel(ARRIVALS_MAX);
            tokio::spawn(Worker::new().run(arrivals, stopping.clone()));
            Handle(sender)
        };
        let cores = || available_parallelism().map_or(1, usize::from);
        let handles = self
            .handles
            .get_or_init(|| (1..cores().max(2)).map(spawn).collect());
        handles[self.next.fetch_add(1, Ordering::Relaxed) % handles.len()].clone()
    }
}

/// The queue of one worker.
#[derive(Clone, Debug)]
pub(super) struct Handle(mpsc::Sender<Arrival>);

enum Arrival {
    Connection(Connection),
    Stream(BoxFuture<()>),
}

impl Handle {
    pub(super) async fn add_connection(&self, connection: Connection) {
        let _ = self.0.send(Arrival::Connection(connection)).await;
    }

    pub(super) async fn add_stream(&self, stream: BoxFuture<()>) {
        let _ = self.0.send(Arrival::Stream(stream)).await;
    }
}

/// Futures with a waker each.
struct Tasks<T> {
    slab: Slab<(T, KeyWaker)>,
    wakes: Arc<Wakes>,
}

impl<T> Tasks<T> {
    fn new() -> Self {
        Self {
            slab: Slab::new(),
            wakes: Arc::default(),
        }
    }

    /// Adds `task`, and schedules its first poll.
    fn insert(&mut self, task: T) {
        let key = self.slab.insert_with(|key| (task, self.wakes.waker(key)));
        self.wake(key);
    }

    fn wake(&self, key: Key) {
        self.slab[key].1.context().waker().wake_by_ref();
    }

    /// Polls a task, and returns it unless it has ended. A panic ends only this task.
    fn poll(
        &mut self,
        key: Key,
        poll: impl FnOnce(&mut T, &mut Context<'_>) -> Poll<()>,
    ) -> Option<&T> {
        let (task, waker) = self.slab.get_mut(key)?;
        waker.rearm();
        match catch_unwind(AssertUnwindSafe(|| poll(task, &mut waker.context()))) {
            Ok(Poll::Pending) => Some(&self.slab[key].0),
            Ok(Poll::Ready(())) | Err(_) => {
                let _ = catch_unwind(AssertUnwindSafe(|| drop(self.slab.remove(key))));
                None
            }
        }
    }
}

struct Worker {
    streams: Tasks<BoxFuture<()>>,
    connections: Tasks<Connection>,
    is_stopping: bool,
    polls: usize,
    /// Connections that used up tokio's budget. They are not polled again until the turn ends.
    throttled: Vec<Key>,
    /// Those of them that have been woken since.
    postponed: Vec<Key>,
    /// Connections with deferred output. None is polled again before it is sent.
    batch: Vec<Key>,
    output: BytesMut,
    results: Vec<io::Result<usize>>,
    volley: Volley,
}

impl Worker {
    fn new() -> Self {
        Self {
            streams: Tasks::new(),
            connections: Tasks::new(),
            is_stopping: false,
            polls: 0,
            throttled: Vec::new(),
            postponed: Vec::new(),
            batch: Vec::new(),
            output: BytesMut::new(),
            results: Vec::new(),
            volley: Volley::new(BATCH),
        }
    }

    async fn run(mut self, mut arrivals: mpsc::Receiver<Arrival>, stop: CancellationToken) {
        let mut stop = pin!(stop.cancelled());
        let (mut streams, mut connections) = (Vec::new(), Vec::new());
        loop {
            let woken = poll_fn(|cx| {
                let streams = self.streams.wakes.poll_into(&mut streams, cx);
                let connections = self.connections.wakes.poll_into(&mut connections, cx);
                if streams.is_ready() {
                    streams
                } else {
                    connections
                }
            });
            tokio::select! {
                biased;
                () = &mut stop, if !self.is_stopping => self.shut_down(),
                arrival = arrivals.recv() => match arrival {
                    Some(arrival) => self.accept(arrival),
                    None => return,
                },
                () = woken => {}
            }
            for _ in 0..arrivals.len() {
                arrivals
                    .try_recv()
                    .into_iter()
                    .for_each(|it| self.accept(it));
            }
            // The wakes are taken in every turn, so that arrivals cannot starve them.
            take_woken(&self.streams.wakes, &mut streams);
            self.poll_connections(&mut connections).await;
            for keys in streams.chunks(BATCH.into()) {
                for key in keys {
                    self.streams
                        .poll(*key, |stream, cx| stream.as_mut().poll(cx));
                }
                self.polls += keys.len();
                self.poll_connections(&mut connections).await;
            }
            streams.clear();
            self.throttled.clear();
            connections.append(&mut self.postponed);
            self.poll_connections(&mut connections).await;
        }
    }

    fn accept(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Connection(mut connection) => {
                if self.is_stopping {
                    connection.shut_down();
                }
                self.connections.insert(connection);
            }
            Arrival::Stream(stream) => self.streams.insert(stream),
        }
    }

    fn shut_down(&mut self) {
        self.is_stopping = true;
        for key in self.connections.slab.keys().collect::<Vec<_>>() {
            self.connections.slab[key].0.shut_down();
            self.connections.wake(key);
        }
    }

    /// Polls the connections in `keys` and those woken since, and sends their output.
    async fn poll_connections(&mut self, keys: &mut Vec<Key>) {
        // A key is queued again only after its poll, so none occurs twice.
        take_woken(&self.connections.wakes, keys);
        for key in keys.drain(..) {
            if self.throttled.contains(&key) {
                self.postponed.push(key);
                continue;
            }
            let connection = self.connections.poll(key, |connection, cx| {
                if let Err(error) = connection.shared.transport().start_deferring(cx) {
                    let peer = connection.shared.peer.addr;
                    debug!(%peer, %error, "connection closed with an error");
                    return Poll::Ready(());
                }
                connection.poll(cx)
            });
            if connection.is_some_and(|it| it.shared.transport().has_deferred()) {
                self.batch.push(key);
            }
            if !coop::has_budget_remaining() {
                self.throttled.push(key);
            }
            self.polls += 1;
            if self.batch.len() == usize::from(BATCH) || self.must_yield() {
                self.send_batch();
                self.yield_if_due().await;
            }
        }
        self.send_batch();
        self.yield_if_due().await;
    }

    /// tokio's budget bounds the reads of a turn, so that one client cannot occupy the worker.
    fn must_yield(&self) -> bool {
        self.polls >= POLLS_PER_TURN || !coop::has_budget_remaining()
    }

    async fn yield_if_due(&mut self) {
        if self.must_yield() {
            self.polls = 0;
            yield_now().await;
        }
    }

    fn send_batch(&mut self) {
        self.output.clear();
        let mut sends = Vec::with_capacity(self.batch.len());
        for key in self.batch.drain(..) {
            let mut transport = self.connections.slab[key].0.shared.transport();
            let start = self.output.len();
            match transport.take_deferred(&mut self.output) {
                true => sends.push((key, transport, start..self.output.len())),
                false => self.connections.wake(key),
            }
        }
        let writes = sends.iter();
        let writes = writes.map(|(_, it, range)| (it.socket(), &self.output[range.clone()]));
        self.volley.send_each(writes, &mut self.results);
        for ((key, mut transport, range), result) in sends.into_iter().zip(&self.results) {
            // After an error the next poll repeats the write, and either waits or fails.
            let rest = &self.output[range][*result.as_ref().unwrap_or(&0)..];
            if !rest.is_empty() {
                transport.put_back(rest);
                self.connections.wake(key);
            }
        }
    }
}

/// Appends the woken keys to `keys`. Until the worker next waits, a wake does not schedule it.
fn take_woken(wakes: &Wakes, keys: &mut Vec<Key>) {
    let _ = wakes.poll_into(keys, &mut Context::from_waker(Waker::noop()));
}
