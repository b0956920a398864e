//! Compresses large JSON messages, once for all who receive the same rows.
//!
//! The messages for two subscribers of one result differ in their cursors and scopes, which lie
//! outside the array of rows. DEFLATE blocks can be concatenated, so only the array is compressed,
//! and it is cached by its hash:
//!
//! ```text
//! {"t":"snapshot","cursor":"e:7","rows":[  {"key":…},{"key":…}  ],"scope":"live:Ab3…"}
//! stored block                             cached blocks        stored block
//! ```
//!
//! No block refers to an earlier message, so a connection needs no state. A handle in the scope is
//! never compressed together with rows, whose size could otherwise reveal it.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};

use crate::ContentHash;

/// Shorter messages take only a few packets, and are not worth the CPU time.
pub const COMPRESSED_LEN_MIN: usize = 4 << 10;

/// The cache needs to last only while subscribers ask for the same rows, as after a restart.
const CACHE_BYTES_MAX: usize = 4 << 20;
const CACHE_ENTRIES_MAX: usize = 1_024;

/// Higher levels take much longer, and gain little on rows.
const LEVEL: Compression = Compression::new(2);

/// DEFLATE, with no name or time, from an unknown system (RFC 1952).
const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
const EMPTY_FINAL_BLOCK: [u8; 5] = [1, 0, 0, 0xff, 0xff];

/// Compresses messages, and remembers the most recent ones.
#[derive(Debug, Default)]
pub struct Compressor {
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    /// The oldest is first.
    entries: VecDeque<(ContentHash, Bytes)>,
    bytes: usize,
}

impl Compressor {
    /// Returns `json` in the gzip format.
    pub fn gzip(&self, json: &[u8]) -> Vec<u8> {
        let mut crc = Crc::new();
        crc.update(json);
        let mut out = GZIP_HEADER.to_vec();
        self.blocks(json, &mut out);
        out.extend_from_slice(&EMPTY_FINAL_BLOCK);
        out.extend_from_slice(&crc.sum().to_le_bytes());
        out.extend_from_slice(&crc.amount().to_le_bytes());
        out
    }

    /// Appends `json` as DEFLATE blocks, of which none is final and the last ends on a whole byte.
    pub(crate) fn blocks(&self, json: &[u8], out: &mut Vec<u8>) {
        let (head, array, tail) = split_at_array(json);
        store(head, out);
        let hash = ContentHash::of(array);
        let cached = self.cache().get(hash);
        out.extend_from_slice(&cached.unwrap_or_else(|| {
            let compressed = compress(array);
            self.cache().insert(hash, compressed.clone());
            compressed
        }));
        store(tail, out);
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache {
    fn get(&self, hash: ContentHash) -> Option<Bytes> {
        let entry = self.entries.iter().rfind(|(known, _)| *known == hash);
        entry.map(|(_, compressed)| compressed.clone())
    }

    /// The new entry stays even if it is over the limit, since it is the most costly to repeat.
    fn insert(&mut self, hash: ContentHash, compressed: Bytes) {
        self.bytes += compressed.len();
        while (self.bytes > CACHE_BYTES_MAX || self.entries.len() == CACHE_ENTRIES_MAX)
            && let Some((_, evicted)) = self.entries.pop_front()
        {
            self.bytes -= evicted.len();
        }
        self.entries.push_back((hash, compressed));
    }
}

/// Splits at the first `[` and the last `]`. Any split gives a correct result, so a bracket within
/// a string does no harm.
fn split_at_array(json: &[u8]) -> (&[u8], &[u8], &[u8]) {
    let start = json.iter().position(|byte| *byte == b'[').unwrap_or(0);
    let (head, rest) = json.split_at(start);
    let end = rest.iter().rposition(|byte| *byte == b']');
    let (array, tail) = rest.split_at(end.unwrap_or(rest.len()));
    (head, array, tail)
}

fn compress(bytes: &[u8]) -> Bytes {
    let mut encoder = DeflateEncoder::new(Vec::new(), LEVEL);
    // A flush ends on a whole byte, without a final block.
    let flushed = encoder.write_all(bytes).and_then(|()| encoder.flush());
    flushed.expect("a vector takes any bytes");
    Bytes::copy_from_slice(encoder.get_ref())
}

/// Appends `bytes` uncompressed (RFC 1951, section 3.2.4).
fn store(bytes: &[u8], out: &mut Vec<u8>) {
    for chunk in bytes.chunks(u16::MAX.into()) {
        let len = chunk.len() as u16;
        out.push(0);
        out.extend_from_slice(&len.to_le_bytes());
        out.extend_from_slice(&(!len).to_le_bytes());
        out.extend_from_slice(chunk);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn messages_with_the_same_array_share_one_entry(
            heads in prop::array::uniform2("[a-z\\]]{0,9}"),
            array in "[ab\\[\\]]{0,200}",
            repeats in prop::sample::select(vec![1, 9_000]),
        ) {
            let compressor = Compressor::default();
            for head in heads {
                let json = format!("{}[{array}]}}", head.repeat(repeats));
                let mut inflated = String::new();
                let gzip = compressor.gzip(json.as_bytes());
                GzDecoder::new(&gzip[..]).read_to_string(&mut inflated).unwrap();
                prop_assert_eq!(inflated, json);
            }
            prop_assert_eq!(compressor.cache().entries.len(), 1);
        }
    }

    #[test]
    fn the_cache_is_bounded_but_keeps_the_newest_entry() {
        let mut cache = Cache::default();
        let hash = |number: usize| ContentHash::of(&number.to_le_bytes());
        for number in 0..2 * CACHE_ENTRIES_MAX {
            cache.insert(hash(number), Bytes::from_static(b"x"));
        }
        assert_eq!(cache.bytes, CACHE_ENTRIES_MAX);
        cache.insert(hash(0), vec![0; CACHE_BYTES_MAX + 1].into());
        assert_eq!(cache.entries.len(), 1);
        assert!(cache.get(hash(0)).is_some());
    }
}
