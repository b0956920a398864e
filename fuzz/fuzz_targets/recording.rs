//! The bodies, the ID and the scope of a recording.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| recordings::fuzz_recording(input));
