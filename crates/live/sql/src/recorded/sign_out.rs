//! Distinguishes an update that ends a session from one that renews it, without decoding its data.
//!
//! Each value has a weight, and pages are signalled when the total weight of a session falls:
//!
//! ```text
//! the expiry moves to next week, and the data gets a new signature     the same weight
//! a cart is added to the data                                          more
//! the data is cleared, the user is NULL, or the expiry is yesterday    less
//! ```
//!
//! Data that shrinks for another reason costs a needless refetch.

use database::Value;
use jiff::Timestamp;

use super::moving::iso_time;

/// Compressed data varies by a few bytes. A key with a user's ID takes more than this.
const BYTES_PER_UNIT: usize = 16;

/// More than the weight of any data.
const VALID: u64 = 1 << 32;

/// What a column of a session table holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionColumn {
    /// The serialised session.
    Data,
    /// The time at which it ends.
    Expiry,
    /// Its user's ID, or NULL.
    User,
}

impl SessionColumn {
    /// The weight of `value` at present. A value that is too large to be read has the most.
    pub fn weight(self, value: &Value) -> u64 {
        match (self, value) {
            (_, Value::Null) => 0,
            (Self::Data, Value::Text(text)) => (text.len() / BYTES_PER_UNIT) as u64,
            (Self::Expiry, _) if is_past(value) => 0,
            _ => VALID,
        }
    }
}

fn is_past(time: &Value) -> bool {
    let now = Timestamp::now();
    match time {
        Value::Text(text) => iso_time(text).is_some_and(|unix_s| unix_s < now.as_second() as f64),
        Value::Int(unix_ms) if *unix_ms > 100 * now.as_second() => *unix_ms < now.as_millisecond(),
        Value::Int(unix_s) => *unix_s < now.as_second(),
        _ => false,
    }
}
