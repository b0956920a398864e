//! Infers the types of inputs from their use, and rewrites the uses that are not portable.
//!
//! Postgres reports the types of scalar parameters itself, which then take precedence.

use std::ops::ControlFlow;

use auth::policy::Expression;
use database::{Catalog, Dialect, Type};
use sqlparser::ast::{
    Assignment, AssignmentTarget, BinaryOperator as Op, Expr, InTarget, Insert, LimitClause,
    ObjectName, OnConflictAction, OnInsert, Query, Select, SetExpr, Statement, TableFactor,
    TableObject, Value, Visit, Visitor, VisitorMut,
};

use crate::input::{Inputs, Source, index_of};
use crate::relation::{Relation, arguments, factors, last, lower, selected};

const TEXT_FUNCTIONS: &[&str] = &[
    "lower",
    "upper",
    "replace",
    "concat",
    "group_concat",
    "date",
    "datetime",
    "strftime",
];

/// The relations that a statement names anywhere.
pub(crate) struct Relations<'a>(&'a Catalog, pub(crate) Vec<Relation<'a>>);

impl<'a> Relations<'a> {
    pub(crate) fn of(catalog: &'a Catalog, node: &impl Visit) -> Self {
        let mut relations = Self(catalog, Vec::new());
        let _ = node.visit(&mut relations);
        relations
    }

    /// Gives the relations of `select` precedence, until `leave` is called.
    fn enter(&mut self, select: &Select) {
        self.1.splice(
            ..0,
            factors(select).filter_map(|it| Relation::of(self.0, it)),
        );
    }

    fn leave(&mut self, select: &Select) {
        self.1.drain(
            ..factors(select)
                .filter_map(|it| Relation::of(self.0, it))
                .count(),
        );
    }

    fn kind_of_first(&self, query: &Query) -> Type {
        let first = query
            .body
            .as_select()
            .and_then(|it| selected(it.projection.first()?));
        first.map_or(Type::Any, |it| Self::of(self.0, query).kind(it))
    }

    /// The likely type of `expr`.
    pub(crate) fn kind(&self, expr: &Expr) -> Type {
        match expr {
            Expr::Nested(expr) | Expr::Collate { expr, .. } => self.kind(expr),
            Expr::BinaryOp {
                op: Op::StringConcat,
                ..
            }
            | Expr::Substring { .. }
            | Expr::Trim { .. } => Type::Text,
            Expr::Value(literal) if matches!(literal.value, Value::SingleQuotedString(_)) => {
                Type::Text
            }
            Expr::Cast { data_type, .. } => match &*data_type.to_string() {
                "INT" | "INTEGER" | "BIGINT" => Type::Int,
                "REAL" => Type::Float,
                "TEXT" => Type::Text,
                _ => Type::Any,
            },
            Expr::Function(function) => match &*lower(&function.name) {
                "count" | "length" | "row_number" | "rank" => Type::Int,
                "avg" | "total" | "sum" | "round" => Type::Float,
                "min" | "max" | "coalesce" | "ifnull" => {
                    let mut kinds = arguments(function).into_iter().map(|it| self.kind(it));
                    kinds.find(|it| *it != Type::Any).unwrap_or(Type::Any)
                }
                name if TEXT_FUNCTIONS.contains(&name) => Type::Text,
                _ => Type::Any,
            },
            _ => {
                let kind = |it: &Relation<'_>| Some(it.table.columns[it.column(expr)?].kind);
                self.1.iter().find_map(kind).unwrap_or(Type::Any)
            }
        }
    }
}

impl Visitor for Relations<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        if let Statement::Insert(insert) = statement
            && let TableObject::TableName(name) = &insert.table
        {
            let alias = insert.table_alias.as_ref().map(|it| &it.alias);
            self.1.extend(Relation::new(self.0, name, alias));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        self.1.extend(Relation::of(self.0, factor));
        ControlFlow::Continue(())
    }
}

pub(crate) struct Inference<'a> {
    pub(crate) relations: Relations<'a>,
    pub(crate) inputs: &'a mut Inputs,
    pub(crate) limit_max: i64,
    /// True for a SQLite query, where neither the URL nor the database says whether `10115` is a
    /// number or text. An equality then accepts both.
    pub(crate) has_untyped_params: bool,
}

impl Inference<'_> {
    fn expect(&mut self, expr: &Expr, kind: Type) {
        if let Some(input) = self.inputs.get_mut(expr).filter(|it| it.kind == Type::Any) {
            input.kind = kind;
        }
    }

    fn unify(&mut self, left: &Expr, right: &Expr) {
        self.expect(left, self.relations.kind(right));
        self.expect(right, self.relations.kind(left));
    }

    fn assign(&mut self, column: &ObjectName, value: &Expr) {
        if let Some(name) = last(column) {
            self.unify(&Expr::Identifier(name.clone()), value);
            let column = self
                .relations
                .1
                .first()
                .and_then(|it| it.table.columns.get(it.named(name)?));
            if let Some((input, column)) = self.inputs.get_mut(value).zip(column) {
                input.is_nullable = column.is_nullable;
            }
        }
    }

    fn insert(&mut self, insert: &Insert) {
        let rows: Vec<Vec<&Expr>> = match insert.source.as_ref().map(|it| &*it.body) {
            Some(SetExpr::Values(values)) => values
                .rows
                .iter()
                .map(|it| it.content.iter().collect())
                .collect(),
            Some(SetExpr::Select(select)) => {
                vec![select.projection.iter().map_while(selected).collect()]
            }
            _ => Vec::new(),
        };
        let table = self.relations.1.first().map(|it| it.table);
        for (index, value) in rows.iter().flat_map(|row| row.iter().enumerate()) {
            if let Some(column) = insert.columns.get(index) {
                self.assign(column, value);
            } else if let Some(column) = table.and_then(|it| it.columns.get(index)) {
                self.expect(value, column.kind);
            }
        }
    }

    fn infer(&mut self, whole: &Expr) {
        match whole {
            Expr::BinaryOp {
                left,
                op: Op::StringConcat | Op::Glob,
                right,
            }
            | Expr::Like {
                expr: left,
                pattern: right,
                ..
            } => {
                self.expect(left, Type::Text);
                self.expect(right, Type::Text);
            }
            Expr::BinaryOp {
                left,
                op: Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq,
                right,
            }
            | Expr::BinaryOp {
                left,
                op: Op::Plus | Op::Minus,
                right,
            }
            | Expr::IsDistinctFrom(left, right)
            | Expr::IsNotDistinctFrom(left, right)
            | Expr::AnyOp { left, right, .. } => self.unify(left, right),
            Expr::Between {
                expr, low, high, ..
            } => {
                self.unify(expr, low);
                self.unify(expr, high);
            }
            Expr::In {
                expr,
                target: InTarget::List(list),
                ..
            } => list.iter().for_each(|it| self.unify(expr, it)),
            Expr::In {
                expr,
                target: InTarget::Subquery(query),
                ..
            } => self.expect(expr, self.relations.kind_of_first(query)),
            Expr::Cast { expr, .. } | Expr::Trim { expr, .. } => {
                self.expect(expr, self.relations.kind(whole))
            }
            Expr::Function(function) => self.function(&lower(&function.name), &arguments(function)),
            _ => {}
        }
    }

    fn function(&mut self, name: &str, arguments: &[&Expr]) {
        match (name, arguments) {
            ("lower" | "upper" | "instr", [.., text]) => self.expect(text, Type::Text),
            ("coalesce" | "ifnull", [first, second, ..]) => {
                self.unify(first, second);
                if let Some(input) = self.inputs.get_mut(first) {
                    input.is_optional = true;
                }
            }
            _ => {}
        }
    }

    fn rewrite(&mut self, whole: &Expr) -> Option<Expr> {
        match whole {
            Expr::BinaryOp {
                left,
                op: op @ (Op::Eq | Op::NotEq),
                right,
            } if self.has_untyped_params => {
                let (expr, param) = if index_of(left).is_some() {
                    (right, left)
                } else {
                    (left, right)
                };
                let input = self
                    .inputs
                    .get_mut(param)
                    .filter(|it| it.kind == Type::Any)?;
                let Source::Param(name) = input.source.clone() else {
                    return None;
                };
                let text =
                    Expr::value(Value::Placeholder(self.inputs.add(Source::ParamText(name))));
                Some(Expr::In {
                    expr: expr.clone(),
                    target: InTarget::List(vec![*param.clone(), text]),
                    negated: *op == Op::NotEq,
                    global: false,
                })
            }
            // Postgres cannot infer a type for `$1 IS NULL`.
            Expr::IsNull(expr) | Expr::IsNotNull(expr) => {
                let input = self.inputs.get_mut(expr)?;
                input.is_optional = true;
                let op = if matches!(whole, Expr::IsNull(_)) {
                    "=="
                } else {
                    "!="
                };
                let check = Expression::parse(&format!("{} {op} null", input.path()?)).ok()?;
                Some(self.inputs.add_check(check))
            }
            Expr::AnyOp {
                left,
                compare_op: Op::Eq,
                right,
                ..
            } => {
                self.inputs.get_mut(right)?.is_list = true;
                (self.inputs.dialect == Dialect::Sqlite).then(|| Expr::In {
                    expr: left.clone(),
                    target: InTarget::List(vec![*right.clone()]),
                    negated: false,
                    global: false,
                })
            }
            _ => None,
        }
    }
}

impl VisitorMut for Inference<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        if let Statement::Insert(insert) = statement {
            self.insert(insert);
        }
        for Assignment { target, value } in assignments(statement) {
            if let AssignmentTarget::ColumnName(column) = target {
                self.assign(column, value);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let (limit, offset) = match &query.limit_clause {
            Some(LimitClause::LimitOffset { limit, offset, .. }) => {
                (limit.as_ref(), offset.as_ref().map(|it| &it.value))
            }
            Some(LimitClause::OffsetCommaLimit { offset, limit }) => (Some(limit), Some(offset)),
            None => (None, None),
        };
        let limit = limit.or_else(|| query.fetch.as_ref()?.quantity.as_ref());
        for (expr, max) in [(offset, i64::MAX), (limit, self.limit_max)] {
            if let Some(input) = expr.and_then(|it| self.inputs.get_mut(it)) {
                (input.kind, input.max) = (Type::Int, Some(max));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.relations.enter(select);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.relations.leave(select);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.infer(expr);
        if let Some(rewritten) = self.rewrite(expr) {
            *expr = rewritten;
        }
        ControlFlow::Continue(())
    }
}

/// The SET clause of an update or upsert.
pub(crate) fn assignments(statement: &Statement) -> &[Assignment] {
    match statement {
        Statement::Update(update) => &update.assignments,
        Statement::Insert(insert) => match &insert.on {
            Some(OnInsert::OnConflict(conflict)) => match &conflict.action {
                OnConflictAction::DoUpdate(update) => &update.assignments,
                OnConflictAction::DoNothing => &[],
            },
            _ => &[],
        },
        _ => &[],
    }
}
