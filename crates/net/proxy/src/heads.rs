//! What changes in the heads of requests and answers on their way through.

use std::borrow::Cow;
use std::io::Write;
use std::net::IpAddr;

use hyper::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, EXPECT, Entry, FORWARDED, HOST, HeaderMap, HeaderName,
    HeaderValue, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, TE, TRANSFER_ENCODING, UPGRADE,
};
use hyper::http::request::Parts;
use hyper::{Method, Version};

use crate::config::Trust;
use crate::failure::{BoxError, Failure};
use crate::proxy::Client;

const HTTP2_SETTINGS: HeaderName = HeaderName::from_static("http2-settings");
const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
const PROXY_CONNECTION: HeaderName = HeaderName::from_static("proxy-connection");
const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(crate) const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub(crate) const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
/// An IPv6 address with an IPv4 one at its end is the longest.
const ADDRESS_LEN_MAX: usize = 45;

const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Refuses what two servers could read in two ways.
///
/// Hyper's own server refuses two differing lengths itself, and of a length beside chunks it keeps
/// the chunks alone and closes the connection after the answer. This holds for every other caller.
pub(crate) fn check(head: &Parts, is_empty: bool) -> Result<(), Failure> {
    let headers = &head.headers;
    if head.method == Method::CONNECT {
        return Err(Failure::Unsupported);
    }
    let mut lengths = headers.get_all(CONTENT_LENGTH).iter();
    if let Some(length) = lengths.next() {
        if lengths.any(|other| other != length) {
            return Err(Failure::Malformed("conflicting Content-Length headers"));
        }
        if headers.contains_key(TRANSFER_ENCODING) {
            let reason = "Content-Length together with Transfer-Encoding";
            return Err(Failure::Malformed(reason));
        }
        let digits = length.as_bytes();
        let is_number = !digits.is_empty() && digits.iter().all(u8::is_ascii_digit);
        let is_zero = digits.iter().all(|digit| *digit == b'0');
        if !is_number || (is_empty && !is_zero) {
            return Err(Failure::Malformed("Content-Length does not match the body"));
        }
    }
    let mut hosts = headers.get_all(HOST).iter();
    let host = hosts.next();
    if hosts.next().is_some() {
        return Err(Failure::Malformed("multiple Host headers"));
    }
    let is_named = host.is_some() || head.uri.authority().is_some();
    if !is_named && head.version != Version::HTTP_10 {
        return Err(Failure::Malformed("missing Host header"));
    }
    Ok(())
}

/// Refuses an answer whose end two readers could see in two places.
pub(crate) fn check_answer(headers: &HeaderMap) -> Result<(), BoxError> {
    let is_twofold =
        headers.contains_key(TRANSFER_ENCODING) && headers.contains_key(CONTENT_LENGTH);
    match is_twofold {
        true => Err("response has both Content-Length and Transfer-Encoding".into()),
        false => Ok(()),
    }
}

/// Makes `Host` what the request is for: the target says it, else the header, which stays as it
/// is, else the back end is asked by its own name.
pub(crate) fn name_host(head: &mut Parts, fallback: &HeaderValue) {
    let Some(authority) = head.uri.authority() else {
        if let Entry::Vacant(host) = head.headers.entry(HOST) {
            host.insert(fallback.clone());
        }
        return;
    };
    let name = authority.as_str();
    let name = name.rsplit_once('@').map_or(name, |(_, name)| name);
    let is_same = head.headers.get(HOST).is_some_and(|host| host == name);
    if let Some(value) = HeaderValue::from_str(name).ok().filter(|_| !is_same) {
        head.headers.insert(HOST, value);
    }
}

/// Joins the `Cookie` headers that an HTTP/2 client may have split (RFC 9113, section 8.2.3).
pub(crate) fn join_cookies(headers: &mut HeaderMap) {
    let cookies = headers.get_all(COOKIE);
    if cookies.iter().nth(1).is_none() {
        return;
    }
    let parts: Vec<&[u8]> = cookies.iter().map(HeaderValue::as_bytes).collect();
    let joined = HeaderValue::from_bytes(&parts.join(&b"; "[..]));
    headers.insert(COOKIE, joined.expect("the parts are valid header values"));
}

/// Takes away what was meant for us alone. An upgrade that is asked for, or agreed to, stays.
pub fn strip_hops(headers: &mut HeaderMap) {
    let named: Vec<HeaderValue> = headers.get_all(CONNECTION).iter().cloned().collect();
    let mut wants_upgrade = false;
    if !named.is_empty() {
        headers.remove(CONNECTION);
        let names = named
            .iter()
            .flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        for name in names.map(<[u8]>::trim_ascii) {
            if name.eq_ignore_ascii_case(UPGRADE.as_str().as_bytes()) {
                wants_upgrade = true;
            } else if let Ok(name) = HeaderName::from_bytes(name)
                && name != HOST
                && name != TE
            {
                headers.remove(name);
            }
        }
    }
    headers.remove(KEEP_ALIVE);
    headers.remove(PROXY_AUTHENTICATE);
    headers.remove(PROXY_AUTHORIZATION);
    headers.remove(PROXY_CONNECTION);
    headers.remove(TRANSFER_ENCODING);
    if wants_upgrade && headers.contains_key(UPGRADE) {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    } else {
        headers.remove(UPGRADE);
    }
}

/// Of the protocols that a client may ask for only WebSocket is passed on: on a connection that
/// became HTTP/2 it could send its back end requests that nobody here has seen.
pub(crate) fn keep_websocket(headers: &mut HeaderMap) {
    let mut wanted = headers.get_all(UPGRADE).iter();
    let is_websocket = wanted.next().is_some_and(|protocol| {
        let protocol = protocol.as_bytes().trim_ascii();
        protocol.eq_ignore_ascii_case(b"websocket")
    });
    if !is_websocket || wanted.next().is_some() {
        headers.remove(UPGRADE);
        headers.remove(HTTP2_SETTINGS);
    }
}

/// True if whoever says this takes trailers.
pub fn takes_trailers(headers: &HeaderMap) -> bool {
    let codings = headers.get_all(TE).iter();
    let mut codings = codings.flat_map(|codings| codings.as_bytes().split(|byte| *byte == b','));
    codings.any(|coding| coding.trim_ascii().eq_ignore_ascii_case(b"trailers"))
}

/// Of what a client takes besides the body only trailers are known to pass.
pub(crate) fn keep_trailers(headers: &mut HeaderMap) {
    let takes_trailers = takes_trailers(headers);
    headers.remove(TE);
    if takes_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
        headers
            .entry(CONNECTION)
            .or_insert(HeaderValue::from_static("te"));
    }
}

/// True if the client waits for an invitation to send its body.
pub(crate) fn is_expecting(headers: &HeaderMap) -> bool {
    headers
        .get(EXPECT)
        .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"))
}

/// Says who asked, by which protocol and for which host.
pub(crate) fn tell_client(headers: &mut HeaderMap, client: &Client, trust: Trust) {
    strip_claims(headers, trust);
    let scheme = HeaderValue::from_static(if client.is_tls { "https" } else { "http" });
    let host = headers.get(HOST).cloned();
    if trust == Trust::Append {
        let before = headers.get_all(X_FORWARDED_FOR).iter();
        let before: Vec<&[u8]> = before.map(HeaderValue::as_bytes).collect();
        let all = address(client.addr.ip(), &before.join(&b", "[..]));
        headers.insert(X_FORWARDED_FOR, all);
        headers.entry(X_FORWARDED_PROTO).or_insert(scheme);
        if let Some(host) = host {
            headers.entry(X_FORWARDED_HOST).or_insert(host);
        }
        return;
    }
    headers.remove(FORWARDED);
    headers.insert(X_FORWARDED_FOR, address(client.addr.ip(), b""));
    headers.insert(X_FORWARDED_PROTO, scheme);
    headers.extend(host.map(|host| (X_FORWARDED_HOST, host)));
}

/// The name of a field as some back ends read it: for CGI, and WSGI, Rack and PHP after it,
/// `X_Real_IP` is `X-Real-IP`.
pub fn read_as(name: &HeaderName) -> Cow<'_, str> {
    let name = name.as_str();
    match name.contains('_') {
        true => name.replace('_', "-").into(),
        false => name.into(),
    }
}

/// Takes away what nobody vouches for. There are more such fields than we write: Rack takes a
/// request with `X-Forwarded-Ssl: on` for one over TLS. And no proxy writes underscores in them.
fn strip_claims(headers: &mut HeaderMap, trust: Trust) {
    let is_claim = |name: &&HeaderName| {
        let meant = read_as(name);
        let is_about_client = meant.starts_with("x-forwarded-") || meant == X_REAL_IP.as_str();
        is_about_client && (trust == Trust::Replace || meant != name.as_str())
    };
    let claims: Vec<HeaderName> = headers.keys().filter(is_claim).cloned().collect();
    for name in claims {
        headers.remove(name);
    }
}

/// The address behind those that came before it.
fn address(addr: IpAddr, before: &[u8]) -> HeaderValue {
    let mut text = [0; ADDRESS_LEN_MAX];
    let mut rest = &mut text[..];
    let written = write!(rest, "{}", addr.to_canonical());
    written.expect("an address fits");
    let len = ADDRESS_LEN_MAX - rest.len();
    let text = &text[..len];
    let value = if before.is_empty() {
        HeaderValue::from_bytes(text)
    } else {
        HeaderValue::from_bytes(&[before, b", ", text].concat())
    };
    value.expect("header values and an address are a header value")
}
