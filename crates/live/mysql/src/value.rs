//! Converts the values of reads. `binlog::column` gives the same value for the same column.

use database::{Row, Type, Value};
use mysql_async::Column;
use mysql_async::consts::ColumnType;

/// The collation of binary strings, and of everything that is not a string.
const BINARY_COLLATION: u16 = 63;

/// A date and a time, which MySQL allows to be zero or invalid.
pub(crate) struct DateTime {
    pub(crate) date: [u32; 3],
    pub(crate) time: [u32; 3],
    pub(crate) micros: u32,
}

impl DateTime {
    /// Formats it with this many `digits` of a second.
    pub(crate) fn to_value(&self, digits: u8) -> Value {
        let [year, month, day] = self.date;
        let [hour, minute, second] = self.time;
        let mut text = format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}");
        if digits > 0 {
            text.push('.');
            text.extend(format!("{:06}", self.micros).chars().take(digits.into()));
        }
        text.as_str().into()
    }
}

pub(crate) fn date([year, month, day]: [u32; 3]) -> Value {
    format!("{year:04}-{month:02}-{day:02}").as_str().into()
}

/// Text of a fixed width sorts after every `Int`, and in the order of its numbers.
pub(crate) fn unsigned(number: u64) -> Value {
    let as_text = |_| format!("{number:020}").as_str().into();
    i64::try_from(number).map_or_else(as_text, Value::Int)
}

pub(crate) fn from_row(row: mysql_async::Row) -> Row {
    let columns = row.columns();
    let values = row.unwrap_raw().into_iter().flatten().zip(&*columns);
    values
        .map(|(value, column)| decode(value, column))
        .collect()
}

fn decode(value: mysql_async::Value, column: &Column) -> Value {
    use ColumnType::{MYSQL_TYPE_DATE, MYSQL_TYPE_JSON, MYSQL_TYPE_NEWDECIMAL};
    match value {
        mysql_async::Value::NULL => Value::Null,
        mysql_async::Value::Int(number) => Value::Int(number),
        mysql_async::Value::UInt(number) => unsigned(number),
        mysql_async::Value::Float(number) => Value::Float(number.into()),
        mysql_async::Value::Double(number) => Value::Float(number),
        mysql_async::Value::Bytes(bytes) => {
            let is_text = column.character_set() != BINARY_COLLATION
                || [MYSQL_TYPE_JSON, MYSQL_TYPE_NEWDECIMAL].contains(&column.column_type());
            match str::from_utf8(&bytes) {
                Ok(text) if is_text => text.into(),
                _ => Value::Blob(bytes.into()),
            }
        }
        mysql_async::Value::Date(year, month, day, hour, minute, second, micros) => {
            let moment = DateTime {
                date: [year.into(), month.into(), day.into()],
                time: [hour.into(), minute.into(), second.into()],
                micros,
            };
            match column.column_type() {
                MYSQL_TYPE_DATE => date(moment.date),
                _ => moment.to_value(column.decimals()),
            }
        }
        time @ mysql_async::Value::Time(..) => time.as_sql(false).trim_matches('\'').into(),
    }
}

pub(crate) fn to_param(value: &Value) -> mysql_async::Value {
    match value {
        Value::Null | Value::Unchanged => mysql_async::Value::NULL,
        Value::Int(number) => mysql_async::Value::Int(*number),
        Value::Float(number) => mysql_async::Value::Double(*number),
        Value::Text(text) => mysql_async::Value::Bytes(text.as_bytes().to_vec()),
        Value::Blob(bytes) => mysql_async::Value::Bytes(bytes.to_vec()),
    }
}

/// Stands for the type with which [`to_param`] sends `value`.
pub(crate) const fn type_letter(value: &Value) -> char {
    match value {
        Value::Null | Value::Unchanged => 'n',
        Value::Int(_) => 'i',
        Value::Float(_) => 'd',
        Value::Text(_) | Value::Blob(_) => 's',
    }
}

/// The name and the kind of a result's column. A string can stand for several kinds.
pub(crate) fn describe(column: &Column) -> (String, Type) {
    let kind = match column.column_type() {
        ColumnType::MYSQL_TYPE_TINY
        | ColumnType::MYSQL_TYPE_SHORT
        | ColumnType::MYSQL_TYPE_INT24
        | ColumnType::MYSQL_TYPE_LONG
        | ColumnType::MYSQL_TYPE_LONGLONG => Type::Int,
        ColumnType::MYSQL_TYPE_DATE
        | ColumnType::MYSQL_TYPE_DATETIME
        | ColumnType::MYSQL_TYPE_TIMESTAMP => Type::Time,
        _ => Type::Any,
    };
    (column.name_str().into_owned(), kind)
}

/// A row of the text protocol, with NULL as an empty string.
pub(crate) fn texts(row: mysql_async::Row) -> Vec<String> {
    let text = |value| match value {
        Some(mysql_async::Value::Bytes(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
        _ => String::new(),
    };
    row.unwrap_raw().into_iter().map(text).collect()
}
