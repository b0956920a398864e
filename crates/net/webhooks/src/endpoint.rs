//! Posts one request to a receiver.

use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use hyper::{Request, Uri};
use jiff::Timestamp;
use proxy::HttpClient;
use tokio::time::{Instant, timeout_at};

use crate::checkpoint::Message;
use crate::error::Error;
use crate::signing::{KEY_BYTES_MIN, RequestFormat, StandardWebhooks};

/// The Standard Webhooks specification recommends 15 to 30 s.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A response's body is read only so that its connection can be reused.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The longest delay in the specification's example schedule.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(24);

static CLIENT: LazyLock<HttpClient> = LazyLock::new(proxy::http_client);
static TITLE_CASE_CLIENT: LazyLock<HttpClient> = LazyLock::new(proxy::title_case_http_client);

/// A receiver's URL, and how its requests are signed.
#[derive(Clone)]
pub struct Endpoint {
    url: Uri,
    pub(crate) format: Arc<dyn RequestFormat>,
}

/// What is wrong with an endpoint's settings. It does not repeat them, since both can be secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEndpoint {
    /// The URL does not parse, or has another scheme.
    #[error("expected an http:// or https:// URL, such as https://app.example/hooks")]
    Url,
    /// The HTTP client would silently omit them.
    #[error("remove the user name and password; the signature authenticates each request")]
    Credentials,
    /// The specification's libraries would reject it, or it is too short.
    #[error(
        "expected `whsec_` and at least {KEY_BYTES_MIN} bytes in base64; generate it with \
         `echo whsec_$(openssl rand -base64 32)`"
    )]
    Secret,
}

impl Endpoint {
    /// `secrets` has one secret, or during a rotation several, separated by commas or spaces.
    pub fn new(url: &str, secrets: &str) -> Result<Self, InvalidEndpoint> {
        let url = parse_url(url)?;
        let format = StandardWebhooks::parse(secrets).ok_or(InvalidEndpoint::Secret)?;
        let format = Arc::new(format);
        Ok(Self { url, format })
    }

    /// A receiver that expects another format than Standard Webhooks.
    pub fn with_format(url: &str, format: Arc<dyn RequestFormat>) -> Result<Self, InvalidEndpoint> {
        let url = parse_url(url)?;
        Ok(Self { url, format })
    }

    pub(crate) fn host(&self) -> &str {
        self.url.authority().map_or("", |host| host.as_str())
    }

    /// Makes one attempt, which succeeds if the response has a 2xx status.
    pub(crate) async fn post(&self, message: &Message) -> Result<(), Error> {
        let Some(signed) = self
            .format
            .sign(&message.id, &message.body, Timestamp::now())
        else {
            return Ok(());
        };
        let request_bytes = signed.body.len();
        let mut request = Request::post(&self.url)
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, concat!("Tidings/", env!("CARGO_PKG_VERSION")))
            .header("webhook-id", &message.id);
        for (name, value) in signed.headers {
            request = request.header(name, value);
        }
        let request = request
            .body(Full::new(signed.body))
            .map_err(|error| Error::Connection(error.to_string()))?;
        let client = match self.format.needs_title_case() {
            true => &TITLE_CASE_CLIENT,
            false => &CLIENT,
        };
        let deadline = Instant::now() + TIMEOUT;
        let response = timeout_at(deadline, client.request(request))
            .await
            .map_err(|_| Error::Timeout(TIMEOUT))?
            .map_err(|error| Error::Connection(proxy::error_chain(&error)))?;
        let (head, body) = response.into_parts();
        let _ = timeout_at(deadline, Limited::new(body, RESPONSE_BYTES_MAX).collect()).await;
        if head.status.is_success() {
            return Ok(());
        }
        let header = head.headers.get(RETRY_AFTER);
        let text = header.and_then(|value| value.to_str().ok());
        Err(Error::Response {
            status: head.status,
            request_bytes,
            retry_after: text.and_then(|text| parse_retry_after(text, Timestamp::now())),
        })
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").finish_non_exhaustive()
    }
}

/// Validates a receiver's URL.
pub fn parse_url(text: &str) -> Result<Uri, InvalidEndpoint> {
    let url: Uri = text.parse().map_err(|_| InvalidEndpoint::Url)?;
    let authority = url.authority().ok_or(InvalidEndpoint::Url)?;
    if authority.as_str().contains('@') {
        return Err(InvalidEndpoint::Credentials);
    }
    // The client would use the scheme's default in place of an invalid port.
    let is_port_valid = authority.port().is_some() || authority.as_str() == authority.host();
    let is_http = matches!(url.scheme_str(), Some("http" | "https"));
    let is_valid = is_http && is_port_valid && !authority.host().is_empty();
    is_valid.then_some(url).ok_or(InvalidEndpoint::Url)
}

/// Reads a number of seconds, or a date.
fn parse_retry_after(text: &str, now: Timestamp) -> Option<Duration> {
    let delay = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => {
            let date = jiff::fmt::rfc2822::parse(text).ok()?;
            date.timestamp().duration_since(now).try_into().ok()?
        }
    };
    Some(delay.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_and_at_most_a_day() {
        let now = "2027-01-02T10:00:00Z".parse().unwrap();
        for (text, seconds) in [
            ("120", Some(120)),
            ("Sat, 02 Jan 2027 10:05:00 GMT", Some(300)),
            ("Sat, 02 Jan 2027 09:00:00 GMT", None),
            ("18446744073709551615", Some(86_400)),
            ("-1", None),
            ("soon", None),
        ] {
            let expected = seconds.map(Duration::from_secs);
            assert_eq!(parse_retry_after(text, now), expected, "{text}");
        }
    }

    #[test]
    fn a_url_is_valid_only_if_the_client_would_use_all_of_it() {
        for url in ["HTTPS://app.example", "http://[::1]:8000/a?b=c"] {
            assert!(parse_url(url).is_ok(), "{url}");
        }
        for url in ["", "/a", "a:80", "ftp://a", "http://:80", "http://a:80000"] {
            assert_eq!(parse_url(url), Err(InvalidEndpoint::Url), "{url}");
        }
        assert_eq!(parse_url("http://a:b@c"), Err(InvalidEndpoint::Credentials));
    }
}
