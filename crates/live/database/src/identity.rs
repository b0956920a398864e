//! The encodings from which stored and cluster-wide identities are computed.
//!
//! Their values are in `resume.db`, cursors and shape handles, and the nodes of a cluster must
//! agree on them. Every byte is therefore part of a format; see "Identities" in `docs/formats.md`.

use std::fmt::{self, Display, Write};
use std::hash::Hasher;

use siphasher::sip::SipHasher13;

use crate::value::{Row, Value};

/// SipHash-1-3 with a zero key, over the binary encoding of the fields that are added.
#[derive(Debug, Default)]
pub struct Digest(SipHasher13);

impl Digest {
    /// Starts a digest with no fields.
    #[inline]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds one byte.
    #[inline]
    pub fn byte(&mut self, byte: u8) -> &mut Self {
        self.0.write_u8(byte);
        self
    }

    /// Adds bytes, preceded by their length.
    #[inline]
    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.integer(bytes.len() as u64).0.write(bytes);
        self
    }

    /// Adds an integer or a length as eight little-endian bytes.
    #[inline]
    pub fn integer(&mut self, integer: u64) -> &mut Self {
        self.0.write_u64(integer.to_le());
        self
    }

    /// Adds a string, followed by a byte that UTF-8 never contains.
    #[inline]
    pub fn string(&mut self, string: &str) -> &mut Self {
        self.0.write(string.as_bytes());
        self.byte(0xff)
    }

    /// Adds a row. Values that compare as equal, such as 1 and 1.0, have the same encoding.
    #[inline]
    pub fn row(&mut self, values: &[Value]) -> &mut Self {
        self.integer(values.len() as u64);
        for value in values {
            match value {
                Value::Null => self.byte(0),
                Value::Int(int) => self.byte(1).integer(int.cast_unsigned()),
                Value::Float(float) if float.is_nan() => self.byte(1),
                Value::Float(float) if Value::Int(*float as i64) == *value => {
                    self.byte(1).integer((*float as i64).cast_unsigned())
                }
                Value::Float(float) => self.byte(1).integer(float.to_bits()).byte(0),
                Value::Text(text) => self.byte(2).string(text),
                Value::Blob(blob) => self.byte(3).bytes(blob),
                Value::Unchanged => self.byte(4),
            };
        }
        self
    }

    /// Returns the hash of the fields.
    #[inline]
    pub fn finish(&self) -> u64 {
        self.0.finish()
    }
}

/// The text encoding of a string: in double quotes, with escapes.
pub fn string(string: &str) -> impl Display {
    fmt::from_fn(move |out| {
        out.write_char('"')?;
        for character in string.chars() {
            match character {
                '"' | '\\' => write!(out, "\\{character}"),
                '\0' => out.write_str("\\0"),
                '\t' => out.write_str("\\t"),
                '\n' => out.write_str("\\n"),
                '\r' => out.write_str("\\r"),
                ..' ' | '\x7f'..='\u{9f}' => write!(out, "\\u{{{:x}}}", u32::from(character)),
                _ => out.write_char(character),
            }?;
        }
        out.write_char('"')
    })
}

/// The text encoding of a list, given that of an item: `[a, b]`.
pub fn list<'a, T, D: Display>(items: &'a [T], encode: impl Fn(&'a T) -> D) -> impl Display {
    fmt::from_fn(move |out| {
        out.write_char('[')?;
        for (index, item) in items.iter().enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            write!(out, "{separator}{}", encode(item))?;
        }
        out.write_char(']')
    })
}

/// The text encoding of rows: `[[Int(1), Text("a")], [Null]]`.
pub fn rows(rows: &[Row]) -> impl Display {
    list(rows, |row| list(row, value))
}

fn value(value: &Value) -> impl Display {
    fmt::from_fn(move |out| match value {
        Value::Null => out.write_str("Null"),
        Value::Int(int) => write!(out, "Int({int})"),
        Value::Float(float) if *float != 0.0 && !(1e-4..1e16).contains(&float.abs()) => {
            write!(out, "Float({float:e})")
        }
        Value::Float(float) if float.fract() == 0.0 => write!(out, "Float({float}.0)"),
        Value::Float(float) => write!(out, "Float({float})"),
        Value::Text(text) => write!(out, "Text({})", string(text)),
        Value::Blob(blob) => write!(out, "Blob({})", list(blob, |byte| byte)),
        Value::Unchanged => out.write_str("Unchanged"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are those of release `6ed87b7`.
    #[test]
    fn digests_have_known_values() {
        for (value, expected) in [
            (Value::Null, 0xd033_24c7_2426_9852),
            (Value::Int(-2), 0x0ccb_cb5f_ea53_45d5),
            (Value::Float(-2.0), 0x0ccb_cb5f_ea53_45d5),
            (Value::Float(0.5), 0xffdd_1d92_a150_78d7),
            (Value::Float(f64::INFINITY), 0xf233_0d79_8251_83fa),
            (Value::Float(f64::NAN), 0x1eb0_f83e_36d6_c5c0),
            (Value::from("thé"), 0xf4e6_67bf_dd04_5d44),
            (Value::Blob([0, 255].into()), 0x0386_1a22_15c6_8050),
            (Value::Unchanged, 0xe628_cc77_66cb_8017),
        ] {
            let row = [value, Value::Int(7)];
            assert_eq!(Digest::new().row(&row).finish(), expected, "{row:?}");
        }
    }

    #[test]
    fn values_have_known_text() {
        let floats = [
            -0.0,
            0.1,
            1e-4,
            9e-5,
            1e15,
            -1.5e16,
            f64::INFINITY,
            f64::NAN,
        ];
        let others = [
            Value::Null,
            Value::Int(-2),
            Value::Blob([0, 255].into()),
            Value::Unchanged,
        ];
        assert_eq!(
            rows(&[floats.map(Value::Float).into(), [].into(), others.into()]).to_string(),
            "[[Float(-0.0), Float(0.1), Float(0.0001), Float(9e-5), Float(1000000000000000.0), \
             Float(-1.5e16), Float(inf), Float(NaN)], [], \
             [Null, Int(-2), Blob([0, 255]), Unchanged]]"
        );
        assert_eq!(
            value(&"'é\"\\\0\t\n\r\x1b\u{85}".into()).to_string(),
            r#"Text("'é\"\\\0\t\n\r\u{1b}\u{85}")"#
        );
    }

    #[test]
    fn escapes_do_not_depend_on_the_unicode_version() {
        let text = "e\u{301}\u{a0}\u{200d}\u{10ffff}";
        assert_eq!(string(text).to_string(), format!("\"{text}\""));
    }
}
