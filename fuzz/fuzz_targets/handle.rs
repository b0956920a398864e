//! The handle decoder: nothing opens without the key, and nothing inside a handle causes a panic.

#![no_main]

use libfuzzer_sys::fuzz_target;
use posted::HandleKey;
use rows::Secret;

fuzz_target!(|input: &[u8]| HandleKey::new(&Secret::new("a secret for fuzzing")).fuzz(input));
