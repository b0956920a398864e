//! The stream of counters behind the console's overview.
//!
//! `/v1/status/stream` sends one sample a second while somebody looks; a sample reads counters and
//! costs nothing otherwise. The stream is for whoever asks from this very machine, or shows a token
//! that may read everything or use the console.

use std::time::Duration;

use bytes::Bytes;
use gate::Phase;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderValue, LOCATION};
use hyper::{Response, StatusCode};
use serde_json::{Map, Value, json};
use source::{Code, Fault, RETRY_SOON};
use tidings_http::answer::{self, Answer, REVALIDATE};
use tidings_http::origin;
use tidings_http::route::{Content, Reply};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};
use wire::DocPath;

use crate::app::{App, Call, Route};

/// How often a sample is told.
const INTERVAL: Duration = Duration::from_secs(1);

/// Looks at once: some people and their tabs.
pub(crate) const VIEWERS_MAX: usize = 32;

/// Samples that wait for their reader; whoever takes none for so long sees the next ones late.
const WAITING_MAX: usize = 2;

const EVENTS: HeaderValue = HeaderValue::from_static("text/event-stream");

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: "/",
        id: "root",
        summary: "Redirect to the status page",
        answers: &[Reply {
            status: 307,
            about: "A redirect to `/status`.",
            content: &[],
            headers: &["Location"],
        }],
        handler: |call| Box::pin(async move { to_page(&call) }),
        ..Route::BLANK
    },
    Route {
        template: "/v1/status/stream",
        id: "watchStatus",
        summary: "Stream server statistics",
        about: "Sends one `sample` server-sent event per second. Requires a direct loopback \
                connection, a token with read permission on `/**`, or a console token.",
        answers: &[Reply {
            status: 200,
            about: "The stream.",
            content: &[Content::text("text/event-stream")],
            headers: &[],
        }],
        errors: &[Code::NotPermitted],
        handler: |call| Box::pin(async move { watch(&call) }),
        ..Route::BLANK
    },
];

fn to_page(call: &Call) -> Result<Answer, Fault> {
    let location = HeaderValue::try_from(call.proxied_base_url().unwrap_or_default() + "/status");
    let headers = HeaderMap::from_iter([(LOCATION, location.map_err(|_| Code::Internal)?)]);
    Ok(answer::bare(StatusCode::TEMPORARY_REDIRECT, headers).into())
}

fn watch(call: &Call) -> Result<Answer, Fault> {
    may_look(call)?;
    if call.context.phase() != Phase::Serving {
        return Err(Fault::new(Code::Draining).retry_after(RETRY_SOON));
    }
    let viewers = call.app.viewers.clone();
    let permit = viewers.try_acquire_owned().map_err(|_| {
        let detail = format!("at most {VIEWERS_MAX} status streams can be open");
        Fault::detailed(Code::Busy, detail).retry_after(RETRY_SOON)
    })?;
    let (sender, receiver) = mpsc::channel(WAITING_MAX);
    let app = call.app.clone();
    call.context.held.spawn(async move {
        tell(&app, &sender).await;
        drop(permit);
    });
    let mut reply = Response::new(answer::arriving(receiver));
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, EVENTS);
    headers.insert(CACHE_CONTROL, REVALIDATE);
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(reply.into())
}

/// True for whoever sits at this machine: neither through a proxy nor under another name.
fn is_here(call: &Call) -> bool {
    let headers = call.headers();
    let host = origin::host(&call.head).ok().flatten();
    call.peer.addr.ip().to_canonical().is_loopback()
        && host.as_ref().is_none_or(origin::is_of_this_machine)
        && !origin::is_foreign(host.as_ref(), headers, &call.context.origins)
        && !origin::is_forwarded(headers)
}

fn may_look(call: &Call) -> Result<(), Fault> {
    if is_here(call) {
        return Ok(());
    }
    let grants = call.context.authority.current();
    let token = grants.allowed(&call.principal.caller, call.context.now());
    if token.is_some_and(|token| token.console) {
        return Ok(());
    }
    if !grants.knows(&call.principal.caller, call.context.now()) {
        return Err(Code::Unauthorized.into());
    }
    Ok(grants.check_own(&call.principal.caller, &DocPath::root(), call.context.now())?)
}

/// Sends samples until the viewer or the server leaves.
async fn tell(app: &App, sender: &mpsc::Sender<Bytes>) {
    let mut signal = app.context.signal.subscribe();
    let leaving = async {
        let seen = signal
            .wait_for(|signal| signal.phase != Phase::Serving)
            .await;
        drop(seen);
    };
    let telling = async {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let event = format!("event: sample\ndata: {}\n\n", sample(app));
            if sender.send(event.into()).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = telling => {}
        () = sender.closed() => {}
        () = leaving => {
            let goodbye = Bytes::from_static(b"event: closing\ndata: {}\n\n");
            // A viewer that takes nothing finds the end of the stream all the same.
            let _ = sender.try_send(goodbye);
        }
    }
}

/// The current counters. The page derives rates from two samples.
fn sample(app: &App) -> Value {
    let metrics = app.fanout.metrics();
    let gauges = metrics.gauges().map(|(name, n)| (name.into(), n.into()));
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "uptime_s": app.context.started.elapsed().as_secs(),
        "requests": app.context.metrics.requests_total(),
        "told": metrics.delivered(),
        "followers": gauges.collect::<Map<_, _>>(),
        "worlds": app.fanout.sources().status(),
    })
}
