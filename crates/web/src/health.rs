//! Health checks for load balancers. They are public, and reveal nothing but their status.

use gate::Phase;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use tidings_http::Context;
use tidings_http::answer::{self, Answer};
use tidings_http::route::{Content, Reply};

use crate::app::Route;

const fn reply(status: u16, about: &'static str) -> Reply {
    const TEXT: &[Content] = &[Content::text("text/plain")];
    Reply {
        status,
        about,
        content: TEXT,
        headers: &[],
    }
}

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: "/livez",
        id: "liveness",
        summary: "Check that the server is running",
        answers: &[reply(200, "The server is running.")],
        is_probe: true,
        handler: |_| Box::pin(async { Ok(text(StatusCode::OK, "alive\n")) }),
        ..Route::BLANK
    },
    Route {
        template: "/readyz",
        id: "readiness",
        summary: "Check that the server is ready for traffic",
        answers: &[
            reply(200, "The server is ready."),
            reply(
                503,
                "The server is draining, or a required source is unavailable.",
            ),
        ],
        is_probe: true,
        handler: |call| Box::pin(async move { Ok(readiness(&call.context)) }),
        ..Route::BLANK
    },
];

fn readiness(context: &Context) -> Answer {
    let server = context.deployment.readiness.as_ref();
    match context.phase() == Phase::Serving && server.is_none_or(|it| it.is_ready()) {
        true => text(StatusCode::OK, "ready\n"),
        false => text(StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
    }
}

fn text(status: StatusCode, body: &'static str) -> Answer {
    answer::typed(status, HeaderValue::from_static("text/plain"), body).into()
}
