//! What a handler gives back: a reply, or the wish to hold the stream.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::{Frame, SizeHint};
use hyper::header::{
    CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Response, StatusCode};
use serde::Serialize;
use source::Fault;
use tokio::sync::mpsc;

use crate::held::{Holder, Link};

/// The body of a reply: whole, or a stream that is written as it comes.
pub type Body = UnsyncBoxBody<Bytes, Cut>;

/// Why a body ended before its end. Only those of a back end can.
pub type Cut = proxy::Cut;

/// What becomes of a request.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub enum Answer {
    /// The connection is taken out of HTTP, see [`crate::held`]. Only for calls that say
    /// [`can_be_held`](crate::call::Call::can_be_held).
    Hold(Holder),
    /// An answer in the usual way.
    Reply(Response<Body>),
}

impl Answer {
    /// The status for metrics.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Hold(_) => StatusCode::OK,
            Self::Reply(response) => response.status(),
        }
    }

    /// Adds the `common` headers and returns the response. Never returns if it takes the socket.
    pub async fn finish(self, link: &Link, common: HeaderMap) -> Response<Body> {
        match self {
            Self::Hold(holder) => {
                link.ask(holder, common);
                std::future::pending().await
            }
            Self::Reply(mut response) => {
                add_missing(response.headers_mut(), common);
                response
            }
        }
    }
}

/// The media type of JSON.
pub const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// Nothing of ours may be kept without asking again, and nothing on the way may change it: a
/// rewritten body would no longer be what its ETag names.
pub const REVALIDATE: HeaderValue = HeaderValue::from_static("no-cache, no-transform");

/// Every answer of ours has it: a body must not be taken for something else than it says.
pub const NOSNIFF: (HeaderName, HeaderValue) =
    (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));

/// A body that is there already.
pub fn whole(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(never).boxed_unsync()
}

const fn never(never: Infallible) -> Cut {
    match never {}
}

/// No body.
pub fn nothing() -> Body {
    Empty::new().map_err(never).boxed_unsync()
}

/// An answer with `value` as JSON.
pub fn json(status: StatusCode, value: &impl Serialize) -> Response<Body> {
    // Our own values have no keys but texts, so it can't fail.
    let text = serde_json::to_vec(value).unwrap_or_default();
    typed(status, JSON, text)
}

/// An answer with a body of the type `kind`.
pub fn typed(status: StatusCode, kind: HeaderValue, bytes: impl Into<Bytes>) -> Response<Body> {
    let mut reply = Response::new(whole(bytes));
    *reply.status_mut() = status;
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, kind);
    headers.insert(CACHE_CONTROL, REVALIDATE);
    reply
}

/// An answer of a head alone.
pub fn bare(status: StatusCode, headers: HeaderMap) -> Response<Body> {
    let mut reply = Response::new(nothing());
    *reply.status_mut() = status;
    *reply.headers_mut() = headers;
    reply
}

/// The answer that tells `fault`.
pub fn refusal(fault: &Fault) -> Response<Body> {
    let mut reply = json(fault.code.status(), &fault.body());
    reply.headers_mut().extend(fault.fields());
    let no_store = HeaderValue::from_static("no-store");
    reply.headers_mut().insert(CACHE_CONTROL, no_store);
    reply
}

/// Adds fields that the answer doesn't have itself.
fn add_missing(headers: &mut HeaderMap, common: HeaderMap) {
    for (name, value) in common {
        if let Some(name) = name {
            headers.entry(name).or_insert(value);
        }
    }
}

impl From<Response<Body>> for Answer {
    fn from(reply: Response<Body>) -> Self {
        Self::Reply(reply)
    }
}

impl From<Fault> for Answer {
    fn from(fault: Fault) -> Self {
        Self::Reply(refusal(&fault))
    }
}

/// A body of pieces that somebody sends. It ends when the sender is dropped.
pub fn arriving(pieces: mpsc::Receiver<Bytes>) -> Body {
    Arriving(pieces).boxed_unsync()
}

struct Arriving(mpsc::Receiver<Bytes>);

impl hyper::body::Body for Arriving {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        let piece = self.0.poll_recv(cx);
        piece.map(|piece| piece.map(|bytes| Ok(Frame::data(bytes))))
    }
}

/// A body together with something that is dropped with it.
pub fn keeping(body: Body, kept: impl Send + Unpin + 'static) -> Body {
    Keeping { body, _kept: kept }.boxed_unsync()
}

struct Keeping<T> {
    body: Body,
    _kept: T,
}

impl<T: Unpin> hyper::body::Body for Keeping<T> {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
