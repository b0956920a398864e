//! Decompresses the body of a hold response, because published items are appended uncompressed.

use std::io::{self, Write};

use brotli_decompressor::DecompressorWriter;
use bytes::Bytes;
use flate2::write::{MultiGzDecoder, ZlibDecoder};
use hyper::header::{CONTENT_ENCODING, HeaderMap};
use source::{Code, Fault};
use tidings_http::limits::HELD_BODY_BYTES_MAX;
use tracing::warn;
use zstd::stream::{raw, zio};

const BROTLI_BUFFER_BYTES: usize = 4 << 10;

enum Encoding {
    Brotli,
    Deflate,
    Gzip,
    Identity,
    Zstd,
}

/// True if [`decode`] supports the `Content-Encoding` in `headers`.
pub(super) fn is_supported(headers: &HeaderMap) -> bool {
    encoding(headers).is_some()
}

/// Decodes `body` according to the `Content-Encoding` in `headers`.
pub(super) fn decode(headers: &HeaderMap, body: Bytes) -> Result<Bytes, Fault> {
    if body.is_empty() || matches!(encoding(headers), Some(Encoding::Identity)) {
        return Ok(body);
    }
    let mut decoder = StreamDecoder::new(headers, Limited(Vec::new()))?;
    let decoded = decoder.push(&body).and_then(|()| decoder.finish());
    decoded.map_err(|error| invalid(&error.to_string()))?;
    Ok(std::mem::take(&mut decoder.get_mut().0).into())
}

/// A buffer for the longest body of a hold.
struct Limited(Vec<u8>);

impl Write for Limited {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > HELD_BODY_BYTES_MAX {
            let cause = format!("it exceeds {HELD_BODY_BYTES_MAX} bytes");
            return Err(io::Error::other(cause));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decodes a body into `W` as it arrives.
pub(super) enum StreamDecoder<W: Write> {
    Brotli(Box<DecompressorWriter<W>>),
    Deflate(Box<ZlibDecoder<W>>),
    Gzip(Box<MultiGzDecoder<W>>),
    Identity(W),
    Zstd(Box<zio::Writer<W, raw::Decoder<'static>>>),
}

impl<W: Write> StreamDecoder<W> {
    /// A decoder for the `Content-Encoding` in `headers`.
    pub(super) fn new(headers: &HeaderMap, out: W) -> Result<Self, Fault> {
        let unsupported = || invalid("use br, deflate, gzip, zstd or no Content-Encoding");
        Ok(match encoding(headers).ok_or_else(unsupported)? {
            Encoding::Brotli => {
                Self::Brotli(Box::new(DecompressorWriter::new(out, BROTLI_BUFFER_BYTES)))
            }
            Encoding::Deflate => Self::Deflate(Box::new(ZlibDecoder::new(out))),
            Encoding::Gzip => Self::Gzip(Box::new(MultiGzDecoder::new(out))),
            Encoding::Identity => Self::Identity(out),
            Encoding::Zstd => {
                let decoder = raw::Decoder::new().map_err(|error| invalid(&error.to_string()))?;
                Self::Zstd(Box::new(zio::Writer::new(out, decoder)))
            }
        })
    }

    /// Writes all that can be decoded so far.
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        let writer: &mut dyn Write = match self {
            Self::Brotli(decoder) => decoder,
            Self::Deflate(decoder) => decoder,
            Self::Gzip(decoder) => decoder,
            Self::Identity(out) => out,
            Self::Zstd(decoder) => decoder,
        };
        writer.write_all(bytes)?;
        writer.flush()
    }

    /// Fails if the compressed body is incomplete.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        match self {
            Self::Brotli(decoder) => decoder.close(),
            Self::Deflate(decoder) => decoder.try_finish(),
            Self::Gzip(decoder) => decoder.try_finish(),
            Self::Identity(_) => Ok(()),
            Self::Zstd(decoder) => decoder.finish(),
        }
    }

    pub(super) fn get_mut(&mut self) -> &mut W {
        match self {
            Self::Brotli(decoder) => decoder.get_mut(),
            Self::Deflate(decoder) => decoder.get_mut(),
            Self::Gzip(decoder) => decoder.get_mut(),
            Self::Identity(out) => out,
            Self::Zstd(decoder) => decoder.writer_mut(),
        }
    }
}

fn invalid(reason: &str) -> Fault {
    warn!(reason, "cannot decompress the backend's response");
    let detail = format!("cannot decompress the hold response: {reason}");
    Fault::detailed(Code::BadInstruction, detail)
}

fn encoding(headers: &HeaderMap) -> Option<Encoding> {
    let mut values = headers.get_all(CONTENT_ENCODING).iter();
    let name = values.next().map(|it| it.as_bytes().to_ascii_lowercase());
    match (name.as_deref(), values.next()) {
        (None | Some(b"" | b"identity"), None) => Some(Encoding::Identity),
        (Some(b"br"), None) => Some(Encoding::Brotli),
        (Some(b"deflate"), None) => Some(Encoding::Deflate),
        (Some(b"gzip" | b"x-gzip"), None) => Some(Encoding::Gzip),
        (Some(b"zstd"), None) => Some(Encoding::Zstd),
        _ => None,
    }
}
