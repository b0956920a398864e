//! Finite streams on the proxy listener: `M0-Hold: finite` reads one, and `Tidings-Resumable` also
//! produces it from the backend's response.

mod body;
mod producer;
mod resume;

use std::sync::Arc;

use bytes::Bytes;
use holds::finite::{Framing, Reader, Start, State};
use holds::{Channel, Dialect, Hold, Hub};
use http_body_util::BodyExt;
use hyper::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::http::response::Parts;
use hyper::{Method, Response, StatusCode, Version};
use source::{Code, Fault};
use tidings_http::admission::Admitted;
use tidings_http::answer::{self, Answer};

use crate::state::HoldProxy;
use crate::stream::{self, Words};
use crate::upstream::{Asked, reply};
use body::FiniteBody;
use producer::Producer;
pub(super) use producer::Streamed;
use resume::Resume;

const SHOULD_RETRY: HeaderName = HeaderName::from_static("x-should-retry");

/// An extension of a response whose body is a finite stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct FiniteResponse;

/// Responds with the stream that `hold` names, after the backend's own `body`.
pub(super) async fn hold(
    state: &Arc<HoldProxy>,
    request: &Asked,
    mut head: Parts,
    body: Words,
    hold: Hold,
) -> Result<Answer, Fault> {
    let admitted = state.context.admit_finite_stream(request.address)?;
    let (preface, _) = stream::begun(&mut head.headers, body, Dialect::M0).await?;
    let hub = state.hub().await?;
    let name = hold.channels[0].channel.clone();
    let streams = hub.finite()?;
    let resume = Resume::of(request, &hub.head().epoch);
    let read = |start| streams.read(&name, start, resume.framing, hold.session.clone());
    // The ID of another stream of ours must not get this one appended to it.
    let reader = match resume.start().and_then(read) {
        None if resume.cursor.is_none() => read(Start::Beginning),
        reader => reader,
    };
    let Some(reader) = reader else {
        return Ok(no_content(head));
    };
    let subscription = Subscription {
        hub,
        name,
        reader,
        admitted,
    };
    subscription.respond(state, request, head, preface)
}

/// Publishes the events of `response` to the stream that `hold` names, and responds with it.
pub(super) async fn produce(
    state: &Arc<HoldProxy>,
    request: &Asked,
    response: Streamed,
    hold: Hold,
) -> Result<Answer, Fault> {
    if request.method == Method::HEAD {
        return Ok(request.pass(response.head, response.body));
    }
    let admitted = state.context.admit_finite_stream(request.address)?;
    let hub = state.hub().await?;
    let streams = hub.finite()?;
    let name = hold.channels[0].channel.clone();
    let resume = Resume::of(request, &hub.head().epoch);
    let read = |start| streams.read(&name, start, resume.framing, hold.session.clone());
    hub.check_can_become_finite(&name)?;
    let mut head = response.head.clone();
    stream::set_fields(&mut head.headers, Dialect::M0);
    // A request that resumes has made the backend start again. Dropping the response stops it.
    let reader = match resume.start().and_then(read) {
        None if resume.cursor.is_none() => {
            let reconnect = (resume.framing == Framing::WithIds)
                .then(|| resume::reconnect(request, &head.headers, &hold.session));
            let producer = Producer::new(&state.context, streams, &hold, response)?;
            match producer.start(admitted.account(), reconnect).await {
                // The SDKs of OpenAI and Anthropic would repeat the request, and so the run.
                Err(fault) if fault.code == Code::StreamTaken => {
                    return Err(fault.header(SHOULD_RETRY, HeaderValue::from_static("false")));
                }
                Err(fault) if fault.code != Code::StreamClosed => return Err(fault),
                _ => read(Start::FirstReader),
            }
        }
        reader => reader,
    };
    let reader = reader.ok_or(Code::StreamFailed)?;
    // Clients that expect a body, such as `useChat`, take a 204 for an error.
    if resume.framing == Framing::Unchanged && reader.state_at_end() == Some(State::Closed) {
        return Ok(reply(head, answer::nothing()));
    }
    let subscription = Subscription {
        hub,
        name,
        reader,
        admitted,
    };
    subscription.respond(state, request, head, Bytes::new())
}

/// Responds to the repetition of a request that has produced a stream, which would otherwise run
/// the backend's work again. The secret in its `Last-Event-ID` authorises it.
pub(super) async fn reconnect(
    state: &Arc<HoldProxy>,
    request: &Asked,
) -> Result<Option<Answer>, Fault> {
    let Some((last, hub)) = resume::secret_id(request).zip(state.hub.clone()) else {
        return Ok(None);
    };
    let Ok(streams) = hub.finite() else {
        return Ok(None);
    };
    streams.catch_up().await?;
    let Some((name, first)) = streams.reconnect(&last, resume::request_key(request)) else {
        return Ok(None);
    };
    let admitted = state.context.admit_finite_stream(request.address)?;
    let (mut head, ()) = Response::new(()).into_parts();
    let headers = first.headers.iter().filter_map(|(name, value)| {
        let name = HeaderName::try_from(name).ok();
        name.zip(HeaderValue::try_from(value).ok())
    });
    head.headers.extend(headers);
    stream::set_fields(&mut head.headers, Dialect::M0);
    let reader = streams.read(&name, Start::After(&last), Framing::WithIds, first.labels);
    let subscription = Subscription {
        reader: reader.ok_or(Code::StreamFailed)?,
        hub,
        name,
        admitted,
    };
    let response = subscription.respond(state, request, head, Bytes::new());
    response.map(Some)
}

/// A client that was admitted to a finite stream.
struct Subscription {
    hub: Hub,
    name: Channel,
    reader: Reader,
    admitted: Admitted,
}

impl Subscription {
    fn respond(
        mut self,
        state: &Arc<HoldProxy>,
        request: &Asked,
        mut head: Parts,
        preface: Bytes,
    ) -> Result<Answer, Fault> {
        // Either status stops an `EventSource`, which would repeat an empty stream for ever.
        match self.reader.state_at_end() {
            Some(State::Closed) => return Ok(no_content(head)),
            Some(State::Failed) => return Err(Code::StreamFailed.into()),
            Some(State::Open) | None => {}
        }
        if request.version == Version::HTTP_10 {
            request.link.reset_unless_complete();
        }
        self.admitted.begin();
        let receiver = self.hub.receiver([self.name].into());
        let body = FiniteBody::new(state, self.reader, preface).boxed_unsync();
        head.extensions.insert(FiniteResponse);
        Ok(reply(
            head,
            answer::keeping(body, (receiver, self.admitted)),
        ))
    }
}

fn no_content(mut head: Parts) -> Answer {
    head.status = StatusCode::NO_CONTENT;
    crate::present::reason(&mut head, None);
    for name in [CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE] {
        head.headers.remove(name);
    }
    reply(head, answer::nothing())
}
