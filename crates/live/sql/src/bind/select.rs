//! Binds the clauses of one SELECT.

use std::sync::Arc;

use database::Dialect;
use sqlparser::ast::{
    self, Distinct, GroupByExpr, OrderByExpr, OrderBySort, SelectItem,
    SelectItemQualifiedWildcardKind,
};

use super::from::last;
use super::scope::{Grouping, Scope};
use super::tree::SortTerm;
use super::{Binder, ColumnRef, Expr, Field, Op, Query, Select};
use crate::parse;
use crate::value_type::ValueType;

/// A select list or a RETURNING clause.
#[derive(Default)]
pub(super) struct Projection {
    pub(super) fields: Vec<Field>,
    pub(super) is_open: bool,
    pub(super) exprs: Vec<Arc<Expr>>,
    /// The positions of the items whose names ORDER BY does not see.
    unreferable: Vec<usize>,
}

/// The clauses of a SELECT that its scope does not have.
struct Terms {
    items: Vec<Arc<Expr>>,
    condition: Option<Arc<Expr>>,
    groups: Vec<Arc<Expr>>,
    order: Vec<SortTerm>,
}

impl Binder<'_> {
    pub(super) fn select(&mut self, select: &ast::Select, order: &[OrderByExpr]) -> Query {
        let enclosing_exprs = std::mem::take(&mut self.exprs);
        self.enter(select);
        let condition = select
            .selection
            .as_ref()
            .map(|condition| self.expr(condition));
        let group_terms = match &select.group_by {
            GroupByExpr::Expressions(terms, _) => &terms[..],
            GroupByExpr::All(_) => &[],
        };
        let scope = self.scope();
        scope.required.extend(
            condition
                .iter()
                .flat_map(|condition| condition.required_columns()),
        );
        scope.grouping = grouping(&select.group_by);
        scope.outputs.clear();

        let mut projection = self.projection(&select.projection);
        let is_aggregate = |expr: &Arc<Expr>| expr.contains(&|op| matches!(op, Op::Aggregate(_)));
        let is_one_group = group_terms.is_empty() && projection.exprs.iter().any(is_aggregate);
        for (field, expr) in projection.fields.iter_mut().zip(&projection.exprs) {
            // SQLite allows plain columns beside aggregates. Without rows, they are NULL.
            if is_one_group
                && self.catalog.dialect.allows_ungrouped_columns()
                && has_plain_column(expr)
            {
                field.ty.widen();
            }
        }
        self.scope().outputs.clone_from(&projection.fields);
        if let Some(Distinct::On(terms)) = &select.distinct {
            let column = |term| self.output_or_expr(term, &projection).column();
            let columns = terms.iter().filter_map(column).collect();
            self.scope().windows.push(columns);
        }
        self.children(&select.having);
        self.children(&select.named_window);
        let groups = Vec::from_iter(group_terms.iter().map(|term| self.group(term, &projection)));
        let order = order
            .iter()
            .map(|term| self.sort_term(term, &projection))
            .collect();

        let terms = Terms {
            items: projection.exprs,
            condition,
            groups,
            order,
        };
        let bound = self.leave(select, terms, enclosing_exprs);
        Query {
            fields: projection.fields,
            is_open: projection.is_open,
            is_transparent: !projection.is_open,
            has_one_row: is_one_group
                && select.having.is_none()
                && !bound.items.iter().any(|item| item.has_unknown_call()),
            branches: vec![bound.clone()],
            select: Some(bound),
            ..Query::default()
        }
    }

    pub(super) fn projection(&mut self, items: &[SelectItem]) -> Projection {
        let mut projection = Projection::default();
        for item in items {
            match item {
                SelectItem::UnnamedExpr(expr) => {
                    let bound = self.expr(expr);
                    // In SQLite, `select b.k … order by k` sorts by the FROM clause's `k`.
                    let is_referable = match self.catalog.dialect {
                        Dialect::Mysql | Dialect::Postgres => true,
                        Dialect::Sqlite => {
                            matches!(expr, ast::Expr::Identifier(_))
                        }
                    };
                    if !is_referable {
                        projection.unreferable.push(projection.fields.len());
                    }
                    projection.push(self.output_name(expr, &bound), bound);
                }
                SelectItem::ExprWithAlias { expr, alias } => {
                    projection.push(self.spelling(alias), self.expr(expr));
                }
                wildcard => self.expand(wildcard, &mut projection),
            }
        }
        projection
    }

    /// Opens the scope of a SELECT.
    fn enter(&mut self, select: &ast::Select) {
        self.context.select_count += 1;
        let is_policy = self.is_policy(select.select_token.0.span);
        self.context.scopes.push(Scope {
            is_policy,
            ..Scope::default()
        });
        // SQLite lets earlier clauses use the aliases, whose types are not known yet.
        let aliases = select.projection.iter().filter_map(|item| match item {
            SelectItem::ExprWithAlias { alias, .. } => Some(Field::unknown(self.spelling(alias))),
            _ => None,
        });
        self.scope().outputs = match self.catalog.dialect {
            Dialect::Mysql => Vec::new(),
            Dialect::Postgres | Dialect::Sqlite => Vec::from_iter(aliases),
        };
        self.from(&select.from);
    }

    /// Closes the scope of a SELECT.
    fn leave(
        &mut self,
        select: &ast::Select,
        terms: Terms,
        enclosing_exprs: Vec<Arc<Expr>>,
    ) -> Arc<Select> {
        let Terms {
            items,
            condition,
            groups,
            order,
        } = terms;
        let scope = self.context.scopes.pop().unwrap_or_default();
        let has_having = select.having.is_some();
        let is_distinct = select.distinct.is_some();
        // Postgres has aggregates that we do not know, but allows no plain column beside them.
        let mut columns = items.iter().filter_map(|item| item.column());
        let mut outputs = items.iter().chain(order.iter().map(|term| &term.expr));
        let may_aggregate = !self.catalog.dialect.allows_ungrouped_columns()
            && !columns.any(|column| scope.occurrences.contains(&column.occurrence))
            && outputs.any(|expr| expr.has_unknown_call());
        let bound = Arc::new(Select {
            position: parse::position(select.select_token.0.span),
            from: scope.occurrences,
            joins: scope.joins,
            merged: scope.merged,
            items,
            conditions: condition.iter().flat_map(Expr::conjuncts).collect(),
            combines_rows: !groups.is_empty() || has_having || is_distinct,
            is_distinct,
            has_having,
            has_totals: match scope.grouping {
                Grouping::None => scope.has_aggregate || has_having || may_aggregate,
                Grouping::Plain => false,
                Grouping::Sets => true,
            },
            windows: scope.windows,
            groups,
            order,
            exprs: std::mem::replace(&mut self.exprs, enclosing_exprs),
        });
        self.tree.selects.push(bound.clone());
        bound
    }

    fn expand(&mut self, wildcard: &SelectItem, projection: &mut Projection) {
        let named = match wildcard {
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                last(name).and_then(|alias| self.occurrence(alias))
            }
            _ => None,
        };
        let (occurrences, columns) = if let Some((_, occurrence)) = named {
            let columns = 0..self.tree.occurrences[occurrence].fields.len();
            (
                vec![occurrence],
                columns
                    .map(|column| vec![ColumnRef { occurrence, column }])
                    .collect(),
            )
        } else if matches!(wildcard, SelectItem::Wildcard(_)) {
            (
                self.scope().occurrences.clone(),
                self.scope().columns.clone(),
            )
        } else {
            self.unsupported(&format!("`{wildcard}`"));
            projection.is_open = true;
            return;
        };
        projection.is_open |= occurrences
            .iter()
            .any(|id| self.tree.occurrences[*id].is_open);
        for sources in columns {
            // CTEs that each select `*, *` from the last would double the width without end.
            if projection.fields.len() == COLUMNS_MAX {
                projection.is_open = true;
                return;
            }
            let name = self.field(sources[0]).name.clone();
            let item = self.merged_column(&sources, name.clone());
            self.tree.expanded.insert(item.address());
            projection.push(name, item);
        }
    }

    /// In GROUP BY, a column of the tables takes precedence over one of the result.
    fn group(&mut self, term: &ast::Expr, projection: &Projection) -> Arc<Expr> {
        let columns = self.scope().columns.clone();
        let is_column = |name| {
            columns
                .iter()
                .any(|sources| self.is_name(name, &self.field(sources[0]).name))
        };
        match term {
            ast::Expr::Identifier(name) if is_column(name) => self.expr(term),
            _ => self.output_or_expr(term, projection),
        }
    }

    fn sort_term(&mut self, term: &OrderByExpr, projection: &Projection) -> SortTerm {
        SortTerm {
            expr: self.output_or_expr(&term.expr, projection),
            is_descending: match &term.options.sort {
                Some(OrderBySort::Using(_)) => None,
                sort => Some(*sort == Some(OrderBySort::Desc)),
            },
            nulls_first: term.options.nulls_first,
        }
    }

    /// Binds a term that can name or number a column of the result.
    fn output_or_expr(&mut self, term: &ast::Expr, projection: &Projection) -> Arc<Expr> {
        let index = match term {
            ast::Expr::Nested(inner) => return self.output_or_expr(inner, projection),
            ast::Expr::Identifier(name) => {
                let spelling = self.spelling(name);
                self.tree.output_references.insert(spelling);
                let is_named = |index: &usize| {
                    self.is_name(name, &projection.fields[*index].name)
                        && !projection.unreferable.contains(index)
                };
                let named = Vec::from_iter((0..projection.fields.len()).filter(is_named));
                // SQLite has rules of its own for a name that several columns have.
                if named.len() > 1 {
                    self.tree.has_opaque_names = true;
                    return self.node(Op::Name, Vec::new(), ValueType::UNKNOWN, term.to_string());
                }
                named.first().copied()
            }
            ast::Expr::Value(number) if !projection.is_open => number
                .to_string()
                .parse()
                .ok()
                .and_then(|number: usize| number.checked_sub(1)),
            _ => None,
        };
        let output = index.and_then(|index| projection.exprs.get(index));
        output.cloned().unwrap_or_else(|| self.expr(term))
    }
}

impl Projection {
    fn push(&mut self, name: String, expr: Arc<Expr>) {
        self.fields.push(Field {
            name,
            ty: expr.ty.clone(),
        });
        self.exprs.push(expr);
    }
}

/// Neither database allows a wider result.
const COLUMNS_MAX: usize = 2_000;

fn grouping(clause: &GroupByExpr) -> Grouping {
    use ast::Expr::{Cube, GroupingSets, Rollup, Tuple};

    let GroupByExpr::Expressions(terms, modifiers) = clause else {
        return Grouping::None;
    };
    // MySQL writes `WITH ROLLUP`.
    if !modifiers.is_empty()
        || terms
            .iter()
            .any(|term| matches!(term, Cube(_) | GroupingSets(_) | Rollup(_) | Tuple(_)))
    {
        Grouping::Sets
    } else if terms.is_empty() {
        Grouping::None
    } else {
        Grouping::Plain
    }
}

/// True if `expr` can read a column outside an aggregate.
fn has_plain_column(expr: &Expr) -> bool {
    match expr.op {
        Op::Aggregate(_) => false,
        Op::Column(_) | Op::Name => true,
        _ => expr.args.iter().any(|arg| has_plain_column(arg)),
    }
}
