//! Decompresses the body of a hold response, because published items are appended uncompressed.

use std::io::{self, Read, Write};

use bytes::Bytes;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use flate2::write;
use hyper::header::{CONTENT_ENCODING, HeaderMap};
use source::{Code, Fault};
use tidings_http::limits::HELD_BODY_BYTES_MAX;

const UNSUPPORTED: &str = "use gzip, deflate or no Content-Encoding";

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
    let decoder: Box<dyn Read> = match encoding(headers) {
        Some(Encoding::Deflate) => Box::new(ZlibDecoder::new(&body[..])),
        Some(Encoding::Gzip) => Box::new(MultiGzDecoder::new(&body[..])),
        Some(Encoding::Identity) => return Ok(body),
        None => return Err(invalid(UNSUPPORTED)),
    };
    let mut decoded = Vec::new();
    let mut limited = decoder.take(HELD_BODY_BYTES_MAX as u64 + 1);
    match limited.read_to_end(&mut decoded) {
        Ok(0..=HELD_BODY_BYTES_MAX) => Ok(decoded.into()),
        Ok(_) => Err(invalid(&format!("it exceeds {HELD_BODY_BYTES_MAX} bytes"))),
        Err(error) => Err(invalid(&error.to_string())),
    }
}

/// Decodes a body into `W` as it arrives.
pub(super) enum StreamDecoder<W: Write> {
    Deflate(Box<write::ZlibDecoder<W>>),
    Gzip(Box<write::MultiGzDecoder<W>>),
    Identity(W),
}

impl<W: Write> StreamDecoder<W> {
    /// A decoder for the `Content-Encoding` in `headers`.
    pub(super) fn new(headers: &HeaderMap, out: W) -> Result<Self, Fault> {
        Ok(
            match encoding(headers).ok_or_else(|| invalid(UNSUPPORTED))? {
                Encoding::Deflate => Self::Deflate(Box::new(write::ZlibDecoder::new(out))),
                Encoding::Gzip => Self::Gzip(Box::new(write::MultiGzDecoder::new(out))),
                Encoding::Identity => Self::Identity(out),
            },
        )
    }

    /// Writes all that can be decoded so far.
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        let writer: &mut dyn Write = match self {
            Self::Deflate(decoder) => decoder,
            Self::Gzip(decoder) => decoder,
            Self::Identity(out) => out,
        };
        writer.write_all(bytes)?;
        writer.flush()
    }

    /// Fails if the compressed body is incomplete.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        match self {
            Self::Deflate(decoder) => decoder.try_finish(),
            Self::Gzip(decoder) => decoder.try_finish(),
            Self::Identity(_) => Ok(()),
        }
    }

    pub(super) fn get_mut(&mut self) -> &mut W {
        match self {
            Self::Deflate(decoder) => decoder.get_mut(),
            Self::Gzip(decoder) => decoder.get_mut(),
            Self::Identity(out) => out,
        }
    }
}

fn invalid(reason: &str) -> Fault {
    let detail = format!("cannot decompress the hold response: {reason}");
    Fault::detailed(Code::BadInstruction, detail)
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
