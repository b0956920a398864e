//! The values that an expression compares.

use std::cmp::Ordering;

use serde_json::Value;

use crate::json;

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
        match (self.value()?, other.value()?) {
            (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
            (left, right) => json::order(left, right),
        }
    }
}

/// How two values are compared.
pub(super) type Equality = fn(&Value, &Value) -> bool;

/// Like [`is_equal`], but a number also equals its decimal string. Issuers write one user id in
/// either form, whatever the type of the param that it is compared with.
pub(super) fn is_same_id(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (number, Value::String(text)) | (Value::String(text), number)
            if json::as_f64(number).is_some() =>
        {
            json::to_string(number) == *text
        }
        _ => is_equal(left, right),
    }
}

pub(super) fn is_equal(left: &Value, right: &Value) -> bool {
    json::order(left, right).map_or_else(|| left == right, Ordering::is_eq)
}
