//! Pusher frames: only objects with a known event are accepted, in any member order and spacing.

#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use pusher::ClientFrame;
use serde_json::value::RawValue;

fuzz_target!(|text: &str| {
    let Ok(frame) = ClientFrame::parse(text) else {
        return;
    };
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).expect("an object");
    let event: String = serde_json::from_str(members["event"].get()).expect("a string");
    let prefix = match frame {
        ClientFrame::Event(_) => "client-",
        _ => "pusher:",
    };
    assert!(event.starts_with(prefix));
    let sorted = serde_json::to_string_pretty(&members).expect("keys are strings");
    let again = ClientFrame::parse(&sorted).expect("an equivalent frame parses");
    assert_eq!(format!("{again:?}"), format!("{frame:?}"));
});
