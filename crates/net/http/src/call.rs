//! One request as a handler sees it: routed, decoded, and with its caller known.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use gate::Sender;
use hyper::header::HeaderMap;
use hyper::http::request::Parts;
use hyper::{Method, Version};
use quota::Permit;
use source::{Fault, Principal};

use crate::admission::Admitted;
use crate::context::Context;
use crate::origin;
use crate::query::Query;
use crate::refusal::Refusal;
use crate::request_body::RequestBody;

/// Who is at the other end.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// The remote address of the socket, which may be a proxy's.
    pub addr: SocketAddr,
    /// The client's address, for limits. Behind a trusted proxy, it is the one that the proxy
    /// reports for this request.
    pub client: IpAddr,
    /// The connection does not use TLS.
    pub is_plain: bool,
}

/// A request on its way to a handler.
#[derive(Debug)]
pub struct Call<S> {
    /// The application's state.
    pub app: Arc<S>,
    /// The server's shared state.
    pub context: Arc<Context>,
    /// The remote end.
    pub peer: Peer,
    /// The authenticated caller.
    pub principal: Principal,
    /// The stream's admission, on routes that have `admit`.
    pub admitted: Option<Admitted>,
    /// The method, URI and headers.
    pub head: Parts,
    pub(crate) body: RequestBody,
    /// The decoded query string.
    pub query: Query,
    /// What stands at the names of the route's template.
    pub params: Vec<(&'static str, String)>,
}

impl<S> Call<S> {
    /// The request headers.
    pub fn headers(&self) -> &HeaderMap {
        &self.head.headers
    }

    /// The URL of the API's root, without a trailing slash, for links in the response. Without a
    /// configured prefix it is relative, so that it also works if a proxy has removed one.
    pub fn base_url(&self) -> String {
        let depth = self.head.uri.path().matches('/').count();
        match self.context.deployment.path_prefix.get() {
            Some(prefix) => prefix.to_owned(),
            None if depth <= 1 => ".".to_owned(),
            None => vec![".."; depth - 1].join("/"),
        }
    }

    /// Like [`base_url`](Self::base_url), but `None` if nothing suggests a prefix. Programs handle
    /// an absolute path better than a relative one.
    pub fn proxied_base_url(&self) -> Option<String> {
        let has_prefix = self.context.deployment.path_prefix.get().is_some();
        (has_prefix || origin::is_forwarded(self.headers())).then(|| self.base_url())
    }

    /// What stands at `name` in the path; the empty text for a name that the template lacks.
    pub fn param(&self, name: &str) -> &str {
        let found = self.params.iter().find(|(own, _)| *own == name);
        found.map_or("", |(_, value)| value)
    }

    /// True if the handler may answer [`Hold`](crate::answer::Answer::Hold): the connection is
    /// HTTP/1.1 and nothing of the request is outstanding.
    pub fn can_be_held(&self) -> bool {
        self.head.version == Version::HTTP_11
            && self.head.method == Method::GET
            && self.body.is_empty()
    }

    /// Counts the request of a [signed](crate::route::Route::is_signed) route against the rate
    /// limit of its `sender`.
    pub fn check_rate(&self, sender: Sender) -> Result<(), Fault> {
        self.context.check_rate(sender, self.peer.client)
    }

    /// Waits for a turn among the requests that are worked on.
    ///
    /// Cancel-safe.
    pub async fn turn(&self) -> Result<Permit, Fault> {
        let turn = self.context.requests.acquire(self.principal.account());
        self.context.wait(turn, Refusal::Requests).await
    }
}
