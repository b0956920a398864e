//! An admitted connection and the handler of its requests, for both versions of HTTP.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use gate::Seat;
use hyper::body::Incoming;
use hyper::header::HeaderValue;
use hyper::{Request, Response};
use tracing::debug;

use crate::answer::Body;
use crate::call::Peer;
use crate::context::Context;
use crate::held::{Link, Place};

/// Responds to the requests of one listener.
pub type Handler = Arc<dyn Fn(Peer, Arc<Link>, Request<Incoming>) -> Serving + Send + Sync>;

/// A handler that calls `serve` with `state`.
pub fn handler<S, F>(
    state: Arc<S>,
    serve: fn(Arc<S>, Peer, Arc<Link>, Request<Incoming>) -> F,
) -> Handler
where
    S: Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    Arc::new(move |peer, link, request| {
        let state = state.clone();
        Box::pin(async move { Ok(serve(state, peer, link, request).await) })
    })
}

/// An admitted connection.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct Client {
    /// The server's shared state.
    pub context: Arc<Context>,
    /// Responds to its requests.
    pub handler: Handler,
    /// The remote end.
    pub peer: Peer,
    /// Counts against the connection limit.
    pub place: Place,
    /// Counts against the limit of its address.
    pub seat: Seat,
}

/// The future of a handler's response.
pub(crate) type Serving = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

/// Determines the client address of a request, and passes it to `handler`.
pub(crate) fn respond(
    context: &Context,
    handler: &Handler,
    peer: Peer,
    link: Arc<Link>,
    request: Request<Incoming>,
) -> Serving {
    let proxies = &context.deployment.trusted_proxies;
    let forwarded_for = request.headers().get_all("x-forwarded-for").iter();
    let client = proxies.client(peer.addr.ip(), forwarded_for.map(HeaderValue::as_bytes));
    handler(Peer { client, ..peer }, link, request)
}

/// Logs and counts how a connection ended. Errors here are caused by the client.
pub(crate) fn log_close(context: &Context, peer: &Peer, result: hyper::Result<()>) {
    let Err(error) = result else {
        return;
    };
    if error.is_parse() {
        context.metrics.malformed.inc();
    }
    debug!(peer = %peer.addr, %error, "connection closed with an error");
}
