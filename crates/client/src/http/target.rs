//! The path and query string of a request, and requests whose response is JSON.

use std::fmt::Display;

use bytes::Bytes;
use hyper::header::CONTENT_TYPE;
use hyper::{Method, Request};
use serde::de::DeserializeOwned;

use super::api::{ApiError, HttpClient, escaped};

/// Several times the largest page of the event log.
pub(super) const RESPONSE_LEN_MAX: usize = 256 << 20;

/// A path and its query string.
#[derive(Clone, Debug)]
pub(super) struct Target(pub(super) String);

impl Target {
    /// Adds the parameter `name` once for each value.
    pub(super) fn with(mut self, name: &str, values: impl IntoIterator<Item: Display>) -> Self {
        for value in values {
            let separator = if self.0.contains('?') { '&' } else { '?' };
            let value = escaped(&value.to_string());
            self.0 += &format!("{separator}{}={value}", escaped(name));
        }
        self
    }
}

impl HttpClient {
    /// Sends `body`, which is JSON or empty, and parses the response.
    pub(super) async fn call_json<T: DeserializeOwned>(
        &self,
        method: Method,
        target: &Target,
        body: impl Into<Bytes>,
        idempotency_key: Option<&str>,
    ) -> Result<T, ApiError> {
        let body = body.into();
        let mut request = Request::builder().method(method);
        if !body.is_empty() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        if let Some(key) = idempotency_key {
            request = request.header("idempotency-key", key);
        }
        let response = self.call(&target.0, request, body, RESPONSE_LEN_MAX);
        Ok(serde_json::from_slice(&response.await?)?)
    }
}
