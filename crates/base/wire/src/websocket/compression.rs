//! The extension `permessage-deflate` (RFC 7692), with each message compressed on its own.

use flate2::{Decompress, FlushDecompress, Status};

use super::decoder::{COMPRESSED, TEXT, Violation};
use crate::deflate::{COMPRESSED_LEN_MIN, Compressor};

/// The value of `Sec-WebSocket-Extensions` that accepts an offer.
pub const DEFLATE_ACCEPTED: &str =
    "permessage-deflate; server_no_context_takeover; client_no_context_takeover";

/// A sender ends each message with an empty stored block, and omits these bytes of it.
const OMITTED_SUFFIX: [u8; 4] = [0, 0, 0xff, 0xff];

/// Node's own `WebSocket` closes the connection if a message inflates to more than this. It accepts
/// a larger one that is not compressed.
const COMPRESSED_LEN_MAX: usize = 4 << 20;

/// True if a client's `Sec-WebSocket-Extensions` has an offer that [`DEFLATE_ACCEPTED`] satisfies.
/// One that limits our window does not, because all clients share the compressed bytes.
pub fn offers_deflate(header: &str) -> bool {
    const ACCEPTABLE: [&str; 3] = [
        "client_max_window_bits",
        "client_no_context_takeover",
        "server_no_context_takeover",
    ];
    header.split(',').any(|offer| {
        let mut names = offer
            .split(';')
            .map(|part| part.split('=').next().unwrap_or_default().trim());
        names.next() == Some("permessage-deflate") && names.all(|name| ACCEPTABLE.contains(&name))
    })
}

/// Like [`text`](super::text), but compresses a message of 4 KiB to 4 MiB.
pub fn compressed_text(json: &[u8], compressor: &Compressor, out: &mut Vec<u8>) {
    if !(COMPRESSED_LEN_MIN..=COMPRESSED_LEN_MAX).contains(&json.len()) {
        return super::text(json, out);
    }
    let mut payload = Vec::new();
    compressor.blocks(json, &mut payload);
    // The empty stored block, without its suffix.
    payload.push(0);
    super::frame(TEXT | COMPRESSED, &payload, out);
}

/// Decompresses a client's message. Its buffer grows in steps, and stops just after `len_max`.
pub(super) fn inflate(mut message: Vec<u8>, len_max: usize) -> Result<Vec<u8>, Violation> {
    message.extend_from_slice(&OMITTED_SUFFIX);
    let mut inflater = Decompress::new(false);
    let mut text = Vec::new();
    loop {
        if text.len() == text.capacity() {
            let step = text.len().max(4 * message.len());
            text.reserve_exact(step.min(len_max + 1 - text.len()));
        }
        let before = (inflater.total_in(), inflater.total_out());
        let input = &message[inflater.total_in() as usize..];
        let status = inflater.decompress_vec(input, &mut text, FlushDecompress::None);
        let status = status.map_err(|_| Violation::Protocol)?;
        if text.len() > len_max {
            return Err(Violation::TooBig);
        }
        // A call can leave both input and room, so only one without progress is the end.
        if status == Status::StreamEnd || before == (inflater.total_in(), inflater.total_out()) {
            return Ok(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::websocket::{Decoder, Message};

    /// Several times the decompressor's window.
    const LEN_MAX: usize = 100_000;

    /// Makes a client's frame of a server's, with a mask of zeros.
    fn masked(mut frame: Vec<u8>) -> Vec<u8> {
        let header_len = if frame[1] == 126 { 4 } else { 2 };
        frame[1] |= 0x80;
        frame.splice(header_len..header_len, [0; 4]);
        frame
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_message_survives_unless_it_inflates_beyond_the_limit(
            unit in "[aé\\]]{1,9}",
            len in prop::sample::select(vec![9, COMPRESSED_LEN_MIN, LEN_MAX - 1, LEN_MAX, 900_000]),
        ) {
            let mut text = format!("[{}", unit.repeat(len / unit.len()));
            text += &"x".repeat(len + 1 - text.len());
            text += if len > LEN_MAX { "]" } else { "" };
            let mut frame = Vec::new();
            compressed_text(text.as_bytes(), &Compressor::default(), &mut frame);
            let frame = masked(frame);
            let decoded = Decoder::new(LEN_MAX).with_deflate().next(&mut &frame[..]);
            if text.len() >= COMPRESSED_LEN_MIN {
                let unexpected = Decoder::new(LEN_MAX).next(&mut &frame[..]);
                prop_assert_eq!(unexpected, Err(Violation::Protocol));
            }
            if text.len() > LEN_MAX {
                prop_assert_eq!(decoded, Err(Violation::TooBig));
            } else {
                prop_assert_eq!(decoded, Ok(Some(Message::Text(text))));
            }
        }

        #[test]
        fn any_bytes_inflate_within_the_limit(bytes: Vec<u8>) {
            prop_assert!(inflate(bytes, 40).map_or(true, |text| text.len() <= 40));
        }
    }

    #[test]
    fn a_message_that_node_would_not_inflate_is_not_compressed() {
        for (len, first_byte) in [(4 << 20, TEXT | COMPRESSED), ((4 << 20) + 1, TEXT)] {
            let mut frame = Vec::new();
            compressed_text(&vec![b'1'; len], &Compressor::default(), &mut frame);
            assert_eq!(frame[0] & 0x7f, first_byte);
        }
    }

    #[test]
    fn only_an_offer_without_a_limit_on_our_window_is_accepted() {
        let limited = "permessage-deflate; server_max_window_bits=10";
        assert!(!offers_deflate(limited) && !offers_deflate("x-webkit-deflate-frame"));
        assert!(offers_deflate("permessage-deflate; client_max_window_bits"));
        assert!(offers_deflate(&format!("{limited}, permessage-deflate")));
    }
}
