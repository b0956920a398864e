//! From a request to the handler of its route, and back to an answer.
//!
//! The order of checks: the size of the head, the host and the page it comes from, the route, the
//! method, the parameters, the rate, the caller. Rights are the handler's. So nothing of what is
//! there shows before the path was read in its one spelling, and a preflight needs no token.

use std::sync::Arc;

use bytes::Bytes;
use gate::spread;
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT, ACCESS_CONTROL_ALLOW_ORIGIN, ALLOW, CACHE_CONTROL, CONNECTION, CONTENT_ENCODING,
    CONTENT_TYPE, HeaderMap, HeaderValue, TRANSFER_ENCODING,
};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use source::{Code, Fault, Principal, RETRY_SOON};
use wire::sse;

use crate::answer::{self, Answer, Body};
use crate::call::{Call, Peer};
use crate::context::{Context, OVERLOAD_SPREAD};
use crate::held::Link;
use crate::query::{self, Query};
use crate::refusal::Refusal;
use crate::request_body::RequestBody;
use crate::route::Route;
use crate::{expected_user, login, oauth, origin, principal};

/// The metrics label of requests that match no route.
const NO_ROUTE: &str = "none";

/// An application that is served by a table of routes.
pub trait Routed: Sized + 'static {
    /// The server's shared state.
    fn context(&self) -> &Arc<Context>;

    /// The routes, in order of precedence.
    fn routes(&self) -> &[&'static Route<Self>];

    /// True for a GET that a page of any origin may send, also to a development server. Its
    /// credentials are ignored, and the route must give it only what anyone may have.
    fn is_public(_route: &Route<Self>, _head: &Parts) -> bool {
        false
    }

    /// Sees each error of a route, also one that precedes its handler.
    fn note_fault(&self, _route: &Route<Self>, _fault: &Fault) {}
}

/// Routes a request and responds to it.
pub async fn serve<S: Routed>(
    app: Arc<S>,
    peer: Peer,
    link: Arc<Link>,
    request: Request<Incoming>,
) -> Response<Body> {
    let context = app.context();
    let mut common = context.origins.fields(request.headers());
    common.insert(answer::NOSNIFF.0, answer::NOSNIFF.1);
    let mut route = None;
    let (head, body) = request.into_parts();
    let body = RequestBody::new(body, &head, context.limits.request_timeout);
    let wants_sse = wants_sse(&head.method, &head.headers);
    let is_public = is_public(&*app, &head);
    if is_public {
        let any = HeaderValue::from_static("*");
        common.entry(ACCESS_CONTROL_ALLOW_ORIGIN).or_insert(any);
    } else if context.origins.blocks(&head) {
        context.refused_origins.warn(&head, &context.origins);
    }
    let is_private = login::has_cookie(context, &head.headers);
    let result = answer(&app, peer, head, body, is_public, &common, &mut route).await;
    if let (Some(route), Err(fault)) = (route, &result) {
        app.note_fault(route, fault);
    }
    let wants_sse = wants_sse && route.is_none_or(|route| route.has_event_errors);
    let mut answer = result.unwrap_or_else(|fault| error_response(context, &fault, wants_sse));
    if is_private {
        login::make_private(&mut answer, &mut common);
    }
    if let Answer::Reply(response) = &answer {
        origin::expose_metadata(response.headers(), &mut common);
    }
    let route = route.map_or(NO_ROUTE, |it| it.id);
    context.metrics.answered(route, answer.status().as_u16());
    answer.finish(&link, common).await
}

/// Runs a route within a request that was already admitted, rate limited and authenticated.
///
/// Cancel-safe if the route's handler is.
pub async fn subrequest<S: Routed>(
    app: Arc<S>,
    peer: Peer,
    principal: Principal,
    request: Request<Bytes>,
) -> Result<Answer, Fault> {
    let (head, body) = request.into_parts();
    let fit = find(&*app, head.uri.path(), |it| it.method == head.method)?.next();
    let (route, params) = fit.ok_or(Code::NotFound)?;
    let call = Call {
        admitted: None,
        params,
        context: app.context().clone(),
        peer,
        principal,
        app,
        query: parse_query(route, &head)?,
        head,
        body: RequestBody::from_bytes(body),
    };
    (route.handler)(call).await
}

/// True if the request can be from an EventSource. Some libraries send its `Accept` with writes.
pub fn wants_sse(method: &Method, headers: &HeaderMap) -> bool {
    method == Method::GET && accepts_sse(headers)
}

/// True if the client accepts server-sent events.
pub fn accepts_sse(headers: &HeaderMap) -> bool {
    let accept = headers.get(ACCEPT).and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.contains("text/event-stream"))
}

/// Renders `fault`. An EventSource never reconnects after an error status, so it receives a
/// temporary error as a short stream with a retry delay.
pub fn error_response(context: &Context, fault: &Fault, wants_sse: bool) -> Answer {
    let mut response = match wants_sse && fault.is_temporary() {
        true => retry_stream(context, fault),
        false => answer::refusal(fault),
    };
    if fault.code == Code::Busy {
        // Idle connections of rejected clients would use up those that are kept for probes. hyper
        // removes the header in HTTP/2.
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(CONNECTION, close);
    }
    response.into()
}

fn retry_stream(context: &Context, fault: &Fault) -> Response<Body> {
    let after = fault.retry_after.unwrap_or(RETRY_SOON) + spread(context.ticket(), OVERLOAD_SPREAD);
    let (error, mut body) = (fault.clone().retry_after(after).body(), Vec::new());
    sse::retry(after, &mut body);
    sse::event("error", None, &error.to_string(), &mut body);
    let mut response = Response::new(answer::whole(body));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

async fn answer<S: Routed>(
    app: &Arc<S>,
    peer: Peer,
    head: Parts,
    body: RequestBody,
    is_public: bool,
    common: &HeaderMap,
    matched: &mut Option<&'static Route<S>>,
) -> Result<Answer, Fault> {
    let context = app.context().clone();
    admit(&context, &head, is_public)?;
    let wanted = |route: &Route<S>| {
        route.method == head.method || head.method == Method::HEAD && route.method == Method::GET
    };
    let first = find(&**app, head.uri.path(), wanted)?.next();
    let (route, params) = match first.filter(|_| head.method != Method::OPTIONS) {
        Some(fit) => fit,
        None => {
            let mut fits = find_all(&**app, head.uri.path())?;
            if head.method == Method::OPTIONS {
                return Ok(options(&context, &fits, &head.headers, common).into());
            }
            let Some(at) = fits.iter().position(|(route, _)| wanted(route)) else {
                return Err(Fault::new(Code::MethodNotAllowed).header(ALLOW, methods(&fits)));
            };
            fits.swap_remove(at)
        }
    };
    *matched = Some(route);
    let query = parse_query(route, &head)?;
    check_rate(&context, route, &head, peer)?;
    // Before it is looked at who asks, so that a flood of strangers is cheap.
    let admitted = match route.admit {
        Some(admit) => admit(&context, &head, peer.client)?,
        None => None,
    };
    let in_query = query.one("token")?.filter(|_| route.admit.is_some());
    let challenge = oauth::Challenge::new(&context, &head, peer, route);
    let mut principal = Principal::anonymous();
    let is_anonymous = is_public || route.is_signed;
    if !is_anonymous {
        let presented = principal::from_request(
            &context,
            &head,
            peer.client,
            in_query,
            route.serves_channels,
        );
        principal = presented.await.map_err(|fault| challenge.add_to(fault))?;
    }
    if principal.token.is_none() && !route.is_probe && !is_anonymous {
        login::authenticate(&context, &head, peer.client, &mut principal).await?;
    }
    expected_user::check(&context, &head.headers, &principal)?;
    principal.address = Some(peer.client);
    let call = Call {
        admitted,
        params,
        context,
        peer,
        principal,
        app: app.clone(),
        head,
        body,
        query,
    };
    let result = (route.handler)(call).await;
    result.map_err(|fault| challenge.add_to(fault))
}

fn check_rate<S>(
    context: &Context,
    route: &Route<S>,
    head: &Parts,
    peer: Peer,
) -> Result<(), Fault> {
    // Streams have a budget of their own, in which a herd behind one proxy finds room.
    if route.admit.is_some() || route.is_probe || route.is_signed {
        return Ok(());
    }
    context.check_rate(principal::sender(context, &head.headers), peer.client)
}

/// True for a request, or the preflight of one, that [any origin](Routed::is_public) may send.
fn is_public<S: Routed>(app: &S, head: &Parts) -> bool {
    let path = head.uri.path();
    // It spares other requests a second search, but a document can have such a path too.
    let is_candidate = |route: &&Route<S>| route.may_end(path) && S::is_public(route, head);
    matches!(head.method, Method::GET | Method::HEAD | Method::OPTIONS)
        && app.routes().iter().any(is_candidate)
        && find_all(app, path).is_ok_and(|fits| {
            let get = fits.iter().find(|(route, _)| route.method == Method::GET);
            get.is_some_and(|(route, _)| S::is_public(route, head))
        })
}

fn parse_query<S>(route: &Route<S>, head: &Parts) -> Result<Query, Fault> {
    let query = Query::parse(head.uri.query().unwrap_or_default())?;
    if let Some(name) = query.names().find(|name| !route.takes(name)) {
        return Err(Fault::detailed(Code::UnknownParameter, name));
    }
    Ok(query)
}

/// The `wanted` routes that match a percent-encoded path.
fn find<S: Routed>(
    app: &S,
    encoded: &str,
    wanted: impl Fn(&Route<S>) -> bool,
) -> Result<impl Iterator<Item = Fit<S>>, Fault> {
    let path = query::decode(encoded)?;
    let is_plain = path.starts_with('/') && !path.contains("//");
    Ok(app.routes().iter().filter_map(move |&route| {
        if !wanted(route) || is_plain && !route.shares_prefix(&path) {
            return None;
        }
        let params = route.fit_encoded(encoded);
        Some((route, params.or_else(|| route.fit(&path))?))
    }))
}

/// The routes of any method that match a path, with or without the prefix. Fails if none does.
fn find_all<S: Routed>(app: &S, encoded: &str) -> Result<Vec<Fit<S>>, Fault> {
    let mut fits: Vec<_> = find(app, encoded, |_| true)?.collect();
    // Some proxies remove the prefix and some do not.
    if fits.is_empty()
        && let Some(rest) = app.context().deployment.path_prefix.strip(encoded)
    {
        fits.extend(find(app, rest, |_| true)?);
    }
    match fits.is_empty() {
        true => Err(Code::NotFound.into()),
        false => Ok(fits),
    }
}

/// What is refused whatever it asks for.
fn admit(context: &Context, head: &Parts, is_public: bool) -> Result<(), Fault> {
    if head.headers.len() > context.limits.head_fields {
        return Err(context.refuse(Refusal::HeadFields));
    }
    let host = origin::host(head)?;
    context.authority.refresh();
    if context.authority.current().is_dev() {
        origin::guard_dev(host.as_ref(), &head.headers, &context.origins)
            .or_else(|fault| match fault.code {
                Code::ForeignOrigin if is_public => Ok(()),
                _ => Err(fault),
            })
            .inspect_err(|_| _ = context.metrics.foreign.inc())?;
        if origin::is_forwarded(&head.headers) && !context.authority.is_explicit_dev() {
            context.metrics.foreign.inc();
            return Err(Code::ForwardedRequest.into());
        }
    }
    let encoding = head.headers.get(CONTENT_ENCODING);
    if encoding.is_some_and(|encoding| encoding != "identity") {
        return Err(Code::Encoded.into());
    }
    let mut transfers = head.headers.get_all(TRANSFER_ENCODING).iter();
    if transfers.any(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked")) {
        let detail = "only `Transfer-Encoding: chunked` is supported";
        return Err(Fault::detailed(Code::Encoded, detail));
    }
    Ok(())
}

type Fit<S> = (&'static Route<S>, Vec<(&'static str, String)>);

/// The methods that a path takes, as `Allow` lists them.
fn methods<S>(fits: &[Fit<S>]) -> HeaderValue {
    let mut names: Vec<&str> = vec!["OPTIONS"];
    for (route, _) in fits {
        names.push(route.method.as_str());
        if route.method == Method::GET {
            names.push("HEAD");
        }
    }
    names.sort_unstable();
    names.dedup();
    // Names of methods are legal in a header.
    HeaderValue::try_from(names.join(", ")).unwrap_or(HeaderValue::from_static(""))
}

fn options<S>(
    context: &Context,
    fits: &[Fit<S>],
    request: &HeaderMap,
    common: &HeaderMap,
) -> Response<Body> {
    let methods = methods(fits);
    let mut headers = context.origins.preflight(request, methods.clone(), common);
    headers.insert(ALLOW, methods);
    answer::bare(StatusCode::NO_CONTENT, headers)
}
