//! The settings for what stands between Tidings and a receiver: a gateway's headers, and a proxy.

use std::fmt;

use hyper::header::{HeaderName, HeaderValue};
use hyper::http::uri::Scheme;
use hyper::{HeaderMap, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

/// The headers that frame or sign a request.
const RESERVED_HEADERS: [&str; 9] = [
    "connection",
    "content-length",
    "content-type",
    "transfer-encoding",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
    "x-pusher-key",
    "x-pusher-signature",
];

/// Further headers, and the way to the receiver. Both can be secret.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct RequestOptions {
    pub(crate) headers: HeaderMap,
    proxy: Proxy,
}

#[derive(Clone, Default, PartialEq, Eq)]
enum Proxy {
    /// The default, because a machine's proxy often cannot reach a receiver in its own network.
    #[default]
    None,
    Environment,
    Url(String),
}

/// What is wrong with an option. It repeats nothing that can be secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidOption {
    /// The name is no HTTP token.
    #[error("a header's name has letters, digits and `-`, as in {{ X-Api-Key = \"…\" }}")]
    HeaderName,
    /// The header would break the request.
    #[error("Tidings sets `{0}` itself; remove it")]
    ReservedHeader(HeaderName),
    /// The value could end the header.
    #[error("the value of `{0}` has a line break or another control character; remove that")]
    HeaderValue(HeaderName),
    /// The proxy's URL does not parse, or has another scheme.
    #[error("expected true, false or an http:// URL, such as http://proxy.example:3128")]
    Proxy,
    /// The environment names a proxy of another kind.
    #[error("{0} or ALL_PROXY is no http:// URL; other proxies are not supported")]
    ProxyVariable(&'static str),
}

impl RequestOptions {
    /// Adds a header to each request.
    pub fn set_header(&mut self, name: &str, value: &str) -> Result<(), InvalidOption> {
        let name: HeaderName = name.parse().map_err(|_| InvalidOption::HeaderName)?;
        if RESERVED_HEADERS.contains(&name.as_str()) {
            return Err(InvalidOption::ReservedHeader(name));
        }
        let Ok(mut value) = HeaderValue::from_str(value) else {
            return Err(InvalidOption::HeaderValue(name));
        };
        value.set_sensitive(true);
        self.headers.insert(name, value);
        Ok(())
    }

    /// `setting` is a URL, `true` for the proxy that the environment names for `url`, or `false`.
    pub fn set_proxy(&mut self, setting: &str, url: &Uri) -> Result<(), InvalidOption> {
        self.proxy = match setting {
            "false" => Proxy::None,
            "true" => Proxy::Environment,
            _ if setting.contains("://") => Proxy::Url(setting.to_owned()),
            _ => return Err(InvalidOption::Proxy),
        };
        let proxy = self.proxy_for(url);
        let is_http = proxy.map(|proxy| proxy.uri().scheme() == Some(&Scheme::HTTP));
        match (&self.proxy, is_http) {
            (Proxy::Url(_), None | Some(false)) => Err(InvalidOption::Proxy),
            (_, Some(false)) => Err(InvalidOption::ProxyVariable(proxy_variable(url))),
            _ => Ok(()),
        }
    }

    pub(crate) fn proxy_for(&self, url: &Uri) -> Option<Intercept> {
        match &self.proxy {
            Proxy::None => None,
            Proxy::Environment => Matcher::from_env().intercept(url),
            Proxy::Url(proxy) => Matcher::builder().all(proxy).build_lossy().intercept(url),
        }
    }

    /// What to add to the error of a connection to `url`.
    pub(crate) fn proxy_advice(&self, url: &Uri) -> String {
        match self.proxy_for(url) {
            Some(proxy) => {
                let host = proxy.uri().host().unwrap_or_default();
                format!(", through the proxy {host}")
            }
            None if Matcher::from_env().intercept(url).is_some() => format!(
                "; {} applies only with `proxy = true`, or for Pusher `webhook_proxy = true`",
                proxy_variable(url)
            ),
            None => String::new(),
        }
    }
}

impl fmt::Debug for RequestOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestOptions").finish_non_exhaustive()
    }
}

fn proxy_variable(url: &Uri) -> &'static str {
    match url.scheme() == Some(&Scheme::HTTPS) {
        true => "HTTPS_PROXY",
        false => "HTTP_PROXY",
    }
}
