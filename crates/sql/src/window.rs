//! The incremental plan: a filter, an order and a limit on the rows of one table.

use std::cmp::Ordering;

use database::{Catalog, Comparison, Dialect, Row, TableId, Type, Value};
use sqlparser::ast::{
    GroupByExpr, LimitClause, OrderBy, OrderByExpr, OrderByKind, OrderByOptions, OrderBySort,
    Query, SelectItem, SetExpr,
};

use crate::input::{Inputs, Template, index_of};
use crate::predicate::{Compiler, Predicate};
use crate::relation::{Relation, conjuncts, output, selected, verbatim};

/// How to update a result from changed rows alone.
#[derive(Clone, Debug)]
pub struct WindowPlan {
    /// The table.
    pub table: TableId,
    /// The table's column for each column that is read.
    pub columns: Vec<usize>,
    /// The WHERE clause and the policy.
    pub predicate: Predicate,
    /// The subqueries of the predicate.
    pub subqueries: Vec<Template>,
    order: Vec<SortKey>,
    limit: Limit,
}

#[derive(Clone, Copy, Debug)]
struct SortKey {
    /// An index into the columns that are read.
    column: usize,
    is_descending: bool,
    nulls_first: bool,
    is_time: bool,
}

#[derive(Clone, Copy, Debug)]
enum Limit {
    Fixed(usize),
    Input(usize),
}

impl WindowPlan {
    /// The LIMIT, or `usize::MAX`.
    pub fn limit(&self, inputs: &[Row]) -> usize {
        match self.limit {
            Limit::Fixed(limit) => limit,
            Limit::Input(index) => match inputs[index][..] {
                [Value::Int(limit)] => limit.try_into().unwrap_or(0),
                _ => 0,
            },
        }
    }

    /// Orders two rows as the database does. The primary key breaks ties.
    pub fn compare(&self, a: &[Value], b: &[Value]) -> Ordering {
        let mut orders = self.order.iter().map(|key| {
            let (order, is_reversed) = match (&a[key.column], &b[key.column]) {
                (a @ Value::Null, b) | (a, b @ Value::Null) => (a.cmp(b), !key.nulls_first),
                (Value::Text(a), Value::Text(b)) if key.is_time => {
                    (instant(a).cmp(&instant(b)), key.is_descending)
                }
                (a, b) => (a.cmp(b), key.is_descending),
            };
            if is_reversed { order.reverse() } else { order }
        });
        orders.find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
    }
}

/// Splits a Postgres date or timestamp into its signed year and a remainder that sorts as text.
fn instant(text: &str) -> (i64, &str) {
    match text
        .split_once('-')
        .map(|(year, rest)| (year.parse::<i64>(), rest))
    {
        Some((Ok(year), rest)) if rest.ends_with("BC") => (-year, rest),
        Some((Ok(year), rest)) => (year, rest),
        _ if text == "infinity" => (i64::MAX, ""),
        _ => (i64::MIN, ""),
    }
}

/// A SELECT of plain columns from one table with a primary key.
pub(crate) struct Scan<'a> {
    pub(crate) relation: Relation<'a>,
    /// The selected columns, followed by those that are read only for the key or the order.
    pub(crate) columns: Vec<usize>,
    selected: usize,
}

impl<'a> Scan<'a> {
    /// Returns the reason if `query` is not a scan.
    pub(crate) fn of(query: &Query, catalog: &'a Catalog) -> Result<Self, String> {
        let select = query.body.as_select().filter(|_| query.with.is_none());
        let select = select.ok_or("it uses WITH or a set operation")?;
        let relation =
            Relation::single(catalog, select).ok_or("it uses a join or a derived table")?;
        if relation.table.view.is_some() || relation.table.key.is_empty() {
            return Err(format!(
                "`{}` is a view or has no primary key",
                relation.table.name
            ));
        }
        let is_grouped =
            !matches!(&select.group_by, GroupByExpr::Expressions(terms, _) if terms.is_empty());
        if is_grouped || select.having.is_some() || select.distinct.is_some() {
            return Err("it uses GROUP BY or DISTINCT".to_owned());
        }
        let mut columns = Vec::new();
        for item in &select.projection {
            match selected(item) {
                Some(expr) => columns.push(
                    relation
                        .column(expr)
                        .ok_or_else(|| format!("it computes `{expr}`"))?,
                ),
                None => columns.extend(0..relation.table.columns.len()),
            }
        }
        Ok(Self {
            relation,
            selected: columns.len(),
            columns,
        })
    }

    /// Reads a column of the table, and returns its index in a row.
    pub(crate) fn read(&mut self, column: usize) -> usize {
        self.columns
            .iter()
            .position(|it| *it == column)
            .unwrap_or_else(|| {
                self.columns.push(column);
                self.columns.len() - 1
            })
    }

    /// Returns the incremental plan and its subqueries, or the reason why there is none.
    pub(crate) fn window(
        &mut self,
        query: &Query,
        names: &[&str],
        inputs: &mut Inputs,
    ) -> Result<(WindowPlan, Vec<Query>), String> {
        let limit = match &query.limit_clause {
            _ if query.fetch.is_some() => None,
            None => Some(Limit::Fixed(usize::MAX)),
            Some(LimitClause::LimitOffset {
                limit: Some(limit),
                offset: None,
                ..
            }) => index_of(limit)
                .map(Limit::Input)
                .or_else(|| limit.to_string().parse().ok().map(Limit::Fixed)),
            Some(_) => None,
        };
        let limit = limit.ok_or("it uses OFFSET, FETCH or a computed LIMIT")?;
        let mut compiler = Compiler {
            relation: &self.relation,
            inputs,
            subqueries: Some(Vec::new()),
        };
        let condition = query.body.as_select().and_then(|it| it.selection.as_ref());
        let compile = |it| {
            compiler
                .compile(it)
                .ok_or_else(|| format!("the database evaluates `{it}`"))
        };
        let predicates: Vec<_> = condition
            .into_iter()
            .flat_map(conjuncts)
            .map(compile)
            .collect::<Result<_, _>>()?;
        let subqueries = compiler.subqueries.unwrap_or_default();
        let order = self.order(query, names)?;
        let mut columns = self
            .columns
            .iter()
            .map(|it| &self.relation.table.columns[*it]);
        if let Some(column) = columns.find(|it| !it.is_captured) {
            return Err(format!(
                "changes do not include the column `{}`",
                column.name
            ));
        }
        let plan = WindowPlan {
            table: self.relation.id,
            columns: self.columns.clone(),
            predicate: Predicate::all(predicates),
            subqueries: subqueries
                .iter()
                .map(|it| inputs.template(&it.to_string()))
                .collect(),
            order,
            limit,
        };
        Ok((plan, subqueries))
    }

    /// Adds the hidden columns to `query`, and the primary key to its order.
    pub(crate) fn extend(&self, query: &mut Query) {
        if let SetExpr::Select(select) = &mut *query.body {
            let hidden = self.columns[self.selected..].iter();
            let hidden = hidden.map(|it| format!("{} AS _tidings_{it}", self.relation.sql(*it)));
            select
                .projection
                .extend(hidden.map(verbatim).map(SelectItem::UnnamedExpr));
        }
        if query.fetch.as_ref().is_some_and(|it| it.with_ties) {
            return;
        }
        let mut terms = order_terms(query).to_vec();
        for &column in &self.relation.table.key {
            let collation = match self.relation.catalog.dialect {
                Dialect::Postgres if self.needs_collation(column) => " COLLATE \"C\"",
                _ => "",
            };
            let expr = verbatim(self.relation.sql(column) + collation);
            terms.push(OrderByExpr {
                expr,
                options: OrderByOptions::default(),
                with_fill: None,
            });
        }
        query.order_by = Some(OrderBy {
            kind: OrderByKind::Expressions(terms),
            interpolate: None,
        });
    }

    /// True for a text key in a locale's collation. Any order can break ties, so bytes do.
    fn needs_collation(&self, column: usize) -> bool {
        let column = &self.relation.table.columns[column];
        column.kind == Type::Text && column.comparison == Comparison::Equality
    }

    fn order(&mut self, query: &Query, names: &[&str]) -> Result<Vec<SortKey>, String> {
        let (table, dialect) = (self.relation.table, self.relation.catalog.dialect);
        let is_exact = |column: &usize| table.columns[*column].comparison == Comparison::Order;
        let mut terms = Vec::new();
        for term in order_terms(query) {
            let column = output(&term.expr, names, dialect).map(|it| self.columns[it]);
            let column = column
                .or_else(|| self.relation.column(&term.expr))
                .filter(is_exact);
            let column =
                column.filter(|_| !matches!(term.options.sort, Some(OrderBySort::Using(_))));
            let column = column.ok_or_else(|| format!("the database sorts by `{}`", term.expr))?;
            terms.push((column, term.options.clone()));
        }
        if !table
            .key
            .iter()
            .all(|it| is_exact(it) || self.needs_collation(*it))
        {
            return Err("the database sorts by the primary key".to_owned());
        }
        terms.extend(table.key.iter().map(|it| (*it, OrderByOptions::default())));
        let keys = terms.into_iter().map(|(column, options)| {
            let is_descending = options.sort == Some(OrderBySort::Desc);
            SortKey {
                column: self.read(column),
                is_descending,
                nulls_first: options
                    .nulls_first
                    .unwrap_or(is_descending == (dialect == Dialect::Postgres)),
                is_time: table.columns[column].kind == Type::Time,
            }
        });
        Ok(keys.collect())
    }
}

fn order_terms(query: &Query) -> &[OrderByExpr] {
    match query.order_by.as_ref().map(|it| &it.kind) {
        Some(OrderByKind::Expressions(terms)) => terms,
        _ => &[],
    }
}
