//! Compiles the conditions whose result outside the database is certain to equal the database's.
//!
//! A column can be compared with an expression that does not depend on the row. Postgres reads
//! `due < :t` for `t = 'Jan 5 2026 EST'` in ways that we do not imitate. It therefore evaluates
//! such a *constant* along with each read, and prints it as it prints the column's values.

use std::cmp::Ordering;
use std::sync::Arc;

use database::{Catalog, Column, Comparison, Dialect, Type};
use serde_json::Value as Json;

use crate::bind::{Expr, OccurrenceId, Op, Query};
use crate::convert;
use crate::infer::has_numeric_affinity;
use crate::input::Inputs;
use crate::planner::Prepared;
use crate::predicate::{Collation, Node, Operand};

/// Compiles conditions on the rows of one occurrence.
pub(crate) struct Compiler<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) prepared: &'a Prepared,
    pub(crate) inputs: &'a Inputs,
    pub(crate) occurrence: OccurrenceId,
    /// The definition of the condition's only column, if the occurrence is not a stored table.
    pub(crate) column: Option<&'a Column>,
    /// Collects the operands that the database evaluates, if they are allowed.
    pub(crate) subqueries: Option<Vec<Subquery<'a>>>,
}

pub(crate) enum Subquery<'a> {
    /// An expression, which must turn out to have the type of this column.
    Constant(String, &'a Column),
    /// The right side of IN.
    Members(String),
}

/// A column on one side of a comparison.
#[derive(Clone, Copy)]
struct Subject<'a> {
    index: usize,
    column: &'a Column,
    /// The type in which it is compared.
    kind: Type,
}

impl<'a> Compiler<'a> {
    pub(crate) fn compile(&mut self, expr: &Expr) -> Option<Node> {
        Some(match (&expr.op, &expr.args[..]) {
            (Op::Not, [operand]) => self.compile(operand)?.negated(true),
            (Op::And, [left, right]) => Node::All(vec![self.compile(left)?, self.compile(right)?]),
            (Op::Or, [left, right]) => Node::Any(vec![self.compile(left)?, self.compile(right)?]),
            // ORMs write `1 = 1` for an empty filter.
            (Op::Compare(Ordering::Equal, false), _) if expr.sql == "1 = 1" => {
                Node::All(Vec::new())
            }
            (Op::Compare(wanted, is_negated), [left, right]) => {
                self.compare(left, *wanted, right)?.negated(*is_negated)
            }
            (Op::IsNull(is_negated), [operand]) => {
                let subject = self.subject(operand, Comparison::None)?;
                self.has_plain_nulls(subject.column)
                    .then_some(Node::IsNull(subject.index))?
                    .negated(*is_negated)
            }
            (Op::IsTruth { wanted, is_negated }, [operand]) => {
                let index = self.subject(operand, Comparison::None)?.index;
                let tests = vec![
                    Node::IsNull(index).negated(true),
                    Node::IsSet(index).negated(!wanted),
                ];
                Node::All(tests).negated(*is_negated)
            }
            (Op::Is(is_negated), [operand, value]) if self.is_present(value) => {
                let is_null = Node::IsNull(self.subject(operand, Comparison::None)?.index);
                let is_equal = self
                    .compare(operand, Ordering::Equal, value)
                    .filter(|_| value.ty.kind != Type::Bool)?;
                Node::All(vec![is_null.negated(true), is_equal]).negated(*is_negated)
            }
            (Op::Between(is_negated), [operand, low, high]) => {
                let is_below = self.compare(operand, Ordering::Less, low)?;
                let is_above = self.compare(operand, Ordering::Greater, high)?;
                Node::Any(vec![is_below, is_above]).negated(!is_negated)
            }
            (Op::In(is_negated), [operand, item])
                if matches!(item.op, Op::Row) && self.is_list_item(item) =>
            {
                self.row_list(operand, item)?.negated(*is_negated)
            }
            (Op::In(_), [_, items @ ..]) if self.may_ignore_sign(items) => return None,
            (Op::In(is_negated), [operand, items @ ..]) => {
                let nodes = items
                    .iter()
                    .map(|item| self.compare(operand, Ordering::Equal, item));
                let nodes = nodes.collect::<Option<_>>()?;
                // The items of a list have no affinity, so SQLite converts only for the left side.
                let is_exact = items
                    .iter()
                    .all(|item| item.column().is_none() || item.ty.kind != Type::Any);
                is_exact.then_some(Node::Any(nodes))?.negated(*is_negated)
            }
            _ => match self.subject(expr, Comparison::None) {
                Some(subject) => Node::IsSet(subject.index),
                None => Node::Constant(self.value(expr, Type::Bool)?),
            },
        })
    }

    fn compare(&mut self, left: &Expr, wanted: Ordering, right: &Expr) -> Option<Node> {
        if let (Op::Row, Op::Row) = (&left.op, &right.op) {
            return self.compare_rows(&left.args, wanted, &right.args);
        }
        let needed = if wanted.is_eq() {
            Comparison::Folded
        } else {
            Comparison::Order
        };
        let (subject, wanted, other) = match self.subject(left, needed) {
            Some(subject) => (subject, wanted, right),
            None => (self.subject(right, needed)?, wanted.reverse(), left),
        };
        let collation = match subject.kind {
            _ if subject.column.comparison == Comparison::Folded => Collation::Folded,
            Type::Time if self.reads_times() => Collation::DateTime,
            Type::Time => Collation::Time,
            // Of these, only MySQL's binary strings can be compared.
            Type::Other => Collation::Plain,
            Type::Text if subject.column.kind == Type::Enum => Collation::Label,
            _ if has_numeric_affinity(subject.column) => Collation::Numeric,
            kind if is_plain(kind) => Collation::Plain,
            _ => return None,
        };
        let operand = match &other.op {
            Op::Rows(query) => self.members(other, query, subject)?,
            _ => self
                .value(other, subject.kind)
                .or_else(|| self.constant(other, subject))?,
        };
        Some(Node::Compare(subject.index, wanted, collation, operand))
    }

    /// `(a, b) < (x, y)` is `a < x OR a = x AND b < y`.
    fn compare_rows(
        &mut self,
        left: &[Arc<Expr>],
        wanted: Ordering,
        right: &[Arc<Expr>],
    ) -> Option<Node> {
        const COLUMNS_MAX: usize = 32;
        let first = self.compare(left.first()?, wanted, right.first()?)?;
        match (&first, left.len()) {
            (_, 1) => Some(first),
            (Node::Compare(column, _, collation, operand), ..=COLUMNS_MAX) => {
                let is_tie = Node::Compare(*column, Ordering::Equal, *collation, operand.clone());
                let rest = Node::All(vec![
                    is_tie,
                    self.compare_rows(&left[1..], wanted, &right[1..])?,
                ]);
                Some(if wanted.is_eq() {
                    rest
                } else {
                    Node::Any(vec![first, rest])
                })
            }
            _ => None,
        }
    }

    /// The catalog does not say whether a `bigint` is unsigned, so each one counts.
    fn may_ignore_sign(&self, items: &[Arc<Expr>]) -> bool {
        let fields = items.iter().flat_map(Expr::fields);
        let mut columns = fields
            .filter(|field| field.column().is_some())
            .filter_map(|field| field.ty.stored_column(self.catalog));
        self.catalog.dialect.ignores_sign_in_lists()
            && columns.any(|column| column.type_name == "bigint")
    }

    /// True if `expr` stands for all items of a list that a posted statement has written out.
    fn is_list_item(&self, expr: &Expr) -> bool {
        let is_list = |index: &usize| self.inputs.substitution(*index).is_list();
        expr.contains(&|op| matches!(op, Op::Input(index, _) if is_list(index)))
    }

    /// Compiles `(a, b) IN (($1, $2))`, where each input has one field of all items.
    fn row_list(&mut self, row: &Expr, item: &Expr) -> Option<Node> {
        if !matches!(row.op, Op::Row) || row.args.len() != item.args.len() {
            return None;
        }
        let field = |(column, value): (&Arc<Expr>, &Arc<Expr>)| match self.compare(
            column,
            Ordering::Equal,
            value,
        )? {
            Node::Compare(column, _, collation, operand) => Some((column, collation, operand)),
            _ => None,
        };
        let fields = row.args.iter().zip(&item.args).map(field);
        fields.collect::<Option<_>>().map(Node::InRows)
    }

    fn subject(&self, expr: &Expr, needed: Comparison) -> Option<Subject<'a>> {
        if matches!(&expr.op, Op::Cast(name) if name == "text")
            && expr.args[0].ty.kind == Type::Enum
        {
            return Some(Subject {
                kind: Type::Text,
                ..self.subject(&expr.args[0], needed)?
            });
        }
        let index = expr
            .column()
            .filter(|column| column.occurrence == self.occurrence)?
            .column;
        let column = self
            .column
            .or_else(|| expr.ty.stored_column(self.catalog))?;
        let subject = Subject {
            index,
            column,
            kind: column.kind,
        };
        (column.is_captured && column.comparison >= needed).then_some(subject)
    }

    /// An input or a literal that needs no conversion by the database.
    fn value(&self, expr: &Expr, kind: Type) -> Option<Operand> {
        let json = match (&expr.op, kind) {
            (_, Type::Time) if !self.reads_times() => return None,
            (Op::Input(index, _), _) if self.is_former_literal(expr) => {
                let is_exact = self.inputs.all[*index].kind == kind;
                return is_exact.then_some(Operand::FormerLiteral(*index));
            }
            (Op::Cast(_), _) if self.is_typed_param(expr, kind) => {
                return self.value(&expr.args[0], kind);
            }
            (Op::Input(index, _), _) => {
                let is_exact = self.inputs.all[*index].kind == kind
                    && self.prepared.compares_plainly(*index, kind);
                return is_exact.then_some(Operand::Input(*index));
            }
            (Op::String(text), Type::Text | Type::Uuid | Type::Enum | Type::Any) => {
                Json::String(text.clone())
            }
            (Op::Literal | Op::Other, Type::Bool | Type::Int) => expr.sql.parse().ok()?,
            // Databases may round longer literals differently.
            (_, Type::Float | Type::Any) => expr.sql.parse::<i32>().ok()?.into(),
            _ => return None,
        };
        convert::to_value(&json, kind, self.catalog.dialect)
            .ok()
            .map(Operand::Literal)
    }

    /// True for a value that cannot be NULL.
    fn is_present(&self, value: &Expr) -> bool {
        let is_value = match self.catalog.dialect {
            Dialect::Mysql => matches!(value.op, Op::Input(..) | Op::Literal | Op::String(_)),
            Dialect::Postgres | Dialect::Sqlite => matches!(value.op, Op::Literal | Op::String(_)),
        };
        is_value && !value.ty.is_nullable
    }

    /// False if `IS NULL` can be true of another value: a composite one whose fields all are, or
    /// MySQL's date `0000-00-00`.
    fn has_plain_nulls(&self, column: &Column) -> bool {
        match self.catalog.dialect {
            Dialect::Mysql => column.kind != Type::Time || column.is_nullable,
            Dialect::Postgres | Dialect::Sqlite => column.kind != Type::Other,
        }
    }

    /// True if we read an input as a time ourselves, instead of having it converted.
    const fn reads_times(&self) -> bool {
        match self.catalog.dialect {
            Dialect::Mysql => true,
            Dialect::Postgres | Dialect::Sqlite => false,
        }
    }

    fn is_former_literal(&self, expr: &Expr) -> bool {
        let index = expr.input();
        index.is_some_and(|index| self.inputs.substitution(index).literal.is_some())
    }

    /// True for `$1::integer`, which drivers write to state a type, and which changes no value.
    fn is_typed_param(&self, cast: &Expr, kind: Type) -> bool {
        const TYPES: [&str; 7] = [
            "SMALLINT", "INTEGER", "BIGINT", "BOOLEAN", "UUID", "TEXT", "VARCHAR",
        ];
        let operand = &cast.args[0];
        let type_name = cast.sql.rsplit_once("::").map(|(_, name)| name);
        type_name.is_some_and(|name| TYPES.contains(&name))
            && cast.ty.kind == kind
            && operand.input().is_some()
            && !self.is_former_literal(operand)
    }

    fn constant(&mut self, expr: &Expr, subject: Subject<'a>) -> Option<Operand> {
        let is_supported = match self.catalog.dialect {
            Dialect::Postgres => subject.kind == subject.column.kind,
            Dialect::Mysql | Dialect::Sqlite => false,
        };
        if !is_supported || !self.is_safe_constant(expr, subject.kind) {
            return None;
        }
        let sql = self.prepared.standalone(expr)?;
        let sql = match subject.kind {
            Type::Time => format!("coalesce({sql}, NULL::{})", subject.column.type_name),
            _ => sql,
        };
        self.add(Subquery::Constant(sql, subject.column))
    }

    /// False for `10 / :n` and others that can fail where the whole statement would skip them.
    fn is_safe_constant(&self, expr: &Expr, kind: Type) -> bool {
        let is_string = |arg: &Arc<Expr>| matches!(arg.op, Op::String(_));
        let are_args_safe = || expr.args.iter().all(|arg| self.is_safe_constant(arg, kind));
        match &expr.op {
            Op::Input(index, _) => !self.inputs.all[*index].is_list,
            Op::Cast(_) if let Some(index) = expr.args[0].input() => {
                let from = self.inputs.all[index].kind;
                from == expr.ty.kind || (from, expr.ty.kind) == (Type::Other, Type::Any)
            }
            Op::Cast(_) | Op::Literal | Op::Other | Op::String(_) => {
                expr.args.iter().all(is_string)
            }
            Op::Add => kind == Type::Time && are_args_safe(),
            Op::Call(name) => (name == "lower" || name == "upper") && are_args_safe(),
            _ => false,
        }
    }

    /// A subquery that reads one table and nothing of the outer row.
    fn members(&mut self, expr: &Expr, query: &Query, subject: Subject<'_>) -> Option<Operand> {
        let select = query
            .select
            .as_ref()
            .filter(|_| !query.has_ctes && !query.is_correlated)?;
        let ([table], [item]) = (&select.from[..], &select.items[..]) else {
            return None;
        };
        let table = &self.catalog.tables[self.prepared.tree.occurrences[*table].table?];
        let member = item
            .column()
            .and_then(|_| item.ty.stored_column(self.catalog))?;
        let is_exact = member.kind == subject.kind
            && is_plain(member.kind)
            && member.comparison >= Comparison::Equality;
        // Its values are kept in memory, so it must not be the whole table.
        if !is_exact || table.view.is_some() || select.conditions.is_empty() {
            return None;
        }
        self.add(Subquery::Members(self.prepared.standalone(expr)?))
    }

    fn add(&mut self, subquery: Subquery<'a>) -> Option<Operand> {
        let subqueries = self.subqueries.as_mut()?;
        subqueries.push(subquery);
        Some(Operand::Subquery(subqueries.len() - 1))
    }
}

/// True if equal values of this type have one representation, and need no conversion.
const fn is_plain(kind: Type) -> bool {
    matches!(
        kind,
        Type::Bool | Type::Int | Type::Float | Type::Text | Type::Uuid | Type::Enum
    )
}
