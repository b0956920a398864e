//! The stricter rules for the names in a policy.
//!
//! SQL looks a name up in one scope after another, from the inside out. That is unsafe in a policy:
//!
//! ```sql
//! select * from docs where team in (select team from members where login = claims.sub)
//! ```
//!
//! If `members.team` is renamed, the inner `team` becomes `docs.team`, and every member of any team
//! sees every row. Three rules prevent that:
//!
//! 1. In a subquery, an unqualified name means the outer row only in a condition that also reads
//!    the subquery's own tables, such as `m.team = team_id`.
//! 2. Each name is then qualified, so that the database cannot resolve it differently in the moment
//!    before we notice a migration.
//! 3. The plan lists what each name stands for, so that it can be compared with an earlier plan.

use std::ops::ControlFlow;
use std::sync::Arc;

use database::Dialect;
use sqlparser::ast::{self, Ident, SelectItem, visit_expressions};

use super::scope::Found;
use super::{Binder, Expr, OccurrenceId, Op, Select};
use crate::parse;

impl Binder<'_> {
    /// Applies the rules to a name that was found in the scope at `level`. Returns the message that
    /// refuses it, if only [a correlation](Self::accept_correlations) can justify it.
    pub(super) fn pin(
        &mut self,
        qualifier: Option<&Ident>,
        name: &Ident,
        level: usize,
        found: &Found,
    ) -> Option<String> {
        self.tree.has_bare_policy_names |= qualifier.is_none();
        let (owner, needs_qualifier) = match found {
            Found::Alias(_) => {
                self.pin_alias(name, level);
                return None;
            }
            Found::Column(sources) => (sources[0].occurrence, sources.len() == 1),
            Found::Hidden(id, _) => (*id, true),
            Found::Row(id) => (*id, false),
        };
        let alias = self.tree.occurrences[owner].alias.clone();
        let mut doubt = None;
        if self.is_skipping(level, qualifier) {
            let is_shadowed = self.is_skipping(level, Some(&Ident::with_quote('"', &alias)));
            let fix = if is_shadowed {
                "give the subquery's table another alias".to_owned()
            } else {
                format!("write `{alias}.{name}`")
            };
            let message =
                format!("the subquery's tables have no column `{name}`; for the outer row, {fix}");
            let is_column = matches!(found, Found::Column(_)) && needs_qualifier;
            if is_shadowed || alias.is_empty() || !is_column {
                self.not_found(name, message);
                return None;
            }
            let warning = format!("in the policy, `{name}` is a column of the outer row; {fix}");
            self.tree.policy_warnings.insert(warning);
            doubt = Some(message);
        }
        if qualifier.is_some() {
            return None;
        }
        self.tree.policy_names.insert(format!("`{alias}.{name}`"));
        if self.is_unnameable(owner, level, found) {
            let message = format!("qualify `{name}` with the alias of its subquery or function");
            self.not_found(name, message);
        } else if needs_qualifier && !alias.is_empty() {
            if self.context.scopes[level].occurrences.len() > 1 {
                self.tree.movable_columns.insert(format!("{alias}.{name}"));
            }
            let position = parse::position(name.span);
            self.tree.qualifiers.push((position, alias));
        }
        doubt
    }

    /// Records whether a table's name in the policy stands for one of the query's CTEs.
    pub(super) fn pin_table(&mut self, name: &Ident, is_cte: bool) {
        let kind = if is_cte { "CTE" } else { "table" };
        let meaning = format!("the {kind} `{name}`");
        if is_cte {
            let warning = format!("the policy reads {meaning} of the query; make that a view");
            self.tree.policy_warnings.insert(warning);
        }
        self.tree.policy_names.insert(meaning);
    }

    /// Accepts the outer columns that a condition of `select` compares with one of its own.
    pub(super) fn accept_correlations(&mut self, select: &Select) {
        if self.context.uncorrelated.is_empty() {
            return;
        }
        let joins = select.joins.iter().flat_map(|join| &join.conditions);
        let mut pending = Vec::from_iter(select.conditions.iter().chain(joins));
        while let Some(condition) = pending.pop() {
            if matches!(condition.op, Op::And | Op::Not | Op::Or) {
                pending.extend(&condition.args);
                continue;
            }
            let parts = condition.parts();
            let mut columns = parts.iter().filter_map(|part| part.column());
            if columns.any(|column| select.from.contains(&column.occurrence)) {
                let is_part =
                    |outer: &Arc<Expr>| parts.iter().any(|part| std::ptr::eq(*part, &**outer));
                self.context
                    .uncorrelated
                    .retain(|(outer, _)| !is_part(outer));
            }
        }
    }

    /// The aliases of the items that read a column. A policy on any other would judge a constant,
    /// or the caller's own parameter.
    pub(super) fn row_aliases(&self, items: &[SelectItem]) -> Vec<String> {
        let stop_at_column = |part: &ast::Expr| match part {
            ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        };
        let aliases = items.iter().filter_map(|item| match item {
            SelectItem::ExprWithAlias { expr, alias } => visit_expressions(expr, stop_at_column)
                .is_break()
                .then(|| self.spelling(alias)),
            _ => None,
        });
        aliases.collect()
    }

    /// SQLite lets WHERE use an alias of the select list.
    fn pin_alias(&mut self, name: &Ident, level: usize) {
        let scope = &self.context.scopes[level];
        let is_innermost = level + 1 == self.context.scopes.len();
        let is_own = scope.is_policy;
        let mut aliases = scope.row_aliases.iter();
        let reads_row = aliases.any(|alias| self.is_name(name, alias));
        let message = format!("`{name}` is an alias in the select list; use the column");
        if !is_innermost || !is_own && !reads_row {
            return self.not_found(name, message);
        }
        if !is_own {
            let warning = format!("in the policy, {message}");
            self.tree.policy_warnings.insert(warning);
        }
        self.tree.policy_names.insert(format!("the alias `{name}`"));
    }

    /// True if a scope inside the one at `level` has a table that `qualifier` could name.
    fn is_skipping(&self, level: usize, qualifier: Option<&Ident>) -> bool {
        let mut skipped = self.context.scopes[level + 1..].iter();
        skipped.any(|scope| !self.candidates(scope, qualifier).is_empty())
    }

    /// True if we cannot write the qualifier of a name that needs one.
    fn is_unnameable(&self, owner: OccurrenceId, level: usize, found: &Found) -> bool {
        let scope = &self.context.scopes[level];
        let occurrences = scope.occurrences.iter();
        let open = occurrences.filter(|id| self.tree.occurrences[**id].is_open);
        // On SQLite, a read under another schema is discarded.
        let lacks_alias = match self.catalog.dialect {
            Dialect::Postgres => self.tree.occurrences[owner].alias.is_empty() && scope.is_policy,
            Dialect::Mysql | Dialect::Sqlite => false,
        };
        lacks_alias || matches!(found, Found::Hidden(..)) && open.count() > 1
    }
}
