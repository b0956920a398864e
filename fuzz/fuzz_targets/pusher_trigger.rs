//! Pusher triggers: the limits are enforced, and a batch accepts only what is valid alone.

#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use pusher::Trigger;
use serde_json::value::RawValue;

/// Small, so that inputs reach it.
const DATA_BYTES_MAX: usize = 32;

fuzz_target!(|body: &[u8]| {
    // Members that the parser skips need not be UTF-8.
    let text = String::from_utf8_lossy(body);
    if Trigger::parse_one(body, DATA_BYTES_MAX).is_ok() {
        check_event(&text);
    }
    if let Ok(triggers) = Trigger::parse_batch(body, DATA_BYTES_MAX) {
        let events: Vec<&RawValue> =
            serde_json::from_str(member(&text, "batch")).expect("an array");
        assert!(events.len() <= 10);
        assert_eq!(events.len(), triggers.len());
        for (event, trigger) in events.iter().zip(triggers) {
            check_event(event.get());
            let alone = Trigger::parse_one(event.get().as_bytes(), DATA_BYTES_MAX);
            assert_eq!(
                format!("{:?}", alone.expect("valid alone")),
                format!("{trigger:?}")
            );
        }
    }
});

fn check_event(event: &str) {
    let name: String = serde_json::from_str(member(event, "name")).expect("a string");
    assert!((1..=200).contains(&name.len()));
    assert!(!name.starts_with("pusher:") && !name.starts_with("pusher_internal:"));
    let json = member(event, "data");
    let len = serde_json::from_str::<String>(json).map_or(json.len(), |data| data.len());
    assert!(len <= DATA_BYTES_MAX);
}

fn member<'a>(object: &'a str, name: &str) -> &'a str {
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(object).expect("an object");
    members[name].get()
}
