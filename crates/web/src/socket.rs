//! `GET /v1/socket`: the sync protocol over a WebSocket (`docs/protocol/sync.md`).

use hyper::http::request::Parts;
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Version};
use source::{Code, Fault};
use tidings_http::admission::Admitted;
use tidings_http::answer::Answer;
use tidings_http::route::{Parameter, Reply, Shape};
use tidings_http::websocket::{accept, upgrade_required};
use tidings_http::{Context, origin};

use crate::app::{Call, Route};
use crate::watch::TOKEN;

pub(crate) const ROUTES: &[Route] = &[Route {
    template: "/v1/socket",
    id: "socket",
    summary: "Open a WebSocket for the sync protocol",
    about: "Carries many subscriptions on one connection, and lets the client publish events.",
    parameters: &[
        Parameter::query("build", Shape::Text, "The client application's build."),
        TOKEN,
    ],
    answers: &[Reply {
        status: 101,
        about: "Switching to WebSocket.",
        content: &[],
        headers: &[],
    }],
    errors: &[Code::ForeignOrigin, Code::UpgradeRequired],
    admit: Some(admit),
    serves_channels: true,
    handler: |call| Box::pin(async move { open(call) }),
    ..Route::BLANK
}];

/// Browsers do not apply CORS to WebSockets, so the origin is checked here.
fn admit(context: &Context, head: &Parts) -> Result<Option<Admitted>, Fault> {
    let host = origin::host(head)?;
    if origin::is_foreign(host.as_ref(), &head.headers, &context.origins) {
        context.metrics.foreign.inc();
        return Err(Code::ForeignOrigin.into());
    }
    context.admit_stream().map(Some)
}

fn open(mut call: Call) -> Result<Answer, Fault> {
    if call.head.method != Method::GET || call.head.version != Version::HTTP_11 {
        return Err(upgrade_required());
    }
    let headers = accept(call.headers())?;
    let admitted = call.admitted.take().ok_or(Code::Internal)?;
    let upgrade = match call.head.extensions.remove::<OnUpgrade>() {
        _ if call.can_be_held() => None,
        upgrade => Some(upgrade.ok_or_else(upgrade_required)?),
    };
    let (fanout, build) = (&call.app.fanout, call.query.one("build")?);
    Ok(fanout.websocket(call.principal, build, headers, admitted, upgrade))
}
