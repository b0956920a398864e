//! SQLite's [math functions](https://sqlite.org/lang_mathfunc.html).
//!
//! The bundled SQLite has its own only if `LIBSQLITE3_FLAGS` enables them at build time, which a
//! package cannot arrange for `cargo install --git`.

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

/// The standard library's inverse hyperbolic functions lose up to four digits near 1 and -1.
const UNARY: &[(&str, Unary)] = &[
    ("acos", f64::acos),
    ("acosh", |x| if x < 1.0 { f64::NAN } else { libm::acosh(x) }),
    ("asin", f64::asin),
    ("asinh", libm::asinh),
    ("atan", f64::atan),
    ("atanh", libm::atanh),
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
    ("mod", |x, y| x % y),
    ("pow", f64::powf),
    ("power", f64::powf),
];

pub(crate) fn register(db: &Connection) -> Result<()> {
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
    db.create_scalar_function("log", 2, flags, |call| {
        let arguments = real(call, 0).zip(leading_real(call, 1));
        Ok(arguments.map(|(base, x)| positive(x).ln() / positive(base.ln())))
    })?;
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

/// Like [`real`], but ignores what follows a number in text or a blob, as SQLite does only for the
/// `X` of `log(B, X)`.
fn leading_real(call: &Context<'_>, index: usize) -> Option<f64> {
    let (ValueRef::Text(text) | ValueRef::Blob(text)) = call.get_raw(index) else {
        return real(call, index);
    };
    let text = text.trim_ascii_start();
    let skip_one = |at: usize, set: &[u8]| {
        at + usize::from(text.get(at).is_some_and(|byte| set.contains(byte)))
    };
    let skip_digits = |at: usize| {
        at + text[at..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count()
    };
    let whole_end = skip_digits(skip_one(0, b"+-"));
    let fraction_end = skip_digits(skip_one(whole_end, b"."));
    let exponent_end = skip_digits(skip_one(skip_one(fraction_end, b"eE"), b"+-"));
    let parse = |end: usize| str::from_utf8(&text[..end]).ok()?.parse().ok();
    parse(exponent_end).or_else(|| parse(fraction_end))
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

    /// The results of SQLite's own functions, as release `448cdbb` returned them on glibc. The
    /// first line has the values of `X`, and each other line a call and its result for each value.
    const BUILT_IN: &str = include_str!("../testdata/math.tsv");

    #[test]
    fn results_match_the_built_in_functions() {
        let db = Connection::open_in_memory().unwrap();
        register(&db).unwrap();
        let mut lines = BUILT_IN.lines().map(|line| line.split_once('\t').unwrap());
        let (_, arguments) = lines.next().unwrap();
        for (call, results) in lines {
            for (x, expected) in arguments.split('\t').zip(results.split('\t')) {
                let sql = format!("SELECT {}, {expected}", call.replace('X', x));
                match db.query_row(&sql, [], |row| row.try_into()).unwrap() {
                    // C libraries differ in the last digit.
                    (Value::Real(ours), Value::Real(theirs)) if ours != theirs => {
                        assert!((ours / theirs - 1.0).abs() < 1e-14, "{sql}: {ours}");
                    }
                    (ours, theirs) => assert_eq!(ours, theirs, "{sql}"),
                }
            }
        }
    }
}
