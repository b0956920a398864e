//! The values that an expression compares.

use std::cmp::Ordering;

use serde_json::{Number, Value};

/// A value, borrowed from the expression, the claims or the params.
#[derive(Clone, Copy)]
pub(super) enum Term<'a> {
    Of(&'a Value),
    /// The outcome of a question that makes no sense; every further question makes none either.
    Senseless,
}

static FALSE: Value = Value::Bool(false);
static NULL: Value = Value::Null;
static TRUE: Value = Value::Bool(true);

impl<'a> Term<'a> {
    pub(super) const NULL: Self = Self::Of(&NULL);

    pub(super) const fn from_truth(truth: Option<bool>) -> Self {
        match truth {
            Some(true) => Self::Of(&TRUE),
            Some(false) => Self::Of(&FALSE),
            None => Self::Senseless,
        }
    }

    pub(super) const fn truth(self) -> Option<bool> {
        match self {
            Self::Of(Value::Bool(truth)) => Some(*truth),
            Self::Of(Value::Null) => Some(false),
            _ => None,
        }
    }

    pub(super) const fn value(self) -> Option<&'a Value> {
        match self {
            Self::Of(value) => Some(value),
            Self::Senseless => None,
        }
    }

    pub(super) fn non_null(self) -> Option<&'a Value> {
        self.value().filter(|value| !value.is_null())
    }

    pub(super) fn order(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Of(Value::Number(left)), Self::Of(Value::Number(right))) => {
                order_of_numbers(left, right)
            }
            (Self::Of(Value::String(left)), Self::Of(Value::String(right))) => {
                Some(left.cmp(right))
            }
            _ => None,
        }
    }
}

/// How two values are compared.
pub(super) type Equality = fn(&Value, &Value) -> bool;

/// Like [`is_equal`], but a number also equals its decimal string. Issuers write one user id in
/// either form, whatever the type of the param that it is compared with.
pub(super) fn is_same_id(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Number(number), Value::String(text))
        | (Value::String(text), Value::Number(number)) => number.to_string() == *text,
        _ => is_equal(left, right),
    }
}

pub(super) fn is_equal(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Number(left), Value::Number(right)) => {
            order_of_numbers(left, right) == Some(Ordering::Equal)
        }
        _ => left == right,
    }
}

fn order_of_numbers(left: &Number, right: &Number) -> Option<Ordering> {
    match (left.as_i128(), right.as_i128()) {
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        _ => left.as_f64()?.partial_cmp(&right.as_f64()?),
    }
}
