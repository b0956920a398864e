//! SQLite's [math functions](https://sqlite.org/lang_mathfunc.html), for builds that lack them.
//!
//! The bundled SQLite gets them only from an environment variable in `.cargo/config.toml`, which
//! Cargo ignores for `cargo install --git` and for dependencies.

use std::f64::consts::PI;

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Result};

type Unary = fn(f64) -> f64;
type Binary = fn(f64, f64) -> f64;

/// These return an integer argument unchanged.
const ROUNDING: &[(&str, Unary)] = &[
    ("ceil", f64::ceil),
    ("ceiling", f64::ceil),
    ("floor", f64::floor),
    ("trunc", f64::trunc),
];

const UNARY: &[(&str, Unary)] = &[
    ("acos", f64::acos),
    ("acosh", f64::acosh),
    ("asin", f64::asin),
    ("asinh", f64::asinh),
    ("atan", f64::atan),
    ("atanh", f64::atanh),
    ("cos", f64::cos),
    ("cosh", f64::cosh),
    ("degrees", f64::to_degrees),
    ("exp", f64::exp),
    ("ln", |x| positive(x).ln()),
    ("log", |x| positive(x).log10()),
    ("log10", |x| positive(x).log10()),
    ("log2", |x| positive(x).log2()),
    ("radians", f64::to_radians),
    ("sin", f64::sin),
    ("sinh", f64::sinh),
    ("sqrt", f64::sqrt),
    ("tan", f64::tan),
    ("tanh", f64::tanh),
];

const BINARY: &[(&str, Binary)] = &[
    ("atan2", f64::atan2),
    ("log", |base, x| positive(x).ln() / positive(base.ln())),
    ("mod", |x, y| x % y),
    ("pow", f64::powf),
    ("power", f64::powf),
];

pub(crate) fn register_if_missing(db: &Connection) -> Result<()> {
    if is_built_in(db)? {
        Ok(())
    } else {
        register(db)
    }
}

fn is_built_in(db: &Connection) -> Result<bool> {
    let sql = "SELECT sqlite_compileoption_used('ENABLE_MATH_FUNCTIONS')";
    db.query_row(sql, [], |row| row.get(0))
}

fn register(db: &Connection) -> Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8
        | FunctionFlags::SQLITE_DETERMINISTIC
        | FunctionFlags::SQLITE_INNOCUOUS;
    for &(name, round) in ROUNDING {
        db.create_scalar_function(name, 1, flags, move |call| {
            Ok(match number(call, 0) {
                Value::Real(x) => Value::Real(round(x)),
                other => other,
            })
        })?;
    }
    for &(name, function) in UNARY {
        db.create_scalar_function(name, 1, flags, move |call| Ok(real(call, 0).map(function)))?;
    }
    for &(name, function) in BINARY {
        db.create_scalar_function(name, 2, flags, move |call| {
            Ok(real(call, 0)
                .zip(real(call, 1))
                .map(|(x, y)| function(x, y)))
        })?;
    }
    db.create_scalar_function("pi", 0, flags, |_| Ok(PI))
}

/// SQLite turns a NaN result into NULL.
fn positive(x: f64) -> f64 {
    if x > 0.0 { x } else { f64::NAN }
}

fn real(call: &Context<'_>, index: usize) -> Option<f64> {
    match number(call, index) {
        Value::Integer(x) => Some(x as f64),
        Value::Real(x) => Some(x),
        _ => None,
    }
}

/// The argument as an integer or a real, or NULL if it is neither a number nor numeric text.
fn number(call: &Context<'_>, index: usize) -> Value {
    match call.get_raw(index) {
        ValueRef::Integer(x) => Value::Integer(x),
        ValueRef::Real(x) => Value::Real(x),
        // Without a digit, Rust would accept `inf` and `nan`.
        ValueRef::Text(text) if text.iter().any(u8::is_ascii_digit) => {
            let text = String::from_utf8_lossy(text.trim_ascii());
            let integer = text.parse().map(Value::Integer);
            integer.unwrap_or_else(|_| text.parse().map_or(Value::Null, Value::Real))
        }
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No blob or text merely starts with digits: the built-in `log(B, X)`, unlike every other
    /// function, reads such an `X` as a number.
    const ARGUMENTS: &str = "NULL, 0, 1, -1, 2, 100, 0.5, -2.5, 3.0, 1e300, 9e999, \
        9007199254740993, '7', ' -7.5 ', '+1e2', '3.0', '.5', '', 'inf', 'nan', 'tea', x'ff'";

    #[test]
    fn results_match_the_built_in_functions() {
        let [built_in, ours] = [(); 2].map(|()| Connection::open_in_memory().unwrap());
        assert!(is_built_in(&built_in).unwrap(), "LIBSQLITE3_FLAGS is unset");
        register(&ours).unwrap();

        let mut calls = vec!["pi()".to_owned()];
        for x in ARGUMENTS.split(", ") {
            let unary = ROUNDING.iter().chain(UNARY);
            calls.extend(unary.map(|(name, _)| format!("{name}({x})")));
            for y in ARGUMENTS.split(", ") {
                calls.extend(BINARY.iter().map(|(name, _)| format!("{name}({x}, {y})")));
            }
        }
        calls.retain(|call| {
            let sql = format!("SELECT {call}");
            match [&built_in, &ours].map(|db| db.query_row(&sql, [], |row| row.get(0)).unwrap()) {
                [Value::Real(a), Value::Real(b)] => a != b && (a / b - 1.0).abs() > 1e-14,
                [a, b] => a != b,
            }
        });
        assert!(calls.is_empty(), "different results: {calls:?}");
    }
}
