//! What of a request a back end can believe.
//!
//! Fields in which GRIP and M0 speak to a back end or for it are never a client's to send: they are
//! taken out, and ours put in their place.

use hyper::header::{ACCEPT_ENCODING, CONNECTION, HeaderMap, HeaderName, HeaderValue, UPGRADE};
use jiff::Timestamp;
use tidings_http::router::accepts_sse;

use crate::config::Front;

/// What of GRIP is spoken here.
const FEATURES: HeaderValue = HeaderValue::from_static(
    "status, session, link:next, link:gone, filter:skip-self, filter:skip-users, \
     filter:require-sub, filter:build-id, filter:var-subst",
);

/// How the names of GRIP's fields begin.
const GRIP: &str = "grip-";

/// Names that begin so are never a client's.
const PREFIXES: [&str; 3] = [GRIP, "m0-", "tidings-hold"];

/// Replaces what only a proxy may say.
pub(super) fn vouch(front: &Front, headers: &mut HeaderMap, now: Timestamp) {
    // A client names there what goes no further than here, and ours has to.
    let mut named = headers.get_all(CONNECTION).iter();
    if named.any(names_ours) {
        headers.remove(CONNECTION);
    }
    let is_socket = headers.contains_key(UPGRADE);
    let is_ours = |name: &&HeaderName| {
        let name = proxy::read_as(name);
        PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || is_socket && name.starts_with("meta-")
    };
    let names: Vec<HeaderName> = headers.keys().filter(is_ours).cloned().collect();
    for name in names {
        headers.remove(name);
    }
    if let Some(signer) = &front.signer
        && let Ok(signature) = HeaderValue::try_from(signer.sign(now))
    {
        headers.insert(HeaderName::from_static("grip-sig"), signature);
        headers.insert(HeaderName::from_static("grip-feature"), FEATURES);
    }
    if accepts_sse(headers) {
        // What is held goes on with words of ours, which nobody compresses.
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    }
}

/// True if a `Connection` field has one of our fields dropped on the way.
fn names_ours(connection: &HeaderValue) -> bool {
    let mut names = connection.as_bytes().split(|byte| *byte == b',');
    names.any(|name| {
        let prefix = name.trim_ascii().get(..GRIP.len());
        prefix.is_some_and(|prefix| prefix.eq_ignore_ascii_case(GRIP.as_bytes()))
    })
}

/// True if `path` is the one by which messages of held sockets reach a back end, in any spelling
/// that a back end may read as it.
pub(super) fn is_internal(path: &str) -> bool {
    let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    let mut segments = Vec::new();
    for segment in decoded.split(['/', '\\']) {
        match segment {
            "" | "." => {}
            ".." => _ = segments.pop(),
            // Some pass over what follows, as the parameters or the format of a segment.
            segment => segments.extend(segment.split([';', '.']).next()),
        }
    }
    // Some make no difference between capitals and other letters.
    segments.join("/").eq_ignore_ascii_case("ws/message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_internal_path_is_known_in_every_spelling() {
        for path in [
            "/ws/message",
            "//ws/message",
            "/ws/%6dessage",
            "/ws/message/",
            "/x/../ws/message",
            "/ws%2Fmessage",
            "/WS/Message",
            "/ws;a=1/message",
            "/ws/message.json",
        ] {
            assert!(is_internal(path), "{path}");
        }
        assert!(!is_internal("/ws/messages"));
        assert!(!is_internal("/a/ws/message"));
        assert!(!is_internal("/ws/message/1"));
    }
}
