//! The stricter rules for the names in a policy.
//!
//! SQL looks a name up in one scope after another, from the inside out. That is unsafe in a policy:
//!
//! ```sql
//! select * from docs where team in (select team from members where login = claims.sub)
//! ```
//!
//! If `members.team` is renamed, the inner `team` becomes `docs.team`, and every member of any team
//! sees every row. Two rules prevent that:
//!
//! 1. A name is refused if a migration could move it to another table: an unqualified column of a
//!    join or of the outer row, an alias of the select list, and a CTE of the query.
//! 2. Each remaining name is qualified, so that the database cannot resolve it differently in the
//!    moment before we notice a migration.

use database::Dialect;
use sqlparser::ast::Ident;

use super::scope::Found;
use super::{Binder, ColumnRef, OccurrenceId};
use crate::parse;

impl Binder<'_> {
    /// Applies the rules to a name that was found in the scope at `level`.
    pub(super) fn pin(
        &mut self,
        qualifier: Option<&Ident>,
        name: &Ident,
        level: usize,
        found: &Found,
    ) {
        self.tree.has_bare_policy_names |= qualifier.is_none();
        let (owner, needs_qualifier) = match found {
            Found::Alias(_) => return self.pin_alias(name, level),
            Found::Column(sources) => (sources[0].occurrence, sources.len() == 1),
            Found::Hidden(id, _) => (*id, true),
            Found::Row(id) => (*id, false),
        };
        let alias = self.tree.occurrences[owner].alias.clone();
        if self.is_skipping(level, qualifier) {
            let is_shadowed = self.is_skipping(level, Some(&Ident::with_quote('"', &alias)));
            let fix = if is_shadowed {
                "give the subquery's table another alias".to_owned()
            } else {
                format!("write `{alias}.{name}`")
            };
            let message =
                format!("the subquery's tables have no column `{name}`; for the outer row, {fix}");
            return self.not_found(name, message);
        }
        if qualifier.is_some() {
            return;
        }
        if self.is_unnameable(owner, level, found) {
            let message = format!("qualify `{name}` with the alias of its subquery or function");
            self.not_found(name, message);
        } else if needs_qualifier && !alias.is_empty() {
            let is_merged = matches!(found, Found::Column(sources)
                if self.is_merged(sources[0], level));
            if self.context.scopes[level].occurrences.len() > 1 && !is_merged {
                self.tree.movable_columns.insert(format!("{alias}.{name}"));
            }
            let position = parse::position(name.span);
            self.tree.qualifiers.push((position, alias));
        }
    }

    /// True if a migration could make the unqualified name of `column` mean that of another table.
    pub(super) fn is_movable(&self, column: ColumnRef, level: usize) -> bool {
        let is_joined = self.context.scopes[level].occurrences.len() > 1;
        !self.tree.occurrences[column.occurrence].alias.is_empty()
            && (is_joined && !self.is_merged(column, level) || self.is_skipping(level, None))
    }

    /// Refuses a name in the policy that stands for a CTE of the query. A new table would hide it.
    pub(super) fn refuse_cte(&mut self, name: &Ident) {
        let message = format!("the policy reads the CTE `{name}` of the query; make that a view");
        self.not_found(name, message);
    }

    /// SQLite lets WHERE use an alias of the select list, unless a table has such a column.
    fn pin_alias(&mut self, name: &Ident, level: usize) {
        let is_innermost = level + 1 == self.context.scopes.len();
        if !is_innermost || !self.context.scopes[level].is_policy {
            let message = format!("`{name}` is an alias in the select list; use the column");
            self.not_found(name, message);
        }
    }

    /// True if USING or NATURAL equates `column` with its namesake.
    fn is_merged(&self, column: ColumnRef, level: usize) -> bool {
        self.context.scopes[level]
            .merged
            .as_flattened()
            .contains(&column)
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
