//! Compresses large JSON responses for the clients that accept gzip.

use bytes::Bytes;
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING, HeaderMap, HeaderValue};
use hyper::{Response, StatusCode};
use wire::deflate::{COMPRESSED_LEN_MIN, Compressor};

use crate::answer::{self, Body, JSON};

/// A successful response to a request with the headers `request`.
///
/// It has no `Vary`, because a cache cannot reuse a `no-cache` response without a validator.
pub fn json(json: Bytes, request: &HeaderMap, compressor: &Compressor) -> Response<Body> {
    if json.len() < COMPRESSED_LEN_MIN || !accepts_gzip(request) {
        return answer::typed(StatusCode::OK, JSON, json);
    }
    let mut response = answer::typed(StatusCode::OK, JSON, compressor.gzip(&json));
    let gzip = HeaderValue::from_static("gzip");
    response.headers_mut().insert(CONTENT_ENCODING, gzip);
    response
}

/// True if a request with these headers accepts a response in gzip.
pub fn accepts_gzip(request: &HeaderMap) -> bool {
    let headers = request.get_all(ACCEPT_ENCODING).iter();
    let lists = headers.filter_map(|header| header.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|entry| {
        let (coding, parameter) = entry.split_once(';').unwrap_or((entry, ""));
        let weight = parameter.split_once('=').map(|(_, weight)| weight.trim());
        let is_refused = weight.is_some_and(|weight| weight.parse() == Ok(0.0_f32));
        coding.trim().eq_ignore_ascii_case("gzip") && !is_refused
    })
}
