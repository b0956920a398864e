//! The head of an answer as a back end wants its client to see it.

use bytes::Bytes;
use holds::Hold;
use hyper::ext::ReasonPhrase;
use hyper::header::{CONTENT_ENCODING, CONTENT_LENGTH, HeaderMap, HeaderName, TRANSFER_ENCODING};
use hyper::http::response;
use hyper::{Response, StatusCode};
use tidings_http::answer::{self, Body};

/// Gives `head` the status of `hold`, and leaves only the fields that may be seen.
pub(super) fn dress(head: &mut response::Parts, hold: &Hold) {
    if let Some(status) = &hold.status {
        head.status = status.code;
        reason(head, status.reason.as_deref());
    }
    if let Some(exposed) = &hold.exposed {
        expose(exposed, &mut head.headers);
    }
}

/// Leaves only the fields that may be seen.
pub(super) fn expose(exposed: &[HeaderName], headers: &mut HeaderMap) {
    // The body is unreadable without its encoding.
    let is_hidden = |name: &&HeaderName| !exposed.contains(name) && **name != CONTENT_ENCODING;
    let hidden = headers.keys().filter(is_hidden);
    let hidden: Vec<_> = hidden.cloned().collect();
    for name in hidden {
        headers.remove(name);
    }
}

/// Gives the status these words, or the usual ones.
pub(super) fn reason(head: &mut response::Parts, words: Option<&str>) {
    head.extensions.remove::<ReasonPhrase>();
    let words = words.and_then(|words| ReasonPhrase::try_from(words.as_bytes()).ok());
    if let Some(words) = words {
        head.extensions.insert(words);
    }
}

/// An answer with this body, and the right length.
pub(super) fn whole(mut head: response::Parts, body: Bytes) -> Response<Body> {
    head.headers.remove(CONTENT_LENGTH);
    head.headers.remove(TRANSFER_ENCODING);
    match has_body(head.status) {
        true => Response::from_parts(head, answer::whole(body)),
        false => Response::from_parts(head, answer::nothing()),
    }
}

/// False if an answer of that status is a head alone.
pub(super) fn has_body(status: StatusCode) -> bool {
    !matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
}
