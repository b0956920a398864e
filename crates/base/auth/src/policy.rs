//! Policies: expressions over a caller's claims and the params of what they ask for.
//!
//! `claims.rooms contains params.id and not claims.banned` is parsed once, when the server starts,
//! and evaluated as often as somebody asks. Evaluation is total: it never fails,
//! and takes time in proportion to the expression and the claims that it names.
//!
//! | form | is |
//! |---|---|
//! | `null` `true` `false` `7` `-1.5` `"text"` `'text'` | a literal |
//! | `claims.team.id` `claims["https://a/b"]` `params.id` | a member, or null where there is none |
//! | `a == b` `a != b` | equality of JSON values; numbers by value; a param `7` also equals `"7"` |
//! | `a < b` `a <= b` `a > b` `a >= b` | order of two numbers or two texts |
//! | `a contains b` | a list has the element `b`, an object the member `b`, a scope the word `b` |
//! | `not a` `a and b` `a or b` `( … )` | in this order of strength |
//!
//! As in SQL, a condition is true, false or unknown, its negation keeps it unknown, and only true
//! grants access. An operation on the wrong type, such as `<` on a list, is unknown. For a value
//! `x` that is missing or null:
//!
//! | condition | `x` is a claim, without a token | a claim, with a token | a param |
//! |---|---|---|---|
//! | `x == null` | true | true | true |
//! | `x` | unknown | false | false |
//! | `x contains 1` | unknown | unknown | false |
//! | `x == 1`, `x != 1`, `x < 1` | unknown | unknown | unknown |
//!
//! A general scripting language was rejected: it has to be bounded at run time, and its programs
//! can't be read at a glance in a configuration.

mod evaluate;
mod lexer;
mod parser;
mod value;

use serde_json::{Map, Value};
use thiserror::Error;

use crate::Claims;
use evaluate::Context;
use parser::{Node, Root};
use value::Term;

/// Bytes of an expression: several screens of conditions, more than anybody can review.
pub const EXPRESSION_LEN_MAX: usize = 4096;

/// How deep an expression may nest; evaluation recurses as deep.
pub const EXPRESSION_DEPTH_MAX: usize = 32;

/// A parsed policy.
#[derive(Clone, Debug, PartialEq)]
pub struct Expression(Node);

impl Expression {
    /// Reads an expression.
    pub fn parse(text: &str) -> Result<Self, ExpressionError> {
        if text.len() > EXPRESSION_LEN_MAX {
            return Err(ExpressionError::new(0, ExpressionFault::TooLong));
        }
        parser::parse(text).map(Self)
    }

    /// True, false or unknown.
    pub fn truth(&self, claims: &Claims, params: &Map<String, Value>) -> Option<bool> {
        let context = Context {
            claims,
            params,
            absent_param: Term::NULL,
        };
        context.truth(&self.0)
    }

    /// True if the expression certainly holds.
    pub fn allows(&self, claims: &Claims, params: &Map<String, Value>) -> bool {
        self.truth(claims, params) == Some(true)
    }

    /// True if the expression holds for every value of the params that `params` lacks.
    pub fn allows_all(&self, claims: &Claims, params: &Map<String, Value>) -> bool {
        let context = Context {
            claims,
            params,
            absent_param: Term::Senseless,
        };
        context.truth(&self.0) == Some(true)
    }

    /// The params that the expression reads.
    pub fn params(&self) -> impl Iterator<Item = &str> {
        self.0.members(Root::Params).into_iter()
    }

    /// True if a claim that names neither the user nor the tenant, such as a role, can make it hold
    /// whatever the params are.
    pub fn admits_role(&self, tenant_claim: &str) -> bool {
        let is_role = |name: &&str| !["", "sub", tenant_claim].contains(name);
        let branches = match &self.0 {
            Node::Any(branches) => branches,
            other => std::slice::from_ref(other),
        };
        branches.iter().any(|branch| {
            branch.members(Root::Params).is_empty()
                && branch.members(Root::Claims).iter().any(is_role)
        })
    }
}

/// Why a text is no expression.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("at byte {at}: {fault}")]
pub struct ExpressionError {
    /// Where, in bytes from the beginning.
    pub at: usize,
    /// What is wrong.
    pub fault: ExpressionFault,
}

impl ExpressionError {
    const fn new(at: usize, fault: ExpressionFault) -> Self {
        Self { at, fault }
    }
}

/// What is wrong with an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ExpressionFault {
    /// A value was expected: a literal, `claims.…`, `params.…` or a parenthesis.
    #[error("expected a value such as claims.sub, params.id, null or \"text\"")]
    Value,
    /// A member was expected after a dot or in brackets.
    #[error("expected a member name")]
    Member,
    /// A parenthesis is not closed.
    #[error("expected a closing parenthesis")]
    Parenthesis,
    /// A text or an escape in it is not closed or not known.
    #[error("unterminated string or invalid escape sequence")]
    Text,
    /// A number can't be read.
    #[error("invalid number")]
    Number,
    /// A character that belongs to nothing.
    #[error("unexpected character; use `==` to compare, and `and`, `or` and `not` for logic")]
    Character,
    /// An operator of another language, and what to write instead.
    #[error("`{0}` is not an operator; write `{1}`")]
    Operator(&'static str, &'static str),
    /// Something follows the end of the expression.
    #[error("expected `and`, `or`, a comparison or the end of the expression")]
    Trailing,
    /// The expression nests too deep.
    #[error("expression exceeds {EXPRESSION_DEPTH_MAX} levels of nesting")]
    TooDeep,
    /// The expression is too long.
    #[error("expression exceeds {EXPRESSION_LEN_MAX} bytes")]
    TooLong,
    /// A name other than `claims` and `params` begins a value.
    #[error("unknown variable; expected `claims` or `params`")]
    Root,
}

#[cfg(test)]
mod tests;
