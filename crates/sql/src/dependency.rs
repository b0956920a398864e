//! Finds the rows that a result depends on, and rejects SQL that depends on anything else.

use std::ops::ControlFlow;

use database::{Catalog, TableId, Type};
use sqlparser::ast::{
    BinaryOperator, Expr, InTarget, JoinOperator, ObjectName, Query, Select, SetExpr, Statement,
    TableFactor, Visit, Visitor, visit_expressions,
};

use crate::infer::Relations;
use crate::input::{Inputs, MARK, Template};
use crate::parse;
use crate::predicate::{Compiler, Predicate};
use crate::relation::{self, Relation, arguments, conjuncts, factors, lower, string};

/// The most keys that are remembered for one filter.
pub const TRACKED_KEYS_MAX: usize = 2_000;

/// Functions of the clock or the session, which databases do not class as volatile.
const UNSTABLE: &[&str] = &[
    "current_date",
    "current_setting",
    "current_time",
    "current_timestamp",
    "current_user",
    "localtime",
    "localtimestamp",
    "now",
    "session_user",
    "statement_timestamp",
    "transaction_timestamp",
    "txid_current",
    "user",
];

/// A table whose changes make the database run a query again.
#[derive(Clone, Debug)]
pub struct Dependency {
    /// The table.
    pub table: TableId,
    /// Narrows it to some rows.
    pub filter: Option<Filter>,
}

/// The only rows of a table that can affect a result.
#[derive(Clone, Debug)]
pub struct Filter {
    /// Recognises a row that enters.
    pub predicate: Predicate,
    keys: Option<Template>,
}

impl Dependency {
    /// Selects the keys of the rows that can leave the filter, because a change lacks old values.
    pub fn keys(&self) -> Option<&Template> {
        self.filter.as_ref()?.keys.as_ref()
    }
}

pub(crate) fn find(
    query: &Query,
    catalog: &Catalog,
    inputs: &mut Inputs,
) -> Result<Vec<Dependency>, String> {
    let mut finder = Finder {
        catalog,
        inputs,
        found: Vec::new(),
        filters: Vec::new(),
        ctes: Vec::new(),
        views: Vec::new(),
    };
    finder.query(query)?;
    Ok(finder.found)
}

struct Finder<'a> {
    catalog: &'a Catalog,
    inputs: &'a mut Inputs,
    found: Vec<Dependency>,
    /// For the table factors that are still to be visited, by address.
    filters: Vec<(*const TableFactor, Filter)>,
    ctes: Vec<String>,
    views: Vec<TableId>,
}

impl Finder<'_> {
    fn query(&mut self, query: &Query) -> Result<(), String> {
        check_dates(query, self.catalog)?;
        query.visit(self).break_value().map_or(Ok(()), Err)
    }

    fn table(&mut self, name: &ObjectName, filter: Option<Filter>) -> Result<(), String> {
        let is_cte = self.ctes.contains(&lower(name));
        let id = match relation::find(self.catalog, name) {
            Err(_) if is_cte => return Ok(()),
            found => found?,
        };
        let table = &self.catalog.tables[id];
        if let Some(problem) = &table.problem {
            return Err(format!("`{name}` cannot be kept live: {problem}"));
        }
        match &table.view {
            None => self.found.push(Dependency {
                table: id,
                filter: filter.filter(|_| !is_cte),
            }),
            Some(_) if self.views.contains(&id) => {}
            Some(definition) => {
                self.views.push(id);
                let result =
                    parse::view(definition, self.catalog.dialect).and_then(|it| match it {
                        Statement::Query(query) => self.query(&query),
                        Statement::CreateView(view) => self.query(&view.query),
                        _ => Err("expected a SELECT".to_owned()),
                    });
                result.map_err(|error| format!("in the view `{name}`: {error}"))?;
            }
        }
        Ok(())
    }

    /// The conditions of `select` that concern only `factor`.
    fn filter(&mut self, select: &Select, factor: &TableFactor) -> Option<Filter> {
        let relation = Relation::of(self.catalog, factor).filter(|it| !it.table.key.is_empty())?;
        let joins = select.from.iter().flat_map(|it| &it.joins);
        let is_outer = joins.clone().any(|it| {
            !matches!(
                it.join_operator,
                JoinOperator::Join(_) | JoinOperator::Inner(_)
            )
        });
        // These merge columns, so an unqualified name may mean either side.
        if joins
            .map(ToString::to_string)
            .any(|it| is_outer && (it.contains("USING") || it.contains("NATURAL")))
        {
            return None;
        }
        let mut compiler = Compiler {
            relation: &relation,
            inputs: self.inputs,
            subqueries: None,
        };
        let (conditions, predicates): (Vec<_>, Vec<_>) = conjuncts(select.selection.as_ref()?)
            .into_iter()
            // The absence of a row affects an outer join, unless the condition rejects NULL.
            .filter(|it| {
                !is_outer
                    || matches!(
                        it,
                        Expr::BinaryOp {
                            op: BinaryOperator::Eq,
                            ..
                        }
                    )
            })
            .filter_map(|it| Some((format!("({it})"), compiler.compile(it)?)))
            .unzip();
        let key: Vec<_> = relation
            .table
            .key
            .iter()
            .map(|it| relation.sql(*it))
            .collect();
        let (key, condition, limit) = (
            key.join(", "),
            conditions.join(" AND "),
            TRACKED_KEYS_MAX + 1,
        );
        let keys = format!("SELECT {key} FROM {factor} WHERE {condition} LIMIT {limit}");
        // Without an equality with an input, finding the keys would probably scan the table.
        let mut terms = conditions.iter().zip(&predicates);
        let is_narrow = terms.any(|(sql, it)| sql.contains(MARK) && !it.equalities().is_empty());
        (!predicates.is_empty()).then(|| Filter {
            predicate: Predicate::all(predicates),
            keys: is_narrow.then(|| self.inputs.template(&keys)),
        })
    }

    fn function(&self, name: &ObjectName, args: &[&Expr]) -> Result<(), String> {
        let name = lower(name);
        let has_now = args
            .iter()
            .any(|it| string(it).is_some_and(|it| is_now(&it)));
        let is_time = |it: &&&Expr| string(it).is_none_or(|it| !it.starts_with("subsec"));
        let count = args.iter().filter(is_time).count();
        let reads_clock = match &*name {
            "date" | "time" | "datetime" | "julianday" | "unixepoch" | "timediff" => {
                has_now || count == 0
            }
            "strftime" | "age" => has_now || count == 1,
            name => UNSTABLE.contains(&name),
        };
        if reads_clock {
            return Err(unstable(&format!("{name}()")));
        }
        if self.catalog.volatile_functions.contains(&name) {
            let fix = "or, if it is your own, inline its SQL or declare it IMMUTABLE";
            return Err(format!("{} {fix}", unstable(&format!("{name}()"))));
        }
        Ok(())
    }
}

impl Visitor for Finder<'_> {
    type Break = String;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<String> {
        let ctes = query.with.iter().flat_map(|it| &it.cte_tables);
        self.ctes
            .extend(ctes.map(|it| it.alias.name.value.to_ascii_lowercase()));
        flow(match query.locks.first() {
            Some(lock) => Err(format!("a live query cannot lock rows; remove `{lock}`")),
            None => check_body(&query.body),
        })
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<String> {
        for factor in factors(select) {
            if let Some(filter) = self.filter(select, factor) {
                self.filters.push((factor, filter));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<String> {
        let filter = self
            .filters
            .extract_if(.., |(at, _)| std::ptr::eq(*at, factor))
            .next();
        flow(match factor {
            TableFactor::Table {
                sample: Some(_), ..
            } => Err("TABLESAMPLE is not deterministic; use ORDER BY and LIMIT".to_owned()),
            TableFactor::Table { name, args, .. }
                if args.is_none() || relation::find(self.catalog, name).is_ok() =>
            {
                self.table(name, filter.map(|(_, filter)| filter))
            }
            TableFactor::Table { name, .. } | TableFactor::Function { name, .. } => {
                self.function(name, &[])
            }
            _ => Ok(()),
        })
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<String> {
        flow(match expr {
            Expr::Function(function) => self.function(&function.name, &arguments(function)),
            Expr::In {
                target: InTarget::Table { name, .. },
                ..
            } => self.table(name, None),
            _ => Ok(()),
        })
    }
}

/// Rejects literals such as `'today'` where Postgres reads them as dates.
fn check_dates(query: &Query, catalog: &Catalog) -> Result<(), String> {
    let relations = Relations::of(catalog, query);
    let is_date = |name: String| name.starts_with("DATE") || name.starts_with("TIME");
    let found = visit_expressions(query, |whole| {
        let date = match whole {
            Expr::TypedString(typed) => typed.value.clone().into_string(),
            Expr::Cast {
                expr, data_type, ..
            } if is_date(data_type.to_string()) => string(expr),
            Expr::BinaryOp { left, right, .. }
                if [left, right]
                    .iter()
                    .any(|it| relations.kind(it) == Type::Time) =>
            {
                string(left).or_else(|| string(right))
            }
            Expr::Between {
                expr, low, high, ..
            } if relations.kind(expr) == Type::Time => {
                string(low).filter(|it| is_now(it)).or_else(|| string(high))
            }
            _ => None,
        };
        flow(date.filter(|it| is_now(it)).map_or(Ok(()), Err))
    });
    found
        .break_value()
        .map_or(Ok(()), |date| Err(unstable(&date)))
}

/// True for the words that a date can be given as, relative to the clock.
fn is_now(text: &str) -> bool {
    ["now", "today", "tomorrow", "yesterday"]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(text))
}

fn unstable(what: &str) -> String {
    format!("`{what}` can change without a write; pass the value as a parameter")
}

fn check_body(body: &SetExpr) -> Result<(), String> {
    match body {
        SetExpr::Select(select) if select.into.is_none() => Ok(()),
        SetExpr::Query(_) | SetExpr::Values(_) => Ok(()),
        SetExpr::SetOperation { left, right, .. } => {
            check_body(left).and_then(|()| check_body(right))
        }
        _ => Err("a query must be a SELECT; declare writes under [mutations]".to_owned()),
    }
}

fn flow(result: Result<(), String>) -> ControlFlow<String> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}
