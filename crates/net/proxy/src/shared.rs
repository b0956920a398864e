//! A connection to a back end over HTTP/2, shared by the requests that it has room for.
//!
//! A task of its own drives it, since none of its requests may have to wait for another's client.
//! Each answer has a window of its own, and the connection's is that of all together: a client
//! that reads slowly holds up nobody beside it. Once the back end says goodbye the connection takes
//! no more requests, and those under way end on it.
//!
//! Hyper's client was rejected: it passes over interim answers, and gives back no request that the
//! back end left untouched.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use hyper::http::uri::Scheme;
use tokio::time::Instant;
use tracing::debug;

use crate::transport::Transport;

/// Requests that share a connection at once, or fewer if the back end says so. It is the least
/// that servers are advised to allow, so that most allow as many.
pub(crate) const STREAMS_MAX: usize = 100;

/// How much of an answer may come ahead of its client, and of an upload ahead of its back end. A
/// back end a millisecond away so sends 250 MB a second.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = STREAM_WINDOW_BYTES * STREAMS_MAX as u32;

/// The head of an answer, about as long as one over HTTP/1 may be.
const HEAD_BYTES_MAX: u32 = 256 << 10;

/// An open connection that speaks HTTP/2.
pub(crate) struct Shared {
    requests: SendRequest<Bytes>,
    scheme: Scheme,
    load: Mutex<Load>,
    /// True when a request on it had no answer in time: perhaps nobody is there any more.
    is_doubted: AtomicBool,
}

/// The requests on a connection.
struct Load {
    streams: usize,
    /// When the last of them ended.
    since: Instant,
}

/// One request's place on a shared connection.
pub(crate) struct Seat(Arc<Shared>);

impl Shared {
    /// Begins to speak HTTP/2, and keeps the first place for whoever asked. Cancel-safe.
    pub(crate) async fn begin(transport: Transport) -> io::Result<Seat> {
        let scheme = if transport.is_tls() {
            Scheme::HTTPS
        } else {
            Scheme::HTTP
        };
        let shaken = Builder::new()
            .enable_push(false)
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_header_list_size(HEAD_BYTES_MAX)
            .max_send_buffer_size(STREAM_WINDOW_BYTES as usize)
            .handshake(transport)
            .await;
        let (requests, connection) = shaken.map_err(io::Error::other)?;
        // It ends when the back end closes it, or when nobody has a handle on it any more.
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                debug!(%error, "upstream HTTP/2 connection failed");
            }
        });
        Ok(Seat(Arc::new(Self {
            requests,
            scheme,
            load: Mutex::new(Load {
                streams: 1,
                since: Instant::now(),
            }),
            is_doubted: AtomicBool::new(false),
        })))
    }

    /// True if it takes requests, as far as can be known.
    pub(crate) fn is_open(&self) -> bool {
        let mut silent = Context::from_waker(Waker::noop());
        let is_over = matches!(
            self.requests.clone().poll_ready(&mut silent),
            Poll::Ready(Err(_))
        );
        !is_over && !self.is_doubted.load(Ordering::Relaxed)
    }

    /// A place for one more request, if there is one.
    pub(crate) fn take(self: &Arc<Self>) -> Option<Seat> {
        let streams_max = self.requests.current_max_send_streams().min(STREAMS_MAX);
        if !self.is_open() {
            return None;
        }
        let mut load = self.load();
        (load.streams < streams_max).then(|| {
            load.streams += 1;
            Seat(self.clone())
        })
    }

    /// True if nobody used it for that long.
    pub(crate) fn is_idle_for(&self, limit: Duration) -> bool {
        let load = self.load();
        load.streams == 0 && load.since.elapsed() >= limit
    }

    fn load(&self) -> MutexGuard<'_, Load> {
        self.load.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Seat {
    /// What it is a place on, for those who come later.
    pub(crate) fn connection(&self) -> Arc<Shared> {
        self.0.clone()
    }

    /// What sends the request.
    pub(crate) fn requests(&self) -> SendRequest<Bytes> {
        self.0.requests.clone()
    }

    /// The protocol below HTTP, as requests name it.
    pub(crate) fn scheme(&self) -> &Scheme {
        &self.0.scheme
    }

    /// Keeps other requests from a connection that may be dead.
    pub(crate) fn doubt(&self) {
        self.0.is_doubted.store(true, Ordering::Relaxed);
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut load = self.0.load();
        load.streams -= 1;
        load.since = Instant::now();
    }
}
