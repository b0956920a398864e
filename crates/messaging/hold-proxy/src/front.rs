//! The listener in front of back ends.
//!
//! A request is passed on as it came, but for what only a proxy may say. What the answer's head
//! instructs is taken out of it whatever becomes of it, and so are such fields in early hints and
//! trailers, where they instruct nothing. An answer that can't be had is a refusal
//! like those of the API, as a stream that ends and asks to come back where a stream was wanted:
//! an EventSource would give up for ever on a 502.

use std::sync::Arc;

use holds::{Dialect, Hold, Instruction, Mode};
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT_ENCODING, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderValue,
};
use hyper::http::response::Parts;
use hyper::{Method, Request, Response, Version};
use hyper_util::rt::TokioIo;
use proxy::{Forwarded, Interim, Tunnel};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer, Body};
use tidings_http::call::Peer;
use tidings_http::held::{Held, Link, response_head};
use tidings_http::router::{error_response, wants_sse};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use crate::config::{Front, SignedUrls};
use crate::finite::FiniteResponse;
use crate::response::Hinted;
use crate::state::HoldProxy;
use crate::upstream::{Asked, collect, reply, told};
use crate::{encoding, finite, present, response, session, signed, socket, stream, trust};

/// Responds to a request on the proxy listener. Never returns if it takes the socket.
pub async fn serve(
    state: Arc<HoldProxy>,
    peer: Peer,
    link: Arc<Link>,
    mut request: Request<Incoming>,
) -> Response<Body> {
    let running = state.context.proxied.token();
    let (front, wants_sse) = (&state.front, wants_sse(request.method(), request.headers()));
    let has_it = |urls: &&SignedUrls| urls.has(request.uri().path());
    let signed = front.signed_urls.as_ref().filter(has_it);
    let is_http1 = request.version() < Version::HTTP_2;
    let cors = state.context.origins.fields(request.headers());
    let answered = match signed {
        Some(urls) => {
            let asked = Asked::new(peer, &link, &mut request);
            signed::open(&state, urls, &asked, &cors).await
        }
        None => pass_on(&state, front, peer, &link, request).await,
    };
    // The back end decides which origins can read its responses, and `serve.origins` ours.
    let is_ours = signed.is_some() || answered.is_err();
    let common = if is_ours { cors } else { HeaderMap::new() };
    let status = answered
        .as_ref()
        .map_or_else(|fault| fault.code.status(), Answer::status);
    state.context.metrics.answered("front", status.as_u16());
    let answer = answered.unwrap_or_else(|fault| error_response(&state.context, &fault, wants_sse));
    let mut response = answer.finish(&link, common).await;
    // A drain waits for proxied requests, so a connection must not keep bringing new ones.
    if is_http1 && state.context.proxied.is_closed() && !response.status().is_informational() {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(CONNECTION, close);
    }
    // A drain has already given a finite stream its time when it waits for proxied requests.
    if response.extensions().get::<FiniteResponse>().is_some() {
        return response;
    }
    // A view that streams its response can publish until the end of the body.
    response.map(|body| answer::keeping(body, running))
}

async fn pass_on(
    state: &Arc<HoldProxy>,
    front: &Front,
    peer: Peer,
    link: &Arc<Link>,
    mut request: Request<Incoming>,
) -> Result<Answer, Fault> {
    if trust::is_internal(request.uri().path()) {
        return Err(Code::NotFound.into());
    }
    trust::vouch(front, request.headers_mut(), state.context.now());
    let mut asked = Asked::new(peer, link, &mut request);
    if socket::is_over_http(front, &asked) {
        return socket::open_over_http(state, &asked).await;
    }
    if let Some(answer) = finite::reconnect(state, &asked).await? {
        return Ok(answer);
    }
    if let Some(aside) = asked.aside.clone() {
        let tell = Interim::new(move |status, headers| {
            let mut headers = headers.clone();
            Instruction::strip(&mut headers);
            aside.say(status, &headers);
        });
        request.extensions_mut().insert(tell);
    }
    let mut forwarded = front.proxy.forward(request, &asked.client).await;
    let mut hinted = None;
    loop {
        let response = forwarded.map_err(|failure| told(&failure))?;
        if let Some(answer) = respond(state, &mut asked, response, &mut hinted).await? {
            return Ok(answer);
        }
        trust::vouch(front, &mut asked.headers, state.context.now());
        forwarded = front.proxy.forward(asked.repeat(), &asked.client).await;
    }
}

/// Acts on the back end's response. Returns `None` if the request must be repeated.
async fn respond(
    state: &Arc<HoldProxy>,
    asked: &mut Asked,
    forwarded: Forwarded,
    hinted: &mut Option<Hinted>,
) -> Result<Option<Answer>, Fault> {
    let (mut head, body) = forwarded.response.into_parts();
    let (back_end, path) = (&*forwarded.back_end, asked.uri.path());
    let refused = |fault: holds::Fault| {
        warn!(back_end, path, %fault, "invalid hold instruction from the backend");
        Fault::detailed(Code::BadInstruction, fault.to_string())
    };
    let instruction = Instruction::take(head.status, &mut head.headers).map_err(refused)?;
    if let Some(tunnel) = forwarded.upgrade {
        return splice(state, asked, head, tunnel).map(Some);
    }
    let is_too_large = |hold: &Hold| hold.channels.len() > state.channels_per_hold;
    let instruction = match instruction {
        Instruction::Hold(hold) if hold.dialect == Dialect::M0 && is_too_large(&hold) => {
            Instruction::Void(holds::Fault::Many(state.channels_per_hold))
        }
        instruction => instruction,
    };
    let is_readable = can_decode(&instruction, &head.headers);
    if !is_readable && asked.is_repeatable && request_identity(&mut asked.headers) {
        return Ok(None);
    }
    let (hold, body) = match instruction {
        Instruction::Pass => return Ok(Some(asked.pass(head, body))),
        Instruction::Resumable(hold) => {
            let response = finite::Streamed {
                head,
                body,
                is_delimited: forwarded.is_delimited,
            };
            return finite::produce(state, asked, response, *hold)
                .await
                .map(Some);
        }
        Instruction::Void(fault) => {
            warn!(back_end, path, %fault, "hold instruction ignored; forwarding the response");
            return Ok(Some(asked.pass(head, body)));
        }
        Instruction::InBody if asked.method == Method::HEAD => {
            // Its head is that of the instruction.
            head.headers.remove(CONTENT_TYPE);
            head.headers.remove(CONTENT_LENGTH);
            return Ok(Some(reply(head, answer::nothing())));
        }
        Instruction::InBody => {
            let json = encoding::decode(&head.headers, collect(body).await?)?;
            let (hold, carried) = Hold::from_body(&json).map_err(refused)?;
            head.status = carried.status.code;
            present::reason(&mut head, carried.status.reason.as_deref());
            head.headers = carried.headers;
            // What is said there of the connection is not known there.
            proxy::strip_hops(&mut head.headers);
            head.headers.remove(CONTENT_LENGTH);
            match hold {
                Some(hold) => (hold, stream::Words::Whole(carried.body)),
                None => return Ok(Some(reply(head, answer::whole(carried.body)))),
            }
        }
        Instruction::Hold(hold) => (*hold, stream::Words::Coming(body)),
    };
    if is_too_large(&hold) {
        return Err(refused(holds::Fault::Many(state.channels_per_hold)));
    }
    keep(state, asked, head, body, hold, hinted).await
}

/// False if `instruction` requires reading a body whose encoding is not supported.
fn can_decode(instruction: &Instruction, headers: &HeaderMap) -> bool {
    let reads_body = match instruction {
        Instruction::Hold(hold) => {
            matches!(hold.mode, Mode::Finite | Mode::Stream) || hold.next.is_some()
        }
        Instruction::InBody => true,
        // Repeating a resumable response would start its work twice.
        Instruction::Pass | Instruction::Resumable(_) | Instruction::Void(_) => false,
    };
    !reads_body || encoding::is_supported(headers)
}

/// Makes a request ask for an uncompressed response. Returns false if it already did.
fn request_identity(headers: &mut HeaderMap) -> bool {
    let previous = headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    previous.is_none_or(|value| value != "identity")
}

/// Holds what `hold` says, or answers where nothing is to be held.
async fn keep(
    state: &Arc<HoldProxy>,
    asked: &Asked,
    mut head: Parts,
    body: stream::Words,
    hold: Hold,
    hinted: &mut Option<Hinted>,
) -> Result<Option<Answer>, Fault> {
    present::dress(&mut head, &hold);
    let is_stream = matches!(hold.mode, Mode::Link | Mode::Stream);
    if asked.method == Method::HEAD || is_stream && !present::has_body(head.status) {
        return Ok(Some(reply(head, answer::nothing())));
    }
    if hold.mode != Mode::Finite {
        state.check_not_finite(&hold)?;
    }
    let answer = match hold.mode {
        Mode::Finite => finite::hold(state, asked, head, body, hold).await,
        Mode::Link if hold.next.is_none() => Ok(reply(head, body.into_body())),
        Mode::Response => return response::hold(state, asked, head, body, hold, hinted).await,
        Mode::Stream if hold.is_plain() => stream::hold(state, asked, head, body, hold).await,
        Mode::Link | Mode::Stream => session::hold(state, asked, head, body, hold).await,
        Mode::Socket => socket::hold(state, asked, &head.headers, hold).await,
    };
    answer.map(Some)
}

/// Joins the client's connection with that of a back end which switched protocols.
fn splice(
    state: &Arc<HoldProxy>,
    asked: &Asked,
    head: Parts,
    tunnel: Tunnel,
) -> Result<Answer, Fault> {
    let tracker = state.context.connections.clone();
    let stopping = state.context.stopping.clone();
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
                let words = response_head(head.status, &head.headers);
                let mut tunnel = tunnel;
                let is_begun = io.write_all(&words).await.is_ok()
                    && io.flush().await.is_ok()
                    && tunnel.write_all(&read_buf).await.is_ok();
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

/// Carries both directions of a tunnel until it is over or the server stops.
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
