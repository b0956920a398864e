//! Tells OAuth clients where to sign in: protected resource metadata, as in RFC 9728.
//!
//! The server only names `auth.issuer`. It issues no tokens, and checks them like any other JWT.

use hyper::header::{HeaderValue, WWW_AUTHENTICATE};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use serde_json::{Value, json};
use source::Fault;

use crate::call::Peer;
use crate::context::Context;
use crate::origin;
use crate::route::Route;

/// The path of a resource's metadata starts with this, and ends with the resource's path.
const WELL_KNOWN: &str = "/.well-known/oauth-protected-resource";

/// Returns the configured issuer if it is a URL, at which a client can discover its endpoints.
pub fn issuer(context: &Context) -> Option<&str> {
    let issuer = context.tokens.web_tokens.as_ref()?.verifier.issuer()?;
    (issuer.starts_with("https://") || issuer.starts_with("http://")).then_some(issuer)
}

/// Returns the metadata of the route at `path`, if there is an issuer.
pub fn metadata(context: &Context, head: &Parts, peer: Peer, path: &str) -> Option<Value> {
    Some(json!({
        "authorization_servers": [issuer(context)?],
        "bearer_methods_supported": ["header"],
        "resource": public_url(context, head, peer)? + path,
        "resource_name": "Tidings",
    }))
}

/// The `WWW-Authenticate` header of a route that offers sign-in.
pub(crate) struct Challenge(Option<HeaderValue>);

impl Challenge {
    pub(crate) fn new<S>(context: &Context, head: &Parts, peer: Peer, route: &Route<S>) -> Self {
        if !route.offers_sign_in || issuer(context).is_none() {
            return Self(None);
        }
        // Below the path prefix, because a proxy may forward nothing else.
        let url = public_url(context, head, peer).map(|url| url + WELL_KNOWN + route.template);
        Self(url.and_then(|url| {
            format!("Bearer resource_metadata=\"{url}\"")
                .try_into()
                .ok()
        }))
    }

    /// Replaces the challenge of `fault`, if it has one.
    pub(crate) fn add_to(&self, mut fault: Fault) -> Fault {
        let own = fault
            .headers
            .iter_mut()
            .find(|(name, _)| name == WWW_AUTHENTICATE);
        if let (Some((_, value)), Some(challenge)) = (own, &self.0) {
            *value = challenge.clone();
        }
        fault
    }
}

/// The URL of the API's root as the client sees it. OAuth allows plain HTTP only on loopback, so
/// any other host is behind a proxy with TLS.
fn public_url(context: &Context, head: &Parts, peer: Peer) -> Option<String> {
    let deployment = &context.deployment;
    let forwarded = |name: &str| {
        let is_trusted = deployment.trusted_proxies.contains(peer.addr.ip());
        let value = head.headers.get(name).filter(|_| is_trusted)?;
        value.to_str().ok()?.split(',').next().map(str::trim)
    };
    let host = forwarded("x-forwarded-host").and_then(|host| host.parse::<Authority>().ok());
    let host = host.or_else(|| origin::host(head).ok()?)?;
    let is_plain = peer.is_plain
        && origin::is_of_this_machine(&host)
        && forwarded("x-forwarded-proto") != Some("https");
    let scheme = if is_plain { "http" } else { "https" };
    let prefix = deployment.path_prefix.get().unwrap_or_default();
    Some(format!("{scheme}://{host}{prefix}"))
}
