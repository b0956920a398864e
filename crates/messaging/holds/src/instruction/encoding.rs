//! Instruction headers, as back ends really send them.
//!
//! Django sends a header as Latin-1 or, where that is impossible, as an RFC 2047 word.
//! django-eventstream builds `Grip-Link` from the decoded path, so it may contain any character.

use std::fmt::Write;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use percent_encoding::percent_decode_str;

/// Decodes a header value from UTF-8, Latin-1 or an RFC 2047 encoded word.
pub(super) fn decode_header(value: &[u8]) -> String {
    match str::from_utf8(value) {
        Ok(text) => decode_word(text).unwrap_or_else(|| text.to_owned()),
        Err(_) => value.iter().copied().map(char::from).collect(),
    }
}

fn decode_word(text: &str) -> Option<String> {
    let word = text.strip_prefix("=?utf-8?")?.strip_suffix("?=")?;
    let bytes = match word.split_once('?')? {
        ("b", data) => BASE64.decode(data).ok()?,
        ("q", data) => {
            let data = data.replace('%', "%25").replace('=', "%").replace('_', " ");
            percent_decode_str(&data).collect()
        }
        _ => return None,
    };
    String::from_utf8(bytes).ok()
}

/// Percent-encodes what a URL cannot contain, and keeps existing escapes.
pub(super) fn escape(url: &str) -> String {
    let bytes = url.as_bytes();
    let mut escaped = String::with_capacity(url.len());
    for (index, &byte) in bytes.iter().enumerate() {
        let is_hex = |offset| bytes.get(index + offset).is_some_and(u8::is_ascii_hexdigit);
        let is_valid = match byte {
            b'%' => is_hex(1_usize) && is_hex(2),
            _ => byte.is_ascii_graphic() && !b"\"<>\\^`".contains(&byte),
        };
        if is_valid {
            escaped.push(byte.into());
        } else {
            write!(escaped, "%{byte:02X}").expect("writing to a string cannot fail");
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn every_encoding_gives_the_same_url() {
        for value in [
            "/a \u{f6}".as_bytes(),
            b"/a \xf6",
            b"=?utf-8?b?L2Egw7Y=?=",
            b"=?utf-8?q?/a_=C3=B6?=",
        ] {
            assert_eq!(escape(&decode_header(value)), "/a%20%C3%B6");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_become_a_valid_path_that_needs_no_more_escaping(value: Vec<u8>) {
            let url = format!("/{}", escape(&decode_header(&value)));
            prop_assert!(url.parse::<http::Uri>().is_ok());
            prop_assert_eq!(escape(&url), url);
        }
    }
}
