//! Values in the text form of Postgres, and the schema that tells clients how to parse them.

use std::borrow::Cow;

use database::{Column, Dialect, Table, Type, Value};
use serde::de::IgnoredAny;
use serde_json::{Map, json};

/// Their arrays have another delimiter than the comma at which clients split, and so stay text.
const TYPES_WITHOUT_COMMAS: [&str; 3] = ["box", "geography", "geometry"];

/// The `electric-schema` header: JSON in ASCII.
pub(crate) fn schema(table: &Table, columns: &[usize], dialect: Dialect) -> String {
    let describe = |index: &usize| {
        let column = &table.columns[*index];
        let mut info = json!({"type": type_name(column, dialect)});
        let is_dynamic_bigint = dialect.has_dynamic_types() && is_bigint(column);
        if column.kind == Type::Array && !TYPES_WITHOUT_COMMAS.contains(&&*column.type_name) {
            info["dims"] = 1.into();
        } else if !column.is_nullable && !is_dynamic_bigint {
            // The client would apply it to the elements of an array too.
            info["not_null"] = true.into();
        }
        if let Some(position) = table.key.iter().position(|it| it == index) {
            info["pk_index"] = position.into();
        }
        (column.name.clone(), info)
    };
    let schema = json!(columns.iter().map(describe).collect::<Map<_, _>>()).to_string();
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ ..0x7f) => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    schema.encode_utf16().map(escape).collect()
}

fn type_name(column: &Column, dialect: Dialect) -> &str {
    match dialect {
        Dialect::Mysql | Dialect::Postgres => &column.type_name,
        Dialect::Sqlite => sqlite_type_name(column),
    }
}

/// SQLite's INTEGER has 64 bits, but applications expect a number where they did not write BIGINT.
fn sqlite_type_name(column: &Column) -> &str {
    match (column.kind, &*column.type_name) {
        (Type::Bool, _) => "bool",
        _ if is_bigint(column) => "int8",
        (Type::Int, _) => "int4",
        (Type::Float, _) => "float8",
        (Type::Json, _) => "json",
        (_, "blob") => "bytea",
        _ => "text",
    }
}

fn is_bigint(column: &Column) -> bool {
    column.kind == Type::Int && (column.type_name.contains("big") || column.type_name == "int8")
}

/// Like [`text`], but NULL for a non-integer in a BIGINT column. SQLite allows one even with NOT
/// NULL, and the client would stop at it.
pub(crate) fn parsable_text<'a>(value: &'a Value, column: &Column) -> Option<Cow<'a, str>> {
    text(value, column).filter(|_| matches!(value, Value::Int(_)) || !is_bigint(column))
}

/// The string for a value, or `None` for NULL.
pub(crate) fn text<'a>(value: &'a Value, column: &Column) -> Option<Cow<'a, str>> {
    let is_json = |text: &str| serde_json::from_str::<IgnoredAny>(text).is_ok();
    Some(match (value, column.kind) {
        (Value::Null | Value::Unchanged, _) => return None,
        (Value::Int(0), Type::Bool) => "f".into(),
        (Value::Int(_), Type::Bool) => "t".into(),
        (Value::Float(float), _) if float.is_normal() && !(1e-4..1e15).contains(&float.abs()) => {
            format!("{float:e}").into()
        }
        (Value::Text(text), Type::Other | Type::Array) if column.type_name == "interval" => {
            iso_intervals(text).into()
        }
        (Value::Text(text), kind) if kind != Type::Json || is_json(text) => Cow::Borrowed(&**text),
        // SQLite allows anything in a JSON column, and the client stops at what it cannot parse.
        (Value::Text(_) | Value::Blob(_), Type::Json) => {
            json!(matcher::text(value)).to_string().into()
        }
        (Value::Float(float), Type::Json) if float.is_infinite() => {
            json!(matcher::text(value)).to_string().into()
        }
        _ => matcher::text(value).into(),
    })
}

/// Converts one interval, or each in an array, from the `postgres` style to ISO 8601.
fn iso_intervals(text: &str) -> String {
    const PUNCTUATION: [char; 4] = ['{', '}', ',', '"'];
    let convert = |part: &str| {
        let item = part.trim_end_matches(PUNCTUATION);
        let iso = iso_interval(item).unwrap_or_else(|| item.to_owned());
        iso + part[item.len()..].trim_matches('"')
    };
    text.split_inclusive(PUNCTUATION).map(convert).collect()
}

/// Turns `1 year -2 days +03:00:04.5` into `P1Y-2DT3H4.5S`.
fn iso_interval(text: &str) -> Option<String> {
    let (mut date, mut time, mut words) = (String::new(), String::new(), text.split(' '));
    while let Some(word) = words.next() {
        let word = word.trim_start_matches('+');
        if !word.contains(':') {
            let unit = words.next()?.chars().next()?.to_ascii_uppercase();
            date += &format!("{}{unit}", word.parse::<i32>().ok()?);
            continue;
        }
        let (sign, clock) = word.split_at(word.starts_with('-').into());
        for (part, unit) in clock.split(':').zip(['H', 'M', 'S']) {
            if part.parse::<f64>().ok()? != 0.0 {
                time += &format!("{sign}{}{unit}", part.strip_prefix('0').unwrap_or(part));
            }
        }
    }
    Some(match (&*date, &*time) {
        ("", "") => "PT0S".to_owned(),
        (_, "") => format!("P{date}"),
        _ => format!("P{date}T{time}"),
    })
}

/// Parses a one-dimensional array such as `{1,"a b",NULL}`.
pub(crate) fn parse_array(text: &str) -> Option<Vec<Option<String>>> {
    let mut rest = text.trim().strip_prefix('{')?.strip_suffix('}')?.trim();
    let mut items = Vec::new();
    while !rest.is_empty() {
        if !items.is_empty() {
            rest = rest.strip_prefix(',')?.trim_start();
        }
        if let Some(quoted) = rest.strip_prefix('"') {
            let (mut item, mut chars) = (String::new(), quoted.chars());
            while let Some(next) = Some(chars.next()?).filter(|it| *it != '"') {
                item.push(if next == '\\' { chars.next()? } else { next });
            }
            items.push(Some(item));
            rest = chars.as_str().trim_start();
        } else {
            let (item, after) = rest.split_at(rest.find([',', '{', '"']).unwrap_or(rest.len()));
            let item = Some(item.trim_end()).filter(|it| !it.is_empty())?;
            items.push((!item.eq_ignore_ascii_case("null")).then(|| item.to_owned()));
            rest = after;
        }
    }
    Some(items)
}
