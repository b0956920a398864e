//! Writes a column's value as JSON.

use database::{Type, Value};
use serde::de::IgnoredAny;
use sql::{Encoding, OutputColumn};

use crate::results::record::{text, write_json};

/// JavaScript represents every integer up to here.
const SAFE_INTEGER_MAX: u64 = 1 << 53;

pub(crate) fn write_column(value: &Value, column: &OutputColumn, out: &mut Vec<u8>) {
    match (value, column.encoding) {
        (Value::Text(time), Encoding::Rfc3339) => write_time(time, out),
        (Value::Text(array), Encoding::Array(element)) => {
            let start = out.len();
            // Bounds such as `[0:1]=` can precede the elements.
            let elements = &array[array.find('{').unwrap_or(0)..];
            if write_array(elements, element, DIMENSIONS_MAX, out) != Some("") {
                out.truncate(start);
                write_json(array, out);
            }
        }
        _ => write_value(value, column.kind, out),
    }
}

fn write_value(value: &Value, kind: Type, out: &mut Vec<u8>) {
    match (value, kind) {
        (Value::Null, _) => write_json(&(), out),
        (Value::Int(int @ (0 | 1)), Type::Bool) => write_json(&(*int == 1), out),
        (Value::Int(int), _) if int.unsigned_abs() <= SAFE_INTEGER_MAX => write_json(int, out),
        (Value::Float(float), _) if float.is_finite() => write_json(float, out),
        // In valid JSON a line break is white space, and would end an NDJSON record.
        (Value::Text(json), Type::Json) if serde_json::from_str::<IgnoredAny>(json).is_ok() => {
            out.extend(json.bytes().filter(|it| !b"\r\n".contains(it)));
        }
        (Value::Text(text), _) => write_json(text, out),
        _ => write_json(&text(value), out),
    }
}

/// Converts `2026-01-02 03:04:05+09`. A timestamp without a zone is taken as UTC, as ORMs do.
/// A date needs no change, and RFC 3339 has no form for `infinity` or a year BC.
fn write_time(text: &str, out: &mut Vec<u8>) {
    let Some((date, time)) = text.split_once(' ').filter(|_| !text.ends_with("BC")) else {
        return write_json(&text, out);
    };
    let (clock, offset) = time.split_at(time.find(['+', '-', 'Z']).unwrap_or(time.len()));
    let timestamp = match offset {
        "" | "+00" => format!("{date}T{clock}Z"),
        hours if hours.len() == 3 => format!("{date}T{time}:00"),
        _ => format!("{date}T{time}"),
    };
    write_json(&timestamp, out);
}

/// As in Postgres.
const DIMENSIONS_MAX: usize = 6;

/// Converts the array such as `{1,"a b",NULL}` that `text` starts with, and returns the rest.
fn write_array<'a>(
    text: &'a str,
    kind: Type,
    dimensions: usize,
    out: &mut Vec<u8>,
) -> Option<&'a str> {
    let mut rest = text.strip_prefix('{')?;
    out.push(b'[');
    let start = out.len();
    while !rest.starts_with('}') {
        if out.len() > start {
            rest = rest.strip_prefix(',')?;
            out.push(b',');
        }
        rest = if rest.starts_with('{') {
            write_array(rest, kind, dimensions.checked_sub(1)?, out)?
        } else {
            let (element, after) = split_element(rest)?;
            write_element(element.as_deref(), kind, out);
            after
        };
    }
    out.push(b']');
    Some(&rest[1..])
}

/// The first element, which is `None` for NULL, and the text after it.
pub(crate) fn split_element(text: &str) -> Option<(Option<String>, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (element, rest) = text.split_at(text.find([',', '}'])?);
        return Some(((element != "NULL").then(|| element.to_owned()), rest));
    };
    let mut characters = quoted.chars();
    let mut element = String::new();
    loop {
        match characters.next()? {
            '"' => return Some((Some(element), characters.as_str())),
            '\\' => element.push(characters.next()?),
            other => element.push(other),
        }
    }
}

fn write_element(element: Option<&str>, kind: Type, out: &mut Vec<u8>) {
    let value = match (element, kind) {
        (None, _) => Value::Null,
        (Some(time), Type::Time) => return write_time(time, out),
        (Some(truth), Type::Bool) => Value::Int((truth == "t").into()),
        (Some(digits), Type::Int) if let Ok(int) = digits.parse() => Value::Int(int),
        (Some(digits), Type::Float) if let Ok(float) = digits.parse() => Value::Float(float),
        (Some(text), _) => text.into(),
    };
    write_value(&value, kind, out);
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_text_in_an_array_column_gives_json(text in r#"\{(NULL|[{}",\\ 1é+]){0,12}\}"#) {
            for element in [Type::Int, Type::Json, Type::Text, Type::Time] {
                let column = OutputColumn {
                    name: String::new(),
                    kind: Type::Array,
                    is_nullable: false,
                    encoding: Encoding::Array(element),
                    schema: serde_json::Value::Null,
                };
                let mut json = Vec::new();
                write_column(&text.as_str().into(), &column, &mut json);
                assert!(serde_json::from_slice::<IgnoredAny>(&json).is_ok());
            }
        }
    }
}
