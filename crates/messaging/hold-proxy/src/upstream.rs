//! A request that was forwarded to a back end, and the body of its response.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use holds::Instruction;
use http_body_util::{BodyExt, Empty};
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use hyper::header::{CONTENT_LENGTH, HeaderMap};
use hyper::http::response::Parts;
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, Uri, Version};
use proxy::{AnswerBody, Aside, Cut, Failure};
use source::{Code, Fault};
use tidings_http::answer::{Answer, Body};
use tidings_http::call::Peer;
use tidings_http::held::Link;
use tidings_http::limits::{HELD_BODY_BYTES_MAX, HELD_BODY_WAIT};
use tokio::time::timeout;
use tracing::{debug, warn};

/// The body of an answer as its client gets it: without what its trailers instruct.
pub(super) struct ForClient(pub(super) AnswerBody);

/// What is left of a request once it was passed on.
pub(super) struct Asked {
    pub(super) method: Method,
    pub(super) uri: Uri,
    pub(super) headers: HeaderMap,
    pub(super) client: proxy::Client,
    /// The client's address for limits, which a trusted proxy can have reported.
    pub(super) address: IpAddr,
    pub(super) upgrade: Option<OnUpgrade>,
    /// The socket can be taken out of HTTP: the request is HTTP/1.1 and has no body.
    pub(super) can_be_held: bool,
    /// By which the client is told hints and trailers; only over HTTP/1.1.
    pub(super) aside: Option<Aside>,
    /// It is a GET without a body, so it can be sent to the back end again.
    pub(super) is_repeatable: bool,
    pub(super) version: Version,
    pub(super) link: Arc<Link>,
}

impl Asked {
    /// What is known of `request`, whose upgrade is taken out of it.
    pub(super) fn new(peer: Peer, link: &Arc<Link>, request: &mut Request<Incoming>) -> Self {
        let is_whole = request.method() == Method::GET && request.body().is_end_stream();
        let is_http11 = request.version() == Version::HTTP_11;
        Self {
            upgrade: request.extensions_mut().remove::<OnUpgrade>(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            headers: request.headers().clone(),
            address: peer.client,
            client: proxy::Client {
                addr: peer.addr,
                is_tls: !peer.is_plain,
            },
            can_be_held: is_http11 && is_whole,
            aside: is_http11.then(|| link.aside.clone()),
            is_repeatable: is_whole,
            version: request.version(),
            link: link.clone(),
        }
    }

    /// A copy of the request, without a body.
    pub(super) fn repeat(&self) -> Request<Empty<Bytes>> {
        let mut request = Request::new(Empty::new());
        *request.uri_mut() = self.uri.clone();
        *request.version_mut() = self.version;
        *request.headers_mut() = self.headers.clone();
        request
    }

    /// An answer that goes to the client as it comes.
    pub(super) fn pass(&self, head: Parts, body: AnswerBody) -> Answer {
        let is_chunked = !head.headers.contains_key(CONTENT_LENGTH);
        let body = ForClient(body);
        let body = match &self.aside {
            Some(aside) if is_chunked && proxy::takes_trailers(&self.headers) => {
                aside.trailing(body).boxed_unsync()
            }
            _ => body.boxed_unsync(),
        };
        reply(head, body)
    }
}

impl hyper::body::Body for ForClient {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        let mut frame = ready!(Pin::new(&mut self.0).poll_frame(cx));
        if let Some(Ok(frame)) = &mut frame
            && let Some(trailers) = frame.trailers_mut()
        {
            Instruction::strip(trailers);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

pub(super) fn reply(head: Parts, body: Body) -> Answer {
    Answer::Reply(Response::from_parts(head, body))
}

/// A request without an answer of its back end, as the client is told of it.
pub(super) fn told(failure: &Failure) -> Fault {
    if let Some(back_end) = failure.back_end() {
        let source = std::error::Error::source(failure).map(ToString::to_string);
        warn!(back_end, error = %failure, source, "proxy request failed");
    } else {
        debug!(error = %failure, "proxy request failed");
    }
    let code = match failure {
        Failure::Broken { .. } => Code::BackEndBroken,
        Failure::NoRoute => Code::NotFound,
        Failure::Silent { .. } => Code::BackEndSilent,
        Failure::Unreachable { .. } => Code::BackEndUnreachable,
        Failure::UploadStalled(_) => Code::SlowBody,
        _ => Code::BadRequest,
    };
    match code {
        Code::BadRequest => Fault::detailed(code, failure.told()),
        Code::SlowBody => Fault::detailed(code, failure.to_string()),
        code => code.into(),
    }
}

/// What a back end answers with, for those who read it here.
pub(super) type Coming = AnswerBody;

/// Reads a body to its end, within the bounds of what a hold may begin with.
pub(super) async fn collect(body: Coming) -> Result<Bytes, Fault> {
    let collected = timeout(HELD_BODY_WAIT, collect_all(body)).await;
    collected.unwrap_or_else(|_| {
        let seconds = HELD_BODY_WAIT.as_secs();
        let detail = format!("the hold response body timed out after {seconds} s");
        Err(Fault::detailed(Code::BadInstruction, detail))
    })
}

async fn collect_all(mut body: Coming) -> Result<Bytes, Fault> {
    let mut bytes = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else {
            return Err(Code::BackEndBroken.into());
        };
        let Ok(piece) = frame.into_data() else {
            continue;
        };
        if bytes.len() + piece.len() > HELD_BODY_BYTES_MAX {
            let detail = format!("the hold response body exceeds {HELD_BODY_BYTES_MAX} bytes");
            return Err(Fault::detailed(Code::BadInstruction, detail));
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes.freeze())
}
