//! Compresses the parts of a handle.
//!
//! Each part is compressed alone, so that a handle's length does not show whether a value that a
//! user chose resembles a secret one.

use std::io::Read;

use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// Twice the size of a request, whose text can grow when it is escaped again.
const PART_BYTES_MAX: u64 = 512 << 10;

/// The values of one list.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum PackedList {
    /// Each integer less the one before it. IDs that are near each other then take a few bits.
    Differences(Vec<i64>),
    Values(Json),
}

impl From<Json> for PackedList {
    fn from(list: Json) -> Self {
        let mut previous = 0;
        let difference = |value: &Json| {
            let integer = value.as_i64()?;
            Some(integer.wrapping_sub(std::mem::replace(&mut previous, integer)))
        };
        let values = list.as_array();
        let differences = values.and_then(|values| values.iter().map(difference).collect());
        differences.map_or(Self::Values(list), Self::Differences)
    }
}

impl From<PackedList> for Json {
    fn from(list: PackedList) -> Self {
        let mut sum = 0_i64;
        let add = |difference| {
            sum = sum.wrapping_add(difference);
            sum
        };
        match list {
            PackedList::Differences(differences) => differences.into_iter().map(add).collect(),
            PackedList::Values(values) => values,
        }
    }
}

/// Appends the compressed JSON of `value`.
pub(super) fn deflate(value: &impl Serialize, bytes: &mut Vec<u8>) {
    DeflateEncoder::new(&to_json(value)[..], Compression::default())
        .read_to_end(bytes)
        .expect("it reads from memory");
}

/// Reads what [`deflate`] has written, and moves `bytes` past it.
pub(super) fn inflate<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let mut json = Vec::new();
    DeflateDecoder::new(bytes)
        .take(PART_BYTES_MAX)
        .read_to_end(&mut json)
        .ok()?;
    serde_json::from_slice(&json).ok()
}

pub(super) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("it is plain data")
}
