//! Converts parameters and claims from JSON to the types that the database expects.

use auth::json::{as_f64, is_beyond_exact_integers, is_rounded, long_number};
use database::{Dialect, Type, Value};
use jiff::fmt::temporal::Pieces;
use serde_json::Value as Json;

/// What is expected of a claim that SQLite would round.
pub(crate) const SHORT_ID: &str = "an integer of at most 64 bits; keep longer IDs in a text column";

/// Reads a parameter from a URL, where everything is text.
pub(crate) fn from_url(text: &str, kind: Type, is_list: bool) -> Json {
    match (auth::json::from_slice(text.as_bytes()), kind) {
        (Ok(list @ Json::Array(_)), _) if is_list || kind == Type::Array => list,
        _ if is_list => {
            let items = text.split_terminator(',');
            items.map(|item| from_url(item, kind, false)).collect()
        }
        (Ok(json), Type::Json) => json,
        (Ok(Json::Number(number)), Type::Any | Type::Other) if number.to_string() == text => {
            number.into()
        }
        (Ok(Json::Bool(truth)), Type::Any) => truth.into(),
        _ => text.into(),
    }
}

/// Turns the numbers and booleans that [`from_url`] has guessed back into text.
pub(crate) fn as_text(json: &Json) -> Json {
    match json {
        Json::Number(_) | Json::Bool(_) => json.to_string().into(),
        Json::Array(items) => items.iter().map(as_text).collect(),
        other => long_number(other).map_or_else(|| other.clone(), Json::from),
    }
}

/// Reads the name of a type in the configuration.
pub(crate) fn declared_type(name: &str) -> Result<Type, String> {
    match &*name.trim().to_ascii_lowercase() {
        "bool" | "boolean" => Ok(Type::Bool),
        "int" | "integer" => Ok(Type::Int),
        "float" | "number" => Ok(Type::Float),
        "text" | "string" => Ok(Type::Text),
        "json" => Ok(Type::Json),
        "time" => Ok(Type::Time),
        "uuid" => Ok(Type::Uuid),
        _ => Err(format!(
            "unknown type `{name}`; use bool, int, float, text, uuid, time or json"
        )),
    }
}

/// Converts `json` to `kind`, or returns what was expected.
pub(crate) fn to_value(json: &Json, kind: Type, dialect: Dialect) -> Result<Value, &'static str> {
    let text = match json {
        Json::Null => return Ok(Value::Null),
        Json::String(text) if kind != Type::Json => text.clone(),
        Json::Array(_) if kind == Type::Array => array_literal(json),
        _ => auth::json::to_string(json),
    };
    let is_number = as_f64(json).is_some();
    let boolean = || match &*text.to_ascii_lowercase() {
        "true" | "1" => Some(Value::Int(1)),
        "false" | "0" => Some(Value::Int(0)),
        _ => None,
    };
    let int = || text.parse().ok().map(Value::Int);
    let float = || {
        text.parse()
            .ok()
            .filter(|it: &f64| it.is_finite())
            .map(Value::Float)
    };
    match (kind, json) {
        (Type::Bool, _) | (Type::Any, Json::Bool(_)) => boolean().ok_or("true or false"),
        // SQLite schemas often declare booleans as INTEGER.
        (Type::Int, _) if !dialect.has_booleans() => int().or_else(boolean).ok_or("an integer"),
        (Type::Int, _) => int().ok_or("an integer"),
        (Type::Float, _) => float().ok_or("a number"),
        (Type::Any, _) if is_rounded_id(json) => Ok(text.as_str().into()),
        (Type::Any, _) if is_number => int().or_else(float).ok_or("a number"),
        (Type::Uuid, _) => uuid(&text).ok_or("a UUID"),
        _ if text.contains('\0') => Err("text without NUL characters"),
        (Type::Json | Type::Array | Type::Any, _) | (_, Json::String(_)) => {
            Ok(text.as_str().into())
        }
        _ if is_number => Ok(text.as_str().into()),
        _ => Err("a string"),
    }
}

/// True for an integer that the database has no type for, and that a float would change.
pub(crate) fn is_rounded_id(json: &Json) -> bool {
    if json.is_i64() || !as_f64(json).is_some_and(is_beyond_exact_integers) {
        return false;
    }
    let text = auth::json::to_string(json);
    !text.contains(['.', 'E', 'e']) && is_rounded(&text)
}

/// True for an integer beyond 64 bits, as a number or as a string.
pub(crate) fn is_long_integer(json: &Json) -> bool {
    as_text(json).as_str().is_some_and(|text| {
        let digits = text.strip_prefix('-').unwrap_or(text);
        !digits.is_empty()
            && digits.bytes().all(|byte| byte.is_ascii_digit())
            && text.parse::<i64>().is_err()
    })
}

/// Like [`to_value`], but only `"7"` is the integer 7. `"07"` and `"true"` are other identities.
pub(crate) fn claim_to_value(
    json: &Json,
    kind: Type,
    dialect: Dialect,
) -> Result<Value, &'static str> {
    match (json, to_value(json, kind, dialect)?) {
        (Json::String(text), Value::Int(int)) if kind == Type::Int && int.to_string() != *text => {
            Err("an integer")
        }
        (_, Value::Float(_)) if is_rounded_claim(json) => {
            Err("a number that a float holds exactly; keep long IDs in a text column")
        }
        // SQLite reads such a number in JSON as a float, and the text would equal none.
        _ if kind == Type::Any && is_rounded_id(json) => Err(SHORT_ID),
        (_, value) => Ok(value),
    }
}

/// True if other IDs become the same float. A small number with many decimals is a measurement.
fn is_rounded_claim(json: &Json) -> bool {
    let text = json
        .as_str()
        .map_or_else(|| auth::json::to_string(json), str::to_owned);
    text.parse().is_ok_and(is_beyond_exact_integers) && is_rounded(&text)
}

/// Rejects a string that a policy would order differently from the value that the database reads.
pub(crate) fn check_spelling(
    json: &Json,
    kind: Type,
    dialect: Dialect,
) -> Result<(), &'static str> {
    let Json::String(text) = json else {
        return Ok(());
    };
    let shape = text
        .bytes()
        .map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
    let is_iso_date = shape.take(10).eq(*b"0000-00-00");
    // A column with numeric affinity reads ` 7`, `+7` and `7e0` as 7.
    let is_number = text.trim().parse().is_ok_and(f64::is_finite);
    let is_integer = text
        .parse::<i64>()
        .is_ok_and(|int| int.to_string() == *text);
    match kind {
        Type::Time if !is_iso_date => Err("a date or time that starts with YYYY-MM-DD"),
        Type::Any if dialect.converts_operands() && is_number && !is_integer => {
            Err("a number in its shortest form")
        }
        _ => Ok(()),
    }
}

/// True for an ISO 8601 date or timestamp.
pub(crate) fn is_iso_time(value: &Value) -> bool {
    matches!(value, Value::Text(text) if Pieces::parse(&**text).is_ok())
}

/// True if Postgres, rather than [`to_value`], decides what a parameter of this type means.
pub(crate) fn is_parsed_by_postgres(type_name: &str, kind: Type, is_list: bool) -> bool {
    const CONVERTED: &str =
        "bigint,boolean,character varying,double precision,integer,smallint,text,uuid";
    let element = type_name.strip_suffix("[]").filter(|_| is_list);
    let is_converted = CONVERTED
        .split(',')
        .any(|name| name == element.unwrap_or(type_name));
    !is_converted && !matches!(kind, Type::Enum | Type::Json)
}

/// The converted value, as policies see it.
pub(crate) fn to_json(value: &Value, kind: Type) -> Json {
    match value {
        Value::Int(int) if kind == Type::Bool => (*int != 0).into(),
        Value::Int(int) => (*int).into(),
        Value::Float(float) => (*float).into(),
        Value::Text(text) => (&**text).into(),
        Value::Null | Value::Blob(_) | Value::Unchanged => Json::Null,
    }
}

/// A list as one parameter.
pub(crate) fn list(values: &[Value], dialect: Dialect) -> Value {
    let json: Json = values.iter().map(|it| to_json(it, Type::Any)).collect();
    Value::Text(match dialect {
        Dialect::Mysql | Dialect::Sqlite => json.to_string().into(),
        Dialect::Postgres => array_literal(&json).into(),
    })
}

/// Quotes a string as both Postgres arrays and policies expect.
pub(crate) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

pub(crate) fn array_literal(json: &Json) -> String {
    match json {
        Json::Null => "NULL".to_owned(),
        Json::Array(items) => {
            let items: Vec<_> = items.iter().map(array_literal).collect();
            format!("{{{}}}", items.join(","))
        }
        Json::String(text) => quoted(text),
        other => quoted(&auth::json::to_string(other)),
    }
}

/// Spells a UUID as Postgres prints it.
fn uuid(text: &str) -> Option<Value> {
    let mut digits = text.replace('-', "").to_ascii_lowercase();
    (digits.len() == 32 && digits.bytes().all(|it| it.is_ascii_hexdigit())).then(|| {
        for at in [20, 16, 12, 8] {
            digits.insert(at, '-');
        }
        digits.as_str().into()
    })
}
