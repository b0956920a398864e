//! Origin patterns allow only their own hosts. Input: a pattern, then a line with an origin.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidings_http::origin::Origins;

fuzz_target!(|input: &str| {
    let (pattern, origin) = input.split_once('\n').unwrap_or((input, ""));
    let Ok(origins) = Origins::parse([pattern]) else {
        return;
    };
    let upper_case = Origins::parse([&*pattern.to_ascii_uppercase()]);
    assert_eq!(upper_case.as_ref(), Ok(&origins));
    assert!(!origins.lists("null"));
    if origins.unmatchable().next().is_none() && !pattern.to_ascii_lowercase().contains("other") {
        assert!(!(origins.lists(origin) && origin.ends_with(".other")));
    }
});
