//! A backend whose URLs differ from the public ones: it is below a path, or has another `Host`.
//!
//! With `https://10.0.0.5/app;host=internal.example` behind `www.example`:
//!
//! ```text
//!           the client                the backend
//! request   GET /notes                GET /app/notes
//!           Host: www.example         Host: internal.example, X-Forwarded-Host: www.example
//! response  Location: /login          Location: https://internal.example/app/login
//!           Grip-Link: </more>        Grip-Link: </app/more>
//!           Set-Cookie: a=1; Path=/   Set-Cookie: a=1; Path=/app
//! ```
//!
//! A GRIP link thus becomes a public URL, and takes the same way back as a client's request. URLs
//! outside the path or on other hosts stay as they are, and so do bodies.

use hyper::Uri;
use hyper::header::{
    CONTENT_LOCATION, HOST, HeaderMap, HeaderName, HeaderValue, LINK, LOCATION, SET_COOKIE,
};
use hyper::http::uri::PathAndQuery;

use crate::failure::Failure;
use crate::heads::{X_FORWARDED_HOST, X_FORWARDED_PROTO};

const GRIP_LINK: HeaderName = HeaderName::from_static("grip-link");

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mount {
    /// Without its last slash, so empty at the root.
    pub(crate) base: String,
    /// Replaces the client's `Host`.
    pub(crate) host: Option<HeaderValue>,
    /// The host and port that the proxy connects to.
    pub(crate) address: HeaderValue,
    pub(crate) is_tls: bool,
}

/// The site that the client has requested.
pub(crate) struct Site {
    /// `Host` and `X-Forwarded-Host`.
    hosts: [Option<HeaderValue>; 2],
    is_https: bool,
}

impl Mount {
    /// Turns a public request into the backend's. Its path has passed [`check_path`].
    pub(crate) fn map_request(
        &self,
        uri: &mut Uri,
        headers: &mut HeaderMap,
    ) -> Result<Site, Failure> {
        let site = Site {
            hosts: [HOST, X_FORWARDED_HOST].map(|name| headers.get(name).cloned()),
            is_https: headers
                .get(X_FORWARDED_PROTO)
                .is_some_and(|scheme| scheme == "https"),
        };
        if let Some(host) = &self.host
            && let Some(public) = headers.insert(HOST, host.clone())
        {
            headers.entry(X_FORWARDED_HOST).or_insert(public);
        }
        if !self.base.is_empty() {
            let target = PathAndQuery::try_from(format!("{}{uri}", self.base));
            let too_long = "the URI exceeds 65534 bytes with the backend's path";
            *uri = target.map_err(|_| Failure::Malformed(too_long))?.into();
        }
        Ok(site)
    }

    /// Turns the backend's URLs in the headers of a response into public ones.
    pub(crate) fn map_response(&self, site: &Site, headers: &mut HeaderMap) {
        for (name, value) in headers.iter_mut() {
            let map = if name == LOCATION || name == CONTENT_LOCATION {
                Self::map_url
            } else if name == LINK || name == GRIP_LINK {
                Self::map_links
            } else if name == SET_COOKIE {
                Self::map_cookie
            } else {
                continue;
            };
            // Read as Latin-1, which preserves any byte.
            let text = String::from_iter(value.as_bytes().iter().copied().map(char::from));
            let bytes = Vec::from_iter(map(self, site, &text).chars().map(|letter| letter as u8));
            *value = HeaderValue::try_from(bytes).expect("it consists of a header value's parts");
        }
    }

    fn map_url(&self, site: &Site, url: &str) -> String {
        self.public_url(site, url).unwrap_or_else(|| url.to_owned())
    }

    fn public_url(&self, site: &Site, url: &str) -> Option<String> {
        let Some((scheme, host, target)) = split_absolute(url) else {
            let path = self.public_path(url).filter(|_| !self.base.is_empty());
            return path.map(on_this_host);
        };
        let path = self.public_path(target)?;
        let is_named = |own: &HeaderValue| is_same_host(own, host);
        if site.hosts.iter().flatten().any(is_named) {
            return Some(format!("{scheme}{host}{path}"));
        }
        let is_own = self.host.iter().chain([&self.address]).any(is_named);
        // As a path, a redirect from HTTP to HTTPS would repeat forever.
        let is_upgrade = scheme.eq_ignore_ascii_case("https://") && !self.is_tls && !site.is_https;
        (is_own && !is_upgrade).then(|| on_this_host(path))
    }

    /// `None` if `target` is not below the base.
    fn public_path(&self, target: &str) -> Option<String> {
        let rest = target.strip_prefix(&self.base)?;
        match rest.chars().next() {
            Some('/') => Some(rest.to_owned()),
            None | Some('?' | '#') => Some(format!("/{rest}")),
            Some(_) => None,
        }
    }

    fn map_links(&self, site: &Site, links: &str) -> String {
        let map = |piece: &str| {
            let (before, url) = piece.strip_suffix('>')?.split_once('<')?;
            Some(format!("{before}<{}>", self.public_url(site, url)?))
        };
        let pieces = links.split_inclusive('>');
        pieces
            .map(|piece| map(piece).unwrap_or_else(|| piece.to_owned()))
            .collect()
    }

    fn map_cookie(&self, site: &Site, cookie: &str) -> String {
        let mut parts = cookie.split(';');
        let mut mapped = parts.next().unwrap_or_default().to_owned();
        for attribute in parts {
            let (name, value) = attribute.split_once('=').unwrap_or_default();
            let is = |expected: &str| name.trim().eq_ignore_ascii_case(expected);
            if is("path")
                && let Some(path) = self.public_path(value.trim())
            {
                mapped += &format!(";{name}={path}");
            } else if !is("domain") || !self.is_private_domain(site, value.trim()) {
                mapped += &format!(";{attribute}");
            }
        }
        mapped
    }

    /// True if `domain` covers the backend but not the site, so that a browser drops its cookie.
    fn is_private_domain(&self, site: &Site, domain: &str) -> bool {
        let suffix = format!(".{}", domain.trim_start_matches('.')).to_ascii_lowercase();
        let is_covered = |host: &HeaderValue| {
            let name = host.to_str().unwrap_or_default().split(':').next();
            let name = format!(".{}", name.unwrap_or_default()).to_ascii_lowercase();
            name.ends_with(&suffix)
        };
        self.host.iter().any(is_covered) && !site.hosts.iter().flatten().any(is_covered)
    }
}

/// Refuses a path that a backend could resolve to a place outside its base.
///
/// Servers differ in how often they decode a path, and in what ends a segment. So this decodes
/// until nothing changes, and refuses any `..` between two delimiters: `/%252e%252e/`, `/..%2f`,
/// `/..;/` and `/a\..\`.
pub(crate) fn check_path(path: &str) -> Result<(), Failure> {
    if !path.is_empty() && !path.starts_with('/') {
        return Err(Failure::Malformed("the path must start with a slash"));
    }
    let mut decoded = Vec::with_capacity(path.len());
    for byte in path.bytes() {
        decoded.push(byte);
        while let [.., b'%', high, low] = decoded[..]
            && let Some(high) = char::from(high).to_digit(16)
            && let Some(low) = char::from(low).to_digit(16)
        {
            decoded.truncate(decoded.len() - 3);
            decoded.push((high * 16 + low) as u8);
        }
    }
    decoded.retain(|byte| !byte.is_ascii_whitespace());
    let mut segments = decoded.split(|byte| b"/\\;?#\0".contains(byte));
    if segments.any(|segment| segment == b"..") {
        return Err(Failure::Malformed("the path must not have a `..` segment"));
    }
    Ok(())
}

/// The scheme with its slashes, the host and the rest, unless `url` is relative to the host.
fn split_absolute(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = ["http://", "https://", "//"].iter().find_map(|expected| {
        let parts = url.split_at_checked(expected.len());
        parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(expected))
    })?;
    let (host, target) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    Some((scheme, host, target))
}

fn is_same_host(own: &HeaderValue, other: &str) -> bool {
    fn without_default_port(host: &str) -> &str {
        host.trim_end_matches(":443").trim_end_matches(":80")
    }
    let own = own.to_str().map(without_default_port);
    own.is_ok_and(|own| own.eq_ignore_ascii_case(without_default_port(other)))
}

/// Without its base, `/app//other.example` would name another host. Browsers also read a backslash
/// as a slash, and skip tabs.
fn on_this_host(path: String) -> String {
    if path[1..].starts_with(['/', '\\', '\t']) {
        format!("/.{path}")
    } else {
        path
    }
}
