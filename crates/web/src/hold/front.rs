//! The listener in front of back ends.
//!
//! A request is passed on as it came, but for what only a proxy may say. What the answer's head
//! instructs is taken out of it whatever becomes of it, and so are such fields in early hints and
//! trailers, where they instruct nothing. An answer that can't be had is a refusal
//! like those of the API, as a stream that ends and asks to come back where a stream was wanted:
//! an EventSource would give up for ever on a 502 (T10).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use holds::{Hold, Instruction, Mode};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use hyper::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap};
use hyper::http::response::Parts;
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, Uri, Version};
use hyper_util::rt::TokioIo;
use proxy::{AnswerBody, Aside, Cut, Failure, Interim, Tunnel};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::{Front, SignedUrls, present, response, session, signed, socket, stream, trust};
use crate::answer::{self, Answer, Body};
use crate::call::Peer;
use crate::face::Face;
use crate::fault::{Code, Fault};
use crate::held::{Held, Link};
use crate::stream::write_fields;

/// The body of an answer as its client gets it: without what its trailers instruct.
pub(super) struct ForClient(pub(super) AnswerBody);

/// What is left of a request once it was passed on.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) method: Method,
    pub(super) uri: Uri,
    pub(super) headers: HeaderMap,
    pub(super) client: proxy::Client,
    pub(super) upgrade: Option<OnUpgrade>,
    /// The socket can be taken out of HTTP: it is plain and nothing of the request is outstanding.
    pub(super) can_be_held: bool,
    /// By which the client is told hints and trailers; only over HTTP/1.1.
    aside: Option<Aside>,
}

impl Asked {
    /// What is known of `request`, whose upgrade is taken out of it.
    fn new(peer: Peer, link: &Link, request: &mut Request<Incoming>) -> Self {
        let is_whole = request.method() == Method::GET && request.body().is_end_stream();
        let is_http11 = request.version() == Version::HTTP_11;
        Self {
            upgrade: request.extensions_mut().remove::<OnUpgrade>(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            headers: request.headers().clone(),
            client: proxy::Client {
                addr: peer.addr,
                is_tls: !peer.is_plain,
            },
            can_be_held: peer.is_plain && is_http11 && is_whole,
            aside: is_http11.then(|| link.aside.clone()),
        }
    }

    /// An answer that goes to the client as it comes.
    fn pass(&self, head: Parts, body: AnswerBody) -> Answer {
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

/// Answers a request. Stays pending for ever if the connection is taken out of HTTP.
pub(crate) async fn serve(
    face: Arc<Face>,
    peer: Peer,
    link: Arc<Link>,
    mut request: Request<Incoming>,
) -> Response<Body> {
    let Some(front) = face.front.clone() else {
        return answer::refusal(&Code::NotFound.into());
    };
    let accept = request.headers().get(ACCEPT).cloned();
    let has_it = |urls: &&SignedUrls| urls.has(request.uri().path());
    let signed = front.signed_urls.as_ref().filter(has_it);
    let (answered, common) = match signed {
        Some(urls) => {
            // Elsewhere a back end says which pages may see its answers.
            let cors = face.origins.fields(request.headers());
            let asked = Asked::new(peer, &link, &mut request);
            (signed::open(&face, urls, &asked, &cors).await, cors)
        }
        None => (
            pass_on(&face, &front, peer, &link, request).await,
            HeaderMap::new(),
        ),
    };
    let status = match &answered {
        Ok(Answer::Hold(_)) => 200,
        Ok(Answer::Reply(reply)) => reply.status().as_u16(),
        Err(fault) => fault.code.status().as_u16(),
    };
    face.metrics.answered("front", status);
    match answered {
        Ok(Answer::Hold(holder)) => {
            link.ask(holder, common);
            std::future::pending().await
        }
        Ok(Answer::Reply(mut reply)) => {
            answer::add_missing(reply.headers_mut(), common);
            reply
        }
        Err(fault) => {
            let late = crate::stream::late(&face, accept.as_ref(), &fault);
            let mut reply = late.unwrap_or_else(|| answer::refusal(&fault));
            answer::add_missing(reply.headers_mut(), common);
            reply
        }
    }
}

async fn pass_on(
    face: &Arc<Face>,
    front: &Front,
    peer: Peer,
    link: &Link,
    mut request: Request<Incoming>,
) -> Result<Answer, Fault> {
    if trust::is_internal(request.uri().path()) {
        return Err(Code::NotFound.into());
    }
    trust::vouch(front, request.headers_mut(), face.now());
    let asked = Asked::new(peer, link, &mut request);
    if socket::is_over_http(front, &asked) {
        return socket::open_over_http(face, &asked).await;
    }
    if let Some(aside) = asked.aside.clone() {
        let tell = Interim::new(move |status, headers| {
            let mut headers = headers.clone();
            Instruction::strip(&mut headers);
            aside.say(status, &headers);
        });
        request.extensions_mut().insert(tell);
    }
    let forwarded = front
        .proxy
        .forward(request, &asked.client)
        .await
        .map_err(|failure| told(&failure))?;
    let (mut head, body) = forwarded.response.into_parts();
    let refused = |fault: holds::Fault| {
        let (back_end, path) = (&*forwarded.back_end, asked.uri.path());
        warn!(back_end, path, %fault, "invalid hold instruction from the backend");
        Fault::detailed(Code::BadInstruction, fault.to_string())
    };
    let instruction = Instruction::take(head.status, &mut head.headers).map_err(refused)?;
    if let Some(tunnel) = forwarded.upgrade {
        return splice(face, &asked, head, tunnel);
    }
    let (hold, body) = match instruction {
        Instruction::Pass => return Ok(asked.pass(head, body)),
        Instruction::Void(fault) => {
            let (back_end, path) = (&*forwarded.back_end, asked.uri.path());
            warn!(back_end, path, %fault, "hold instruction ignored; forwarding the response");
            return Ok(asked.pass(head, body));
        }
        Instruction::InBody if asked.method == Method::HEAD => {
            // Its head is that of the instruction.
            head.headers.remove(CONTENT_TYPE);
            head.headers.remove(CONTENT_LENGTH);
            return Ok(reply(head, answer::nothing()));
        }
        Instruction::InBody => {
            let json = stream::collect(body).await?;
            let (hold, carried) = Hold::from_body(&json).map_err(refused)?;
            head.status = carried.status.code;
            present::reason(&mut head, carried.status.reason.as_deref());
            head.headers = carried.headers;
            // What is said there of the connection is not known there.
            proxy::strip_hops(&mut head.headers);
            head.headers.remove(CONTENT_LENGTH);
            match hold {
                Some(hold) => (hold, stream::Words::Whole(carried.body)),
                None => return Ok(reply(head, answer::whole(carried.body))),
            }
        }
        Instruction::Hold(hold) => (*hold, stream::Words::Coming(body)),
    };
    keep(face, &asked, head, body, hold).await
}

/// Holds what `hold` says, or answers where nothing is to be held.
async fn keep(
    face: &Arc<Face>,
    asked: &Asked,
    mut head: Parts,
    body: stream::Words,
    hold: Hold,
) -> Result<Answer, Fault> {
    present::dress(&mut head, &hold);
    let is_stream = matches!(hold.mode, Mode::Link | Mode::Stream);
    if asked.method == Method::HEAD || is_stream && !present::has_body(head.status) {
        return Ok(reply(head, answer::nothing()));
    }
    match hold.mode {
        Mode::Link if hold.next.is_none() => Ok(reply(head, body.into_body())),
        Mode::Response => response::hold(face, asked, head, body, hold).await,
        Mode::Stream if hold.is_plain() => stream::hold(face, asked, head, body, hold).await,
        Mode::Link | Mode::Stream => session::hold(face, asked, head, body, hold).await,
        Mode::Socket => socket::hold(face, asked, &head.headers, hold),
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

fn reply(head: Parts, body: Body) -> Answer {
    Answer::Reply(Response::from_parts(head, body))
}

/// Joins the client's connection with that of a back end which switched protocols.
fn splice(face: &Arc<Face>, asked: &Asked, head: Parts, tunnel: Tunnel) -> Result<Answer, Fault> {
    let tracker = face.connections.clone();
    let stopping = face.stopping.clone();
    if asked.can_be_held {
        return Ok(Answer::Hold(Box::new(move |held: Held| {
            tracker.spawn(async move {
                let Held {
                    mut io,
                    read_buf,
                    place,
                    seat,
                    ..
                } = held;
                let mut words = format!("{:?} {}\r\n", Version::HTTP_11, head.status).into_bytes();
                write_fields(&head.headers, &mut words);
                words.extend_from_slice(b"\r\n");
                let mut tunnel = tunnel;
                let is_begun =
                    io.write_all(&words).await.is_ok() && tunnel.write_all(&read_buf).await.is_ok();
                if is_begun {
                    join(tunnel, io, &stopping).await;
                }
                drop((place, seat));
            });
        })));
    }
    let Some(upgrade) = asked.upgrade.clone() else {
        return Err(Fault::detailed(
            Code::BackEndBroken,
            "unexpected 101 Switching Protocols",
        ));
    };
    tracker.spawn(async move {
        match upgrade.await {
            Ok(upgraded) => join(tunnel, TokioIo::new(upgraded), &stopping).await,
            Err(error) => debug!(%error, "connection upgrade failed"),
        }
    });
    Ok(reply(head, answer::nothing()))
}

/// Carries both directions of a tunnel until it is over or the face stops.
async fn join(
    tunnel: Tunnel,
    client: impl AsyncRead + AsyncWrite + Unpin,
    stopping: &CancellationToken,
) {
    tokio::select! {
        spliced = tunnel.splice(client) => {
            if let Err(error) = spliced {
                debug!(%error, "proxy tunnel failed");
            }
        }
        () = stopping.cancelled() => {}
    }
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
        Failure::UploadStalled => Code::SlowBody,
        _ => Code::BadRequest,
    };
    match code {
        Code::BadRequest => Fault::detailed(code, failure.told()),
        code => code.into(),
    }
}

/// What a back end answers with, for those who read it here.
pub(super) type Coming = AnswerBody;
