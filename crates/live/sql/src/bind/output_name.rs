//! The name that the database gives a column without an alias.
//!
//! In Postgres, ORDER BY prefers such a name to a table's column. This sorts by the CASE:
//!
//! ```sql
//! select case when pinned then 0 else rank end from tasks order by rank
//! ```
//!
//! The audit compares the names of the outermost SELECT with those that Postgres describes.

use database::Dialect;
use sqlparser::ast::{AccessExpr, DataType, Expr as Ast, TrimWhereField};

use super::expr::type_name;
use super::from::last;
use super::{Binder, Expr, Field};

impl Binder<'_> {
    pub(super) fn output_name(&self, expr: &Ast, bound: &Expr) -> String {
        match self.catalog.dialect {
            Dialect::Postgres => self
                .inherited_name(expr, bound)
                .or_else(|| last_resort(expr))
                .unwrap_or_else(|| Field::UNNAMED.to_owned()),
            Dialect::Mysql | Dialect::Sqlite => match (bound.column(), expr) {
                (Some(column), _) => self.field(column).name.clone(),
                (None, Ast::Identifier(name)) => self.spelling(name),
                (None, Ast::CompoundIdentifier(parts)) => self.spelling(&parts[parts.len() - 1]),
                (None, _) => expr.to_string(),
            },
        }
    }

    /// The name of a column or a function, which a cast or a CASE around it keeps.
    fn inherited_name(&self, expr: &Ast, bound: &Expr) -> Option<String> {
        match expr {
            Ast::Identifier(name) => Some(self.spelling(name)),
            Ast::CompoundIdentifier(parts) => Some(self.spelling(parts.last()?)),
            Ast::CompoundFieldAccess { root, access_chain } => {
                let field = access_chain.iter().rev().find_map(|step| match step {
                    AccessExpr::Dot(Ast::Identifier(name)) => Some(self.spelling(name)),
                    _ => None,
                });
                field.or_else(|| self.inherited_name(root, bound.args.first()?))
            }
            Ast::Nested(inner) => self.inherited_name(inner, bound),
            Ast::Cast { expr, .. } | Ast::Collate { expr, .. } => {
                self.inherited_name(expr, bound.args.first()?)
            }
            Ast::Case { else_result, .. } => {
                self.inherited_name(else_result.as_ref()?, bound.args.last()?)
            }
            Ast::Subquery(_) => Some(bound.args.first()?.subquery()?.fields.first()?.name.clone()),
            Ast::Function(function) => Some(self.spelling(last(&function.name)?)),
            _ => function_behind(expr).map(str::to_owned),
        }
    }
}

/// The function that a special syntax stands for.
const fn function_behind(expr: &Ast) -> Option<&'static str> {
    Some(match expr {
        Ast::Array(_) => "array",
        Ast::AtTimeZone { .. } => "timezone",
        Ast::Ceil { .. } => "ceil",
        Ast::Exists { negated: false, .. } => "exists",
        Ast::Extract { .. } => "extract",
        Ast::Floor { .. } => "floor",
        Ast::IsNormalized { negated: false, .. } => "is_normalized",
        Ast::Overlay { .. } => "overlay",
        Ast::Position { .. } => "position",
        Ast::Substring {
            shorthand: true, ..
        } => "substr",
        Ast::Substring { .. } => "substring",
        Ast::Trim { trim_where, .. } => match trim_where {
            Some(TrimWhereField::Leading) => "ltrim",
            Some(TrimWhereField::Trailing) => "rtrim",
            Some(TrimWhereField::Both) | None => "btrim",
        },
        Ast::Tuple(_) => "row",
        _ => return None,
    })
}

/// The name of a cast or a CASE that inherits none.
fn last_resort(expr: &Ast) -> Option<String> {
    match expr {
        Ast::Nested(inner) | Ast::Collate { expr: inner, .. } => last_resort(inner),
        Ast::Case { .. } => Some("case".to_owned()),
        Ast::Cast { data_type, .. } => Some(catalog_name(data_type)),
        Ast::Interval(_) => Some("interval".to_owned()),
        Ast::TypedString(typed) => Some(catalog_name(&typed.data_type)),
        _ => None,
    }
}

/// The name that `pg_type` has for a type of the SQL standard.
fn catalog_name(data_type: &DataType) -> String {
    let printed = data_type.to_string();
    let name = type_name(data_type);
    match &*name {
        "bigint" => "int8",
        "boolean" => "bool",
        "char" | "character" if printed.contains(" VARYING") => "varchar",
        "char" | "character" => "bpchar",
        "dec" | "decimal" => "numeric",
        "double" | "float" => "float8",
        "int" | "integer" => "int4",
        "real" => "float4",
        "smallint" => "int2",
        "time" if printed.contains(" WITH ") => "timetz",
        "timestamp" if printed.contains(" WITH ") => "timestamptz",
        other => other,
    }
    .to_owned()
}
