//! One column of a row image. The table's event gives its length, and the catalog its meaning.

use database::Value;
use jiff::Timestamp;
use jiff::tz::Offset;

use super::reader::{Reader, big_endian, little_endian};
use crate::schema::Encoding;
use crate::value::{self, DateTime};

/// The characters of the bytes 0x80 to 0x9f in MySQL's `latin1`, which is Windows-1252.
const LATIN1_EXTRAS: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

/// How a column is stored in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    /// In this many bytes.
    Fixed(usize),
    /// After its length, which has this many bytes.
    Prefixed(usize),
    Date,
    DateTime {
        digits: u8,
    },
    Timestamp {
        digits: u8,
    },
}

impl Storage {
    /// Reads the `metadata` of a column with this `type_code`. Returns `None` for a type whose
    /// length is unknown, such as a compressed column or a time in the format of MySQL 5.5.
    pub(super) fn parse(type_code: u8, metadata: &mut Reader<'_>) -> Option<Self> {
        let string = |len_max: u64| Self::Prefixed(if len_max < 256 { 1 } else { 2 });
        Some(match type_code {
            // TINYINT and YEAR, SMALLINT, MEDIUMINT, INT, BIGINT.
            1 | 13 => Self::Fixed(1),
            2 => Self::Fixed(2),
            9 => Self::Fixed(3),
            3 => Self::Fixed(4),
            8 => Self::Fixed(8),
            // FLOAT, DOUBLE.
            4 | 5 => Self::Fixed(metadata.byte()?.into()),
            10 => Self::Date,
            // VARCHAR and VARBINARY.
            15 => string(metadata.integer(2)?),
            // BIT: the bits of a partial byte, and the whole bytes.
            16 => Self::Fixed(usize::from(metadata.byte()? > 0) + usize::from(metadata.byte()?)),
            17 => Self::Timestamp {
                digits: metadata.byte()?,
            },
            18 => Self::DateTime {
                digits: metadata.byte()?,
            },
            // TIME.
            19 => Self::Fixed(3 + fraction_len(metadata.byte()?)),
            // VECTOR, JSON, BLOB and TEXT, GEOMETRY.
            242 | 245 | 252 | 255 => Self::Prefixed(metadata.byte()?.into()),
            // DECIMAL.
            246 => {
                let precision = metadata.byte()?;
                let scale = metadata.byte()?;
                Self::Fixed(decimal_len(precision.checked_sub(scale)?) + decimal_len(scale))
            }
            254 => match (metadata.byte()?, metadata.byte()?) {
                // ENUM, SET.
                (247 | 248, len) => Self::Fixed(len.into()),
                // CHAR and BINARY keep the high bits of their length in the type, inverted.
                (real_type, len) => string(u64::from(!real_type & 0x30) << 4 | u64::from(len)),
            },
            _ => return None,
        })
    }

    /// Takes the bytes of one value.
    pub(super) fn read<'a>(self, reader: &mut Reader<'a>) -> Option<&'a [u8]> {
        match self {
            Self::Fixed(len) => reader.bytes(len),
            Self::Prefixed(prefix_len) => reader.prefixed(prefix_len),
            Self::Date => reader.bytes(3),
            Self::DateTime { digits } => reader.bytes(5 + fraction_len(digits)),
            Self::Timestamp { digits } => reader.bytes(4 + fraction_len(digits)),
        }
    }

    /// The value that a read would return, or `None` if `bytes` do not fit `encoding`.
    pub(super) fn decode(self, encoding: &Encoding, bytes: &[u8]) -> Option<Value> {
        Some(match (encoding, self) {
            (Encoding::Unknown, _) => Value::Unchanged,
            (Encoding::Unsigned, Self::Fixed(1..=8)) => value::unsigned(little_endian(bytes)),
            (Encoding::Signed, Self::Fixed(len @ 1..=8)) => {
                let spare_bits = 64 - 8 * len;
                Value::Int((little_endian(bytes) << spare_bits).cast_signed() >> spare_bits)
            }
            (Encoding::Float, Self::Fixed(4)) => {
                Value::Float(f32::from_le_bytes(bytes.try_into().ok()?).into())
            }
            (Encoding::Float, Self::Fixed(8)) => {
                Value::Float(f64::from_le_bytes(bytes.try_into().ok()?))
            }
            (Encoding::Utf8, Self::Prefixed(_)) => str::from_utf8(bytes).ok()?.into(),
            (Encoding::Latin1, Self::Prefixed(_)) => latin1(bytes)?.as_str().into(),
            (Encoding::Binary { len_min }, Self::Prefixed(_)) => {
                Value::Blob(padded(bytes, *len_min).into())
            }
            (Encoding::Uuid, Self::Prefixed(_)) => uuid(&padded(bytes, 16))?,
            (Encoding::Enum(labels), Self::Fixed(1..=2)) => match little_endian(bytes) {
                // What a server without strict mode stores for an invalid label.
                0 => "".into(),
                number => labels.get(number as usize - 1)?.as_str().into(),
            },
            (Encoding::Time, Self::Date) => {
                let bits = little_endian(bytes) as u32;
                value::date([bits >> 9, bits >> 5 & 15, bits & 31])
            }
            (Encoding::Time, Self::DateTime { digits }) => date_time(bytes)?.to_value(digits),
            (Encoding::Time, Self::Timestamp { digits }) => timestamp(bytes)?.to_value(digits),
            _ => return None,
        })
    }
}

/// Each byte holds two digits of a second.
fn fraction_len(digits: u8) -> usize {
    digits.div_ceil(2).into()
}

/// Nine digits take four bytes, and the remaining ones as few as hold them.
fn decimal_len(digits: u8) -> usize {
    usize::from(digits / 9 * 4 + (digits % 9).div_ceil(2))
}

fn padded(bytes: &[u8], len_min: usize) -> Vec<u8> {
    let mut padded = bytes.to_vec();
    padded.resize(len_min.max(bytes.len()), 0);
    padded
}

fn latin1(bytes: &[u8]) -> Option<String> {
    let letter = |byte: &u8| match byte {
        0x80..0xa0 => LATIN1_EXTRAS.chars().nth(usize::from(byte - 0x80)),
        _ => Some(char::from(*byte)),
    };
    bytes.iter().map(letter).collect()
}

fn uuid(bytes: &[u8]) -> Option<Value> {
    let mut text = format!("{:032x}", u128::from_be_bytes(bytes.try_into().ok()?));
    for offset in [8, 13, 18, 23] {
        text.insert(offset, '-');
    }
    Some(text.as_str().into())
}

fn micros(fraction: &[u8]) -> Option<u32> {
    let scale = [0, 10_000, 100, 1].get(fraction.len())?;
    Some(big_endian(fraction) as u32 * scale)
}

/// After a sign bit: 17 bits for `year * 13 + month`, 5 for the day and the hour, and 6 for the
/// minute and the second.
fn date_time(bytes: &[u8]) -> Option<DateTime> {
    let (whole, fraction) = bytes.split_at_checked(5)?;
    let field = |shift: u32, bits: u32| (big_endian(whole) >> shift & ((1 << bits) - 1)) as u32;
    let months = field(22, 17);
    Some(DateTime {
        date: [months / 13, months % 13, field(17, 5)],
        time: [field(12, 5), field(6, 6), field(0, 6)],
        micros: micros(fraction)?,
    })
}

/// Seconds since 1970, where 0 stands for the zero date.
fn timestamp(bytes: &[u8]) -> Option<DateTime> {
    let (seconds, fraction) = bytes.split_at_checked(4)?;
    let seconds = Timestamp::from_second(big_endian(seconds).cast_signed()).ok()?;
    let utc = Offset::UTC.to_datetime(seconds);
    let date = match big_endian(bytes) {
        0 => [0; 3],
        _ => [utc.year(), utc.month().into(), utc.day().into()],
    };
    Some(DateTime {
        date: date.map(|part| part.unsigned_abs().into()),
        time: [utc.hour(), utc.minute(), utc.second()].map(|part| part.unsigned_abs().into()),
        micros: micros(fraction)?,
    })
}
