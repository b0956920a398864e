//! Decompresses the body of a hold response, because published items are appended uncompressed.

use std::io::Read;

use bytes::Bytes;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use hyper::header::{CONTENT_ENCODING, HeaderMap};
use source::{Code, Fault};
use tidings_http::limits::HELD_BODY_BYTES_MAX;

enum Encoding {
    Deflate,
    Gzip,
    Identity,
}

/// True if [`decode`] supports the `Content-Encoding` in `headers`.
pub(super) fn is_supported(headers: &HeaderMap) -> bool {
    encoding(headers).is_some()
}

/// Decodes `body` according to the `Content-Encoding` in `headers`.
pub(super) fn decode(headers: &HeaderMap, body: Bytes) -> Result<Bytes, Fault> {
    let invalid = |reason: &str| {
        let detail = format!("cannot decompress the hold response: {reason}");
        Fault::detailed(Code::BadInstruction, detail)
    };
    let decoder: Box<dyn Read> = match encoding(headers) {
        Some(Encoding::Deflate) => Box::new(ZlibDecoder::new(&body[..])),
        Some(Encoding::Gzip) => Box::new(MultiGzDecoder::new(&body[..])),
        Some(Encoding::Identity) => return Ok(body),
        None => return Err(invalid("use gzip, deflate or no Content-Encoding")),
    };
    let mut decoded = Vec::new();
    let mut limited = decoder.take(HELD_BODY_BYTES_MAX as u64 + 1);
    match limited.read_to_end(&mut decoded) {
        Ok(0..=HELD_BODY_BYTES_MAX) => Ok(decoded.into()),
        Ok(_) => Err(invalid(&format!("it exceeds {HELD_BODY_BYTES_MAX} bytes"))),
        Err(error) => Err(invalid(&error.to_string())),
    }
}

fn encoding(headers: &HeaderMap) -> Option<Encoding> {
    let mut values = headers.get_all(CONTENT_ENCODING).iter();
    let name = values.next().map(|it| it.as_bytes().to_ascii_lowercase());
    match (name.as_deref(), values.next()) {
        (None | Some(b"" | b"identity"), None) => Some(Encoding::Identity),
        (Some(b"gzip" | b"x-gzip"), None) => Some(Encoding::Gzip),
        (Some(b"deflate"), None) => Some(Encoding::Deflate),
        _ => None,
    }
}
