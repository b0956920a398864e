//! WebSocket frames: decoding does not depend on read boundaries, and encoding round-trips.

#![no_main]

use libfuzzer_sys::fuzz_target;
use wire::websocket::{self, Decoder, Message, Violation};

const LEN_MAX: usize = 300;

fuzz_target!(|input: &[u8]| {
    let whole = decode(input, usize::MAX);
    for read_len in [1, 3, 7] {
        assert_eq!(decode(input, read_len), whole);
    }

    // A server frame becomes a client frame by adding a mask.
    let mask = input.first_chunk().unwrap_or(&[0; 4]);
    let mut frame = Vec::new();
    websocket::binary(input, &mut frame);
    let payload = frame.split_off(frame.len() - input.len());
    frame[1] |= 0x80;
    frame.extend(mask);
    frame.extend(payload.iter().zip(mask.iter().cycle()).map(|(a, b)| a ^ b));
    let expected = match input.len() {
        0..=LEN_MAX => Ok(Message::Binary(input.to_vec())),
        _ => Err(Violation::TooBig),
    };
    assert_eq!(decode(&frame, 5), [expected]);
});

/// Returns the messages up to and including the first error.
fn decode(input: &[u8], read_len: usize) -> Vec<Result<Message, Violation>> {
    let mut decoder = Decoder::new(LEN_MAX).with_binary().with_deflate();
    let mut results = Vec::new();
    for mut chunk in input.chunks(read_len) {
        while let Some(result) = decoder.next(&mut chunk).transpose() {
            results.push(result);
            if let Some(Err(_)) = results.last() {
                return results;
            }
        }
        assert!(chunk.is_empty());
    }
    results
}
