//! Finite streams on the proxy listener: `M0-Hold: finite` reads one, and `Tidings-Resumable` also
//! produces it from the backend's response.

mod body;
mod producer;

use std::sync::Arc;

use bytes::Bytes;
use holds::finite::{Reader, State};
use holds::{Channel, Dialect, Hold, Hub};
use http_body_util::BodyExt;
use hyper::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use hyper::http::response::Parts;
use hyper::{Method, StatusCode, Version};
use source::{Code, Fault};
use tidings_http::admission::Admitted;
use tidings_http::answer::{self, Answer};
use wire::Cursor;

use crate::state::HoldProxy;
use crate::stream::{self, Words};
use crate::upstream::{Asked, reply};
use body::FiniteBody;
use producer::Producer;
pub(super) use producer::Streamed;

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
    let since = stream::presented(request, Dialect::M0);
    let Some(reader) = hub.finite()?.read(&name, since.cursor(), hold.session) else {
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
    let since = stream::presented(request, Dialect::M0);
    // An `EventSource` repeats its request to resume, and the backend then starts again.
    let is_own = |last: &Cursor| {
        streams
            .status(&name)
            .is_some_and(|status| status.cursor.epoch == last.epoch)
    };
    let is_resuming = since.cursor().is_some_and(is_own);
    hub.check_can_become_finite(&name)?;
    let mut head = match is_resuming {
        true => response.head,
        false => {
            Producer::start(&state.context, streams, &name, response, admitted.account()).await?
        }
    };
    stream::set_fields(&mut head.headers, Dialect::M0);
    let reader = streams.read(&name, since.cursor(), hold.session);
    let subscription = Subscription {
        reader: reader.ok_or(Code::StreamFailed)?,
        hub,
        name,
        admitted,
    };
    subscription.respond(state, request, head, Bytes::new())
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
