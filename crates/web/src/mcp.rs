//! `/mcp`. The Model Context Protocol specifies these routes, so the API reference omits them.

use hyper::header::{CACHE_CONTROL, HeaderValue};
use hyper::{Method, StatusCode};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};
use tidings_http::oauth;
use tidings_http::route::{Answering, Parameter};

use crate::app::{Call, Route};

const OPEN: &str = "/mcp";

/// The same endpoint, but only with a token. A host that connects to it signs in at once, and so
/// also sees the tools that need claims.
const PRIVATE: &str = "/mcp/private";

const POST: Route = Route {
    method: Method::POST,
    template: OPEN,
    id: "mcp",
    offers_sign_in: true,
    handler: serve,
    ..Route::BLANK
};

const STREAM: Route = Route {
    method: Method::GET,
    id: "mcpStream",
    admit: Some(|context, _, address| context.admit_stream(address).map(Some)),
    has_event_errors: true,
    ..POST
};

const END_SESSION: Route = Route {
    method: Method::DELETE,
    id: "mcpEndSession",
    ..POST
};

pub(crate) const ROUTES: &[Route] = &[
    POST,
    STREAM,
    END_SESSION,
    Route {
        template: PRIVATE,
        handler: serve_private,
        ..POST
    },
    Route {
        template: PRIVATE,
        handler: serve_private,
        ..STREAM
    },
    Route {
        template: PRIVATE,
        handler: serve_private,
        ..END_SESSION
    },
    Route {
        template: "/.well-known/oauth-protected-resource/{resource*}",
        id: "mcpResourceMetadata",
        parameters: &[Parameter::path("resource", "The path of the endpoint.")],
        handler: |call| Box::pin(async move { resource_metadata(&call) }),
        ..Route::BLANK
    },
];

fn serve(call: Call) -> Answering {
    let endpoint = call.app.mcp.clone();
    Box::pin(async move { endpoint.serve(call).await })
}

fn serve_private(call: Call) -> Answering {
    if call.principal.credential().is_none() {
        return Box::pin(async { Err(Code::Unauthorized.into()) });
    }
    serve(call)
}

fn resource_metadata(call: &Call) -> Result<Answer, Fault> {
    let prefix = call.context.deployment.path_prefix.get();
    let path = call.param("resource");
    let paths = [
        Some(path),
        prefix.and_then(|prefix| path.strip_prefix(prefix)),
    ];
    let endpoint = paths.into_iter().find_map(|path| match path? {
        "/" | OPEN => Some(OPEN),
        PRIVATE => Some(PRIVATE),
        _ => None,
    });
    let endpoint = endpoint.ok_or(Code::NotFound)?;
    let metadata = oauth::metadata(&call.context, &call.head, call.peer, endpoint);
    let detail = "OAuth sign-in needs a URL in `auth.issuer`";
    let metadata = metadata.ok_or_else(|| Fault::detailed(Code::NotFound, detail))?;
    let mut response = answer::json(StatusCode::OK, &metadata);
    // It depends on the request's headers.
    let no_store = HeaderValue::from_static("no-store");
    response.headers_mut().insert(CACHE_CONTROL, no_store);
    Ok(response.into())
}
