//! Where a back end is, and how it is spoken to: `http://host:port`, `https://` or `h2c://`.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use hyper::Uri;
use hyper::header::HeaderValue;
use hyper::http::uri::Authority;
use rustls::pki_types::ServerName;
use thiserror::Error;

use crate::mount::{self, Mount};

/// Where a back end is. A path in its URL precedes that of each request, and `;host=NAME` after the
/// URL sets `Host` and the TLS server name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// As it was written, and as logs and metrics show it.
    text: Arc<str>,
    /// Without the brackets of an IPv6 address.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// What the certificate has to name; none without TLS.
    pub(crate) tls_name: Option<ServerName<'static>>,
    /// It speaks HTTP/2 without being asked. Over TLS it is asked.
    pub(crate) is_http2: bool,
    /// For requests that name no host themselves.
    pub(crate) authority: HeaderValue,
    /// `None` if it serves the public URLs.
    pub(crate) mount: Option<Mount>,
}

impl Origin {
    /// As it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub(crate) fn text(&self) -> Arc<str> {
        self.text.clone()
    }
}

impl FromStr for Origin {
    type Err = OriginError;

    fn from_str(text: &str) -> Result<Self, OriginError> {
        let fault = || OriginError(text.to_owned());
        let (url, chosen) = match text.split_once(';') {
            Some((url, option)) => (url, Some(parse_host(option).ok_or_else(fault)?)),
            None => (text, None),
        };
        let uri: Uri = url.trim().parse().map_err(|_| fault())?;
        let authority = uri.authority().ok_or_else(fault)?;
        let base = uri.path().trim_end_matches('/');
        let is_base = base.is_ascii() && uri.query().is_none() && mount::check_path(base).is_ok();
        if !is_base || authority.as_str().contains('@') || authority.host().is_empty() {
            return Err(fault());
        }
        let name = |authority: &Authority| authority.host().trim_matches(['[', ']']).to_owned();
        let (port, tls_name) = match uri.scheme_str() {
            Some("http" | "h2c") => (80, None),
            Some("https") => {
                let name = name(chosen.as_ref().unwrap_or(authority));
                (443, Some(ServerName::try_from(name).map_err(|_| fault())?))
            }
            _ => return Err(fault()),
        };
        let header = |host: &Authority| HeaderValue::from_str(host.as_str()).map_err(|_| fault());
        let mount = Mount {
            base: base.to_owned(),
            host: chosen.as_ref().map(header).transpose()?,
            address: header(authority)?,
            is_tls: tls_name.is_some(),
        };
        Ok(Self {
            text: text.trim_end_matches('/').into(),
            host: name(authority),
            port: authority.port_u16().unwrap_or(port),
            tls_name,
            is_http2: uri.scheme_str() == Some("h2c"),
            authority: header(authority)?,
            mount: (chosen.is_some() || !base.is_empty()).then_some(mount),
        })
    }
}

/// Parses `host=NAME` or `host=NAME:PORT`.
fn parse_host(option: &str) -> Option<Authority> {
    let (key, value) = option.split_once('=')?;
    let host: Authority = value.trim().parse().ok()?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
    let is_valid = host.as_str().bytes().all(is_plain) && !host.host().is_empty();
    (key.trim().eq_ignore_ascii_case("host") && is_valid).then_some(host)
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A text that names no back end.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "`{0}` is not of the form SCHEME://HOST[:PORT][/PATH][;host=NAME], where SCHEME is http, https \
     or h2c"
)]
pub struct OriginError(String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_a_scheme_a_host_and_perhaps_a_port() {
        let origin: Origin = "http://127.0.0.1:8000/".parse().unwrap();
        assert_eq!((origin.host.as_str(), origin.port), ("127.0.0.1", 8000));
        assert_eq!(origin.as_str(), "http://127.0.0.1:8000");
        let origin: Origin = "https://[::1]".parse().unwrap();
        assert_eq!((origin.host.as_str(), origin.port), ("::1", 443));
        let origin: Origin = "h2c://a".parse().unwrap();
        assert_eq!((origin.port, origin.is_http2), (80, true));
        for text in [
            "",
            "localhost:8000",
            "ftp://a",
            "http://a/b/..",
            "http://a;host=",
            "http://a;host=b/c",
            "http://a;host=b;c=d",
            "http://a;name=b",
            "http://a/?b",
            "http://u:p@a",
            "http://:80",
        ] {
            assert!(text.parse::<Origin>().is_err(), "{text}");
        }
    }
}
