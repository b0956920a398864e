//! The binder: resolves every name by SQL's scoping rules, and gives every expression a type.
//!
//! ```sql
//! select id, (select count(*) from comments where issue_id = i.id and id > 7) as n
//! from issues i left join (select name, id as uid from users) u on uid = assignee_id
//! ```
//!
//! This statement has four *occurrences*: `i`, `users`, `u` and `comments`. Each SELECT has a
//! *scope* with the occurrences of its FROM clause, and a name belongs to the innermost scope that
//! has it. So the first `id` is `i.id`, and `id > 7` tests `comments.id`. `uid` has the type of
//! `users.id`, but is nullable because of the outer join. `n` is not nullable, because an aggregate
//! without GROUP BY returns one row.
//!
//! The binder does not validate SQL, which is the database's job. It records the first thing that
//! it does not understand, and continues. Each view and CTE is bound once however often it is used,
//! so the work is bounded by the length of the text.

mod expr;
mod from;
mod function;
mod output_name;
mod policy;
mod scope;
mod select;
mod tree;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread;

use database::{Catalog, Dialect, TableId};
use sqlparser::ast::{self, LimitClause, OrderByExpr, OrderByKind, SetExpr, SetOperator};

pub(crate) use self::from::find_table;
use self::scope::Scope;
pub(crate) use self::tree::{
    ColumnRef, Expr, Field, Join, Limit, Occurrence, OccurrenceId, Op, Query, Select, Target, Tree,
    Unresolved, Write,
};
use crate::parse::{self, ParseError};
use crate::text::Text;

/// Views that are nested more deeply are left to the database.
const VIEW_DEPTH_MAX: usize = 16;

/// Enough for the deepest syntax tree at each level of views, in an unoptimised build.
const STACK_BYTES: usize = 64 << 20;

/// Parses and binds one statement, in which the `required` inputs are never NULL. Fails only if it
/// exceeds a limit.
pub(crate) fn bind(text: &Text, catalog: &Catalog, required: &[usize]) -> Result<Tree, String> {
    let run = || {
        let mut binder = Binder {
            catalog,
            required_inputs: required,
            tree: Tree::default(),
            context: Context::default(),
            views: BTreeMap::new(),
            exprs: Vec::new(),
        };
        binder.tree.root = binder.text(text).map_err(|error| error.to_string())?;
        Ok(binder.tree)
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, run);
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

struct Binder<'a> {
    catalog: &'a Catalog,
    required_inputs: &'a [usize],
    tree: Tree,
    context: Context,
    views: BTreeMap<TableId, Query>,
    /// The expressions of the innermost query or SELECT so far.
    exprs: Vec<Arc<Expr>>,
}

/// The state for one text: the statement, or a view's definition.
#[derive(Default)]
struct Context {
    /// The innermost is last.
    scopes: Vec<Scope>,
    ctes: Vec<Cte>,
    /// For each token, whether it comes from the policy.
    is_policy: Vec<bool>,
    /// 1 for the statement, 2 for its views, and so on.
    depth: usize,
    select_count: usize,
}

struct Cte {
    name: String,
    is_policy: bool,
    /// `None` until it is bound.
    query: Option<Query>,
    is_used: bool,
}

impl Binder<'_> {
    fn text(&mut self, text: &Text) -> Result<Query, ParseError> {
        let context = Context {
            is_policy: text.lexemes.iter().map(|lexeme| lexeme.is_policy).collect(),
            depth: self.context.depth + 1,
            ..Context::default()
        };
        let outer = std::mem::replace(&mut self.context, context);
        let query = match parse::statement(text) {
            Err(cause @ (ParseError::Syntax(_) | ParseError::TooNested)) => {
                Ok(self.unsupported(&format!("this SQL ({cause})")))
            }
            parsed => parsed.map(|statement| self.statement(&statement)),
        };
        // A subquery in a clause that we overlook would be a missed dependency.
        let selects = (0..text.len()).filter(|index| text.is_keyword(*index, "select"));
        if selects.count() != self.context.select_count {
            self.unsupported("a subquery in this position");
        }
        self.context = outer;
        query
    }

    fn view(&mut self, id: TableId) -> Query {
        if let Some(query) = self.views.get(&id) {
            return query.clone();
        }
        let view = &self.catalog.tables[id];
        let query = if self.context.depth > VIEW_DEPTH_MAX {
            Err(format!(
                "views nest beyond the limit of {VIEW_DEPTH_MAX} levels"
            ))
        } else {
            let text = parse::view_text(view, self.catalog.dialect);
            text.and_then(|text| self.text(&text).map_err(|error| error.to_string()))
        };
        let query = query.unwrap_or_else(|cause| {
            self.unsupported(&format!("the view `{}` ({cause})", view.name))
        });
        self.views.insert(id, query.clone());
        query
    }

    fn query(&mut self, query: &ast::Query) -> Query {
        self.query_of(query, None)
    }

    /// `cte` is the index and the column list of a CTE that this query defines and can refer to.
    fn query_of(&mut self, query: &ast::Query, cte: Option<(usize, &ast::TableAlias)>) -> Query {
        let cte_count = self.context.ctes.len();
        let enclosing_exprs = std::mem::take(&mut self.exprs);
        let first_expr = self.tree.exprs.len();
        let first_occurrence = self.tree.occurrences.len();
        if let Some(with) = &query.with {
            self.with(with);
        }
        let order = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(OrderByKind::Expressions(terms)) => &terms[..],
            _ => &[],
        };
        let mut bound = self.body(&query.body, order, cte);
        let mut counts = self.children(&query.limit_clause);
        if matches!(
            query.limit_clause,
            Some(LimitClause::OffsetCommaLimit { .. })
        ) {
            counts.reverse();
        }
        self.children(&query.fetch);
        bound.page_size = page_size(query, &counts);
        let starts_at_zero = counts.iter().skip(1).all(|offset| offset.sql == "0");
        bound.limit = bound.page_size.filter(|_| starts_at_zero);
        let is_unlimited = matches!(bound.limit, Some(Limit::Fixed(usize::MAX)));
        bound.is_sliced |= !is_unlimited && !has_only_zero_offset(query, &counts);
        bound
            .exprs
            .extend(std::mem::replace(&mut self.exprs, enclosing_exprs));
        bound.has_one_row &= matches!(bound.limit, Some(Limit::Fixed(1..)));
        bound.has_ctes = query.with.is_some();
        let exprs = &self.tree.exprs[first_expr..];
        let outer = exprs
            .iter()
            .filter_map(|expr| Some(expr.column()?.occurrence));
        let outer = BTreeSet::from_iter(outer.filter(|id| *id < first_occurrence));
        let has_other_names = exprs.iter().any(|expr| matches!(expr.op, Op::Name));
        bound.is_correlated = has_other_names || !outer.is_empty();
        bound.outer = (!has_other_names).then_some(outer);
        self.context.ctes.truncate(cte_count);
        bound
    }

    fn with(&mut self, with: &ast::With) {
        let first = self.context.ctes.len();
        let declare = |cte: &ast::Cte| Cte {
            name: self.spelling(&cte.alias.name),
            is_policy: self.is_policy(cte.alias.name.span),
            query: None,
            is_used: false,
        };
        let mut undeclared = Vec::from_iter(with.cte_tables.iter().map(declare)).into_iter();
        // In SQLite, every CTE sees itself and its siblings.
        let is_recursive = match self.catalog.dialect {
            Dialect::Mysql | Dialect::Postgres => with.recursive,
            Dialect::Sqlite => true,
        };
        if is_recursive {
            self.context.ctes.extend(&mut undeclared);
        }
        for (cte, index) in with.cte_tables.iter().zip(first..) {
            let mut query = self.query_of(&cte.query, is_recursive.then_some((index, &cte.alias)));
            self.rename(&mut query, &cte.alias);
            self.context.ctes.extend(undeclared.next());
            self.context.ctes[index].query = Some(query);
        }
    }

    fn body(
        &mut self,
        body: &SetExpr,
        order: &[OrderByExpr],
        cte: Option<(usize, &ast::TableAlias)>,
    ) -> Query {
        match body {
            SetExpr::Select(select) => self.select(select, order),
            SetExpr::Query(query) => {
                // An order after the parentheses is not bound.
                self.tree.has_opaque_names |= !order.is_empty();
                Query {
                    select: None,
                    ..self.query_of(query, cte)
                }
            }
            SetExpr::SetOperation {
                left, op, right, ..
            } => {
                let mut first = self.body(left, &[], cte);
                first.has_one_row = false;
                if let Some((index, alias)) = cte {
                    self.rename(&mut first, alias);
                    self.context.ctes[index].query = Some(Query {
                        select: None,
                        branches: Vec::new(),
                        is_transparent: false,
                        ..first.clone()
                    });
                }
                let second = self.body(right, &[], None);
                let is_recursive = cte.is_some_and(|(index, _)| self.context.ctes[index].is_used);
                self.combine(first, &second, *op, is_recursive)
            }
            SetExpr::Values(values) => {
                let rows = Vec::from_iter(values.rows.iter().map(|row| self.row(&row.content)));
                let union = |first, second| self.combine(first, &second, SetOperator::Union, false);
                rows.into_iter().reduce(union).unwrap_or_default()
            }
            SetExpr::Insert(statement)
            | SetExpr::Update(statement)
            | SetExpr::Delete(statement)
            | SetExpr::Merge(statement) => self.statement(statement),
            SetExpr::Table(_) => self.unsupported("`TABLE`"),
        }
    }

    fn row(&mut self, values: &[ast::Expr]) -> Query {
        let fields = values.iter().zip(1..).map(|(value, number)| Field {
            name: format!("column{number}"),
            ty: self.expr(value).ty.clone(),
        });
        Query {
            fields: fields.collect(),
            ..Query::default()
        }
    }

    fn combine(&self, first: Query, second: &Query, op: SetOperator, is_recursive: bool) -> Query {
        let mut fields = first.fields;
        let mut has_widened = false;
        for (field, other) in fields.iter_mut().zip(&second.fields) {
            let mut common = field.ty.union(&other.ty, self.catalog.dialect);
            common.is_nullable &= op == SetOperator::Union || field.ty.is_nullable;
            has_widened |= !common.has_same_values(&field.ty);
            field.ty = common;
        }
        // The recursive branch was bound with the types of the first, which have proved too narrow.
        if first.is_open || second.is_open || is_recursive && has_widened {
            for field in &mut fields {
                field.ty.widen();
            }
        }
        Query {
            fields,
            is_open: first.is_open,
            branches: [&first.branches[..], &second.branches].concat(),
            is_transparent: first.is_transparent && second.is_transparent && !is_recursive,
            is_sliced: first.is_sliced || second.is_sliced,
            exprs: [&first.exprs[..], &second.exprs].concat(),
            ..Query::default()
        }
    }

    /// Records a construct that only the database understands, and returns a query of any shape.
    fn unsupported(&mut self, construct: &str) -> Query {
        let message = format!("Tidings cannot analyse {construct}");
        if self.context.scopes.iter().any(|scope| scope.is_policy) {
            let advice = || format!("{message}; move it into a view");
            self.tree.policy_error.get_or_insert_with(advice);
        }
        self.tree.unresolved.get_or_insert(Unresolved {
            name: None,
            message,
        });
        Query {
            is_open: true,
            ..Query::default()
        }
    }
}

/// `counts` are the expressions of LIMIT and OFFSET.
fn page_size(query: &ast::Query, counts: &[Arc<Expr>]) -> Option<Limit> {
    match &query.limit_clause {
        _ if query.fetch.is_some() => None,
        None => Some(Limit::Fixed(usize::MAX)),
        Some(
            LimitClause::LimitOffset { limit: Some(_), .. } | LimitClause::OffsetCommaLimit { .. },
        ) => {
            let limit = counts.first()?;
            let fixed = || limit.sql.parse().ok().map(Limit::Fixed);
            limit.input().map(Limit::Input).or_else(fixed)
        }
        Some(_) => None,
    }
}

/// True for the `OFFSET 0` without a LIMIT that Prisma writes, which keeps all rows.
fn has_only_zero_offset(query: &ast::Query, counts: &[Arc<Expr>]) -> bool {
    let has_no_limit = matches!(
        query.limit_clause,
        Some(LimitClause::LimitOffset { limit: None, .. })
    );
    has_no_limit && query.fetch.is_none() && counts.iter().all(|offset| offset.sql == "0")
}
