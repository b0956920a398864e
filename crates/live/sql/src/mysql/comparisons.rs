//! Gives each parameter a type. A condition is routed only if that is the type of its column,
//! because the server converts any other: `title = 0` matches every title that is not a number.
//!
//! | column | value | type |
//! |---|---|---|
//! | integer | `7`, `true`, or `"7"` as PDO sends it | integer; `"7a"` and `"07"` do not fit |
//! | text, enum, UUID or time | a string | that of the column |
//! | binary | bytes or a string | binary |
//! | any | any other | that of the value, so that only the server evaluates the condition |

use database::{Catalog, Column, Comparison, Dialect, Type, Value};
use serde_json::Value as Json;

use crate::bind::{Expr, Op, Tree};
use crate::convert;
use crate::form::Literal;
use crate::input::{Input, Inputs};
use crate::posted::ParamClass;

/// Unless it `shares_time_zone`, the application reads a string as another `timestamp` than we do.
pub(crate) fn type_inputs(
    tree: &Tree,
    catalog: &Catalog,
    inputs: &mut Inputs,
    shares_time_zone: bool,
) {
    for input in inputs.all.iter_mut().filter(|input| input.max.is_none()) {
        input.kind = own_kind(input);
    }
    let mixed = among_numbers(tree, inputs);
    for (column, index) in compared_inputs(tree, catalog) {
        let input = &mut inputs.all[index];
        let fits = match (input.kind, column.kind) {
            _ if column.comparison == Comparison::None => false,
            (Type::Text, Type::Time) => shares_time_zone || column.type_name != "timestamp",
            (Type::Text, Type::Int) => column.type_name != "bigint" || !mixed.contains(&index),
            (Type::Text, _) => true,
            _ => input.class == Some(ParamClass::Null),
        };
        if fits {
            input.kind = column.kind;
        }
    }
}

/// The inputs of the lists and ranges that have a number. MySQL compares `id in (1, '2')` as
/// floats, which makes neighbours above 2^53 equal.
fn among_numbers(tree: &Tree, inputs: &Inputs) -> Vec<usize> {
    let tests = tree.exprs.iter().filter(|expr| is_comparison(expr));
    let lists = tests.map(|test| Vec::from_iter(test.args.iter().filter_map(|arg| arg.input())));
    let is_number = |index: &usize| inputs.all[*index].kind == Type::Int;
    lists
        .filter(|list| list.iter().any(is_number))
        .flatten()
        .collect()
}

fn own_kind(input: &Input) -> Type {
    match (input.class, input.substitution.literal) {
        (None, _) => input.kind,
        (Some(ParamClass::Null), _) | (_, Some(Literal::Decimal)) => Type::Any,
        (Some(ParamClass::Zero | ParamClass::Integer), _) => Type::Int,
        (Some(ParamClass::Real), _) => Type::Float,
        (Some(ParamClass::Text), _) => Type::Text,
        (Some(ParamClass::Bytes), _) => Type::Other,
    }
}

/// A column that is compared with a value of another type. How the server converts them depends on
/// how the application's driver has sent the value.
pub(crate) fn converted_column<'a>(
    tree: &Tree,
    catalog: &'a Catalog,
    inputs: &Inputs,
) -> Option<&'a Column> {
    let is_converted = |(column, index): &(&Column, usize)| {
        let input = &inputs.all[*index];
        let is_binary = column.kind == Type::Other && column.comparison != Comparison::None;
        match input.kind {
            _ if input.class == Some(ParamClass::Null) => false,
            Type::Enum | Type::Text | Type::Time | Type::Uuid => false,
            Type::Other => !is_binary,
            _ => is_binary || matches!(column.kind, Type::Enum | Type::Text),
        }
    };
    let mut pairs = compared_inputs(tree, catalog).into_iter();
    pairs.find(is_converted).map(|(column, _)| column)
}

/// Each stored column that is compared with an input, and that input's index.
fn compared_inputs<'a>(tree: &Tree, catalog: &'a Catalog) -> Vec<(&'a Column, usize)> {
    let mut found = Vec::new();
    for test in tree.exprs.iter().filter(|expr| is_comparison(expr)) {
        for other in &test.args[1..] {
            for (left, right) in test.args[0].fields().iter().zip(other.fields()) {
                for (column, value) in [(left, right), (right, left)] {
                    let column = column
                        .column()
                        .and_then(|_| column.ty.stored_column(catalog));
                    found.extend(column.zip(value.input()));
                }
            }
        }
    }
    found
}

pub(super) const fn is_comparison(expr: &Expr) -> bool {
    matches!(
        expr.op,
        Op::Between(_) | Op::Compare(..) | Op::In(_) | Op::Is(_)
    )
}

/// Converts a parameter that is not bytes, or returns what was expected.
pub(crate) fn to_value(json: &Json, kind: Type) -> Result<Value, &'static str> {
    match (json, kind) {
        (Json::String(digits), Type::Int) => {
            let integer = digits.parse::<i64>().ok();
            let integer = integer.filter(|integer| integer.to_string() == *digits);
            integer.map(Value::Int).ok_or("an integer")
        }
        (Json::String(text), Type::Other) => Ok(Value::Blob(text.as_bytes().into())),
        (Json::String(_), Type::Uuid) => convert::to_value(json, kind, Dialect::Mysql),
        (Json::String(text), _) => Ok(text.as_str().into()),
        (Json::Array(_) | Json::Object(_), _) if auth::json::as_f64(json).is_none() => {
            Err("a single value")
        }
        _ => convert::to_value(json, Type::Any, Dialect::Mysql),
    }
}
