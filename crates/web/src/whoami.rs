//! What the caller may do.

use auth::Pattern;
use hyper::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use tidings_http::answer::{self, Answer};
use tidings_http::route::{Content, Reply};

use crate::app::{Call, Route};

pub(crate) const ROUTES: &[Route] = &[Route {
    template: "/v1/whoami",
    id: "whoami",
    summary: "Get the caller's identity and permissions",
    about: "Returns the caller's claims and the path patterns that the token grants. Public \
            paths are readable without a token.",
    answers: &[Reply {
        status: 200,
        about: "The identity and permissions.",
        content: &[Content::of::<WhoAmI<'_>>()],
        headers: &[],
    }],
    serves_channels: true,
    handler: |call| Box::pin(async move { Ok(whoami(&call)) }),
    ..Route::BLANK
}];

#[derive(Serialize, JsonSchema)]
struct WhoAmI<'a> {
    anonymous: bool,
    #[schemars(with = "Map<String, Value>")]
    claims: Box<RawValue>,
    /// True if access control is disabled.
    dev: bool,
    #[schemars(extend("format" = "date-time"))]
    expires: Option<String>,
    label: Option<&'a str>,
    publish: Vec<&'a str>,
    read: Vec<&'a str>,
    /// The claim that names a user's tenant, unless that is `tenant`.
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant_claim: Option<&'a str>,
    /// An opaque text that is equal for the requests of one user. Null without claims.
    user: Option<String>,
}

fn whoami(call: &Call) -> Answer {
    let grants = call.context.authority.current();
    let allowed = grants.allowed(&call.principal.caller, call.context.now());
    let token_expires = allowed.and_then(|allowed| allowed.expires);
    let expires = token_expires.or_else(|| call.principal.claims.expires());
    let claims = auth::json::to_string(&call.principal.claims.members().clone().into());
    let has_claims = !call.principal.claims.is_anonymous();
    let who = WhoAmI {
        anonymous: call.principal.caller.is_anonymous() && call.principal.claims.is_anonymous(),
        dev: grants.is_dev(),
        label: allowed.map(|allowed| allowed.label),
        claims: RawValue::from_string(claims).expect("claims are written as JSON"),
        expires: expires.map(|it| it.to_string()),
        read: allowed.map_or_else(Vec::new, |allowed| texts(allowed.read)),
        publish: allowed.map_or_else(Vec::new, |allowed| texts(allowed.publish)),
        tenant_claim: call.context.deployment.custom_tenant_claim(),
        user: has_claims.then(|| call.principal.claims.identity().to_string()),
    };
    answer::json(StatusCode::OK, &who).into()
}

fn texts(patterns: &[Pattern]) -> Vec<&str> {
    patterns.iter().map(Pattern::as_str).collect()
}
