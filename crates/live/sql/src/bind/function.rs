//! Binds calls, and knows the result types of the common built-in functions.

use std::sync::Arc;

use database::{Dialect, Type};
use sqlparser::ast::{
    Function, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArgumentClause,
    FunctionArguments, ObjectName, WindowType,
};

use super::expr::strict;
use super::from::{last, lower};
use super::scope::Grouping;
use super::{Binder, Expr, Field, Op};
use crate::mysql;
use crate::value_type::{Structure, ValueType};

impl Binder<'_> {
    pub(super) fn function(&mut self, function: &Function, sql: String) -> Arc<Expr> {
        let name = lower(&function.name);
        let first_expr = self.tree.exprs.len();
        // A window has other rows than the one that a CASE around it has tested.
        let required = self.scope().required.clone();
        if function.over.is_some() {
            self.scope().required.clear();
        }
        let filter = self.children(&function.filter).pop();
        let args = self.assuming(filter.as_ref(), |binder| match &function.args {
            FunctionArguments::List(list) => {
                binder.children(&list.clauses);
                binder.arguments(without_keywords(&name, &list.args, binder.catalog.dialect))
            }
            other => binder.children(other),
        });
        self.scope().required = required;
        self.children(&function.within_group);
        if let Some(over) = &function.over {
            self.window(over);
        }
        let has_rows = filter.is_none()
            && match &function.over {
                None => self.scope().grouping == Grouping::Plain,
                Some(WindowType::WindowSpec(window)) => {
                    window.window_frame.is_none() && window.window_name.is_none()
                }
                Some(WindowType::NamedWindow(_)) => false,
            };
        let known = self.aggregate(&name, &args, has_rows);
        match known.or_else(|| has_aggregate_clause(function).then(|| self.scalar(&name, &args))) {
            Some(ty) if function.over.is_none() => {
                self.record_aggregate(first_expr);
                self.node(Op::Aggregate(name), args, ty, sql)
            }
            windowed => {
                let ty = windowed.unwrap_or_else(|| self.scalar(&name, &args));
                self.node(Op::Call(name), args, ty, sql)
            }
        }
    }

    pub(super) fn arguments(&mut self, args: &[FunctionArg]) -> Vec<Arc<Expr>> {
        use FunctionArgOperator::{Assignment, RightArrow};

        let mut bound = Vec::new();
        for arg in args {
            match arg {
                FunctionArg::ExprNamed {
                    arg,
                    operator: Assignment | RightArrow,
                    ..
                } => {
                    bound.extend(self.children(arg));
                }
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
                    bound.push(self.wildcard(name, arg.to_string()));
                }
                _ => bound.extend(self.children(arg)),
            }
        }
        bound
    }

    /// Binds `table.*` as a value.
    pub(super) fn wildcard(&mut self, name: &ObjectName, sql: String) -> Arc<Expr> {
        let found = last(name).and_then(|alias| self.occurrence(alias));
        let ty = found.map_or(ValueType::UNKNOWN, |(_, id)| self.whole_row(id));
        let node = self.node(Op::Name, Vec::new(), ty, sql);
        if let Some((_, id)) = found {
            self.tree.wildcards.insert(node.address(), id);
            self.tree.whole_rows.insert(node.address(), id);
        }
        node
    }

    /// Records the columns by which a window function divides the rows.
    fn window(&mut self, over: &WindowType) {
        let terms = self.children(over);
        let count = match over {
            WindowType::WindowSpec(window) => window.partition_by.len(),
            WindowType::NamedWindow(_) => 0,
        };
        let columns = terms[..count].iter().filter_map(|term| term.column());
        self.scope().windows.push(columns.collect());
    }

    /// An aggregate belongs to the innermost SELECT whose columns it has, if it has any.
    fn record_aggregate(&mut self, first_expr: usize) {
        let exprs = self.tree.exprs[first_expr..].iter();
        let used = Vec::from_iter(exprs.filter_map(|expr| Some(expr.column()?.occurrence)));
        for scope in self.context.scopes.iter_mut().rev() {
            scope.has_aggregate = true;
            if used.is_empty() || used.iter().any(|id| scope.occurrences.contains(id)) {
                break;
            }
        }
    }

    /// An input takes the type of the other arguments.
    pub(super) fn coalesce(&self, args: &[Arc<Expr>]) -> ValueType {
        ValueType {
            is_nullable: args.iter().all(|arg| arg.ty.is_nullable),
            ..self.common(args.iter().filter(|arg| arg.input().is_none()))
        }
    }

    /// The result of an aggregate, if `name` is one. `has_rows` is false if it can see none.
    fn aggregate(&self, name: &str, args: &[Arc<Expr>], has_rows: bool) -> Option<ValueType> {
        let ty = match (name, args) {
            ("count", _) => return Some(ValueType::of(Type::Int)),
            ("json_group_array", [arg]) => return Some(self.member(arg).into_array(Type::Json)),
            ("json_group_object", _) => return Some(ValueType::UNKNOWN.into_json()),
            ("json_agg" | "jsonb_agg", [arg]) => arg.ty.clone().into_array(Type::Json),
            ("json_object_agg" | "jsonb_object_agg", _) => ValueType::of(Type::Json),
            ("array_agg", [arg]) => arg.ty.clone().into_array(Type::Array),
            ("min" | "max", [_]) | ("bool_and" | "bool_or" | "every", _) => self.common(args),
            ("sum" | "avg", _) => self.number(args),
            ("string_agg" | "group_concat", [_, ..]) => strict(Type::Text, &args[..1]),
            _ => match self.catalog.dialect {
                Dialect::Mysql if mysql::AGGREGATES.split('|').any(|known| known == name) => {
                    ValueType::of(Type::Any).or_null_if(true)
                }
                Dialect::Mysql | Dialect::Postgres => return None,
                Dialect::Sqlite => match name {
                    "total" => return Some(ValueType::of(Type::Float)),
                    "jsonb_group_array" | "jsonb_group_object" | "median" => ValueType::UNKNOWN,
                    "percentile" | "percentile_cont" | "percentile_disc" => ValueType::UNKNOWN,
                    _ => return None,
                },
            },
        };
        Some(ty.or_null_if(!has_rows))
    }

    fn scalar(&self, name: &str, args: &[Arc<Expr>]) -> ValueType {
        let has_text = args.first().is_some_and(|arg| arg.ty.kind == Type::Text);
        match (name, args) {
            _ if self.catalog.definitions.contains_key(name) => ValueType::UNKNOWN,
            ("coalesce" | "ifnull" | "greatest" | "least", _) => self.coalesce(args),
            ("nullif" | "first_value" | "last_value" | "nth_value", [first, ..])
            | ("lag" | "lead", [first] | [first, _]) => self.common([first]).or_null_if(true),
            ("row_number" | "rank" | "dense_rank" | "ntile", _)
            | ("length" | "char_length" | "octet_length", _)
            | ("cardinality" | "instr" | "strpos", _) => strict(Type::Int, args),
            ("percent_rank" | "cume_dist", _) => ValueType::of(Type::Float),
            ("abs", _) => self.arithmetic(args),
            ("round", _) => self.number(args),
            ("concat", _) => ValueType::of(Type::Text),
            // Postgres also has these for ranges.
            ("lower" | "upper", _) if has_text || self.catalog.dialect.converts_operands() => {
                strict(Type::Text, args)
            }
            ("btrim" | "hex" | "initcap" | "left" | "lpad" | "ltrim" | "md5" | "repeat", _)
            | ("concat_ws" | "replace" | "right" | "rpad" | "rtrim" | "split_part", _) => {
                strict(Type::Text, args)
            }
            _ => match self.catalog.dialect {
                Dialect::Mysql => match (name, args) {
                    ("if", [_, first, second]) => self.common([first, second]),
                    _ => ValueType::of(mysql::result_kind(name)).or_null_if(true),
                },
                Dialect::Postgres => self.postgres_scalar(name, args),
                Dialect::Sqlite => self.sqlite_scalar(name, args),
            },
        }
    }

    fn postgres_scalar(&self, name: &str, args: &[Arc<Expr>]) -> ValueType {
        match (name, args) {
            ("now" | "current_date" | "current_timestamp", _) => ValueType::of(Type::Time),
            ("date" | "date_trunc", [.., time]) if time.ty.kind == Type::Time => {
                strict(Type::Time, args)
            }
            ("to_char", _) => ValueType::of(Type::Text).or_null_if(true),
            ("array", [rows]) => rows.ty.clone().into_array(Type::Array),
            ("json_build_object" | "jsonb_build_object", _) => self.json_object(args),
            ("json_build_array" | "jsonb_build_array", _) => self.json_array(args),
            ("to_json" | "to_jsonb" | "row_to_json" | "array_to_json", [arg]) => {
                let value = ValueType {
                    is_nullable: false,
                    ..arg.ty.clone()
                };
                value.into_json().or_null_if(arg.ty.is_nullable)
            }
            _ => ValueType::UNKNOWN,
        }
    }

    fn sqlite_scalar(&self, name: &str, args: &[Arc<Expr>]) -> ValueType {
        match (name, args) {
            ("min" | "max", _) => self
                .coalesce(args)
                .or_null_if(self.common(args).is_nullable),
            ("iif" | "if", [_, first, second]) => self.common([first, second]),
            // These give NULL for text that is not a time.
            ("date" | "time" | "datetime" | "strftime", _) => {
                ValueType::of(Type::Text).or_null_if(true)
            }
            ("julianday" | "unixepoch", _) => ValueType::of(Type::Float).or_null_if(true),
            ("json_object", _) => self.json_object(args),
            ("json_array", _) => self.json_array(args),
            ("json", [arg]) if !matches!(arg.ty.structure, Structure::Unknown) => {
                strict(Type::Json, args).with(arg.ty.structure.clone())
            }
            ("json" | "json_insert" | "json_patch" | "json_quote" | "json_remove", _)
            | ("json_replace" | "json_set", _)
            | ("json_extract", [_, _, _, ..]) => ValueType::UNKNOWN.into_json().or_null_if(true),
            _ => ValueType::UNKNOWN,
        }
    }

    /// A number whose exact type only Postgres knows.
    fn number(&self, args: &[Arc<Expr>]) -> ValueType {
        if self.catalog.dialect.converts_operands() {
            strict(Type::Float, args)
        } else if args.iter().all(|arg| arg.ty.is_number()) {
            strict(Type::Any, args).with(Structure::Number)
        } else {
            strict(Type::Any, args)
        }
    }

    fn json_object(&self, args: &[Arc<Expr>]) -> ValueType {
        let member = |pair: &[Arc<Expr>]| {
            // ORMs cast their keys to text.
            let key = if matches!(pair[0].op, Op::Cast(_)) {
                &pair[0].args[0]
            } else {
                &pair[0]
            };
            let Op::String(name) = &key.op else {
                return None;
            };
            Some(Field {
                name: name.clone(),
                ty: self.member(pair.get(1)?),
            })
        };
        match args.chunks(2).map(member).collect() {
            Some(members) => ValueType::of(Type::Json).with(Structure::Object(members)),
            None => ValueType::UNKNOWN.into_json(),
        }
    }

    fn json_array(&self, args: &[Arc<Expr>]) -> ValueType {
        let mut elements = args.iter().map(|arg| self.member(arg));
        match elements.next() {
            None => ValueType::of(Type::Json).with(Structure::EmptyArray),
            Some(first) if elements.all(|other| other.has_same_values(&first)) => {
                first.into_array(Type::Json)
            }
            Some(_) => ValueType::UNKNOWN.into_array(Type::Json),
        }
    }

    /// The type of `value` inside a JSON array or object. SQLite has no booleans, and is certain to
    /// nest JSON only if it comes straight from a JSON function.
    fn member(&self, value: &Expr) -> ValueType {
        let is_direct =
            matches!(&value.op, Op::Call(name) | Op::Aggregate(name) if name.starts_with("json"));
        let is_nested = match self.catalog.dialect {
            Dialect::Mysql | Dialect::Postgres => true,
            Dialect::Sqlite => is_direct,
        };
        match value.ty.kind {
            Type::Json if !is_nested => ValueType::UNKNOWN,
            Type::Bool if !self.catalog.dialect.has_booleans() => ValueType {
                kind: Type::Int,
                ..value.ty.clone()
            },
            _ => value.ty.clone(),
        }
    }
}

/// The arguments of the function `name`, without one such as the unit of `timestampdiff`.
fn without_keywords<'a>(
    name: &str,
    args: &'a [FunctionArg],
    dialect: Dialect,
) -> &'a [FunctionArg] {
    match (name, args, dialect) {
        ("normalize", [_, _], _) => &args[..1],
        ("get_format" | "timestampadd" | "timestampdiff", [_, rest @ ..], Dialect::Mysql) => rest,
        _ => args,
    }
}

/// True if the call has a clause that only an aggregate can have, as in
/// `rank(5) WITHIN GROUP (ORDER BY score)`.
fn has_aggregate_clause(function: &Function) -> bool {
    let is_order = |clause| matches!(clause, &FunctionArgumentClause::OrderBy(_));
    let has_inner_clause = match &function.args {
        FunctionArguments::List(list) => {
            list.duplicate_treatment.is_some() || list.clauses.iter().any(is_order)
        }
        _ => false,
    };
    has_inner_clause || function.filter.is_some() || !function.within_group.is_empty()
}
