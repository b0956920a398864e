//! One request with a deadline. Redirects are not followed.

use std::time::Duration;

use anyhow::Context;
use client::Trust;
use client::http::HttpUrl;
use hyper::{HeaderMap, Method, Request, StatusCode};
use tokio::time::timeout;

/// As long as nginx waits for a response by default.
const TIMEOUT: Duration = Duration::from_secs(60);
const BODY_LEN_MAX: usize = 16 << 20;

pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) body: String,
    headers: HeaderMap,
}

impl Response {
    /// All values of a header, joined by commas.
    pub(super) fn header(&self, name: &str) -> Option<String> {
        let values = self.headers.get_all(name).into_iter();
        let values = Vec::from_iter(values.map(|value| String::from_utf8_lossy(value.as_bytes())));
        (!values.is_empty()).then(|| values.join(","))
    }
}

pub(super) async fn send(
    method: Method,
    url: &str,
    headers: &[(&str, &str)],
) -> anyhow::Result<Response> {
    let url: HttpUrl = url.parse()?;
    let mut request = Request::builder().method(method);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Default::default())?;
    let exchange = Box::pin(async {
        let response = url.send(request, Trust::Roots, |_, _| {}).await?;
        let status = response.status();
        let headers = response.headers().clone();
        let body = url.body(response, BODY_LEN_MAX).await?;
        let body = String::from_utf8_lossy(&body).into_owned();
        anyhow::Ok(Response {
            status,
            body,
            headers,
        })
    });
    let outcome = timeout(TIMEOUT, exchange).await;
    outcome.with_context(|| format!("{url} did not respond within {TIMEOUT:?}"))?
}
