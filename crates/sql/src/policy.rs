//! Splits a policy into a decision about the caller and a condition on rows.
//!
//! Conditions on claims and parameters alone keep the meaning that they have in a channel's
//! policy, and reach the database as bound booleans. All other conditions are SQL.

use std::ops::ControlFlow;

use database::Catalog;
use sqlparser::ast::{
    BinaryOperator as Op, Expr, InTarget, UnaryOperator, Value, visit_expressions_mut,
};

use crate::convert::quoted;
use crate::input::{Check, Inputs, Params, index_of};
use crate::parse;
use crate::relation::{and, conjuncts, string};

/// The part of a policy that can be decided without the database.
#[derive(Clone, Debug)]
pub struct CallerPolicy(Node);

#[derive(Clone, Debug)]
enum Node {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    Check(Check),
    Sql,
}

impl CallerPolicy {
    /// False if the policy denies every row. Without `params`: whatever they are.
    pub fn admits(&self, claims: &Params, params: Option<&Params>) -> bool {
        self.0.can_be(true, claims, params)
    }
}

impl Node {
    fn can_be(&self, wanted: bool, claims: &Params, params: Option<&Params>) -> bool {
        let can_be = |node: &Self| node.can_be(wanted, claims, params);
        match (self, wanted) {
            (Self::All(nodes), true) | (Self::Any(nodes), false) => nodes.iter().all(can_be),
            (Self::All(nodes) | Self::Any(nodes), _) => nodes.iter().any(can_be),
            (Self::Not(node), _) => node.can_be(!wanted, claims, params),
            (Self::Check(check), _) => match params {
                Some(params) => check.truth(claims, params) == Some(wanted),
                None => {
                    check.holds.params().next().is_some()
                        || check.truth(claims, &Params::new()) == Some(wanted)
                }
            },
            (Self::Sql, _) => true,
        }
    }

    fn has_sql(&self) -> bool {
        match self {
            Self::All(nodes) | Self::Any(nodes) => nodes.iter().any(Self::has_sql),
            Self::Not(node) => node.has_sql(),
            Self::Check(_) => false,
            Self::Sql => true,
        }
    }
}

/// Returns the caller policy, and the condition that rows must meet for an admitted caller.
pub(crate) fn compile(
    text: &str,
    catalog: &Catalog,
    inputs: &mut Inputs,
) -> Result<(CallerPolicy, Option<Expr>), String> {
    parse::check_quotes(text, catalog)?;
    let parsed = parse::policy(text, catalog, inputs);
    // Escapes and nested parameters exist only in the policy language.
    if (parsed.is_err() || text.contains('\\'))
        && let Ok(check) = Check::parse(text)
    {
        check.holds.params().for_each(|name| inputs.require(name));
        return Ok((CallerPolicy(Node::Check(check)), None));
    }
    let (mut nodes, mut conditions) = (Vec::new(), Vec::new());
    for mut expr in conjuncts(&parsed?).into_iter().cloned() {
        let node = split(&mut expr, inputs)?;
        conditions.extend(node.has_sql().then_some(expr));
        nodes.push(node);
    }
    Ok((
        CallerPolicy(Node::All(nodes)),
        conditions.into_iter().reduce(and),
    ))
}

/// Replaces each check in `expr` with an input.
fn split(expr: &mut Expr, inputs: &mut Inputs) -> Result<Node, String> {
    Ok(match expr {
        Expr::Nested(inner) => split(inner, inputs)?,
        Expr::UnaryOp {
            op: UnaryOperator::Not,
            expr,
        } => Node::Not(split(expr, inputs)?.into()),
        Expr::BinaryOp {
            left,
            op: op @ (Op::And | Op::Or),
            right,
        } => {
            let nodes = vec![split(left, inputs)?, split(right, inputs)?];
            if *op == Op::And {
                Node::All(nodes)
            } else {
                Node::Any(nodes)
            }
        }
        _ => match print(expr, inputs) {
            Some(text) => {
                let check =
                    Check::parse(&text).map_err(|error| format!("`{text}`: {}", error.fault))?;
                *expr = inputs.add_check(check.clone());
                Node::Check(check)
            }
            None => match visit_expressions_mut(expr, to_sql) {
                ControlFlow::Break(message) => return Err(message.to_owned()),
                ControlFlow::Continue(()) => Node::Sql,
            },
        },
    })
}

/// Prints `expr` in the policy language, unless it needs the database.
fn print(expr: &Expr, inputs: &Inputs) -> Option<String> {
    let part = |expr| print(expr, inputs);
    Some(match expr {
        Expr::Value(literal) => match &literal.value {
            Value::Placeholder(_) => inputs.all[index_of(expr)?].path()?,
            Value::Null | Value::Boolean(_) | Value::Number(..) => expr.to_string().to_lowercase(),
            _ => quoted(&string(expr)?),
        },
        Expr::UnaryOp { .. } => expr
            .to_string()
            .parse::<serde_json::Number>()
            .ok()?
            .to_string(),
        Expr::Nested(inner) => format!("({})", part(inner)?),
        Expr::IsNull(inner) => format!("{} == null", part(inner)?),
        Expr::IsNotNull(inner) => format!("{} != null", part(inner)?),
        Expr::In {
            expr,
            target: InTarget::List(list),
            negated: false,
            ..
        } => {
            let equal = |item| Some(format!("{} == {}", part(expr)?, part(item)?));
            list.iter()
                .map(equal)
                .collect::<Option<Vec<_>>>()?
                .join(" or ")
        }
        Expr::BinaryOp { left, op, right } => {
            let op = match op {
                Op::Eq => "==",
                Op::NotEq => "!=",
                Op::Spaceship => "contains",
                Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => &op.to_string(),
                _ => return None,
            };
            format!("{} {op} {}", part(left)?, part(right)?)
        }
        _ => return None,
    })
}

/// Translates an operator of the policy language that is applied to a column.
fn to_sql(expr: &mut Expr) -> ControlFlow<&'static str> {
    if let Expr::BinaryOp { left, op, right } = expr.clone() {
        let is_null = *right == Expr::value(Value::Null);
        match op {
            Op::Eq if is_null => *expr = Expr::IsNull(left),
            Op::NotEq if is_null => *expr = Expr::IsNotNull(left),
            Op::Spaceship => {
                *expr = Expr::AnyOp {
                    left: right,
                    compare_op: Op::Eq,
                    right: left,
                    is_some: false,
                }
            }
            // As concatenation, a mistaken `||` would be valid and mean something else.
            Op::StringConcat => {
                return ControlFlow::Break(
                    "write `or` instead of `||`, or concat() to join strings",
                );
            }
            _ => {}
        }
    }
    ControlFlow::Continue(())
}
