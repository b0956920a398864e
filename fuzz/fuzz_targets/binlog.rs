//! The events, columns and statements of MySQL's binary log.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| mysql::fuzz_binlog(input));
