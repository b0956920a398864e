//! `POST /v1/mutations/NAME`, and the requests to the application's actions.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, COOKIE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri};
use mutations::{Mutated, MutationRequest};
use proxy::{error_chain, http_client};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use source::{BoxFuture, Code, Fault, RETRY_SOON};
use tidings_http::answer::{self, Answer};
use tidings_http::route::{Content, Parameter, Reply};
use tidings_http::{principal, upload};
use tokio::time::timeout;
use tracing::warn;

use crate::app::{App, Call, Route};
use crate::idempotency_key::{self, KEY};

/// The limit for the parameters, and for an action's response.
const BODY_BYTES_MAX: usize = 4 << 20;
const ACTION_TIMEOUT: Duration = Duration::from_secs(30);

const TRACE_PARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACE_STATE: HeaderName = HeaderName::from_static("tracestate");
const FIRST_SENT: HeaderName = HeaderName::from_static("tidings-first-sent");
/// A key is kept for 7 days. The difference allows for the clocks of other nodes and the database.
const RETRY_AGE_MAX: Duration = Duration::from_hours(6 * 24);

pub(crate) const ROUTES: &[Route] = &[Route {
    method: Method::POST,
    template: "/v1/mutations/{name}",
    id: "mutate",
    summary: "Run a mutation",
    about: "The body is a JSON object of the mutation's parameters.",
    parameters: &[
        Parameter::path("name", "The mutation name."),
        Parameter::header(
            "Idempotency-Key",
            "Unique key for this write. A retry within 7 days does not write again.",
        )
        .shaped(idempotency_key::KEY_SHAPE),
        Parameter::header(
            "Tidings-First-Sent",
            "The server's time before the first attempt with this key, in Unix milliseconds. An \
             attempt over 6 days later is refused.",
        ),
    ],
    body: Some(Content::of::<Parameters>()),
    answers: &[Reply {
        status: 200,
        about: "Committed.",
        content: &[Content::of::<Mutated>()],
        headers: &[],
    }],
    errors: &[
        Code::ActionUnavailable,
        Code::BadBody,
        Code::BadIdempotencyKey,
        Code::BadParameter,
        Code::DatabaseUnavailable,
        Code::IdempotencyKeyInProgress,
        Code::IdempotencyKeyReused,
        Code::MutationFailed,
        Code::MutationRejected,
        Code::NotFound,
        Code::NotPermitted,
        Code::ResultTooLarge,
        Code::StorageFull,
        Code::TooLarge,
        Code::WriteExpired,
    ],
    handler: |call| Box::pin(serve(call)),
    ..Route::BLANK
}];

#[derive(Default, Deserialize, JsonSchema)]
struct Parameters(Map<String, Value>);

/// Refuses a signed-out caller with 401, on which a client keeps its queued writes.
async fn serve(call: Call) -> Result<Answer, Fault> {
    let is_signed_out =
        call.context.deployment.logins.is_some() && call.principal.credential().is_none();
    let has_only_token_cookie = call.principal.credential().is_none()
        && principal::has_token_cookie(&call.context, call.headers());
    mutate(call).await.map_err(|fault| {
        if is_signed_out && fault.code == Code::NotPermitted {
            let detail = "not signed in; a write needs a token, or a valid login cookie and an \
                          `Origin` header that `serve.origins` allows";
            return Fault::detailed(Code::Unauthorized, detail);
        }
        if has_only_token_cookie && fault.code == Code::NotPermitted {
            let detail = "a mutation ignores the token in `auth.cookie`; give the client that \
                          token, or send it in `Authorization`";
            return Fault::detailed(Code::NotPermitted, detail);
        }
        fault
    })
}

async fn mutate(mut call: Call) -> Result<Answer, Fault> {
    let upload = upload::receive(&mut call, BODY_BYTES_MAX).await?;
    let access = call.context.access();
    call.app.database()?.mutator.check_mutation(
        call.param("name"),
        &call.principal.claims,
        &access,
    )?;
    upload::admit_json(&call.context, &call.principal.account(), &upload.bytes)?;
    let Parameters(params) = match upload
        .bytes
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(&upload.bytes)
    {
        [] => Parameters::default(),
        json => auth::json::from_slice(json).map_err(|error| {
            Fault::detailed(Code::BadBody, format!("expected a JSON object: {error}"))
        })?,
    };
    check_retry_age(&call)?;
    let key = idempotency_key::read_without_tenant(&call)?;
    let request = MutationRequest {
        name: call.param("name").to_owned(),
        params,
        claims: call.principal.claims.clone(),
        account: call.principal.account(),
        access,
        key: key.as_ref().map(|key| key.digest().to_string()),
        former_key: key.and_then(|key| Some(key.former_digest()?.to_string())),
        channels: call.app.channels.clone(),
    };
    let (mutator, app, headers) = (
        call.app.database()?.mutator.clone(),
        call.app.clone(),
        forwarded_headers(&call),
    );
    let has_login = call.principal.login.is_some();
    let action = move |url, body| -> BoxFuture<_> {
        Box::pin(call_action(app, url, headers, has_login, body))
    };
    // In a task, so that the events are published even if the client disconnects.
    let task = call
        .context
        .connections
        .spawn(async move { (mutator.mutate(request, action).await, upload.place) });
    let mutated = task.await.map_err(|_| Code::Internal)?.0?;
    let response = answer::json(StatusCode::OK, &mutated);
    if mutated.is_repeated {
        call.context.metrics.replayed.inc();
    }
    Ok(idempotency_key::mark_replayed(response, mutated.is_repeated).into())
}

/// Fails if the key of a repeated write can have expired, so that it would be applied again.
fn check_retry_age(call: &Call) -> Result<(), Fault> {
    let Some(value) = call.headers().get(FIRST_SENT) else {
        return Ok(());
    };
    let Ok(Ok(first_sent_ms)) = value.to_str().map(str::parse::<i64>) else {
        let detail = "`Tidings-First-Sent` must be a time in Unix milliseconds";
        return Err(Fault::detailed(Code::BadParameter, detail));
    };
    let age_ms = call.context.now().as_millisecond().abs_diff(first_sent_ms);
    if Duration::from_millis(age_ms) > RETRY_AGE_MAX {
        return Err(Code::WriteExpired.into());
    }
    Ok(())
}

fn forwarded_headers(call: &Call) -> HeaderMap {
    let token = call
        .principal
        .token
        .as_ref()
        .and_then(|it| format!("Bearer {it}").try_into().ok());
    let cookies = call.principal.login_cookies().and_then(|cookies| {
        let mut value = HeaderValue::from_str(cookies).ok()?;
        value.set_sensitive(true);
        Some(value)
    });
    let headers = [
        (
            CONTENT_TYPE,
            Some(HeaderValue::from_static("application/json")),
        ),
        (AUTHORIZATION, token),
        (COOKIE, cookies),
    ];
    let copied = [KEY, TRACE_PARENT, TRACE_STATE].map(|name| {
        let value = call.headers().get(&name).cloned();
        (name, value)
    });
    headers
        .into_iter()
        .chain(copied)
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
}

async fn call_action(
    app: Arc<App>,
    url: Uri,
    headers: HeaderMap,
    has_login: bool,
    body: String,
) -> Result<Option<Box<RawValue>>, Fault> {
    let log = |error: &str| {
        warn!(
            host = url.host(),
            path = url.path(),
            error,
            "a mutation's action failed"
        );
    };
    // The application is restarting or overloaded, so the write has not been refused.
    let unavailable = |error: String| {
        log(&error);
        Fault::new(Code::ActionUnavailable).retry_after(RETRY_SOON)
    };
    let mut request = Request::new(Full::from(body));
    (
        *request.method_mut(),
        *request.uri_mut(),
        *request.headers_mut(),
    ) = (Method::POST, url.clone(), headers);
    let exchange = async {
        let response = app.actions.get_or_init(http_client).request(request).await;
        let (head, body) = response.map_err(|error| error_chain(&error))?.into_parts();
        // The status decides: a write that succeeded is not undone by an unreadable body.
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        Ok((head.status, body.unwrap_or_default().to_bytes()))
    };
    let late = |_| Err(format!("timed out after {} s", ACTION_TIMEOUT.as_secs()));
    let (status, body) = timeout(ACTION_TIMEOUT, exchange)
        .await
        .unwrap_or_else(late)
        .map_err(unavailable)?;
    let json: Option<Box<RawValue>> = serde_json::from_slice(&body).ok();
    let code = match status.as_u16() {
        200..300 => return Ok(json),
        // The login has ended since its last confirmation.
        401 if has_login => Code::Unauthorized,
        401 | 403 => Code::NotPermitted,
        408 | 429 | 502..=504 => return Err(unavailable(format!("status {status}"))),
        ..=399 | 500.. => {
            log(&format!("status {status}"));
            let fault = Fault::detailed(Code::MutationFailed, "the application's action failed");
            // An exception may not recur, so a client tries a few more times.
            return Err(fault.member("retry", status == StatusCode::INTERNAL_SERVER_ERROR));
        }
        _ => Code::MutationRejected,
    };
    // Any other body may be a framework's debug page.
    let detail = json.map_or_else(
        || format!("the action returned {status}"),
        |it| it.to_string(),
    );
    let parsed: Option<Value> = serde_json::from_slice(&body).ok();
    Err(Fault::detailed(code, detail)
        .member("status", status.as_u16())
        .member("body", parsed))
}
