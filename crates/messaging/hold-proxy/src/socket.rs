//! WebSockets that are held for back ends that only answer requests.
//!
//! A client's handshake reaches its back end as an ordinary request: as it is, and an answer with
//! `M0-Hold: websocket` makes it a socket; or, where the configuration says so, as the first
//! request of WebSocket-over-HTTP. Any other answer goes to the client. From the handshake on the
//! socket has a task of its own ([`serving`]), which follows its channels before the client sees
//! the answer. Whether the page's origin may connect is the back end's to decide: it sees `Origin`.

mod back_end;
mod serving;

use std::sync::Arc;

use feed::Outlet;
use holds::socket::{Beginning, Socket, Step, Times, Visit, is_events};
use holds::{Channel, Hold, Instruction};
use http_body_util::BodyExt;
use hyper::header::{
    CONTENT_TYPE, HeaderMap, HeaderValue, SEC_WEBSOCKET_PROTOCOL, SET_COOKIE, UPGRADE,
};
use hyper::{Method, Response, StatusCode};
use source::{Code, Fault, Principal};
use tidings_http::answer::Answer;
use tidings_http::held::{Held, response_head};
use tidings_http::query::{Query, SINCE};
use tidings_http::websocket::{accept, upgrade_required};
use tracing::warn;

use crate::config::Front;
use crate::state::HoldProxy;
use crate::stream;
use crate::upstream::{Asked, ForClient, collect, told};
use back_end::BackEnd;
use serving::{Client, Serving};

/// The parameter by which a client is told positions among its messages.
const POSITIONS: &str = "m0-positions";

/// Each node of a cluster numbers its slots from a random start below this. The numbers stay exact
/// in JavaScript.
const SLOT_START_MAX: u64 = 1 << 52;

/// Holds a socket as an M0 back end says.
pub(super) async fn hold(
    state: &Arc<HoldProxy>,
    asked: &Asked,
    answered: &HeaderMap,
    hold: Hold,
) -> Result<Answer, Fault> {
    if asked.method != Method::GET {
        return Err(upgrade_required());
    }
    let handshake = accept(&asked.headers)?;
    let admitted = state.context.admit_stream(asked.address)?;
    let hub = state.hub().await?;
    let outlet = Outlet::new();
    let channels: Vec<Channel> = hold.channels.into_iter().map(|it| it.channel).collect();
    let since = stream::presented(asked, hold.dialect);
    let query = Query::parse_lossy(asked.uri.query().unwrap_or_default());
    let presented = SINCE.iter().find_map(|name| query.all(name).next());
    let socket = Socket::m0(
        beginning(state, &hub, &outlet),
        channels,
        hold.session,
        Visit {
            since: (&since).into(),
            presented,
            wants_positions: query.all(POSITIONS).next().is_some(),
        },
        HeaderValue::from(hub.node().unwrap_or(0) % SLOT_START_MAX + state.context.ticket()),
    );
    let back_end = BackEnd::m0(asked);
    let serving = Serving::new(state, socket, outlet, back_end, admitted);
    open(state, asked, handshake, answered, serving)
}

/// True if `asked` is a handshake for a back end that speaks WebSocket-over-HTTP.
pub(super) fn is_over_http(front: &Front, asked: &Asked) -> bool {
    let path = asked.uri.path();
    let begins = |prefix: &String| {
        let prefix = prefix.trim_end_matches('/');
        let rest = path.strip_prefix(prefix);
        rest.is_some_and(|rest| prefix.is_empty() || rest.is_empty() || rest.starts_with('/'))
    };
    let upgrade = asked.headers.get(UPGRADE);
    let is_socket = upgrade.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"websocket"));
    asked.method == Method::GET && is_socket && front.over_http.iter().any(begins)
}

/// Asks a back end that speaks WebSocket-over-HTTP whether a socket may be opened, and holds it.
pub(super) async fn open_over_http(state: &Arc<HoldProxy>, asked: &Asked) -> Result<Answer, Fault> {
    let handshake = accept(&asked.headers)?;
    let admitted = state.context.admit_stream(asked.address)?;
    let hub = state.hub().await?;
    let outlet = Outlet::new();
    let client = state.context.client(Principal::anonymous());
    let node = hub.node().map(|node| format!("-{node:x}"));
    let id = format!("{}{}", client.id, node.unwrap_or_default());
    let id = HeaderValue::try_from(id).map_err(|_| Code::Internal)?;
    let mut socket = Socket::over_http(beginning(state, &hub, &outlet), id);
    let back_end = BackEnd::over_http(asked);
    let Step::Ask(question) = socket.step(state.context.started.elapsed()) else {
        return Err(Code::Internal.into());
    };
    let answered = back_end.ask(state, question).await;
    let (mut head, body) = answered.map_err(|failure| told(&failure))?.into_parts();
    let is_agreed = head.headers.get(CONTENT_TYPE).is_some_and(is_events);
    if head.status != StatusCode::OK || !is_agreed {
        Instruction::strip(&mut head.headers);
        return Ok(Response::from_parts(head, ForClient(body).boxed_unsync()).into());
    }
    let body = collect(body).await?;
    let now = state.context.started.elapsed();
    if let Err(trouble) = socket.opened(&head.headers, &body, now) {
        let path = asked.uri.path();
        warn!(path, %trouble, "invalid backend response to a WebSocket handshake");
        return Err(Fault::detailed(Code::BadInstruction, trouble.to_string()));
    }
    let serving = Serving::new(state, socket, outlet, back_end, admitted);
    open(state, asked, handshake, &head.headers, serving)
}

fn beginning<'a>(state: &HoldProxy, hub: &'a holds::Hub, outlet: &'a Arc<Outlet>) -> Beginning<'a> {
    let limits = &state.context.limits.streams;
    Beginning {
        hub,
        outlet,
        times: Times {
            heartbeat: state.context.jittered(limits.heartbeat),
            idle: limits.idle_timeout,
        },
        now: state.context.started.elapsed(),
    }
}

/// Switches protocols. Of what the back end answered, its choice of a protocol and its cookies are
/// for the client.
fn open(
    state: &Arc<HoldProxy>,
    asked: &Asked,
    mut handshake: HeaderMap,
    answered: &HeaderMap,
    serving: Serving,
) -> Result<Answer, Fault> {
    for name in [SEC_WEBSOCKET_PROTOCOL, SET_COOKIE] {
        for value in answered.get_all(&name) {
            handshake.append(&name, value.clone());
        }
    }
    let tracker = state.context.held.clone();
    if !asked.can_be_held {
        return Err(upgrade_required());
    }
    Ok(Answer::Hold(Box::new(move |held: Held| {
        let head = response_head(StatusCode::SWITCHING_PROTOCOLS, &handshake);
        tracker.spawn(serving.run(Client::held(held, head)));
    })))
}
