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
#[serde(rename_all = "snake_case")]
pub(super) enum PackedList {
    /// Each integer less the one before it. IDs that are near each other then take a few bits.
    Differences(Vec<i64>),
    /// The same for whole reals, which is how some of SQLite's drivers bind IDs.
    RealDifferences(Vec<i64>),
    Values(Json),
}

impl From<Json> for PackedList {
    fn from(list: Json) -> Self {
        let whole_real = |value: &Json| {
            let integer = value.as_f64()? as i64;
            (value.is_f64() && *value == integer as f64).then_some(integer)
        };
        let integers = differences(&list, Json::as_i64).map(Self::Differences);
        integers
            .or_else(|| differences(&list, whole_real).map(Self::RealDifferences))
            .unwrap_or(Self::Values(list))
    }
}

impl From<PackedList> for Json {
    fn from(list: PackedList) -> Self {
        match list {
            PackedList::Differences(differences) => sums(differences).collect(),
            PackedList::RealDifferences(differences) => {
                sums(differences).map(|sum| sum as f64).collect()
            }
            PackedList::Values(values) => values,
        }
    }
}

fn differences(list: &Json, to_integer: impl Fn(&Json) -> Option<i64>) -> Option<Vec<i64>> {
    let mut previous = 0;
    let difference = |value: &Json| {
        let integer = to_integer(value)?;
        Some(integer.wrapping_sub(std::mem::replace(&mut previous, integer)))
    };
    list.as_array()?.iter().map(difference).collect()
}

fn sums(differences: Vec<i64>) -> impl Iterator<Item = i64> {
    differences.into_iter().scan(0_i64, |sum, difference| {
        *sum = sum.wrapping_add(difference);
        Some(*sum)
    })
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
