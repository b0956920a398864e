//! One allowed origin, which may have a wildcard for subdomains or for the port.

use std::fmt;

use hyper::http::uri::Authority;

/// An origin in lower case. The port is empty if it is the scheme's default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pattern {
    scheme: String,
    host: String,
    port: String,
}

impl Pattern {
    /// Parses `scheme://host[:port]`, ignoring case, a trailing slash and a default port.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let text = text.trim().trim_end_matches('/').to_ascii_lowercase();
        let (scheme, host, port) = split(&text)?;
        let is_scheme = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
        let is_valid = scheme.bytes().all(is_scheme)
            && !host.contains('@')
            && host.parse::<Authority>().is_ok()
            && !port.contains(['/', '?', '#', '@', ' ']);
        is_valid.then(|| Self {
            scheme: scheme.to_owned(),
            host: host.to_owned(),
            port: port.to_owned(),
        })
    }

    /// True if the pattern allows `origin`, the value of an `Origin` header.
    pub(super) fn matches(&self, origin: &str) -> bool {
        let Some((scheme, host, port)) = split(origin) else {
            return false;
        };
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let is_host = match self.domain_suffix() {
            Some(suffix) => host
                .strip_suffix(suffix)
                .is_some_and(|name| !name.is_empty() && name.bytes().all(is_name)),
            None => host == self.host,
        };
        let is_any_port = self.port == "*" && port.bytes().all(|byte| byte.is_ascii_digit());
        scheme == self.scheme && is_host && (is_any_port || port == self.port)
    }

    /// False if no browser sends a matching origin.
    pub(super) fn can_match(&self) -> bool {
        !self.domain_suffix().unwrap_or(&self.host).contains('*')
            && (matches!(&*self.port, "" | "*") || self.port.parse::<u16>().is_ok())
    }

    /// `.app.example` for `*.app.example`. A top-level domain is not accepted, because anyone can
    /// register a name in it.
    fn domain_suffix(&self) -> Option<&str> {
        let domain = self.host.strip_prefix("*.")?;
        let is_owned = domain.trim_end_matches('.').contains('.') || domain == "localhost";
        is_owned.then(|| &self.host[1..])
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.port.is_empty() { "" } else { ":" };
        write!(f, "{}://{}{colon}{}", self.scheme, self.host, self.port)
    }
}

/// The scheme, host and port of an origin.
fn split(origin: &str) -> Option<(&str, &str, &str)> {
    let (scheme, authority) = origin.split_once("://").filter(|it| !it.0.is_empty())?;
    let with_port = authority.rsplit_once(':').filter(|it| !it.1.contains(']'));
    let (host, port) = with_port.unwrap_or((authority, ""));
    let is_default = matches!((scheme, port), ("http", "80") | ("https", "443"));
    Some((scheme, host, if is_default { "" } else { port }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_exactly_their_origins() {
        let origins = [
            "https://a.example",
            "https://a.example:8443",
            "http://a.example",
            "https://www.a.example",
            "https://x.y.a.example",
            "https://wwwa.example",
            "https://www.a.example.org",
            "https://b.example/.a.example",
            "http://[::1]",
            "http://[::1]:3000",
            "capacitor://localhost",
            "null",
        ];
        for (text, expected) in [
            ("https://a.example", &[0][..]),
            (" HTTPS://A.Example:443/\n", &[0]),
            ("http://a.example:80", &[2]),
            ("https://a.example:8443/", &[1]),
            ("https://a.example:*", &[0, 1]),
            ("https://*.a.example", &[3, 4]),
            ("http://[::1]", &[8]),
            ("http://[::1]:*", &[8, 9]),
            ("capacitor://localhost", &[10]),
            ("https://*", &[]),
            ("https://*.example", &[]),
            ("https://*a.example", &[]),
            ("https://a.example:99999", &[]),
        ] {
            let pattern = Pattern::parse(text).unwrap();
            let matching = (0..origins.len()).filter(|at| pattern.matches(origins[*at]));
            assert_eq!(matching.collect::<Vec<_>>(), expected, "{text}");
            assert_eq!(pattern.can_match(), !expected.is_empty(), "{text}");
            assert_eq!(Pattern::parse(&pattern.to_string()), Some(pattern));
        }
    }
}
