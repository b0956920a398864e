//! Reads and writes JSON without rounding the numbers in claims and parameters.
//!
//! `serde_json` reads a number that is not a 64-bit integer as a float, so two long IDs can become
//! one. Here such a *long number* is kept in a tagged object, and is written as a number again:
//!
//! ```text
//! the text                   the `Value`
//! 7, 0.25, 1e30              7, 0.25, 1e30
//! 100000000000000000001      {"$tidings.number": "100000000000000000001"}
//! ```
//!
//! Code that does not know the tag sees an object, which equals no other ID. A caller who writes
//! the tag has only spelled the number in another way.

use std::borrow::Cow;
use std::cmp::Ordering;

use serde::de::DeserializeOwned;
use serde_json::{Number, Value};

const TAG: &str = "$tidings.number";

/// Like [`serde_json::from_slice`], but keeps long numbers.
pub fn from_slice<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    serde_json::from_slice(&tag_long_numbers(json))
}

/// Prepares `json` for a parser that would round its long numbers.
pub fn tag_long_numbers(json: &[u8]) -> Cow<'_, [u8]> {
    let is_numeric = |byte: &&u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'E' | b'e');
    let mut tagged = Vec::new();
    let mut copied = 0;
    let mut position = 0;
    let mut is_in_string = false;
    while let Some(byte) = json.get(position) {
        let start = position;
        position += 1;
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => position += 1,
            b'0'..=b'9' | b'-' if !is_in_string => {
                position += json[position..].iter().take_while(is_numeric).count();
                let number = str::from_utf8(&json[start..position]).unwrap_or_default();
                if is_long(number) {
                    tagged.extend(&json[copied..start]);
                    tagged.extend(format!(r#"{{"{TAG}":"{number}"}}"#).bytes());
                    copied = position;
                }
            }
            _ => {}
        }
    }
    if tagged.is_empty() {
        return json.into();
    }
    tagged.extend(&json[copied..]);
    tagged.into()
}

/// Writes `value` with its long numbers as they were read.
pub fn to_string(value: &Value) -> String {
    if let Some(number) = long_number(value) {
        return number.to_owned();
    }
    match value {
        Value::Array(items) => format!(
            "[{}]",
            Vec::from_iter(items.iter().map(to_string)).join(",")
        ),
        Value::Object(members) => {
            let members = members
                .iter()
                .map(|(name, member)| format!("{}:{}", Value::from(&**name), to_string(member)));
            format!("{{{}}}", Vec::from_iter(members).join(","))
        }
        scalar => scalar.to_string(),
    }
}

/// The text of `value`, if it is a long number.
pub fn long_number(value: &Value) -> Option<&str> {
    let members = value.as_object().filter(|members| members.len() == 1)?;
    members.get(TAG)?.as_str().filter(|text| is_long(text))
}

/// The float that is nearest to `value`, if it is a number of any length.
pub fn as_f64(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| long_number(value)?.parse().ok())
}

/// True if the number in `text` comes back from a float as another number.
pub fn is_rounded(text: &str) -> bool {
    text.parse().is_ok_and(|float: f64| {
        significant_digits(text) != significant_digits(&format!("{float:e}"))
    })
}

/// True if `float` is at least 2^53, from where on one float stands for several integers.
pub fn is_beyond_exact_integers(float: f64) -> bool {
    float.abs() >= (1_u64 << f64::MANTISSA_DIGITS) as f64
}

/// Orders two numbers. Small ones count as floats, which is how a database may receive them.
pub(crate) fn order(left: &Value, right: &Value) -> Option<Ordering> {
    let float = as_f64(left)?;
    let rounded = float.partial_cmp(&as_f64(right)?)?;
    if rounded.is_ne() || !is_beyond_exact_integers(float) {
        return Some(rounded);
    }
    let [left, right] = [left, right].map(|number| significant_digits(&to_string(number)));
    // Numbers this close differ in their magnitudes only as 999…9 and 100…0 do.
    let magnitudes = match (left.bytes().next(), right.bytes().next()) {
        (Some(b'1'), Some(b'9')) => Ordering::Greater,
        (Some(b'9'), Some(b'1')) => Ordering::Less,
        _ => left.cmp(&right),
    };
    Some(if float < 0.0 {
        magnitudes.reverse()
    } else {
        magnitudes
    })
}

fn is_long(text: &str) -> bool {
    text.len() > f64::DIGITS as usize
        && text.parse().is_ok_and(|number: Number| number.is_f64())
        && (!text.contains(['.', 'E', 'e']) || is_rounded(text) && !is_printed_float(text))
}

/// True for a fraction as C's `%.17g` prints it, such as `0.10000000000000001` for 0.1.
fn is_printed_float(text: &str) -> bool {
    text.parse().is_ok_and(|float: f64| {
        !is_beyond_exact_integers(float)
            && significant_digits(text) == significant_digits(&format!("{float:.16e}"))
    })
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['E', 'e']).next().unwrap_or_default();
    mantissa
        .replace(['+', '-', '.'], "")
        .trim_matches('0')
        .to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(text: &str) -> Value {
        from_slice(text.as_bytes()).unwrap()
    }

    #[test]
    fn only_numbers_that_a_float_would_change_are_tagged() {
        for text in [
            "100000000000000000000",
            "-9223372036854775809",
            "9007199254740993.0",
        ] {
            assert_eq!(long_number(&read(text)), Some(text));
            let nested = format!(r#"{{"a\\":["\"{text}",{text}]}}"#);
            assert_eq!(to_string(&read(&nested)), nested);
        }
        for text in [
            "18446744073709551615",
            "0.10000000000000001",
            "0.30000000000000004",
            "1.50000000000000000",
            "1e30",
        ] {
            assert!(read(text).is_number(), "{text}");
        }
        for text in [
            "7",
            "0100000000000000000001",
            "100000000000000000001,\"sub\":1",
        ] {
            assert_eq!(long_number(&json!({TAG: text})), None);
        }
    }

    #[test]
    fn large_numbers_are_ordered_exactly() {
        let ascending = "-100000000000000000001 -1e20 9007199254740992.0 9007199254740993 \
            99999999999999999999 1e20 100000000000000000001 1.00000000000000000002e20";
        let numbers = ascending.split(' ').map(read).enumerate();
        for (left_rank, left) in numbers.clone() {
            for (right_rank, right) in numbers.clone() {
                assert_eq!(order(&left, &right), Some(left_rank.cmp(&right_rank)));
            }
        }
    }
}
