//! The body of a Mark batch: what is decoded is encoded and decoded to the same documents.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use wire::batch::{decode, encode};

fuzz_target!(|body: &[u8]| {
    for len in 1..4 {
        if let Some(documents) = decode(Bytes::copy_from_slice(body), len) {
            assert_eq!(documents.len(), len);
            assert_eq!(decode(encode(&documents), len), Some(documents));
        }
    }
});
