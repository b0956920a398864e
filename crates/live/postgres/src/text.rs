//! Converts values to and from the text format of Postgres.

use std::borrow::Cow;

use database::{Type, Value};
use jiff::Timestamp;

use crate::reader::Malformed;

pub(crate) fn decode(kind: Type, bytes: &[u8]) -> Result<Value, Malformed> {
    let text = str::from_utf8(bytes).map_err(|_| Malformed)?;
    Ok(match kind {
        Type::Bool => Value::Int((text == "t").into()),
        Type::Int => Value::Int(text.parse().map_err(|_| Malformed)?),
        Type::Float => Value::Float(text.parse().map_err(|_| Malformed)?),
        Type::Time => in_utc(text).as_deref().unwrap_or(text).into(),
        _ => text.into(),
    })
}

/// Converts a timestamp with another offset to what Postgres prints in UTC.
fn in_utc(text: &str) -> Option<String> {
    let has_other_offset = text.get(19..)?.contains(['+', '-']) && !text.ends_with("+00");
    let timestamp: Timestamp = has_other_offset.then(|| text.parse().ok())??;
    Some(timestamp.strftime("%Y-%m-%d %H:%M:%S%.f+00").to_string())
}

/// Returns `None` for NULL. Postgres accepts 0 and 1 as booleans.
pub(crate) fn encode(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::Null | Value::Unchanged => None,
        Value::Int(int) => Some(int.to_string().into()),
        Value::Float(float) => Some(float.to_string().into()),
        Value::Text(text) => Some(Cow::Borrowed(text)),
        Value::Blob(blob) => Some(format!("\\x{}", hex(blob)).into()),
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Builds an array literal.
pub(crate) fn array(items: impl IntoIterator<Item = impl ToString>) -> Value {
    let quote = |item: String| format!("\"{}\"", item.replace('\\', "\\\\").replace('"', "\\\""));
    let items = Vec::from_iter(items.into_iter().map(|it| quote(it.to_string())));
    format!("{{{}}}", items.join(",")).as_str().into()
}

/// How to decode a result column. Postgres reports the base type for a domain.
pub(crate) const fn result_type(oid: u32) -> Type {
    match oid {
        16 => Type::Bool,
        20 | 21 | 23 => Type::Int,
        700 | 701 => Type::Float,
        1184 => Type::Time,
        _ => Type::Other,
    }
}

/// Access to the rows of our own queries. NULL reads as empty, zero or false.
pub(crate) trait Fields {
    fn text(&self, index: usize) -> &str;

    fn int(&self, index: usize) -> u64;

    fn optional_text(&self, index: usize) -> Option<String> {
        Some(self.text(index).to_owned()).filter(|text| !text.is_empty())
    }

    fn flag(&self, index: usize) -> bool {
        self.int(index) != 0
    }

    fn oid(&self, index: usize) -> u32 {
        self.text(index).parse().unwrap_or(0)
    }

    /// Reads an array of numbers.
    fn numbers(&self, index: usize) -> Vec<u32> {
        self.text(index)
            .split(['{', ',', '}'])
            .flat_map(str::parse)
            .collect()
    }

    fn lsn(&self, index: usize) -> Result<u64, Malformed> {
        let (high, low) = self.text(index).split_once('/').ok_or(Malformed)?;
        let parse = |half| u64::from_str_radix(half, 16).map_err(|_| Malformed);
        Ok(parse(high)? << 32 | parse(low)?)
    }
}

impl Fields for [Value] {
    fn text(&self, index: usize) -> &str {
        match self.get(index) {
            Some(Value::Text(text)) => text,
            _ => "",
        }
    }

    fn int(&self, index: usize) -> u64 {
        match self.get(index) {
            Some(&Value::Int(int)) => int.try_into().unwrap_or(0),
            _ => 0,
        }
    }
}
