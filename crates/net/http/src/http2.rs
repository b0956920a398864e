//! Serves an HTTP/2 connection with hyper.
//!
//! A connection and each of its streams start as tokio tasks. When a response is [`LongLived`], its
//! stream and its connection move to a worker, which polls thousands of them in one task and
//! writes to many sockets in one system call. Handlers always run in tasks of their own.

mod transport;
mod worker;

use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, ready};

use gate::Seat;
use hyper::body::Incoming;
use hyper::header::DATE;
use hyper::server::conn::http2;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::answer::Body;
use crate::call::Peer;
use crate::client::{Client, Handler, Serving, log_close, respond};
use crate::held::{self, Place, Socket};
use transport::Transport;
use worker::Handle;
pub use worker::Workers;

/// One request's body flows at this much per round trip, and all bodies of one connection together
/// take four times it.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 256 << 10;
/// What one stream may have waiting to be sent.
const STREAM_SEND_BYTES: usize = 64 << 10;

/// A response extension: the body is idle most of the time, and cheap to poll.
#[derive(Clone, Copy, Debug)]
pub struct LongLived;

tokio::task_local! {
    /// Set in the task of a stream whose response is [`LongLived`].
    static IS_LONG_LIVED: Cell<bool>;
}

/// The state of a connection that is needed both inside and outside hyper.
struct Shared {
    transport: Mutex<Transport>,
    has_long_lived: AtomicBool,
    context: Arc<crate::Context>,
    peer: Peer,
    /// The connection's share of the total limit and of the limit per address.
    _permits: (Place, Seat),
}

impl Shared {
    fn transport(&self) -> MutexGuard<'_, Transport> {
        self.transport
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Counts as open, in the metrics and for a drain, until it is dropped.
struct Connection {
    hyper: Pin<Box<http2::Connection<TokioIo<transport::Io>, Service, Executor>>>,
    shared: Arc<Shared>,
    _drain: TaskTrackerToken,
}

impl Connection {
    fn new(socket: Socket, is_preface_read: bool, client: Client, worker: Handle) -> Self {
        let context = client.context.clone();
        let limits = &context.limits;
        let shared = Arc::new(Shared {
            transport: Transport::new(socket, limits.write_stall).into(),
            has_long_lived: AtomicBool::new(false),
            context: client.context,
            peer: client.peer,
            _permits: (client.place, client.seat),
        });
        let io = TokioIo::new(transport::Io::new(shared.clone(), is_preface_read));
        let hyper = http2::Builder::new(Executor(worker))
            .timer(TokioTimer::new())
            .max_concurrent_streams(limits.streams_per_connection)
            .max_header_list_size(u32::try_from(limits.head_bytes).unwrap_or(u32::MAX))
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_send_buf_size(STREAM_SEND_BYTES)
            .keep_alive_interval(limits.head_timeout)
            .keep_alive_timeout(limits.head_timeout)
            .serve_connection(io, Service(shared.clone(), client.handler));
        context.metrics.connections.inc();
        Self {
            hyper: Box::pin(hyper),
            shared,
            _drain: context.connections.token(),
        }
    }

    /// Ready when the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let result = ready!(self.hyper.as_mut().poll(cx));
        log_close(&self.shared.context, &self.shared.peer, result);
        Poll::Ready(())
    }

    /// Sends GOAWAY at the next poll. Open streams continue.
    fn shut_down(&mut self) {
        self.hyper.as_mut().graceful_shutdown();
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.context.metrics.connections.dec();
    }
}

/// Spawns the task that serves the connection until it ends or moves to a worker.
pub(crate) fn spawn(socket: Socket, is_preface_read: bool, client: Client, workers: &Workers) {
    let context = client.context.clone();
    let worker = workers.next(&context.stopping);
    let mut connection = Connection::new(socket, is_preface_read, client, worker.clone());
    tokio::spawn(async move {
        let (mut stopped, mut is_stopped) = (pin!(context.stopped()), false);
        let is_open = poll_fn(|cx| {
            if !is_stopped && stopped.as_mut().poll(cx).is_ready() {
                is_stopped = true;
                connection.shut_down();
            }
            match connection.poll(cx) {
                Poll::Ready(()) => Poll::Ready(false),
                _ if connection.shared.has_long_lived.load(Ordering::Relaxed) => Poll::Ready(true),
                _ => Poll::Pending,
            }
        });
        if is_open.await {
            worker.add_connection(connection).await;
        }
    });
}

/// Runs each stream in a task until its response turns out to be [`LongLived`].
#[derive(Clone)]
struct Executor(Handle);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, stream: F) {
        let (worker, mut stream) = (self.0.clone(), Box::pin(stream));
        tokio::spawn(IS_LONG_LIVED.scope(Cell::new(false), async move {
            let is_open = poll_fn(|cx| match stream.as_mut().poll(cx) {
                Poll::Ready(()) => Poll::Ready(false),
                _ if IS_LONG_LIVED.with(Cell::get) => Poll::Ready(true),
                _ => Poll::Pending,
            });
            if is_open.await {
                worker.add_stream(stream).await;
            }
        }));
    }
}

struct Service(Arc<Shared>, Handler);

impl hyper::service::Service<Request<Incoming>> for Service {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Responding;

    fn call(&self, request: Request<Incoming>) -> Responding {
        let Self(shared, handler) = self;
        Responding {
            // Only HTTP/1 acts on the link, so the connection does not keep one.
            response: respond(
                &shared.context,
                handler,
                shared.peer,
                Arc::default(),
                request,
            ),
            connection: Arc::downgrade(shared),
        }
    }
}

/// Waits for a handler's response, and marks the stream and the connection if it is [`LongLived`].
struct Responding {
    response: Serving,
    connection: Weak<Shared>,
}

impl Future for Responding {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Ok(mut response) = ready!(self.response.as_mut().poll(cx));
        if response.extensions().get::<LongLived>().is_some() {
            IS_LONG_LIVED.with(|it| it.set(true));
            if let Some(connection) = self.connection.upgrade() {
                // The response headers wake the connection's task, which then sees this.
                connection.has_long_lived.store(true, Ordering::Relaxed);
            }
            // HPACK does not index sensitive values. Its table would take 1 KiB per connection.
            let headers = response.headers_mut();
            headers.entry(DATE).or_insert_with(held::date);
            headers.values_mut().for_each(|it| it.set_sensitive(true));
        }
        Poll::Ready(Ok(response))
    }
}
