//! Sync frames: an accepted frame is a JSON object, and member order and spacing do not matter.

#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use serde_json::value::RawValue;
use wire::limits::SYNC_ID_LEN_MAX;
use wire::sync::ClientFrame;

fuzz_target!(|text: &str| match ClientFrame::parse(text) {
    Ok(frame) => {
        let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).expect("an object");
        let sorted = serde_json::to_string_pretty(&members).expect("keys are strings");
        let again = ClientFrame::parse(&sorted).expect("an equivalent frame parses");
        assert_eq!(format!("{again:?}"), format!("{frame:?}"));
    }
    Err((_, id)) => assert!(id.is_none_or(|id| id.len() <= SYNC_ID_LEN_MAX)),
});
