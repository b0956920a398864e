//! The `channel_data` of a presence channel: the limits are enforced, and a user is the same
//! whether the ID is a number or a string.

#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use pusher::Member;
use serde_json::value::{RawValue, to_raw_value};

fuzz_target!(|text: &str| {
    let Ok(member) = Member::parse(text) else {
        return;
    };
    let mut members: BTreeMap<String, Box<RawValue>> =
        serde_json::from_str(text).expect("an object");
    let json = members["user_id"].get();
    let id = serde_json::from_str(json).unwrap_or_else(|_| json.to_owned());
    assert!((1..=128).contains(&id.len()) && !id.contains(char::is_control));
    let info = members.get("user_info");
    assert!(info.is_none_or(|info| info.get().len() <= 4 << 10));

    members.insert("user_id".into(), to_raw_value(&id).expect("a string"));
    let equivalent = serde_json::to_string_pretty(&members).expect("keys are strings");
    assert_eq!(Member::parse(&equivalent), Ok(member));
});
