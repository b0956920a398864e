//! Binds expressions. A form that no analysis distinguishes has its operands and an unknown type.

use std::cmp::Ordering;
use std::ops::ControlFlow;
use std::sync::Arc;

use database::{Dialect, Type};
use sqlparser::ast::{
    self, AccessExpr, BinaryOperator, CaseWhen, DataType, Expr as Ast, InTarget, UnaryOperator,
    Value, ValueWithSpan, Visit, Visitor,
};

use super::{Binder, Expr, Occurrence, Op};
use crate::text::{input_index, string_value};
use crate::value_type::{Structure, ValueType};
use crate::{clock, parse};

impl Binder<'_> {
    pub(super) fn expr(&mut self, expr: &Ast) -> Arc<Expr> {
        let sql = expr.to_string();
        match expr {
            Ast::Nested(inner) => self.expr(inner),
            Ast::Identifier(name) => self.name(std::slice::from_ref(name), sql),
            Ast::CompoundIdentifier(parts) => self.name(parts, sql),
            Ast::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain, sql),
            Ast::QualifiedWildcard(name, _) => self.wildcard(name, sql),
            Ast::Value(literal) => self.literal(literal, sql),
            Ast::Function(function) => self.function(function, sql),
            Ast::Case {
                operand,
                conditions,
                else_result,
                ..
            } => self.case(operand.as_deref(), conditions, else_result.as_deref(), sql),
            _ => {
                let args = self.visit(expr, 1);
                let (op, ty) = self.operation(expr, &args);
                let bound = self.node(op, args, ty, sql);
                if let (Ast::Cast { data_type, .. }, Op::Cast(name)) = (expr, &bound.op)
                    && ValueType::named(self.catalog, name).kind == Type::Any
                {
                    let cast = (bound.clone(), data_type.to_string());
                    self.tree.unknown_casts.push(cast);
                }
                bound
            }
        }
    }

    /// Binds the outermost expressions and subqueries in a clause.
    pub(super) fn children(&mut self, clause: &impl Visit) -> Vec<Arc<Expr>> {
        self.visit(clause, 0)
    }

    /// Adds an expression to the tree.
    pub(super) fn node(
        &mut self,
        op: Op,
        args: Vec<Arc<Expr>>,
        mut ty: ValueType,
        sql: String,
    ) -> Arc<Expr> {
        if !matches!(ty.kind, Type::Bool | Type::Int | Type::Float | Type::Time) {
            let count = if matches!(op, Op::Member) {
                1
            } else {
                args.len()
            };
            for arg in &args[..count] {
                ty.text_sources.extend(&arg.ty.text_sources);
            }
        }
        let expr = Arc::new(Expr { op, args, ty, sql });
        self.tree.exprs.push(expr.clone());
        self.exprs.push(expr.clone());
        expr
    }

    pub(super) fn string(&mut self, text: String, sql: String) -> Arc<Expr> {
        let mut ty = ValueType::of(Type::Text);
        if clock::is_relative(&text, self.catalog.dialect) {
            ty.text_sources.insert(clock::TextSource::RelativeLiteral);
        } else if text == "[]" {
            ty.structure = Structure::EmptyArray;
        }
        self.node(Op::String(text), Vec::new(), ty, sql)
    }

    /// The type of a value that is one of `args`.
    pub(super) fn common<'a>(&self, args: impl IntoIterator<Item = &'a Arc<Expr>>) -> ValueType {
        let types = args.into_iter().map(|arg| arg.ty.clone());
        let common = types.reduce(|common, next| common.union(&next, self.catalog.dialect));
        ValueType {
            origin: None,
            ..common.unwrap_or(ValueType::UNKNOWN)
        }
    }

    fn visit(&mut self, node: &impl Visit, wanted_depth: usize) -> Vec<Arc<Expr>> {
        let mut visitor = Children {
            binder: self,
            depth: 0,
            wanted_depth,
            bound: Vec::new(),
        };
        let _ = node.visit(&mut visitor);
        visitor.bound
    }

    fn rows(&mut self, query: &ast::Query) -> Arc<Expr> {
        let bound = self.query(query);
        let first = bound.fields.first().filter(|_| !bound.is_open);
        let ty = first.map_or(ValueType::UNKNOWN, |field| field.ty.clone());
        self.node(Op::Rows(bound.into()), Vec::new(), ty, query.to_string())
    }

    fn literal(&mut self, literal: &ValueWithSpan, sql: String) -> Arc<Expr> {
        let (op, ty) = match &literal.value {
            Value::SingleQuotedString(text) if self.may_have_lost_characters(text) => {
                (Op::Other, ValueType::of(Type::Text))
            }
            Value::SingleQuotedString(text) => {
                return self.string(string_value(text, self.catalog.dialect), sql);
            }
            Value::Placeholder(name) if let Some(index) = input_index(name) => {
                let is_required = self.required_inputs.contains(&index);
                let mut ty = ValueType::of(Type::Any).or_null_if(!is_required);
                ty.text_sources.insert(clock::TextSource::Input(index));
                (Op::Input(index, parse::position(literal.span)), ty)
            }
            Value::Null => (Op::Literal, ValueType::UNKNOWN.with(Structure::Null)),
            Value::Boolean(_) => (Op::Literal, ValueType::of(Type::Bool)),
            Value::Number(..) if sql.parse::<i64>().is_ok() => {
                (Op::Literal, ValueType::of(Type::Int))
            }
            Value::Number(..) => match self.catalog.dialect {
                Dialect::Mysql | Dialect::Postgres => {
                    (Op::Literal, ValueType::named(self.catalog, "numeric"))
                }
                Dialect::Sqlite => (Op::Literal, ValueType::of(Type::Float)),
            },
            _ => (Op::Other, ValueType::of(Type::Any)),
        };
        self.node(op, Vec::new(), ty, sql)
    }

    /// MySQL prints a view's definition in `utf8mb3`, with `?` in place of an emoji or a raw byte.
    fn may_have_lost_characters(&self, string: &str) -> bool {
        match self.catalog.dialect {
            Dialect::Mysql => self.context.depth > 1 && string.contains(['?', '\u{fffd}']),
            Dialect::Postgres | Dialect::Sqlite => false,
        }
    }

    /// Binds `t.tags[1]` or `(address).street`.
    fn access(&mut self, root: &Ast, chain: &[AccessExpr], sql: String) -> Arc<Expr> {
        let mut args = Vec::new();
        if let Ast::Identifier(first) = root {
            let others = chain.iter().map_while(|step| match step {
                AccessExpr::Dot(Ast::Identifier(name)) => Some(name),
                _ => None,
            });
            let parts = Vec::from_iter([first].into_iter().chain(others).cloned());
            args.push(self.name(&parts, sql.clone()));
        } else {
            args.push(self.expr(root));
        }
        for step in chain {
            if !matches!(step, AccessExpr::Dot(Ast::Identifier(_))) {
                args.extend(self.children(step));
            }
        }
        self.node(Op::Other, args, ValueType::UNKNOWN, sql)
    }

    fn case(
        &mut self,
        operand: Option<&Ast>,
        branches: &[CaseWhen],
        default: Option<&Ast>,
        sql: String,
    ) -> Arc<Expr> {
        let operand = operand.map(|operand| self.expr(operand));
        let mut tests = Vec::new();
        let mut results = Vec::new();
        for branch in branches {
            let mut test = self.expr(&branch.condition);
            if let Some(operand) = &operand {
                let op = Op::Compare(Ordering::Equal, false);
                test = self.node(
                    op,
                    vec![operand.clone(), test],
                    ValueType::of(Type::Bool),
                    String::new(),
                );
            }
            results.push(self.assuming(Some(&test), |binder| binder.expr(&branch.result)));
            // The operand is listed once, so that nested CASEs do not multiply the paths to it.
            if operand.is_some() && !tests.is_empty() {
                test = self.node(
                    Op::Other,
                    test.args[1..].to_vec(),
                    test.ty.clone(),
                    String::new(),
                );
            }
            tests.push(test);
        }
        results.extend(default.map(|default| self.expr(default)));
        let ty = self.common(&results).or_null_if(default.is_none());
        self.node(Op::Case, [tests, results].concat(), ty, sql)
    }

    /// Binds what is evaluated only where `condition` is true.
    pub(super) fn assuming<T>(
        &mut self,
        condition: Option<&Arc<Expr>>,
        bind: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let required = &mut self.scope().required;
        let count = required.len();
        required.extend(
            condition
                .iter()
                .flat_map(|condition| condition.required_columns()),
        );
        let bound = bind(self);
        self.scope().required.truncate(count);
        bound
    }

    fn operation(&mut self, expr: &Ast, args: &[Arc<Expr>]) -> (Op, ValueType) {
        let test = ValueType::of(Type::Bool);
        let truth = |wanted, is_negated| Op::IsTruth { wanted, is_negated };
        match expr {
            Ast::BinaryOp { op, .. } => self.binary(op, args),
            Ast::UnaryOp {
                op: UnaryOperator::Not,
                ..
            } => (Op::Not, strict(Type::Bool, args)),
            Ast::IsNull(_) => (Op::IsNull(false), test),
            Ast::IsNotNull(_) => (Op::IsNull(true), test),
            Ast::IsNotDistinctFrom(..) => (Op::Is(false), test),
            Ast::IsDistinctFrom(..) => (Op::Is(true), test),
            Ast::IsTrue(_) => (truth(true, false), test),
            Ast::IsNotTrue(_) => (truth(true, true), test),
            Ast::IsFalse(_) => (truth(false, false), test),
            Ast::IsNotFalse(_) => (truth(false, true), test),
            Ast::Exists { negated, .. } => (Op::Exists(*negated), test),
            Ast::Between { negated, .. } => (Op::Between(*negated), strict(Type::Bool, args)),
            Ast::In {
                target: InTarget::Table { name, args: None },
                ..
            } => {
                let table = self.table(name).0;
                self.tree.occurrences.push(Occurrence {
                    table,
                    ..Occurrence::default()
                });
                (Op::Name, test.or_null_if(true))
            }
            Ast::In {
                target: InTarget::List(_) | InTarget::Subquery(_),
                negated,
                ..
            } => (Op::In(*negated), strict(Type::Bool, args)),
            Ast::AnyOp {
                compare_op: BinaryOperator::Eq,
                ..
            } if args[1].input().is_some() => (Op::In(false), test.or_null_if(true)),
            Ast::AnyOp {
                compare_op: BinaryOperator::Eq,
                ..
            } => (Op::Any, test.or_null_if(true)),
            Ast::AnyOp { .. } | Ast::AllOp { .. } => (Op::Other, test.or_null_if(true)),
            Ast::Like { any: false, .. } | Ast::ILike { any: false, .. } => {
                (Op::Textual, strict(Type::Bool, args))
            }
            _ => self.computation(expr, args),
        }
    }

    /// An operation that is not a condition.
    fn computation(&self, expr: &Ast, args: &[Arc<Expr>]) -> (Op, ValueType) {
        match expr {
            Ast::UnaryOp {
                op: UnaryOperator::Minus,
                ..
            } => (Op::Other, self.arithmetic(args)),
            Ast::Trim { .. } => (Op::Textual, strict(Type::Text, args)),
            // With a pattern in place of a position, it can find nothing.
            Ast::Substring { .. } => {
                let has_pattern = args[1..].iter().any(|arg| arg.ty.kind != Type::Int);
                (Op::Other, strict(Type::Text, args).or_null_if(has_pattern))
            }
            Ast::Position { .. } => (Op::Other, strict(Type::Int, args)),
            Ast::Ceil { .. } | Ast::Floor { .. } | Ast::Interval(_) | Ast::AtTimeZone { .. } => {
                (Op::Other, strict(Type::Any, args))
            }
            Ast::TypedString(typed) => (Op::Other, self.data_type(&typed.data_type)),
            Ast::Cast { data_type, .. } => (
                Op::Cast(type_name(data_type)),
                self.cast(&args[0].ty, data_type),
            ),
            Ast::Collate { collation, .. } => {
                let collation = Some(collation.to_string());
                (
                    Op::Collate,
                    ValueType {
                        collation,
                        ..self.common(args)
                    },
                )
            }
            Ast::Tuple(_) => (Op::Row, ValueType::UNKNOWN),
            Ast::Array(_) => (Op::Other, self.common(args).into_array(Type::Array)),
            Ast::Subquery(_) => {
                let has_row = matches!(&args[0].op, Op::Rows(query) if query.has_one_row);
                (Op::Other, args[0].ty.clone().or_null_if(!has_row))
            }
            _ => (Op::Other, ValueType::UNKNOWN),
        }
    }

    fn binary(&self, op: &BinaryOperator, args: &[Arc<Expr>]) -> (Op, ValueType) {
        use BinaryOperator as Binary;

        let condition = |op| (op, strict(Type::Bool, args));
        let is_text = |arg: &Arc<Expr>| matches!(arg.ty.kind, Type::Text | Type::Int | Type::Uuid);
        match op {
            Binary::And => condition(Op::And),
            Binary::Or => condition(Op::Or),
            Binary::Eq | Binary::NotEq => {
                condition(Op::Compare(Ordering::Equal, *op != Binary::Eq))
            }
            Binary::Lt | Binary::GtEq => condition(Op::Compare(Ordering::Less, *op != Binary::Lt)),
            Binary::Gt | Binary::LtEq => {
                condition(Op::Compare(Ordering::Greater, *op != Binary::Gt))
            }
            Binary::Is | Binary::IsNot => (Op::Is(*op != Binary::Is), ValueType::of(Type::Bool)),
            Binary::Spaceship => match self.catalog.dialect {
                Dialect::Mysql => (Op::Is(false), ValueType::of(Type::Bool)),
                Dialect::Postgres | Dialect::Sqlite => (Op::Other, ValueType::UNKNOWN),
            },
            Binary::Glob => condition(Op::Textual),
            Binary::StringConcat
                if self.catalog.dialect.converts_operands() || args.iter().all(is_text) =>
            {
                (Op::Textual, strict(Type::Text, args))
            }
            Binary::StringConcat => (Op::Other, strict(Type::Any, args)),
            Binary::Plus | Binary::Minus => (Op::Add, self.arithmetic(args)),
            Binary::Multiply => (Op::Other, self.arithmetic(args)),
            Binary::Divide | Binary::Modulo => {
                let is_nonzero = args[1].sql.parse().is_ok_and(|divisor: f64| divisor >= 1.0);
                let can_be_null = match self.catalog.dialect {
                    Dialect::Postgres => false,
                    // A division by zero gives NULL.
                    Dialect::Mysql | Dialect::Sqlite => !is_nonzero,
                };
                (Op::Other, self.arithmetic(args).or_null_if(can_be_null))
            }
            Binary::Arrow => match self.catalog.dialect {
                Dialect::Postgres => (Op::Member, ValueType::UNKNOWN),
                Dialect::Mysql | Dialect::Sqlite => {
                    (Op::Member, ValueType::UNKNOWN.into_json().or_null_if(true))
                }
            },
            Binary::LongArrow => match self.catalog.dialect {
                Dialect::Postgres => (Op::Member, ValueType::of(Type::Text).or_null_if(true)),
                Dialect::Mysql | Dialect::Sqlite => (Op::Member, ValueType::UNKNOWN),
            },
            Binary::HashArrow | Binary::HashLongArrow => (Op::Member, ValueType::UNKNOWN),
            _ => (Op::Other, ValueType::UNKNOWN),
        }
    }

    pub(super) fn arithmetic(&self, args: &[Arc<Expr>]) -> ValueType {
        match self.common(args) {
            common if common.is_number() => common,
            _ if self.catalog.dialect.converts_operands() => strict(Type::Float, args),
            _ => strict(Type::Any, args),
        }
    }

    fn cast(&self, from: &ValueType, data_type: &DataType) -> ValueType {
        let mut to = self.data_type(data_type);
        if to.kind == Type::Json && matches!(from.kind, Type::Json | Type::Text) {
            to.structure = from.structure.clone();
        }
        if let Structure::Array(element) = &mut to.structure {
            Arc::make_mut(element).is_nullable =
                !matches!(&from.structure, Structure::Array(source) if !source.is_nullable);
        }
        // JSON's null can become NULL.
        let unwraps_json = from.kind == Type::Json && !matches!(to.kind, Type::Json | Type::Text);
        to.or_null_if(from.is_nullable || unwraps_json)
    }

    fn data_type(&self, data_type: &DataType) -> ValueType {
        let element = ValueType::named(self.catalog, &type_name(data_type));
        match element.kind {
            _ if matches!(data_type, DataType::Array(_)) => element.into_array(Type::Array),
            Type::Int | Type::Float | Type::Text => element,
            _ if self.catalog.dialect.has_dynamic_types() => ValueType::of(Type::Any),
            _ => element,
        }
    }
}

/// A type's name without its schema, size, dimensions and further words.
pub(super) fn type_name(data_type: &DataType) -> String {
    let printed = data_type.to_string();
    let qualified = printed.split(['(', '[']).next().unwrap_or_default();
    let name = qualified.rsplit('.').next().unwrap_or_default();
    match name.strip_prefix('"') {
        Some(quoted) => quoted.trim_end_matches('"').to_owned(),
        None => name
            .split(' ')
            .next()
            .unwrap_or_default()
            .to_ascii_lowercase(),
    }
}

/// The type of an operation that gives NULL only for a NULL operand.
pub(super) fn strict(kind: Type, args: &[Arc<Expr>]) -> ValueType {
    ValueType::of(kind).or_null_if(args.iter().any(|arg| arg.ty.is_nullable))
}

/// Binds the expressions and subqueries at one depth of a syntax tree.
struct Children<'a, 'b> {
    binder: &'a mut Binder<'b>,
    depth: usize,
    wanted_depth: usize,
    bound: Vec<Arc<Expr>>,
}

impl Visitor for Children<'_, '_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Ast) -> ControlFlow<()> {
        if self.depth == self.wanted_depth {
            self.bound.push(self.binder.expr(expr));
        }
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        if self.depth == self.wanted_depth {
            self.bound.push(self.binder.rows(query));
        }
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Ast) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &ast::Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}
