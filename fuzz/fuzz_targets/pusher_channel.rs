//! Pusher channel names: they round trip, and one that is signed has no colon, which separates the
//! parts of a signed text.

#![no_main]

use libfuzzer_sys::fuzz_target;
use pusher::ChannelName;

fuzz_target!(|text: &str| {
    let Ok(name) = ChannelName::parse(text) else {
        return;
    };
    assert_eq!(name.to_string(), text);
    assert!((1..=200).contains(&text.len()));
    assert!(!text.contains(char::is_control));
    assert!(!text.contains(':') || text.starts_with("#server-to-user-"));
});
