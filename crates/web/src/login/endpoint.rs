//! The request to the application's session endpoint, and the claims in its response.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use auth::Claims;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, COOKIE, HeaderValue};
use hyper::{Request, Uri};
use mutex::lock;
use proxy::{HttpClient, error_chain, http_client};
use serde_json::{Map, Value};
use source::LoginSecret;
use tidings_http::answer::JSON;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::session_effect::{SessionEffect, mark_as_lookup};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A user's record can include a picture.
const RESPONSE_LEN_MAX: usize = 1 << 20;

/// Any caller may be able to provoke a failure, so the log reports one this often at most.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The checked settings of `[auth.session]`.
#[derive(Clone, Debug)]
pub struct LoginConfig {
    /// The session endpoint.
    pub url: Uri,
    /// The names of the login cookies.
    pub cookies: Vec<String>,
    /// True if the application's own bearer tokens are looked up too.
    pub bearer: bool,
    /// The dotted path in the response of each claim, including `sub`.
    pub claims: BTreeMap<String, String>,
    /// `auth.tenant_claim`.
    pub tenant_claim: String,
    /// How long a confirmation is valid.
    pub ttl: Duration,
}

/// What the application reported for a secret.
pub(super) enum Outcome {
    SignedIn(Claims, SessionEffect),
    SignedOut,
    Failed,
}

pub(super) struct Endpoint {
    pub(super) config: LoginConfig,
    client: OnceLock<HttpClient>,
    /// Set by the first response that was not a failure.
    responded: OnceLock<()>,
    /// Set by the first response with data, which shows whether the subject's path is correct.
    subject_checked: OnceLock<()>,
    warned_at: Mutex<Option<Instant>>,
}

impl Endpoint {
    pub(super) const fn new(config: LoginConfig) -> Self {
        Self {
            config,
            client: OnceLock::new(),
            responded: OnceLock::new(),
            subject_checked: OnceLock::new(),
            warned_at: Mutex::new(None),
        }
    }

    pub(super) async fn call(&self, secret: &LoginSecret) -> Outcome {
        let cause = match timeout(RESPONSE_TIMEOUT, self.request(secret)).await {
            Ok(Ok(outcome)) => return outcome,
            Ok(Err(cause)) => cause,
            Err(_) => format!("timed out after {} s", RESPONSE_TIMEOUT.as_secs()),
        };
        let mut warned_at = lock(&self.warned_at);
        if warned_at.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            warn!(cause, "the request to auth.session.url failed");
        }
        Outcome::Failed
    }

    /// Errors never quote the response, which may contain the secret.
    async fn request(&self, secret: &LoginSecret) -> Result<Outcome, String> {
        let (name, value) = match secret {
            LoginSecret::Cookies(cookies) => (COOKIE, cookies.to_string()),
            LoginSecret::Token(token) => (AUTHORIZATION, format!("Bearer {token}")),
        };
        let Ok(mut header) = HeaderValue::try_from(value) else {
            return Ok(Outcome::SignedOut);
        };
        header.set_sensitive(true);
        let mut request = Request::new(Full::default());
        *request.uri_mut() = self.config.url.clone();
        request.headers_mut().insert(ACCEPT, JSON);
        request.headers_mut().insert(name, header);
        mark_as_lookup(request.headers_mut());
        let response = self.client.get_or_init(http_client).request(request).await;
        let (head, body) = response.map_err(|error| error_chain(&error))?.into_parts();
        let claims = match head.status.as_u16() {
            200..300 => {
                let body = Limited::new(body, RESPONSE_LEN_MAX).collect().await;
                let body = body.map_err(|error| {
                    if error.is::<LengthLimitError>() {
                        format!("the response exceeds {RESPONSE_LEN_MAX} bytes")
                    } else {
                        "the response is incomplete".to_owned()
                    }
                })?;
                self.read_claims(&body.to_bytes())?
            }
            300..=399 | 401 | 403 => None,
            _ => return Err(format!("unexpected status {}", head.status)),
        };
        if self.responded.set(()).is_ok() && claims.is_none() {
            info!(
                status = head.status.as_u16(),
                "the first response from auth.session.url means \"signed out\"; if all do, check \
                 that the URL does not redirect and that auth.session.subject is in its JSON"
            );
        }
        let Some(claims) = claims else {
            return Ok(Outcome::SignedOut);
        };
        let effect = SessionEffect::of(secret.cookies().unwrap_or_default(), &head.headers);
        effect.report("auth.session.url");
        Ok(Outcome::SignedIn(claims, effect))
    }

    fn read_claims(&self, body: &[u8]) -> Result<Option<Claims>, String> {
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        if body.trim_ascii().is_empty() {
            return Ok(None);
        }
        let json: Value = auth::json::from_slice(body).map_err(|_| "the response is not JSON")?;
        let mut members = Map::new();
        for (name, path) in &self.config.claims {
            let found = path
                .split('.')
                .try_fold(&json, |parent, key| parent.get(key));
            members.extend(found.map(|value| (name.clone(), value.clone())));
        }
        let claims = Claims::new(members, None).with_tenant_from(&self.config.tenant_claim);
        let has_subject = claims.id("sub").is_some();
        // `null`, `{}`, `{"user": null}` and `{"signedIn": false}` are usual after a sign-out.
        let is_data = |value: &Value| !value.is_null() && !value.is_boolean();
        let has_data = json
            .as_object()
            .is_some_and(|object| object.values().any(is_data));
        if has_data && self.subject_checked.set(()).is_ok() && !has_subject {
            warn!(
                subject = self.config.claims.get("sub").map(String::as_str),
                "the JSON from auth.session.url has no user ID at auth.session.subject, so the \
                 user counts as signed out; set it to the ID's path, such as user.id"
            );
        }
        Ok(has_subject.then_some(claims))
    }
}
