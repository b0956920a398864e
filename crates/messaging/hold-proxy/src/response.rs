//! Requests that are held until there is an answer for them.
//!
//! [`holds::Waiting`] decides. Each answer but the back end's own carries the position after it in
//! `Tidings-Cursor`: a client that sends it back as `Last-Event-ID` or `?since=` misses nothing
//! between two requests. `Tidings-Gap` says why something may be missing all the same.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanout::Lifetime;
use feed::Outlet;
use holds::{Answered, Dialect, Hold, Instruction, Reply, ResponseBody, Terms, Waiting};
use hyper::header::{
    CONTENT_ENCODING, CONTENT_LENGTH, ETAG, HeaderMap, HeaderName, HeaderValue, LAST_MODIFIED,
};
use hyper::http::response;
use hyper::{Response, StatusCode};
use source::{Fault, Since};
use tidings_http::answer::{self, Answer};
use tokio::time::{sleep, sleep_until};
use wire::{Cursor, GapReason, Seq};

use crate::state::HoldProxy;
use crate::stream::{Words, is_sse, presented};
use crate::upstream::Asked;
use crate::{encoding, present};

const CURSOR: HeaderName = HeaderName::from_static("tidings-cursor");
const GAP: HeaderName = HeaderName::from_static("tidings-gap");

/// Where a long poll continues if the back end holds it again after a hint.
pub(super) struct Hinted {
    cursor: Cursor,
    /// The head of the hub before the request is repeated.
    head: Seq,
    until: Duration,
}

/// Holds a request until it is answered. After a hint, it sets `hinted` and returns `None`: the
/// caller must repeat the request. Dropping the future ends the hold.
pub(super) async fn hold(
    state: &Arc<HoldProxy>,
    asked: &Asked,
    head: response::Parts,
    words: Words,
    hold: Hold,
    hinted: &mut Option<Hinted>,
) -> Result<Option<Answer>, Fault> {
    let mut admitted = state.context.admit_stream(asked.address)?;
    let own = words.collect().await?;
    let hub = state.hub().await?;
    let outlet = Outlet::new();
    let terms = Terms {
        dialect: Dialect::Grip,
        is_sse: is_sse(&head.headers),
        keep_alive: None,
        session: hold.session.clone(),
    };
    let since = match hinted {
        Some(hinted) => Since::After(hinted.cursor.clone()),
        None => presented(asked, Dialect::Grip),
    };
    let exposed = hold.exposed.clone();
    let now = state.context.started.elapsed();
    let mut waiting = Waiting::begin(&hub, hold, terms, &(&since).into(), &outlet, now);
    if let Some(hinted) = hinted {
        waiting.continue_after_hint(hinted.head, hinted.until);
    }
    admitted.begin();
    let answered = wait(state, &mut waiting, &outlet).await;
    if let Some(Answered { reply, cursor }) = &answered
        && matches!(reply, Reply::Response(response) if response.is_hint())
        && asked.is_repeatable
        && waiting.gap().is_none()
    {
        *hinted = Some(Hinted {
            cursor: cursor.clone(),
            head: hub.head().seq,
            until: waiting.until(),
        });
        return Ok(None);
    }
    let cursor = answered.as_ref().map(|answered| answered.cursor.event_id());
    let (mut reply, gap) = reply(head, own, answered);
    let headers = reply.headers_mut();
    if let Some(exposed) = exposed {
        present::expose(&exposed, headers);
    }
    if let Some(Ok(cursor)) = cursor.map(HeaderValue::try_from) {
        headers.insert(CURSOR, cursor);
    }
    if let Some(gap) = gap.or_else(|| waiting.gap()) {
        headers.insert(GAP, HeaderValue::from_static(gap.as_str()));
    }
    Ok(Some(reply.into()))
}

/// The answer, or nothing if a drain ends the wait.
async fn wait(state: &HoldProxy, waiting: &mut Waiting, outlet: &Outlet) -> Option<Answered> {
    let mut signal = state.context.signal.subscribe();
    let mut lifetime = Lifetime::new(&state.context, None);
    loop {
        let phase = signal.borrow_and_update().phase;
        lifetime.observe(&state.context, phase);
        let now = state.context.started.elapsed();
        if let Some(answered) = waiting.step(now) {
            return Some(answered);
        }
        if lifetime.expired(&state.context).is_some() {
            return None;
        }
        tokio::select! {
            _ = signal.changed() => {}
            () = sleep_until(lifetime.deadline().into()) => {}
            () = sleep(waiting.until().saturating_sub(now)) => {}
            () = state.due(outlet) => {}
        }
    }
}

/// The response, and the gap to report with it.
fn reply(
    head: response::Parts,
    own: Bytes,
    answered: Option<Answered>,
) -> (Response<answer::Body>, Option<GapReason>) {
    let Some(Answered { reply, .. }) = answered else {
        return (present::whole(head, own), None);
    };
    let (head, body, missed) = match reply {
        Reply::Own { missed } => (head, own, missed),
        Reply::Events(events) => (other(head, StatusCode::OK), events, None),
        // The client has to repeat the request itself.
        Reply::Response(response) if response.is_hint() => (head, own, None),
        Reply::Response(response) => match published_body(&response, &head.headers, &own) {
            Some(body) => {
                let status = StatusCode::from_u16(response.code).unwrap_or(StatusCode::OK);
                let mut head = other(head, status);
                present::reason(&mut head, response.reason.as_deref());
                replace(&mut head.headers, &response.headers);
                (head, body, None)
            }
            // The client asks again, and its back end knows how things are.
            None => (head, own, Some(GapReason::Schema)),
        },
    };
    (present::whole(head, body), missed)
}

/// The body of a published response. A patch applies to `own`, the back end's body.
fn published_body(response: &holds::Response, headers: &HeaderMap, own: &Bytes) -> Option<Bytes> {
    match &response.body {
        ResponseBody::Bytes(body) => Some(body.clone()),
        ResponseBody::Patch(_) => response.body_over(&encoding::decode(headers, own.clone()).ok()?),
    }
}

/// The head of the request's own answer for another one: what it says of its body is void.
fn other(mut head: response::Parts, status: StatusCode) -> response::Parts {
    for name in [CONTENT_LENGTH, CONTENT_ENCODING, ETAG, LAST_MODIFIED] {
        head.headers.remove(name);
    }
    present::reason(&mut head, None);
    head.status = status;
    head
}

fn replace(headers: &mut HeaderMap, fields: &[(Box<str>, Box<str>)]) {
    let named = |(name, value): &(Box<str>, Box<str>)| {
        let name = HeaderName::try_from(&**name).ok()?;
        Some((name, HeaderValue::try_from(&**value).ok()?))
    };
    let mut published: HeaderMap = fields.iter().filter_map(named).collect();
    Instruction::strip(&mut published);
    proxy::strip_hops(&mut published);
    headers.extend(published);
}
