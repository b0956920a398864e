//! Posts one request to a receiver.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{CONTENT_TYPE, PROXY_AUTHORIZATION, RETRY_AFTER, USER_AGENT};
use hyper::http::uri::Scheme;
use hyper::{Request, Uri};
use hyper_util::client::proxy::matcher::Intercept;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use proxy::HttpClient;
use tokio::time::{Instant, timeout_at};

use crate::checkpoint::Message;
use crate::error::Error;
use crate::options::RequestOptions;
use crate::signing::{KEY_BYTES_MIN, RequestFormat, SignedRequest, StandardWebhooks};

/// The Standard Webhooks specification recommends 15 to 30 s.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A response's body is read only so that its connection can be reused.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The longest delay in the specification's example schedule.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(24);

/// The dates of RFC 850 and of `asctime`, which RFC 9110 requires a recipient to read.
const OBSOLETE_DATE_FORMATS: [&str; 2] = ["%A, %d-%b-%y %H:%M:%S GMT", "%a %b %e %H:%M:%S %Y"];

/// A receiver's URL, and how its requests are signed.
#[derive(Clone)]
pub struct Endpoint {
    url: Uri,
    pub(crate) format: Arc<dyn RequestFormat>,
    options: RequestOptions,
    proxy: Option<Intercept>,
    /// Created for the first request, so that checking a configuration reads no certificates.
    client: Arc<OnceLock<HttpClient>>,
}

/// What is wrong with an endpoint's settings. It does not repeat them, since both can be secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEndpoint {
    /// The URL does not parse, or has another scheme.
    #[error(
        "expected an http:// or https:// URL with a valid host and port, such as \
         https://app.example/hooks"
    )]
    Url,
    /// The HTTP client would silently omit them.
    #[error("remove the user name and password; for a gateway, set an `Authorization` header")]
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
        let format = StandardWebhooks::parse(secrets).ok_or(InvalidEndpoint::Secret)?;
        Self::with_format(url, Arc::new(format))
    }

    /// A receiver that expects another format than Standard Webhooks.
    pub fn with_format(url: &str, format: Arc<dyn RequestFormat>) -> Result<Self, InvalidEndpoint> {
        Ok(Self {
            url: parse_url(url)?,
            format,
            options: RequestOptions::default(),
            proxy: None,
            client: Arc::default(),
        })
    }

    /// The same receiver behind a gateway or a proxy.
    #[must_use]
    pub fn with_options(self, options: RequestOptions) -> Self {
        Self {
            proxy: options.proxy_for(&self.url),
            options,
            client: Arc::default(),
            ..self
        }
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
        let request = self.request(&message.id, signed)?;
        let client = self.client.get_or_init(|| {
            proxy::http_client_with(self.proxy.clone(), self.format.needs_title_case())
        });
        let deadline = Instant::now() + TIMEOUT;
        let response = timeout_at(deadline, client.request(request))
            .await
            .map_err(|_| Error::Timeout(TIMEOUT, self.options.proxy_advice(&self.url)))?
            .map_err(|error| self.connection_error(&error))?;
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

    fn request(&self, id: &str, signed: SignedRequest) -> Result<Request<Full<Bytes>>, Error> {
        let mut request = Request::post(&self.url)
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, concat!("Tidings/", env!("CARGO_PKG_VERSION")))
            .header("webhook-id", id);
        for (name, value) in signed.headers {
            request = request.header(name, value);
        }
        // In a tunnel, the receiver would get them.
        if let Some(credentials) = self.proxy.as_ref().and_then(Intercept::basic_auth)
            && self.url.scheme() == Some(&Scheme::HTTP)
        {
            request = request.header(PROXY_AUTHORIZATION, credentials);
        }
        let mut request = request
            .body(Full::new(signed.body))
            .map_err(|error| Error::Connection(error.to_string()))?;
        request.headers_mut().extend(self.options.headers.clone());
        Ok(request)
    }

    fn connection_error(&self, error: &dyn std::error::Error) -> Error {
        let causes = proxy::error_chain(error);
        // The errors of TLS arrive as text inside an I/O error.
        let is_untrusted = causes.contains("UnknownIssuer") || causes.contains("CaUsedAsEndEntity");
        let advice = match is_untrusted {
            true => "; set SSL_CERT_FILE to a file with that certificate or its CA".to_owned(),
            false => self.options.proxy_advice(&self.url),
        };
        Error::Connection(causes + &advice)
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").finish_non_exhaustive()
    }
}

/// Validates a receiver's URL. One that cannot be sent as it is gets encoded as in a browser.
pub fn parse_url(text: &str) -> Result<Uri, InvalidEndpoint> {
    let verbatim = text.parse().ok().filter(|_| text.is_ascii());
    let encoded = || url::Url::parse(text).ok()?.as_str().parse().ok();
    let url: Uri = verbatim.or_else(encoded).ok_or(InvalidEndpoint::Url)?;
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
        Err(_) => parse_date(text)?.duration_since(now).try_into().ok()?,
    };
    Some(delay.min(RETRY_AFTER_MAX))
}

fn parse_date(text: &str) -> Option<Timestamp> {
    if let Ok(date) = jiff::fmt::rfc2822::parse(text) {
        return Some(date.timestamp());
    }
    let mut formats = OBSOLETE_DATE_FORMATS.iter();
    let date = formats.find_map(|format| DateTime::strptime(format, text).ok())?;
    Offset::UTC.to_timestamp(date).ok()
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
            ("Saturday, 02-Jan-27 10:05:00 GMT", Some(300)),
            ("Sat Jan  2 10:05:00 2027", Some(300)),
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
    fn a_url_is_encoded_only_if_it_cannot_be_sent_as_it_is() {
        for (typed, sent) in [
            ("http://a/th\u{e9}?q=\u{e9}", "http://a/th%C3%A9?q=%C3%A9"),
            ("http://a/b\u{200b}", "http://a/b%E2%80%8B"),
            ("http://a/b c%20d", "http://a/b%20c%20d"),
            ("http://b\u{fc}ro.example/", "http://xn--bro-hoa.example/"),
            ("http://a/b/../c?d='e'", "http://a/b/../c?d='e'"),
        ] {
            assert_eq!(parse_url(typed).unwrap().to_string(), sent);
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
