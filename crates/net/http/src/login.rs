//! Authenticates a request by the application's login cookies (`[auth.session]`).

use std::future::pending;
use std::net::IpAddr;
use std::time::Instant;

use hyper::header::{CACHE_CONTROL, HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use source::{Code, Fault, Login, LoginSecret, Principal};
use tokio::time::sleep_until;

use crate::answer::Answer;
use crate::context::Context;
use crate::{cookie, principal};

/// Four cookies of the largest size that browsers store.
const COOKIES_LEN_MAX: usize = 16 << 10;

/// Adds the request's login, if it has one, to a `principal` without a token.
pub(crate) async fn authenticate(
    context: &Context,
    head: &Parts,
    address: IpAddr,
    principal: &mut Principal,
) -> Result<(), Fault> {
    let Some(resolver) = &context.deployment.logins else {
        return Ok(());
    };
    let cookies = cookie::select_with_chunks(&head.headers, resolver.cookie_names());
    if cookies.is_empty() || !principal::accepts_cookies(context, head, true)? {
        return Ok(());
    }
    if cookies.len() > COOKIES_LEN_MAX {
        let detail = format!(
            "the login cookies have {} bytes, and the fixed limit is {COOKIES_LEN_MAX}; store less \
             in the session's cookie",
            cookies.len()
        );
        return Err(Fault::detailed(Code::HeadTooLarge, detail));
    }
    let secret = LoginSecret::Cookies(cookies.into());
    if let Some(login) = resolver.clone().resolve(secret, address).await? {
        principal.claims = login.claims.clone();
        principal.login = Some(login);
    }
    Ok(())
}

/// True if the request has a login cookie, so that its response may depend on it.
pub(crate) fn has_cookie(context: &Context, headers: &HeaderMap) -> bool {
    let resolver = context.deployment.logins.as_ref();
    resolver.is_some_and(|resolver| {
        !cookie::select_with_chunks(headers, resolver.cookie_names()).is_empty()
    })
}

/// Keeps a response out of shared caches. `Authorization` implies that, but a cookie does not.
pub(crate) fn make_private(answer: &mut Answer, common: &mut HeaderMap) {
    let headers = match answer {
        Answer::Hold(_) => common,
        Answer::Reply(response) => response.headers_mut(),
    };
    let forbids_storing = |value: &HeaderValue| {
        let directives = value.to_str().unwrap_or_default();
        directives.contains("no-store")
    };
    if !headers.get(CACHE_CONTROL).is_some_and(forbids_storing) {
        let private = HeaderValue::from_static("private, no-cache, no-transform");
        headers.insert(CACHE_CONTROL, private);
    }
}

/// Keeps `login` refreshed, and returns when it ends. Without a login, it never returns.
pub async fn ended(login: Option<&Login>) {
    let Some(login) = login else {
        return pending().await;
    };
    while login.check(Instant::now()).is_ok() {
        // Boxed, so that streams without a login do not pay for the timer.
        Box::pin(sleep_until(login.next_check().into())).await;
    }
}
