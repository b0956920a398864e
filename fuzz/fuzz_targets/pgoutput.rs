//! Postgres replication messages: commits have complete keys and stay within their memory limit.

#![no_main]

#[path = "../../crates/live/postgres/tests/postgres/decoder/property.rs"]
mod property;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    property::check(input);
});
