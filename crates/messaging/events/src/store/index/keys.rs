//! The keys of the index. Numbers are big-endian.
//!
//! | key | value |
//! |---|---|
//! | `a` KEY | `Aggregate` |
//! | `c` KEY 0 INCARNATION NUMBER | a complete `Chunk` |
//! | `h` KEY 0 CLIENT | the client's highest sequence number |
//! | `r` KEY 0 CLIENT \[SEQUENCE\] | `Receipt` |
//! | `t` BLOCK | the block's commit `Times` |
//! | `x` NAME | the `Horizon` of an `ORG/TYPE` or of one aggregate |
//! | `z` | `Checkpoint` |

pub(super) const AGGREGATE: u8 = b'a';
pub(super) const CHUNK: u8 = b'c';
pub(super) const HIGHEST: u8 = b'h';
pub(super) const RECEIPT: u8 = b'r';
pub(super) const HORIZON: u8 = b'x';
pub(super) const CHECKPOINT: &[u8] = b"z";

pub(super) fn aggregate_key(key: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 + key.len());
    push_aggregate_key(key, &mut bytes);
    bytes
}

pub(super) fn push_aggregate_key(key: &str, out: &mut Vec<u8>) {
    out.push(AGGREGATE);
    out.extend_from_slice(key.as_bytes());
}

pub(super) fn chunk_key(key: &str, incarnation: u64, number: u64) -> Vec<u8> {
    [
        &[CHUNK],
        key.as_bytes(),
        &[0],
        &incarnation.to_be_bytes(),
        &number.to_be_bytes(),
    ]
    .concat()
}

/// The name in a key, and what follows the zero after it.
pub(super) fn split_key(key: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = key[1..].splitn(2, |byte| *byte == 0);
    let name = parts.next().unwrap_or_default();
    (name, parts.next().unwrap_or_default())
}

pub(super) fn horizon_key(name: &str) -> Vec<u8> {
    [&[HORIZON], name.as_bytes()].concat()
}

pub(super) fn times_key(block: u64) -> Vec<u8> {
    [&b"t"[..], &block.to_be_bytes()].concat()
}

pub(super) fn highest_key(key: &str, client: [u8; 16]) -> Vec<u8> {
    [&[HIGHEST], key.as_bytes(), &[0], &client].concat()
}

pub(super) fn receipt_key(key: &str, client: [u8; 16], sequence: Option<u64>) -> Vec<u8> {
    let sequence = sequence.map(u64::to_be_bytes);
    [
        &[RECEIPT],
        key.as_bytes(),
        &[0],
        &client,
        sequence.as_slice().as_flattened(),
    ]
    .concat()
}
