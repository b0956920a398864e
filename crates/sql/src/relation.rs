//! Resolves the names of tables and columns, and inspects syntax trees.

use std::ops::ControlFlow;

use database::{Catalog, Dialect, Table, TableId, quote};
use sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    ObjectName, Select, SelectItem, TableFactor, Value, Visit, visit_expressions,
};

use crate::error::suggest;

/// A table or view in a FROM clause.
#[derive(Clone, Debug)]
pub(crate) struct Relation<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) id: TableId,
    pub(crate) table: &'a Table,
    /// The name that qualifies its columns.
    pub(crate) alias: String,
}

impl<'a> Relation<'a> {
    pub(crate) fn new(
        catalog: &'a Catalog,
        name: &ObjectName,
        alias: Option<&Ident>,
    ) -> Option<Self> {
        let id = find(catalog, name).ok()?;
        let table = &*catalog.tables[id];
        let alias = alias.map_or_else(|| table.name.clone(), |it| spelling(it, catalog.dialect));
        Some(Self {
            catalog,
            id,
            table,
            alias,
        })
    }

    /// The relation that `factor` names, if it exposes its rows and columns as they are.
    pub(crate) fn of(catalog: &'a Catalog, factor: &TableFactor) -> Option<Self> {
        match factor {
            TableFactor::Table {
                name,
                alias,
                args: None,
                inheritance: None,
                ..
            } if alias.iter().all(|it| it.columns.is_empty()) => {
                Self::new(catalog, name, alias.as_ref().map(|it| &it.name))
            }
            _ => None,
        }
    }

    /// The only relation of `select`.
    pub(crate) fn single(catalog: &'a Catalog, select: &Select) -> Option<Self> {
        match factors(select).collect::<Vec<_>>()[..] {
            [factor] => Self::of(catalog, factor),
            _ => None,
        }
    }

    /// The index of the column that `expr` names.
    pub(crate) fn column(&self, expr: &Expr) -> Option<usize> {
        match expr {
            Expr::Nested(inner) => self.column(inner),
            Expr::Identifier(name) => self.named(name),
            Expr::CompoundIdentifier(parts) => match &parts[..] {
                [alias, name] if is_name(alias, &self.alias, self.catalog.dialect) => {
                    self.named(name)
                }
                _ => None,
            },
            _ => None,
        }
    }

    pub(crate) fn named(&self, name: &Ident) -> Option<usize> {
        let mut columns = self.table.columns.iter();
        columns.position(|it| is_name(name, &it.name, self.catalog.dialect))
    }

    /// The qualified name of a column.
    pub(crate) fn sql(&self, column: usize) -> String {
        format!(
            "{}.{}",
            quote(&self.alias),
            quote(&self.table.columns[column].name)
        )
    }
}

pub(crate) fn find(catalog: &Catalog, name: &ObjectName) -> Result<TableId, String> {
    let parts: Vec<_> = name.0.iter().filter_map(|it| it.as_ident()).collect();
    let is = |ident, name: &str| is_name(ident, name, catalog.dialect);
    let found = catalog.tables.iter().position(|table| match parts[..] {
        [name] => table.is_visible && is(name, &table.name),
        [.., schema, name] => is(schema, &table.schema) && is(name, &table.name),
        [] => false,
    });
    found.ok_or_else(|| {
        let tables = catalog
            .tables
            .iter()
            .filter(|it| it.is_visible)
            .map(|it| &*it.name);
        format!(
            "unknown table `{name}`; {}",
            suggest(&name.to_string(), tables)
        )
    })
}

pub(crate) fn is_name(ident: &Ident, name: &str, dialect: Dialect) -> bool {
    match dialect {
        Dialect::Sqlite => spelling(ident, dialect).eq_ignore_ascii_case(name),
        Dialect::Postgres => spelling(ident, dialect) == name,
    }
}

pub(crate) fn spelling(ident: &Ident, dialect: Dialect) -> String {
    match (ident.quote_style, dialect) {
        (None, Dialect::Postgres) => ident.value.to_ascii_lowercase(),
        _ => ident.value.replace("\"\"", "\""),
    }
}

pub(crate) fn last(name: &ObjectName) -> Option<&Ident> {
    name.0.last()?.as_ident()
}

pub(crate) fn lower(name: &ObjectName) -> String {
    last(name)
        .map(|it| it.value.to_ascii_lowercase())
        .unwrap_or_default()
}

pub(crate) fn factors(select: &Select) -> impl Iterator<Item = &TableFactor> {
    select.from.iter().flat_map(|from| {
        let joined = from.joins.iter().map(|join| &join.relation);
        [&from.relation].into_iter().chain(joined)
    })
}

pub(crate) fn arguments(function: &Function) -> Vec<&Expr> {
    let FunctionArguments::List(list) = &function.args else {
        return Vec::new();
    };
    let args = list.args.iter().filter_map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    args.collect()
}

/// The conditions that `expr` joins with AND.
pub(crate) fn conjuncts(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Nested(inner) => conjuncts(inner),
        Expr::BinaryOp {
            left,
            op: BinaryOperator::And,
            right,
        } => [conjuncts(left), conjuncts(right)].concat(),
        _ => vec![expr],
    }
}

pub(crate) fn and(left: Expr, right: Expr) -> Expr {
    let [left, right] = [left, right].map(|it| Box::new(Expr::Nested(Box::new(it))));
    Expr::BinaryOp {
        left,
        op: BinaryOperator::And,
        right,
    }
}

/// The expression of a select item, unless it is a wildcard.
pub(crate) const fn selected(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// The value of a string literal.
pub(crate) fn string(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(literal) => match &literal.value {
            Value::SingleQuotedString(text) => Some(text.replace("''", "'")),
            _ => None,
        },
        _ => None,
    }
}

/// The result column that a term of ORDER BY or GROUP BY names or numbers.
pub(crate) fn output(expr: &Expr, names: &[&str], dialect: Dialect) -> Option<usize> {
    match expr {
        Expr::Nested(inner) => output(inner, names, dialect),
        Expr::Identifier(ident) => names.iter().position(|name| is_name(ident, name, dialect)),
        _ => expr
            .to_string()
            .parse::<usize>()
            .ok()?
            .checked_sub(1)
            .filter(|it| *it < names.len()),
    }
}

/// An expression that prints as `sql`.
pub(crate) fn verbatim(sql: String) -> Expr {
    Expr::Identifier(Ident::new(sql))
}

pub(crate) fn for_each_expr(node: &impl Visit, mut visit: impl FnMut(&Expr)) {
    let _: ControlFlow<()> = visit_expressions(node, |expr| {
        visit(expr);
        ControlFlow::Continue(())
    });
}
