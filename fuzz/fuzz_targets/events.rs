//! The event log's input: names and scopes round trip, and a batch ignores a BOM and blank lines.

#![no_main]

use events::{Key, Scope, input};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let _ = input::appends(bytes);
    if let Ok(events) = input::events(bytes) {
        let saved = ["\u{feff}".as_bytes(), bytes, b"\r\n\r\n"].concat();
        assert_eq!(input::events(&saved).ok(), Some(events));
    }
    let text = String::from_utf8_lossy(bytes);
    if let Ok(scope) = text.parse::<Scope>() {
        assert_eq!(scope.to_string().parse().ok(), Some(scope));
    }
    if let Ok(key) = text.parse::<Key>() {
        assert_eq!(
            format!("events:{key}").parse().ok(),
            Some(Scope::from(&key))
        );
        assert_eq!(key.as_str().parse().ok(), Some(key));
    }
});
