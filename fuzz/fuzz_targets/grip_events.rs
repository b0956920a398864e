//! WebSocket-over-HTTP events and control messages: the client only receives valid frames.

#![no_main]

use std::time::Duration;

use holds::socket::{Beginning, Socket, Step, Times};
use holds::{Hub, Limits};
use http::{HeaderMap, HeaderValue};
use libfuzzer_sys::fuzz_target;
use wire::websocket::Decoder;

fuzz_target!(|input: &[u8]| {
    run(&[b"OPEN\r\n", input].concat());
    // Mutation rarely keeps a length correct, so the input is also wrapped as a control message.
    let prefix = format!("OPEN\r\nTEXT {:x}\r\nc:", input.len() + 2);
    run(&[prefix.as_bytes(), input, b"\r\n"].concat());
});

fn run(body: &[u8]) {
    let limits = Limits {
        ring_len: 16,
        ..Limits::default()
    };
    let now = Duration::ZERO;
    let beginning = Beginning {
        hub: &Hub::new(wire::Epoch::from_random([1; 6]), limits),
        outlet: &feed::Outlet::new(),
        times: Times {
            heartbeat: Duration::from_secs(15),
            idle: Duration::from_secs(120),
        },
        now,
    };
    let mut socket = Socket::over_http(beginning, HeaderValue::from_static("1"));
    assert!(matches!(socket.step(now), Step::Ask(_)));
    let mut headers = HeaderMap::new();
    headers.insert("sec-websocket-extensions", HeaderValue::from_static("grip"));
    if socket.opened(&headers, &body.to_vec().into(), now).is_ok() {
        for seconds in [0, 1, 60, 600] {
            while let Step::Say(frames) = socket.step(Duration::from_secs(seconds)) {
                check(&frames);
            }
        }
    }
}

/// The decoder expects client frames, so each header gets an all-zero mask.
fn check(mut frames: &[u8]) {
    while !frames.is_empty() {
        let (header, payload) = frames.split_at(match frames[1] {
            126 => 4,
            127 => 10,
            _ => 2,
        });
        let mut masked = [header, &[0; 4], payload].concat();
        masked[1] |= 0x80;
        let mut rest = &masked[..];
        let message = Decoder::new(usize::MAX).with_binary().next(&mut rest);
        assert!(matches!(message, Ok(Some(_))), "{message:?}");
        frames = &frames[frames.len() - rest.len()..];
    }
}
