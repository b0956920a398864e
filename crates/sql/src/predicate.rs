//! Conditions on one row that are evaluated without the database, in three-valued logic.

use std::cmp::Ordering;

use database::{Comparison, Row, Type, Value};
use serde_json::Value as Json;
use sqlparser::ast::{BinaryOperator as Op, Expr, InTarget, Query, UnaryOperator};

use crate::convert;
use crate::input::{Inputs, index_of};
use crate::relation::{Relation, for_each_expr, selected, string};

/// A condition on the columns of one table.
#[derive(Clone, Debug)]
pub struct Predicate(Node);

#[derive(Clone, Debug)]
enum Node {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    IsNull(usize),
    /// A column as a condition.
    IsSet(usize),
    Constant(Operand),
    /// The column compares in this way to one of the operand's values.
    Compare(usize, Ordering, Operand),
}

#[derive(Clone, Debug)]
enum Operand {
    Literal(Value),
    Input(usize),
    Subquery(usize),
}

/// The values that a predicate compares rows with.
#[derive(Clone, Copy, Debug)]
pub struct Bindings<'a> {
    /// The result of [`Inputs::bind`].
    pub inputs: &'a [Row],
    /// The values that each subquery returned.
    pub subqueries: &'a [Row],
}

/// Only the database can decide, for example because a change lacks a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Undecidable;

type Truth = Result<Option<bool>, Undecidable>;

/// A column and a value that it may equal.
type Term<'a> = (usize, &'a Value);

impl Predicate {
    pub(crate) fn all(predicates: impl IntoIterator<Item = Self>) -> Self {
        Self(Node::All(predicates.into_iter().map(|it| it.0).collect()))
    }

    /// True if `row`, which has every column of the table, meets the condition.
    pub fn matches(&self, row: &[Value], bindings: Bindings<'_>) -> Result<bool, Undecidable> {
        Ok(self.0.truth(row, bindings)? == Some(true))
    }

    /// Equalities of which every matching row satisfies at least one, at the lowest total `cost`.
    pub fn terms<'a>(
        &'a self,
        bindings: Bindings<'a>,
        cost: &dyn Fn(&Term<'_>) -> usize,
    ) -> Option<Vec<Term<'a>>> {
        self.0.terms(bindings, cost)
    }

    /// The columns that [`terms`](Self::terms) can use.
    pub fn equalities(&self) -> Vec<usize> {
        let (mut columns, mut pending) = (Vec::new(), vec![&self.0]);
        while let Some(node) = pending.pop() {
            match node {
                Node::All(nodes) | Node::Any(nodes) => pending.extend(nodes),
                Node::Compare(column, Ordering::Equal, _) => columns.push(*column),
                _ => {}
            }
        }
        columns
    }
}

impl Node {
    fn truth(&self, row: &[Value], bindings: Bindings<'_>) -> Truth {
        let truth = |node: &Self| node.truth(row, bindings);
        let not = |truth: Truth| Ok(truth?.map(|it| !it));
        let is_set = |value: &Value| match value {
            Value::Null => Ok(None),
            Value::Int(int) => Ok(Some(*int != 0)),
            _ => Err(Undecidable),
        };
        match self {
            Self::All(nodes) => not(any(nodes.iter().map(truth).map(not))),
            Self::Any(nodes) => any(nodes.iter().map(truth)),
            Self::Not(node) => not(truth(node)),
            // Only large values are omitted from a change, so an unchanged one is not NULL.
            Self::IsNull(column) => Ok(Some(row[*column] == Value::Null)),
            Self::IsSet(column) => is_set(&row[*column]),
            Self::Constant(operand) => is_set(&operand.values(bindings)[0]),
            Self::Compare(column, wanted, operand) => {
                any(operand
                    .values(bindings)
                    .iter()
                    .map(|other| match (&row[*column], other) {
                        (Value::Null, _) | (_, Value::Null) => Ok(None),
                        (Value::Unchanged, _) => Err(Undecidable),
                        (value, other) => Ok(Some(value.cmp(other) == *wanted)),
                    }))
            }
        }
    }

    fn terms<'a>(
        &'a self,
        bindings: Bindings<'a>,
        cost: &dyn Fn(&Term<'_>) -> usize,
    ) -> Option<Vec<Term<'a>>> {
        let terms = |node: &'a Self| node.terms(bindings, cost);
        match self {
            Self::All(nodes) => nodes
                .iter()
                .filter_map(terms)
                .min_by_key(|it| it.iter().map(cost).sum::<usize>()),
            Self::Any(nodes) => Some(
                nodes
                    .iter()
                    .map(terms)
                    .collect::<Option<Vec<_>>>()?
                    .concat(),
            ),
            Self::Compare(column, Ordering::Equal, operand) => Some(
                operand
                    .values(bindings)
                    .iter()
                    .map(|it| (*column, it))
                    .collect(),
            ),
            Self::Constant(_) => (self.truth(&[], bindings).ok()? != Some(true)).then(Vec::new),
            _ => None,
        }
    }

    fn negated(self, is_negated: bool) -> Self {
        if is_negated {
            Self::Not(Box::new(self))
        } else {
            self
        }
    }
}

fn any(truths: impl Iterator<Item = Truth>) -> Truth {
    let mut result = Ok(Some(false));
    for truth in truths {
        match truth {
            Ok(Some(true)) => return truth,
            Ok(Some(false)) => {}
            Ok(None) | Err(_) => result = result.and(truth),
        }
    }
    result
}

impl Operand {
    fn values<'a>(&'a self, bindings: Bindings<'a>) -> &'a [Value] {
        match self {
            Self::Literal(value) => std::slice::from_ref(value),
            Self::Input(index) => &bindings.inputs[*index],
            Self::Subquery(index) => &bindings.subqueries[*index],
        }
    }
}

/// Compiles the conditions whose result is certain to equal the database's.
pub(crate) struct Compiler<'a> {
    pub(crate) relation: &'a Relation<'a>,
    pub(crate) inputs: &'a Inputs,
    /// Collects the subqueries, if they are allowed.
    pub(crate) subqueries: Option<Vec<Query>>,
}

impl Compiler<'_> {
    pub(crate) fn compile(&mut self, expr: &Expr) -> Option<Predicate> {
        self.node(expr).map(Predicate)
    }

    fn node(&mut self, whole: &Expr) -> Option<Node> {
        Some(match whole {
            Expr::Nested(expr) => self.node(expr)?,
            Expr::UnaryOp {
                op: UnaryOperator::Not,
                expr,
            } => self.node(expr)?.negated(true),
            Expr::BinaryOp { left, op, right } => match op {
                Op::And => Node::All(vec![self.node(left)?, self.node(right)?]),
                Op::Or => Node::Any(vec![self.node(left)?, self.node(right)?]),
                _ => self.compare(left, op, right)?,
            },
            Expr::IsNull(expr) | Expr::IsNotNull(expr) => {
                let (column, kind) = self.column(expr, Comparison::None)?;
                // A composite value is NULL if all of its fields are.
                (kind != Type::Other)
                    .then_some(Node::IsNull(column))?
                    .negated(matches!(whole, Expr::IsNotNull(_)))
            }
            Expr::Between {
                expr,
                negated,
                low,
                high,
            } => {
                let bounds = vec![
                    self.compare(expr, &Op::GtEq, low)?,
                    self.compare(expr, &Op::LtEq, high)?,
                ];
                Node::All(bounds).negated(*negated)
            }
            Expr::AnyOp {
                left,
                compare_op: Op::Eq,
                right,
                ..
            } if index_of(right).is_some() => self.compare(left, &Op::Eq, right)?,
            Expr::In {
                expr,
                target: InTarget::List(list),
                negated,
                ..
            } => {
                let nodes = list.iter().map(|item| self.compare(expr, &Op::Eq, item));
                Node::Any(nodes.collect::<Option<_>>()?).negated(*negated)
            }
            Expr::In {
                expr,
                target: InTarget::Subquery(query),
                negated,
                ..
            } => self.membership(expr, query)?.negated(*negated),
            _ => match self.column(whole, Comparison::None) {
                Some((column, _)) => Node::IsSet(column),
                None => Node::Constant(self.operand(whole, Type::Bool)?),
            },
        })
    }

    fn compare(&self, left: &Expr, op: &Op, right: &Expr) -> Option<Node> {
        let (wanted, needed) = match op {
            Op::Eq | Op::NotEq => (Ordering::Equal, Comparison::Equality),
            Op::Lt | Op::GtEq => (Ordering::Less, Comparison::Order),
            Op::Gt | Op::LtEq => (Ordering::Greater, Comparison::Order),
            _ => return None,
        };
        let ((column, kind), wanted, other) = match self.column(left, needed) {
            Some(column) => (column, wanted, right),
            None => (self.column(right, needed)?, wanted.reverse(), left),
        };
        let node = Node::Compare(column, wanted, self.operand(other, kind)?);
        Some(node.negated(matches!(op, Op::NotEq | Op::GtEq | Op::LtEq)))
    }

    /// Compiles `expr IN (query)` if the subquery reads one table and nothing of the outer row.
    fn membership(&mut self, expr: &Expr, query: &Query) -> Option<Node> {
        let (column, kind) = self.column(expr, Comparison::Equality)?;
        let select = query.body.as_select().filter(|_| query.with.is_none())?;
        // The subquery's values are kept in memory, so it must not be the whole table.
        select.selection.as_ref()?;
        let inner = Relation::single(self.relation.catalog, select)?;
        let member = &inner.table.columns[inner.column(selected(select.projection.first()?)?)?];
        let mut is_exact =
            member.kind == kind && is_plain(kind) && member.comparison >= Comparison::Equality;
        for_each_expr(query, |expr| {
            let is_name = matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
            is_exact &= !is_name || inner.column(expr).is_some();
        });
        let subqueries = self
            .subqueries
            .as_mut()
            .filter(|_| is_exact && inner.table.view.is_none())?;
        subqueries.push(query.clone());
        Some(Node::Compare(
            column,
            Ordering::Equal,
            Operand::Subquery(subqueries.len() - 1),
        ))
    }

    fn column(&self, expr: &Expr, needed: Comparison) -> Option<(usize, Type)> {
        let index = self.relation.column(expr)?;
        let column = &self.relation.table.columns[index];
        (column.is_captured && column.comparison >= needed).then_some((index, column.kind))
    }

    fn operand(&self, expr: &Expr, kind: Type) -> Option<Operand> {
        if let Some(index) = index_of(expr) {
            return (is_plain(kind) && self.inputs.all[index].kind == kind)
                .then_some(Operand::Input(index));
        }
        let json = match (kind, expr) {
            (Type::Text | Type::Uuid | Type::Enum, _) => Json::String(string(expr)?),
            (Type::Bool | Type::Int, Expr::Value(_) | Expr::UnaryOp { .. }) => {
                expr.to_string().parse().ok()?
            }
            // Databases may round longer literals differently.
            (Type::Float, _) => expr.to_string().parse::<i32>().ok()?.into(),
            _ => return None,
        };
        convert::to_value(&json, kind, self.inputs.dialect)
            .ok()
            .map(Operand::Literal)
    }
}

/// True if equal values of this type have one representation, and need no conversion.
const fn is_plain(kind: Type) -> bool {
    matches!(
        kind,
        Type::Bool | Type::Int | Type::Float | Type::Text | Type::Uuid | Type::Enum
    )
}
