//! The routes that open a connection for the sync protocol (`docs/protocol/sync.md`).

use std::net::IpAddr;

use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, HeaderValue};
use hyper::http::request::Parts;
use source::{Code, Fault};
use tidings_http::admission::Admitted;
use tidings_http::answer::{self, Answer};
use tidings_http::route::{Content, Parameter, Reply, Shape};
use tidings_http::websocket::{accept, accept_compression, upgrade_required};
use tidings_http::{Context, origin};

use crate::any_origin;
use crate::app::{Call, Route};
use crate::watch::TOKEN;
use crate::webtransport::Discovery;

pub(crate) const ROUTES: &[Route] = &[SOCKET, WEBTRANSPORT];

const SOCKET: Route = Route {
    template: "/v1/socket",
    id: "socket",
    summary: "Open a WebSocket for the sync protocol",
    about: "Carries many subscriptions on one connection, and lets the client publish events.",
    parameters: &[
        Parameter::query("build", Shape::Text, "The client application's build."),
        Parameter::query(
            "only",
            Shape::Matching("^recordings$"),
            "With `recordings`, the socket serves only `recording:` scopes. A page of any origin \
             can open it, and its cookies and `Authorization` are ignored.",
        ),
        TOKEN,
    ],
    answers: &[Reply {
        status: 101,
        about: "Switching to WebSocket.",
        content: &[],
        headers: &[],
    }],
    errors: &[
        Code::BadParameter,
        Code::ForeignOrigin,
        Code::UpgradeRequired,
    ],
    admit: Some(|context, head, address| {
        if any_origin::is_restricted_socket(head) {
            context.admit_stream(address).map(Some)
        } else {
            admit(context, head, address)
        }
    }),
    serves_channels: true,
    handler: |call| Box::pin(async move { open(call) }),
    ..Route::BLANK
};

const WEBTRANSPORT: Route = Route {
    template: "/v1/webtransport",
    id: "webtransport",
    summary: "Get the WebTransport endpoint",
    about: "Returns the UDP address and certificate hashes for the sync protocol over \
            WebTransport. Request it before each connection. After an error, use a WebSocket.",
    answers: &[Reply {
        status: 200,
        about: "The endpoint.",
        content: &[Content::of::<Discovery>()],
        headers: &[],
    }],
    errors: &[Code::ForeignOrigin, Code::NotFound],
    admit: Some(admit),
    serves_channels: true,
    handler: |call| Box::pin(async move { discover(&call) }),
    ..Route::BLANK
};

/// Browsers do not apply CORS to WebSockets, so the origin is checked here.
fn admit(context: &Context, head: &Parts, address: IpAddr) -> Result<Option<Admitted>, Fault> {
    let host = origin::host(head)?;
    if origin::is_foreign(host.as_ref(), &head.headers, &context.origins) {
        context.metrics.foreign.inc();
        return Err(Code::ForeignOrigin.into());
    }
    context.admit_stream(address).map(Some)
}

fn open(mut call: Call) -> Result<Answer, Fault> {
    let is_restricted = any_origin::is_restricted_socket(&call.head);
    if call.query.one("only")?.is_some() && !is_restricted {
        let detail = "`only` must be `recordings`, or be left out";
        return Err(Fault::detailed(Code::BadParameter, detail));
    }
    if !call.can_be_held() {
        return Err(upgrade_required());
    }
    let mut headers = accept(call.headers())?;
    accept_compression(call.headers(), &mut headers);
    let admitted = call.admitted.take().ok_or(Code::Internal)?;
    let (fanout, build) = (&call.app.fanout, call.query.one("build")?);
    let restriction = is_restricted.then_some(&call.app.recordings_only);
    Ok(fanout.websocket(call.principal, restriction, build, headers, admitted))
}

fn discover(call: &Call) -> Result<Answer, Fault> {
    let unavailable = |detail| Fault::detailed(Code::NotFound, detail);
    let service = call.app.webtransport.get();
    let service =
        service.ok_or_else(|| unavailable("WebTransport is off (`serve.webtransport`)"))?;
    // The session would be anonymous, where a WebSocket is not.
    let has_token_cookie =
        call.principal.token.is_some() && !call.headers().contains_key(AUTHORIZATION);
    let has_login_cookie = call.principal.login_cookies().is_some();
    if has_token_cookie || has_login_cookie || call.principal.cookies.is_some() {
        return Err(unavailable(
            "WebTransport does not carry cookies; use a WebSocket",
        ));
    }
    let discovery = Discovery::new(service, &call.head, call.context.now())?;
    let mut response = answer::json(StatusCode::OK, &discovery);
    let no_store = HeaderValue::from_static("no-store");
    response.headers_mut().insert(CACHE_CONTROL, no_store);
    Ok(response.into())
}
