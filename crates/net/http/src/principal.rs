//! Authenticates a request by a capability token, a JWT or the application's own token.
//!
//! An invalid token is rejected even where anonymous access is allowed, so that its owner notices.
//! Browsers attach cookies to any page's requests, so a cookie counts only from an allowed origin,
//! and a token in a cookie only for reads and channels.

use std::future::ready;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use auth::jwt::{self, TOKEN_LEN_MAX, TokenError};
use auth::{Caller, Claims, RawToken};
use gate::Sender;
use hyper::Method;
use hyper::header::{AUTHORIZATION, HeaderMap, ORIGIN};
use hyper::http::request::Parts;
use source::{BoxFuture, Code, Fault, ForwardedCookies, LoginSecret, Principal, RETRY_SOON};

use crate::context::{Context, WebTokens};
use crate::{cookie, origin, query};

/// Retry delays while signing keys are fetched. In total, what a healthy provider needs.
const KEY_WAITS_MS: [u64; 5] = [50, 100, 200, 400, 800];

/// In development mode, the token `dev-user:NAME` has the claims `{"sub": "NAME"}`.
const DEV_USER_PREFIX: &str = "dev-user:";

/// The token `as-user:CLAIMS:TOKEN` has those claims, a percent-encoded JSON object, if `TOKEN` can
/// use the console.
const AS_USER_PREFIX: &str = "as-user:";

/// With `auth.session.bearer`, `session:TOKEN` is the application's `TOKEN`, whatever its form.
const SESSION_PREFIX: &str = "session:";

/// Authenticates by the query's token, `Authorization` or the cookie, in that order. Cancel-safe.
pub(crate) async fn from_request(
    context: &Context,
    head: &Parts,
    address: IpAddr,
    in_query: Option<&str>,
    for_channels: bool,
) -> Result<Principal, Fault> {
    let token = match in_query {
        Some(_) if !context.tokens.in_query => {
            let detail =
                "`token` in the URL is disabled; use Authorization or set `serve.query_tokens`";
            return Err(Fault::detailed(Code::BadParameter, detail));
        }
        Some(token) => Some(token),
        None => match bearer(&head.headers)? {
            Some(token) => Some(token),
            None => in_cookie(context, head, for_channels)?,
        },
    };
    let mut principal = match token {
        Some(token) => match look_up_token(context, token, address) {
            Some(lookup) => lookup.await?,
            None => verify_waiting(context, token, for_channels).await?,
        },
        None => Principal::anonymous(),
    };
    if for_channels {
        principal.cookies = forwarded_cookies(context, head)?;
    }
    Ok(principal)
}

async fn verify_waiting(
    context: &Context,
    token: &str,
    for_channels: bool,
) -> Result<Principal, Fault> {
    let verify = if for_channels {
        from_channel_token
    } else {
        from_token
    };
    for wait_ms in KEY_WAITS_MS {
        match verify(context, token) {
            Err(fault) if fault.code == Code::KeysUnavailable => {}
            result => return result,
        }
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }
    verify(context, token)
}

/// Authenticates the token of a `hello` or `token` frame that was sent from `address`.
pub fn from_frame(
    context: &Context,
    token: &str,
    address: Option<IpAddr>,
) -> BoxFuture<Result<Principal, Fault>> {
    let address = address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    look_up_token(context, token, address)
        .unwrap_or_else(|| Box::pin(ready(from_channel_token(context, token))))
}

/// Asks the application whose `token` it is. Returns `None` if `token` is not for the application.
fn look_up_token(
    context: &Context,
    token: &str,
    address: IpAddr,
) -> Option<BoxFuture<Result<Principal, Fault>>> {
    let resolver = context.deployment.logins.as_ref();
    let resolver = resolver.filter(|resolver| resolver.accepts_tokens())?;
    let token: Arc<str> = of_application(context, token)?.into();
    let resolver = resolver.clone();
    Some(Box::pin(async move {
        if token.len() > TOKEN_LEN_MAX {
            let detail = format!("the token exceeds {TOKEN_LEN_MAX} bytes");
            return Err(Fault::detailed(Code::Unauthorized, detail));
        }
        let secret = LoginSecret::Token(token.clone());
        let Some(login) = resolver.resolve(secret, address).await? else {
            let detail = "`auth.session.url` returned no user for this token";
            return Err(Fault::detailed(Code::Unauthorized, detail));
        };
        Ok(Principal {
            claims: login.claims.clone(),
            token: Some(token),
            login: Some(login),
            ..Principal::anonymous()
        })
    }))
}

/// The application's token in `text`, or `None` if `text` can be one of ours. The form decides too,
/// because a token that this node does not know may be valid on another.
fn of_application<'a>(context: &Context, text: &'a str) -> Option<&'a str> {
    let is_jwt = context.tokens.web_tokens.is_some() && jwt::is_token_shaped(text);
    let token = text.strip_prefix(SESSION_PREFIX).unwrap_or(text);
    let grants = context.authority.current();
    let is_ours = is_jwt
        || RawToken::is_shaped(text)
        || token.starts_with(AS_USER_PREFIX)
        || token.starts_with(DEV_USER_PREFIX)
        || grants.lists(&Caller::with_token(token));
    (!is_ours && !token.is_empty()).then_some(token)
}

/// Like [`from_token`], but leaves an unknown token to the channels that forward it. A JWT that
/// fails verification is still rejected, so that its client renews it.
fn from_channel_token(context: &Context, token: &str) -> Result<Principal, Fault> {
    let is_jwt = context.tokens.web_tokens.is_some() && jwt::is_token_shaped(token);
    let is_ours = is_jwt || token.starts_with(AS_USER_PREFIX);
    from_token(context, token).or_else(|fault| match context.tokens.forwards_tokens && !is_ours {
        true => Ok(Principal {
            token: Some(token.into()),
            is_unverified: true,
            ..Principal::anonymous()
        }),
        false => Err(fault),
    })
}

/// Classifies a request for rate limiting. It costs one hash, and never a signature check.
pub(crate) fn sender(context: &Context, headers: &HeaderMap) -> Sender {
    let caller = bearer(headers).ok().flatten().map(Caller::with_token);
    match caller {
        Some(caller) if context.authority.current().knows(&caller, context.now()) => {
            Sender::Backend
        }
        _ => Sender::Client,
    }
}

/// Verifies a token of either kind.
pub fn from_token(context: &Context, token: &str) -> Result<Principal, Fault> {
    if let Some(rest) = token.strip_prefix(AS_USER_PREFIX) {
        return impersonate(context, rest);
    }
    let (caller, claims) = match &context.tokens.web_tokens {
        _ if let Some(name) = token.strip_prefix(DEV_USER_PREFIX)
            && context.authority.current().is_dev() =>
        {
            // As an unknown token, it loses its connections when development mode ends.
            (Caller::with_token(token), dev_user(name)?)
        }
        Some(keys) if jwt::is_token_shaped(token) => {
            (Caller::anonymous(), verify_jwt(keys, token, context)?)
        }
        _ => by_capability(context, token)?,
    };
    Ok(Principal {
        caller,
        claims: Arc::new(claims.with_tenant_from(&context.deployment.tenant_claim)),
        token: Some(token.into()),
        ..Principal::anonymous()
    })
}

/// Authenticates `CLAIMS:TOKEN`.
fn impersonate(context: &Context, text: &str) -> Result<Principal, Fault> {
    let rejected = |detail| Fault::detailed(Code::Unauthorized, detail);
    let (encoded, operator) = text.split_once(':').unwrap_or((text, ""));
    let grants = context.authority.current();
    if !grants.allows_console(&Caller::with_token(operator), context.now()) {
        return Err(rejected(
            "acting as a user needs a token from `tidings token add --console`",
        ));
    }
    let json = query::decode(encoded).unwrap_or_default();
    let members = auth::json::from_slice(json.as_bytes())
        .map_err(|_| rejected("the claims of `as-user:` must be a percent-encoded JSON object"))?;
    let claims = Claims::new(members, None).with_tenant_from(&context.deployment.tenant_claim);
    // Actions and authorisation endpoints receive this, so it omits the operator's token.
    let forwarded = format!("{AS_USER_PREFIX}{encoded}");
    // As an unknown token, it loses its connections when development mode ends.
    let credential = if grants.is_dev() {
        &forwarded
    } else {
        operator
    };
    Ok(Principal {
        caller: Caller::impersonating(credential),
        claims: Arc::new(claims),
        token: Some(forwarded.into()),
        ..Principal::anonymous()
    })
}

fn dev_user(name: &str) -> Result<Claims, Fault> {
    if name.is_empty() {
        let detail = "the token names no user; write `dev-user:NAME`";
        return Err(Fault::detailed(Code::Unauthorized, detail));
    }
    let members = [("sub".to_owned(), name.into())];
    Ok(Claims::new(members.into_iter().collect(), None))
}

fn verify_jwt(keys: &WebTokens, token: &str, context: &Context) -> Result<Claims, Fault> {
    keys.verifier.verify(token, context.now()).map_err(|error| {
        if error == TokenError::UnknownKey {
            let is_pending = keys.verifier.is_key_pending(token);
            keys.unknown_key.notify_one();
            if is_pending {
                return Fault::new(Code::KeysUnavailable).retry_after(RETRY_SOON);
            }
        }
        Fault::detailed(Code::Unauthorized, format!("token rejected: {error}"))
    })
}

fn by_capability(context: &Context, token: &str) -> Result<(Caller, Claims), Fault> {
    let caller = Caller::with_token(token);
    let grants = context.authority.current();
    match grants.label(&caller, context.now()) {
        Some(label) => Ok((caller, Claims::of_token(label))),
        None if grants.is_dev() => Ok((caller, Claims::anonymous())),
        None if token.starts_with(DEV_USER_PREFIX) => {
            let detail = "`dev-user:` tokens and `--as` require development mode (`--dev`)";
            Err(Fault::detailed(Code::Unauthorized, detail))
        }
        None if let Some(logins) = &context.deployment.logins
            && logins.accepts_tokens()
            && RawToken::is_shaped(token) =>
        {
            let detail = "the token is unknown or has expired; `auth.session.url` receives one of \
                          64 hexadecimal digits only if it is sent as `session:TOKEN`";
            Err(Fault::detailed(Code::Unauthorized, detail))
        }
        None => {
            let detail = "the token is unknown or has expired";
            Err(Fault::detailed(Code::Unauthorized, detail))
        }
    }
}

/// The bearer token, if one was sent. Credentials of other schemes are for a proxy, and ignored.
fn bearer(headers: &HeaderMap) -> Result<Option<&str>, Fault> {
    const SCHEME: &str = "bearer ";
    let mut fields = headers.get_all(AUTHORIZATION).iter().filter(|field| {
        let value = field.as_bytes();
        let end = value.iter().position(|byte| *byte == b' ');
        end.is_none_or(|end| value[..=end].eq_ignore_ascii_case(SCHEME.as_bytes()))
    });
    let Some(field) = fields.next() else {
        return Ok(None);
    };
    if fields.next().is_some() {
        let detail = "the request has more than one Authorization header";
        return Err(Fault::detailed(Code::Unauthorized, detail));
    }
    let token = field.to_str().ok().and_then(|text| {
        let (scheme, token) = text.split_at_checked(SCHEME.len())?;
        let token = token.trim();
        (scheme.eq_ignore_ascii_case(SCHEME) && !token.is_empty()).then_some(token)
    });
    let bad = || Fault::detailed(Code::Unauthorized, "Authorization must be `Bearer TOKEN`");
    token.map(Some).ok_or_else(bad)
}

/// True if a request has the cookie that holds a token, whether or not that counts for it.
pub fn has_token_cookie(context: &Context, headers: &HeaderMap) -> bool {
    let name = context.tokens.cookie.as_deref();
    name.is_some_and(|name| cookie::values(headers, name).next().is_some())
}

/// The token in the cookie, if the request is one that a cookie may speak for.
fn in_cookie<'a>(
    context: &'a Context,
    head: &'a Parts,
    for_channels: bool,
) -> Result<Option<&'a str>, Fault> {
    let Some(name) = &context.tokens.cookie else {
        return Ok(None);
    };
    if !accepts_cookies(context, head, for_channels)? {
        return Ok(None);
    }
    let values = cookie::values(&head.headers, name).map(|value| value.trim_matches('"'));
    let mut tokens = values.filter(|token| !token.is_empty());
    let token = tokens.next();
    // Another host of the same site may have set one of them.
    if tokens.any(|other| Some(other) != token) {
        let detail = format!("the cookie `{name}` has conflicting values");
        return Err(Fault::detailed(Code::Unauthorized, detail));
    }
    Ok(token)
}

/// The application's cookies that any channel forwards.
fn forwarded_cookies(
    context: &Context,
    head: &Parts,
) -> Result<Option<Arc<ForwardedCookies>>, Fault> {
    let header = cookie::select(&head.headers, &context.tokens.forwarded_cookies);
    let is_accepted = !header.is_empty() && accepts_cookies(context, head, true)?;
    Ok(is_accepted.then(|| ForwardedCookies::new(header).into()))
}

/// A write must name its origin, which browsers do, so that a forged form cannot pass.
pub(crate) fn accepts_cookies(
    context: &Context,
    head: &Parts,
    allows_writes: bool,
) -> Result<bool, Fault> {
    let is_allowed = matches!(head.method, Method::GET | Method::HEAD)
        || allows_writes && head.headers.contains_key(ORIGIN);
    let host = origin::host(head)?;
    Ok(is_allowed && origin::is_trusted(host.as_ref(), &head.headers, &context.origins))
}
