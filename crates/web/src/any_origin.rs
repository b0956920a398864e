//! The requests that a page of any origin can send, which give it nothing but recordings.

use fanout::{Fanout, Restriction};
use hyper::http::request::Parts;
use source::{Code, Fault, Sources};
use tidings_http::query::Query;

/// The kind of a recording's scope.
pub(crate) const KIND: &str = "recording";

/// What a socket of any origin is limited to.
pub(crate) fn restriction(fanout: &Fanout) -> Restriction {
    let detail = "this socket was opened with `only=recordings`; open another one without it";
    fanout.restriction(KIND, &Fault::detailed(Code::NotPermitted, detail))
}

/// True if a request to `/v1/socket` asks for that restriction.
pub(crate) fn is_restricted_socket(head: &Parts) -> bool {
    has_only(head, "only", |only| only == "recordings")
}

/// True if a request to `/v1/watch` names recordings and nothing else.
pub(crate) fn is_restricted_watch(head: &Parts) -> bool {
    has_only(head, "scope", |scope| Sources::kind(scope) == KIND)
}

/// True if the request has the query parameter `name`, and each of its values passes `is_allowed`.
fn has_only(head: &Parts, name: &str, is_allowed: impl Fn(&str) -> bool) -> bool {
    let query = Query::parse(head.uri.query().unwrap_or_default()).unwrap_or_default();
    query.all(name).next().is_some() && query.all(name).all(is_allowed)
}
