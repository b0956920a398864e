//! Taking an HTTP/1 socket out of HTTP for a stream that is held.
//!
//! A handler that answers [`Answer::Hold`](crate::answer::Answer::Hold) is given the socket, and
//! from there on it alone writes, the head of the answer first, and reads. That is possible on
//! HTTP/1.1, with or without TLS, for a request without a body; elsewhere it streams a body.
//! Nothing of an earlier answer on the same connection is lost: the socket changes hands only when
//! the kernel has taken all of it.
//!
//! Whoever holds the socket owns the connection's seat: dropping [`Held`] closes and frees it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use gate::Seat;
use hyper::StatusCode;
use hyper::header::{DATE, HeaderMap, HeaderValue};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::either::Either;

use crate::tls::TlsStream;

/// A client's connection, without or with TLS. A write must be followed by a flush.
pub type Socket = Either<TcpStream, Box<TlsStream>>;

/// A connection's place among those that may be open.
pub type Place = OwnedSemaphorePermit;

/// What takes the socket. It must not block; it hands the socket to whoever serves it.
pub type Holder = Box<dyn FnOnce(Held) + Send>;

/// A socket on which a request was read and nothing answered yet.
#[derive(Debug)]
pub struct Held {
    /// The socket.
    pub io: Socket,
    /// What the client sent after the request.
    pub read_buf: Bytes,
    /// Fields that the head of the answer must carry, CORS among them.
    pub headers: HeaderMap,
    /// The connection's place; it is free again when this is dropped.
    pub place: Place,
    /// Counts against the limit of the client's address.
    pub seat: Seat,
}

/// What a connection's task and the requests on it share.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct Link {
    wish: Mutex<Option<(Holder, HeaderMap)>>,
    /// The kernel did not take the last bytes that were written.
    blocked: AtomicBool,
    /// Set by [`Link::reset_unless_complete`], until the connection has applied it.
    wants_reset: AtomicBool,
    /// What an HTTP/1 client is told beside the library's words.
    pub aside: proxy::Aside,
}

impl Link {
    /// Asks for the socket. The request's future must stay pending from here on.
    pub fn ask(&self, holder: Holder, headers: HeaderMap) {
        let mut wish = self.wish.lock().unwrap_or_else(PoisonError::into_inner);
        *wish = Some((holder, headers));
    }

    /// The wish, if there is one that can be granted now.
    pub fn granted(&self) -> Option<(Holder, HeaderMap)> {
        if self.blocked.load(Ordering::Relaxed) {
            return None;
        }
        let mut wish = self.wish.lock().unwrap_or_else(PoisonError::into_inner);
        wish.take()
    }

    /// Makes the connection end with a TCP reset unless its response is complete, even if the
    /// process is killed. HTTP/1.0 has no other way to show that a streamed body was cut.
    pub fn reset_unless_complete(&self) {
        self.wants_reset.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_wants_reset(&self) -> bool {
        // Every write calls this, and a load costs less than a swap.
        self.wants_reset.load(Ordering::Relaxed) && self.wants_reset.swap(false, Ordering::Relaxed)
    }

    /// Notes whether the kernel took what was written.
    pub fn set_blocked(&self, blocked: bool) {
        self.blocked.store(blocked, Ordering::Relaxed);
    }
}

/// The value of a `Date` header for now.
pub(crate) fn date() -> HeaderValue {
    let date = jiff::Timestamp::now().strftime("%a, %d %b %Y %H:%M:%S GMT");
    HeaderValue::try_from(date.to_string()).expect("a date is ASCII")
}

/// Encodes an HTTP/1.1 response head. Unless it switches protocols, the body ends with the socket.
pub fn response_head(status: StatusCode, headers: &HeaderMap) -> Vec<u8> {
    let has_body = status != StatusCode::SWITCHING_PROTOCOLS;
    let mut head = format!("HTTP/1.1 {status}\r\n").into_bytes();
    if has_body && !headers.contains_key(DATE) {
        head.extend([b"date: ", date().as_bytes(), b"\r\n"].concat());
    }
    for (name, value) in headers {
        head.extend([name.as_ref(), b": ".as_slice(), value.as_bytes(), b"\r\n"].concat());
    }
    if has_body {
        head.extend_from_slice(b"connection: close\r\n");
    }
    head.extend_from_slice(b"\r\n");
    head
}
