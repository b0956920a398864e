//! Published items: accepted items are valid for their transport, and each gets one outcome.

#![no_main]

use std::time::Duration;

use holds::{Hub, Limits, SocketAction, Variant};
use libfuzzer_sys::fuzz_target;
use wire::websocket::{CONTROL_LEN_MAX, CloseCode};

fuzz_target!(|input: &[u8]| {
    let Ok(items) = holds::parse_items(input) else {
        return;
    };
    assert!(items.iter().flat_map(|item| &item.variants).all(is_valid));
    let limits = Limits {
        ring_len: 16,
        ..Limits::default()
    };
    let hub = Hub::new(wire::Epoch::from_random([1; 6]), limits);
    let count = items.len();
    if let Ok(outcomes) = hub.publish(items, Duration::ZERO) {
        assert_eq!(outcomes.len(), count);
    }
});

fn is_valid(variant: &Variant) -> bool {
    use SocketAction::{Close, Ping, Pong, Text};
    match variant {
        Variant::Event(event) => !event.name.iter().any(|name| name.contains(['\r', '\n'])),
        Variant::Response(response) => response.headers.iter().all(|(name, value)| {
            !name.contains(['\r', '\n', ':']) && !value.contains(['\r', '\n'])
        }),
        Variant::Socket(Close { code, .. }) => CloseCode::new(*code).is_some(),
        Variant::Socket(Ping(bytes) | Pong(bytes)) => bytes.len() <= CONTROL_LEN_MAX,
        Variant::Socket(Text(bytes)) => str::from_utf8(bytes).is_ok(),
        _ => true,
    }
}
