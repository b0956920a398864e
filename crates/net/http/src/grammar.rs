//! The answers to what is no HTTP request, in our words.
//!
//! The library answers a head that it can't read by itself, with a bare status, before any handler
//! is asked. [`retold`] recognises such an answer by how bare it is, and gives one with code, cause
//! and remedy in its place. Whatever a back end answers passes, but for a 400, 414 or 431 without
//! a word.

use bytes::Bytes;
use source::{Code, Fault};

/// hyper's limit, which cannot be changed.
const REQUEST_URI_LEN_MAX: u16 = u16::MAX - 1;

/// The limits of a request's head. hyper does not report which of them was reached.
#[derive(Clone, Copy, Default)]
pub(crate) struct HeadLimits {
    pub(crate) bytes: usize,
    pub(crate) fields: usize,
}

/// What the library's answer is replaced by, if `bytes` is one.
pub(crate) fn retold(bytes: &[u8], is_ambiguous: bool, limits: HeadLimits) -> Option<Bytes> {
    const BEGIN: &[u8] = b"HTTP/1.1 4";
    if !bytes.starts_with(BEGIN) || !bytes.ends_with(b"\r\n\r\n") {
        return None;
    }
    let head = std::str::from_utf8(bytes).ok()?;
    let mut lines = head.trim_end().split("\r\n");
    let code = match lines.next()?.split(' ').nth(1)? {
        "400" => Code::BadRequest,
        "414" => Code::UriTooLong,
        "431" => Code::HeadTooLarge,
        _ => return None,
    };
    let is_bare = |line: &str| {
        matches!(line, "connection: close" | "content-length: 0") || line.starts_with("date: ")
    };
    if !lines.all(is_bare) {
        return None;
    }
    let detail = match code {
        _ if is_ambiguous => Some("Content-Length together with Transfer-Encoding".to_owned()),
        Code::HeadTooLarge => Some(format!(
            "at most {} bytes (`limits.web.head_bytes`) in {} headers (`limits.web.head_fields`)",
            limits.bytes, limits.fields
        )),
        Code::UriTooLong => Some(format!("the limit is {REQUEST_URI_LEN_MAX} bytes")),
        _ => None,
    };
    let fault = Fault {
        detail,
        ..Fault::new(code)
    };
    let body = fault.body().to_string();
    let status = code.status();
    Some(Bytes::from(format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\
         connection: close\r\n\r\n{body}",
        body.len()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_refusal_gets_a_body_and_others_stay() {
        let bare = b"HTTP/1.1 431 Request Header Fields Too Large\r\nconnection: close\r\n\
                     content-length: 0\r\n\r\n";
        let limits = HeadLimits::default();
        let retold = String::from_utf8(retold(bare, false, limits).unwrap().to_vec()).unwrap();
        assert!(retold.starts_with("HTTP/1.1 431 "), "{retold}");
        assert!(retold.contains("head-too-large"), "{retold}");
        for other in [
            "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n",
            "HTTP/1.1 400 Bad Request\r\nx-content-type-options: nosniff\r\n\r\n",
            "HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n",
            "HTTP/1.1 400 Bad Request\r\ntransfer-encoding: chunked\r\n\r\n",
            "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n",
        ] {
            assert_eq!(
                super::retold(other.as_bytes(), false, limits),
                None,
                "{other}"
            );
        }
    }
}
