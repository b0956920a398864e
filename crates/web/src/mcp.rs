//! `/mcp`. The Model Context Protocol specifies these routes, so the API reference omits them.

use hyper::Method;
use tidings_http::route::Answering;

use crate::app::{Call, Route};

pub(crate) const ROUTES: &[Route] = &[
    Route {
        method: Method::POST,
        template: "/mcp",
        id: "mcp",
        handler: serve,
        ..Route::BLANK
    },
    Route {
        template: "/mcp",
        id: "mcpStream",
        admit: Some(|context, _| context.admit_stream().map(Some)),
        has_event_errors: true,
        handler: serve,
        ..Route::BLANK
    },
    Route {
        method: Method::DELETE,
        template: "/mcp",
        id: "mcpEndSession",
        handler: serve,
        ..Route::BLANK
    },
];

fn serve(call: Call) -> Answering {
    let endpoint = call.app.mcp.clone();
    Box::pin(async move { endpoint.serve(call).await })
}
