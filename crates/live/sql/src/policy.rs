//! Splits a policy into a decision about the caller and a condition on rows.
//!
//! Conditions on claims and parameters alone keep the meaning that they have in a channel's
//! policy, and reach the database as bound booleans. All other conditions are SQL.
//!
//! Two kinds of condition get a second one, which must also grant access:
//!
//! - `params.t >= '2026-01-02'` holds for the text `2026-01-02 01:00+14`, which is an earlier time.
//!   Postgres therefore also evaluates `CAST($1 AS timestamptz) >= '2026-01-02'`.
//! - `NOT EXISTS (SELECT … WHERE name = claims.sub)` is true if the claim is NULL. The caller must
//!   therefore also have that claim.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use auth::Claims;
use auth::policy::Expression;
use database::Catalog;
use sqlparser::ast::{
    BinaryOperator as Op, Expr, Ident, InTarget, UnaryOperator, Value, visit_expressions,
    visit_expressions_mut,
};

use crate::convert::quoted;
use crate::error::PlanError;
use crate::input::{Inputs, Params, Source};
use crate::parse;
use crate::text::input_index;

/// No token has this claim, so it is false for a caller with a token and unknown for one without.
const UNKNOWN_IF_ANONYMOUS: &str = "claims['']";

/// The part of a policy that can be decided without the database.
#[derive(Clone, Debug)]
pub struct CallerPolicy(Node);

#[derive(Clone, Debug)]
enum Node {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    Check(Expression),
    Sql,
}

impl CallerPolicy {
    /// False if the policy denies every row. Without `params`: whatever they are.
    pub fn admits(&self, claims: &Claims, params: Option<&Params>) -> bool {
        self.0.can_be(true, claims, params)
    }

    /// The parameters that it tests.
    pub(crate) fn params(&self) -> BTreeSet<&str> {
        self.checks()
            .into_iter()
            .flat_map(Expression::params)
            .collect()
    }

    /// True if a claim such as a role can admit a caller, whatever the parameters are.
    pub(crate) fn admits_role(&self, tenant_claim: &str) -> bool {
        let has_role = self
            .checks()
            .iter()
            .any(|check| check.admits_role(tenant_claim));
        has_role && !self.0.needs_params(tenant_claim)
    }

    /// Its conditions on claims and parameters.
    pub(crate) fn checks(&self) -> Vec<&Expression> {
        let mut checks = Vec::new();
        let mut pending = vec![&self.0];
        while let Some(node) = pending.pop() {
            match node {
                Node::All(nodes) | Node::Any(nodes) => pending.extend(nodes),
                Node::Not(node) => pending.push(node),
                Node::Check(check) => checks.push(check),
                Node::Sql => {}
            }
        }
        checks
    }
}

impl Node {
    fn can_be(&self, wanted: bool, claims: &Claims, params: Option<&Params>) -> bool {
        let can_be = |node: &Self| node.can_be(wanted, claims, params);
        match (self, wanted) {
            (Self::All(nodes), true) | (Self::Any(nodes), false) => nodes.iter().all(can_be),
            (Self::All(nodes) | Self::Any(nodes), _) => nodes.iter().any(can_be),
            (Self::Not(node), _) => node.can_be(!wanted, claims, params),
            (Self::Check(check), _) => match params {
                Some(params) => check.truth(claims, params) == Some(wanted),
                None => {
                    check.params().next().is_some()
                        || check.truth(claims, &Params::new()) == Some(wanted)
                }
            },
            (Self::Sql, _) => true,
        }
    }

    fn needs_params(&self, tenant_claim: &str) -> bool {
        let needs = |node: &Self| node.needs_params(tenant_claim);
        match self {
            Self::All(nodes) => nodes.iter().any(needs),
            Self::Any(nodes) => nodes.iter().all(needs),
            Self::Not(node) => needs(node),
            Self::Check(check) => {
                check.params().next().is_some() && !check.admits_role(tenant_claim)
            }
            Self::Sql => false,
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

/// Returns the caller policy, and the condition that rows must meet for an admitted caller. A
/// policy that `is_for_users` also has a [`sign_in_check`].
pub(crate) fn compile(
    text: &str,
    is_for_users: bool,
    catalog: &Catalog,
    inputs: &mut Inputs,
) -> Result<(CallerPolicy, Option<String>), PlanError> {
    parse::check_quotes(text, catalog)?;
    let parsed = parse::policy(text, catalog, inputs);
    let mut nodes = Vec::new();
    if is_for_users && let Some(check) = sign_in_check(parsed.as_ref().ok(), inputs) {
        let check = Expression::parse(&check).expect("the check is a valid expression");
        nodes.push(Node::Check(check));
    }
    // Escapes and nested parameters exist only in the policy language.
    if (parsed.is_err() || text.contains('\\'))
        && let Ok(check) = Expression::parse(text)
    {
        check.params().for_each(|name| inputs.require(name));
        nodes.push(Node::Check(check));
        return Ok((CallerPolicy(Node::All(nodes)), None));
    }
    let mut conditions = Vec::new();
    for mut expr in conjuncts(&parsed.map_err(PlanError::malformed)?)
        .into_iter()
        .cloned()
    {
        let node = split(&mut expr, true, inputs).map_err(PlanError::malformed)?;
        conditions.extend(node.has_sql().then(|| format!("({expr})")));
        nodes.push(node);
    }
    Ok((
        CallerPolicy(Node::All(nodes)),
        (!conditions.is_empty()).then(|| conditions.join(" AND ")),
    ))
}

/// What a caller must pass besides `policy`, so that a further restriction admits nobody new.
///
/// | policy | the caller also needs |
/// |---|---|
/// | `not archived`, `not claims.banned` | a `sub` claim |
/// | `claims.role == 'service'`, which says whose token will do | a token |
/// | `true`, `claims.sub == null or …`, which decide about anonymous callers | nothing |
fn sign_in_check(policy: Option<&Expr>, inputs: &Inputs) -> Option<String> {
    let user = Source::Claim(vec!["sub".to_owned()]);
    let stop_at_test_of_user = |part: &Expr| match null_tested(part).and_then(index_of) {
        Some(index) if inputs.all[index].source == user => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    match policy {
        Some(policy) if conjuncts(policy) == [&Expr::value(Value::Boolean(true))] => None,
        Some(policy) if visit_expressions(policy, stop_at_test_of_user).is_break() => None,
        Some(policy) if requires_claim(policy, inputs) => {
            Some(format!("not {UNKNOWN_IF_ANONYMOUS}"))
        }
        _ => Some("claims.sub != null".to_owned()),
    }
}

/// The operand of a comparison with NULL.
fn null_tested(expr: &Expr) -> Option<&Expr> {
    let null = Expr::value(Value::Null);
    match expr {
        Expr::IsNull(operand) | Expr::IsNotNull(operand) => Some(operand),
        Expr::BinaryOp { left, right, .. } if **right == null => Some(left),
        Expr::BinaryOp { left, right, .. } if **left == null => Some(right),
        _ => None,
    }
}

/// True if `expr` is certain to fail for a token that has none of the claims that it names.
fn requires_claim(expr: &Expr, inputs: &Inputs) -> bool {
    let is_claim = |operand: &Expr| {
        index_of(operand).is_some_and(|index| matches!(inputs.all[index].source, Source::Claim(_)))
    };
    match expr {
        Expr::Nested(inner) => requires_claim(inner, inputs),
        Expr::IsNotNull(operand)
        | Expr::In {
            expr: operand,
            negated: false,
            ..
        } => is_claim(operand),
        Expr::BinaryOp { left, op, right } => match (op, null_tested(expr)) {
            (Op::And, _) => requires_claim(left, inputs) || requires_claim(right, inputs),
            (Op::Or, _) => requires_claim(left, inputs) && requires_claim(right, inputs),
            (Op::NotEq, Some(operand)) => is_claim(operand),
            (Op::Eq | Op::Gt | Op::GtEq | Op::Lt | Op::LtEq | Op::Spaceship, None) => {
                is_claim(left) || is_claim(right)
            }
            _ => false,
        },
        _ => is_claim(expr),
    }
}

/// Replaces each check in `expr` with an input. `expr` grants access if it equals `grants_if`.
fn split(expr: &mut Expr, grants_if: bool, inputs: &mut Inputs) -> Result<Node, String> {
    Ok(match expr {
        Expr::Nested(inner) => split(inner, grants_if, inputs)?,
        Expr::UnaryOp {
            op: UnaryOperator::Not,
            expr,
        } => Node::Not(split(expr, !grants_if, inputs)?.into()),
        Expr::BinaryOp {
            left,
            op: op @ (Op::And | Op::Or),
            right,
        } => {
            let nodes = vec![
                split(left, grants_if, inputs)?,
                split(right, grants_if, inputs)?,
            ];
            if *op == Op::And {
                Node::All(nodes)
            } else {
                Node::Any(nodes)
            }
        }
        _ => match print(expr, inputs) {
            Some(text) => split_check(expr, &text, grants_if, inputs)?,
            None => split_sql(expr, grants_if, inputs)?,
        },
    })
}

/// Handles a comparison of claims, parameters and literals, which `text` has in policy syntax.
fn split_check(
    expr: &mut Expr,
    text: &str,
    grants_if: bool,
    inputs: &mut Inputs,
) -> Result<Node, String> {
    let (input, check) = add_check(text, inputs)?;
    let mut comparison = std::mem::replace(expr, input);
    if !depends_on_spelling(&comparison, grants_if) || !cast_params(&mut comparison, inputs) {
        return Ok(check);
    }
    translate(&mut comparison)?;
    Ok(require(expr, comparison, grants_if, [check, Node::Sql]))
}

/// Handles a condition that needs the database.
fn split_sql(expr: &mut Expr, grants_if: bool, inputs: &mut Inputs) -> Result<Node, String> {
    translate(expr)?;
    let is_negated = match expr {
        Expr::Exists { negated, .. }
        | Expr::In {
            target: InTarget::Subquery(_),
            negated,
            ..
        } => *negated,
        _ => return Ok(Node::Sql),
    };
    let grants_if_no_row = is_negated == grants_if;
    let Some(has_claims) = claims_check(expr, inputs).filter(|_| grants_if_no_row) else {
        return Ok(Node::Sql);
    };
    let not = if grants_if { "" } else { "not " };
    let (input, check) = add_check(&format!("{not}({has_claims})"), inputs)?;
    Ok(require(expr, input, grants_if, [Node::Sql, check]))
}

/// If `expr` reads claims, a check that is unknown for a caller who lacks one, and otherwise true.
/// Any token will do for a claim that `expr` tests for NULL.
fn claims_check(expr: &Expr, inputs: &Inputs) -> Option<String> {
    let claim = |part: &Expr| {
        let input = &inputs.all[index_of(part)?];
        input
            .path()
            .filter(|_| matches!(input.source, Source::Claim(_)))
    };
    let mut read = BTreeSet::new();
    let mut optional = BTreeSet::new();
    let _: ControlFlow<()> = visit_expressions(expr, |part| {
        read.extend(claim(part));
        optional.extend(null_tested(part).and_then(claim));
        ControlFlow::Continue(())
    });
    let required = read.difference(&optional);
    let required = String::from_iter(required.map(|path| format!(" and {path} == {path}")));
    (!read.is_empty()).then(|| format!("not {UNKNOWN_IF_ANONYMOUS}{required}"))
}

fn add_check(text: &str, inputs: &mut Inputs) -> Result<(Expr, Node), String> {
    let check = Expression::parse(text).map_err(|error| format!("`{text}`: {}", error.fault))?;
    let placeholder = format!("${}", inputs.add(Source::Check(check.clone())));
    Ok((
        Expr::value(Value::Placeholder(placeholder)),
        Node::Check(check),
    ))
}

/// Makes `expr` grant access only if `other` does too. `nodes` describe the two.
fn require(expr: &mut Expr, other: Expr, grants_if: bool, nodes: [Node; 2]) -> Node {
    let (op, node) = if grants_if {
        (Op::And, Node::All(nodes.into()))
    } else {
        (Op::Or, Node::Any(nodes.into()))
    };
    let [left, right] = [expr.clone(), other].map(|side| Box::new(Expr::Nested(side.into())));
    *expr = Expr::Nested(Expr::BinaryOp { left, op, right }.into());
    node
}

/// False if `comparison` tests for null, or grants only for equal text, which is an equal value.
fn depends_on_spelling(comparison: &Expr, grants_if: bool) -> bool {
    let is_value = |expr: &Expr| matches!(expr, Expr::Value(_));
    let is_null = |expr: &Expr| *expr == Expr::value(Value::Null);
    match comparison {
        Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::Value(_) => false,
        Expr::In { .. } => !grants_if,
        Expr::BinaryOp { left, right, .. } if is_null(left) || is_null(right) => false,
        Expr::BinaryOp { left, op, right } if is_value(left) && is_value(right) => match op {
            Op::Eq | Op::Spaceship => !grants_if,
            Op::NotEq => grants_if,
            _ => true,
        },
        _ => true,
    }
}

/// Gives parameters the types and collations by which the database compares them. Returns true if
/// any has one that we do not implement.
fn cast_params(comparison: &mut Expr, inputs: &mut Inputs) -> bool {
    let mut has_cast = false;
    // A list has no collation, so `list contains value` gives it to the value.
    if let Expr::BinaryOp { left, right, .. } = comparison
        && let Some(list) = index_of(left)
            .map(|index| &inputs.all[index])
            .filter(|input| input.is_list)
        && let Some(collation) = &list.collation
    {
        **right = Expr::Identifier(Ident::new(format!("({right} COLLATE {collation})")));
        has_cast = true;
    }
    let _: ControlFlow<()> = visit_expressions_mut(comparison, |expr| {
        if let Some(index) = index_of(expr) {
            let input = &mut inputs.all[index];
            input.is_compared = true;
            let sql = match (&input.parsed_as, &input.collation) {
                (Some(type_name), _) => format!("CAST({expr} AS {type_name})"),
                (_, Some(collation)) if !input.is_list => format!("({expr} COLLATE {collation})"),
                _ => return ControlFlow::Continue(()),
            };
            *expr = Expr::Identifier(Ident::new(sql));
            has_cast = true;
        }
        ControlFlow::Continue(())
    });
    has_cast
}

fn translate(expr: &mut Expr) -> Result<(), String> {
    let visited = visit_expressions_mut(expr, to_sql);
    visited
        .break_value()
        .map_or(Ok(()), |message| Err(message.to_owned()))
}

/// Prints `expr` in the policy language, unless it needs the database.
fn print(expr: &Expr, inputs: &Inputs) -> Option<String> {
    let part = |expr| print(expr, inputs);
    Some(match expr {
        Expr::Value(literal) => match &literal.value {
            Value::Placeholder(_) => inputs.all[index_of(expr)?].path()?,
            Value::Null | Value::Boolean(_) | Value::Number(..) => expr.to_string().to_lowercase(),
            Value::SingleQuotedString(text) => quoted(&text.replace("''", "'")),
            _ => return None,
        },
        Expr::UnaryOp { .. } => {
            Some(expr.to_string()).filter(|text| text.parse::<serde_json::Number>().is_ok())?
        }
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

/// The conditions that `expr` joins with AND.
fn conjuncts(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Nested(inner) => conjuncts(inner),
        Expr::BinaryOp {
            left,
            op: Op::And,
            right,
        } => [conjuncts(left), conjuncts(right)].concat(),
        _ => vec![expr],
    }
}

/// The index of the input that `expr` stands for.
fn index_of(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Nested(inner) => index_of(inner),
        Expr::Value(literal) => match &literal.value {
            Value::Placeholder(name) => input_index(name),
            _ => None,
        },
        _ => None,
    }
}
