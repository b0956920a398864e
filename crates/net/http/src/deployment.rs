//! The settings that adapt the listeners to a reverse proxy, a load balancer or an orchestrator.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use gate::TrustedProxies;
use thiserror::Error;

use crate::login_resolver::LoginResolver;

/// How the server is deployed. The default suits clients that connect directly.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Deployment {
    /// Requests per second and address with a capability token; 0 is no limit. The default is the
    /// rate of other clients.
    pub backend_rate_per_second: Option<u32>,
    /// How long an HTTP/1 connection may be idle between requests, if longer than the head timeout.
    pub keep_alive: Duration,
    /// Resolves the login cookies of the application that the server runs beside.
    pub logins: Option<Arc<dyn LoginResolver>>,
    /// The path under which a proxy serves the API.
    pub path_prefix: PathPrefix,
    /// Decides `/readyz`, which also fails during a drain.
    pub readiness: Option<Arc<dyn Readiness>>,
    /// The claim that names a caller's tenant.
    pub tenant_claim: String,
    /// The proxies that report their clients' addresses.
    pub trusted_proxies: TrustedProxies,
}

impl Deployment {
    /// The claim that names a caller's tenant, unless it is the one that clients assume.
    pub fn custom_tenant_claim(&self) -> Option<&str> {
        Some(self.tenant_claim.as_str()).filter(|claim| !["", "tenant"].contains(claim))
    }
}

/// Reports the state of the whole server.
pub trait Readiness: fmt::Debug + Send + Sync {
    /// True if the server should receive traffic. Must not block.
    fn is_ready(&self) -> bool;

    /// The state of each component and the causes of failures, for operators. Must not block.
    fn details(&self) -> serde_json::Value {
        serde_json::Value::Null
    }
}

/// A path such as `/realtime`, or the empty string. It needs no escaping in HTML, JSON or a header.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PathPrefix(String);

/// A string that is not a [`PathPrefix`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("expected a path such as /realtime, of letters, digits and . _ ~ -, not {0:?}")]
pub struct InvalidPrefix(String);

impl PathPrefix {
    /// The prefix without a trailing slash, unless it is empty.
    pub fn get(&self) -> Option<&str> {
        (!self.0.is_empty()).then_some(&self.0)
    }

    /// The rest of `path`, if it is below the prefix.
    pub fn strip<'a>(&self, path: &'a str) -> Option<&'a str> {
        let rest = path.strip_prefix(self.get()?)?;
        (rest.is_empty() || rest.starts_with('/')).then_some(rest)
    }
}

impl FromStr for PathPrefix {
    type Err = InvalidPrefix;

    fn from_str(text: &str) -> Result<Self, InvalidPrefix> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._~-".contains(&byte);
        let segments = text.trim().split('/').filter(|it| !it.is_empty());
        let prefix = segments.map(|segment| {
            let is_valid = segment.bytes().all(is_plain) && !matches!(segment, "." | "..");
            is_valid.then(|| format!("/{segment}"))
        });
        let prefix: Option<String> = prefix.collect();
        prefix.map(Self).ok_or_else(|| InvalidPrefix(text.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_normalised_and_matches_whole_segments() {
        for text in ["/a/b", "a/b/", "//a//b/\n"] {
            let prefix: PathPrefix = text.parse().unwrap();
            assert_eq!(prefix.get(), Some("/a/b"));
            let stripped = ["/a/b", "/a/b/c", "/a/bc", "/c"].map(|path| prefix.strip(path));
            assert_eq!(stripped, [Some(""), Some("/c"), None, None]);
        }
        assert_eq!("/".parse(), Ok(PathPrefix::default()));
        for text in ["https://a.example/b", "/a/../b", "/a b", "/\"><b>"] {
            assert!(text.parse::<PathPrefix>().is_err(), "{text}");
        }
    }
}
