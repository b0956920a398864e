//! The body of a request until a handler reads it.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::Version;
use hyper::body::{Body as _, Incoming};
use hyper::header::EXPECT;
use hyper::http::request::Parts;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// An unread body up to this size is discarded to keep its connection open.
const DISCARD_BYTES: u64 = 128 << 10;

/// A request body. If it is dropped unread, as when the request is rejected, the rest of a small
/// one is discarded. hyper would otherwise close a connection that the client is about to reuse.
#[derive(Debug)]
pub(crate) struct RequestBody {
    incoming: Option<Incoming>,
    /// The body of a subrequest, which is already in memory.
    pub(crate) buffered: Option<Bytes>,
    /// How long to wait for an unread body; `None` if the client may never send it.
    discard_within: Option<Duration>,
}

impl RequestBody {
    pub(crate) fn new(incoming: Incoming, head: &Parts, timeout: Duration) -> Self {
        let is_sent = head.version == Version::HTTP_11 && !head.headers.contains_key(EXPECT);
        Self {
            incoming: Some(incoming).filter(|it| !it.is_end_stream()),
            buffered: None,
            discard_within: is_sent.then_some(timeout),
        }
    }

    pub(crate) const fn from_bytes(bytes: Bytes) -> Self {
        Self {
            incoming: None,
            buffered: Some(bytes),
            discard_within: None,
        }
    }

    /// The body, unless it is empty or was taken. The caller must read it or close the connection.
    pub(crate) const fn take(&mut self) -> Option<Incoming> {
        self.incoming.take()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.incoming.is_none() && self.buffered.is_none()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let is_small = |it: &Incoming| {
            it.size_hint()
                .exact()
                .is_some_and(|len| len <= DISCARD_BYTES)
        };
        if let Some(mut body) = self.incoming.take().filter(is_small)
            && let Some(limit) = self.discard_within
            && let Ok(runtime) = Handle::try_current()
        {
            let discard = async move { while let Some(Ok(_)) = body.frame().await {} };
            runtime.spawn(async move { timeout(limit, discard).await });
        }
    }
}
