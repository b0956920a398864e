//! Policies: evaluation obeys three-valued logic. Input: an expression, then a line of claims.

#![no_main]

use auth::policy::{Expression, ExpressionFault};
use libfuzzer_sys::fuzz_target;
use serde_json::{Map, Value};

fuzz_target!(|input: &str| {
    let (text, json) = input.split_once('\n').unwrap_or((input, ""));
    let values: Map<String, Value> = serde_json::from_str(json).unwrap_or_default();
    let claims = auth::Claims::new(values.clone(), None);
    let allows = |text: &str| Expression::parse(text).map(|it| it.allows(&claims, &values));
    let is_allowed = match allows(text) {
        Ok(is_allowed) => is_allowed,
        Err(error) => return assert!(text.is_char_boundary(error.at)),
    };
    for (derived, expected) in [
        (format!("not (not ({text}))"), is_allowed),
        (format!("({text}) and true or false"), is_allowed),
        (format!("({text}) and not ({text})"), false),
    ] {
        match allows(&derived).map_err(|error| error.fault) {
            Err(ExpressionFault::TooDeep | ExpressionFault::TooLong) => {}
            result => assert_eq!(result, Ok(expected), "{derived}"),
        }
    }
});
