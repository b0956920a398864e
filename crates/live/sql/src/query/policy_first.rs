//! Writes a statement that evaluates the author's conditions only for rows that the policy grants.
//!
//! ```sql
//! select id from issues where open and (meta->>'points')::int > :n
//! -- policy: team = claims.team
//! ```
//!
//! The database chooses the order of conditions, so another team's `{"points": "n/a"}` can fail
//! this query. It cannot fail this one:
//!
//! ```sql
//! select id from issues
//! where case when team = claims.team and open then (meta->>'points')::int > :n end
//!     and open and team = claims.team
//! ```
//!
//! An index cannot serve a condition inside CASE. Those that cannot fail are therefore repeated
//! outside it, and the statement runs only after the plain one has failed.

use std::ops::Range;
use std::sync::Arc;

use database::{Catalog, Dialect, quote};

use crate::bind::{Expr, Occurrence, OccurrenceId, Op, Select};
use crate::clause::{self, at};
use crate::error::{PlanError, optional};
use crate::gate::is_name;
use crate::input::Template;
use crate::planner::{Planner, Prepared};
use crate::scan::Scan;
use crate::text::Edit;

impl Planner<'_> {
    /// Returns `None` if no row that the policy denies can fail `restricted`.
    pub(crate) async fn policy_first(
        &mut self,
        restricted: &Prepared,
        is_scan: bool,
    ) -> Result<Option<Template>, PlanError> {
        let catalog = self.catalog;
        let selects = restricted.tree.root.branches.iter();
        let branches =
            Vec::from_iter(selects.map(|select| Branch::new(catalog, restricted, select)));
        let mut guards = Vec::new();
        let mut fences = Vec::new();
        for branch in &branches {
            guards.extend(branch.guard_where()?);
            guards.extend(branch.guard_joins()?);
            fences.extend(branch.fence().transpose()?);
        }
        // Postgres rejects a fence if the select list relies on a primary key in GROUP BY.
        let mut attempts = vec![[&guards[..], &fences].concat()];
        attempts.extend((!fences.is_empty()).then_some(guards));
        for edits in attempts.into_iter().filter(|edits| !edits.is_empty()) {
            let mut text = restricted.text.clone();
            text.apply(edits);
            let Some(variant) = optional(self.prepare_variant(text, restricted).await)? else {
                continue;
            };
            if !is_scan {
                return Ok(Some(variant.template));
            }
            let text = Scan::of(&variant, catalog)?.text(true)?;
            return Ok(Some(self.inputs.template(&text)));
        }
        Ok(None)
    }
}

/// An outermost SELECT, which has the policy in its WHERE clause.
struct Branch<'a> {
    catalog: &'a Catalog,
    prepared: &'a Prepared,
    select: &'a Select,
    /// The positions of the author's WHERE condition.
    filter: Option<Range<usize>>,
    policy_start: usize,
    policy: String,
    /// The items of the FROM clause that the policy may read.
    subjects: Vec<OccurrenceId>,
}

impl<'a> Branch<'a> {
    fn new(catalog: &'a Catalog, prepared: &'a Prepared, select: &'a Select) -> Self {
        let (filter, policy) = clause::restriction(&prepared.text, select.position);
        let is_named = |id: &OccurrenceId| {
            let alias = &prepared.tree.occurrences[*id].alias;
            prepared.tree.has_bare_policy_names
                || policy
                    .clone()
                    .any(|index| is_name(&prepared.text, index, alias))
        };
        Self {
            catalog,
            prepared,
            select,
            filter,
            subjects: select.from.iter().copied().filter(is_named).collect(),
            policy_start: policy.start,
            policy: prepared.with_types(&prepared.text.slice(policy)),
        }
    }

    fn guard_where(&self) -> Result<Vec<Edit>, String> {
        let text = &self.prepared.text;
        let is_risk = |condition: &Arc<Expr>| {
            let places = text.find(&condition.sql);
            let is_policy = places.iter().all(|place| place.start >= self.policy_start);
            self.can_fail(condition) && (places.is_empty() || !is_policy)
        };
        match &self.filter {
            Some(filter) if self.select.conditions.iter().any(is_risk) => {
                let safe = self.safe(&self.select.conditions);
                self.guard(
                    filter,
                    &(safe.clone() + &self.inner_join_conditions()),
                    &safe,
                )
            }
            _ => Ok(Vec::new()),
        }
    }

    /// The safe conditions of the joins that every row has passed. Without them, a granted row of
    /// one table could be tested together with any row of another.
    fn inner_join_conditions(&self) -> String {
        let is_required = |id: &OccurrenceId| !self.occurrence(*id).is_optional;
        let joins = self.select.joins.iter();
        let inner = joins.filter(|join| !join.keeps_left && !join.keeps_right);
        let required = inner.filter(|join| join.right.iter().all(is_required));
        required.map(|join| self.safe(&join.conditions)).collect()
    }

    /// A guard in ON also tests the join's other conditions, so that it covers the other table.
    fn guard_joins(&self) -> Result<Vec<Edit>, String> {
        let end = self
            .filter
            .as_ref()
            .map_or(self.policy_start, |filter| filter.start);
        let mut edits = Vec::new();
        for join in &self.select.joins {
            // A failed match must not leave NULLs in the policy's columns, which it might grant.
            let is_available = |id: &OccurrenceId| {
                !self.occurrence(*id).is_optional
                    && (join.left.contains(id) || join.right.contains(id))
            };
            if !self.subjects.iter().all(is_available) {
                continue;
            }
            let safe = self.safe(&join.conditions);
            for condition in &join.conditions {
                let mut places = self.prepared.text.find(&condition.sql);
                places.retain(|place| self.is_join_condition(place, end));
                if let ([place], true) = (&places[..], self.can_fail(condition)) {
                    edits.extend(self.guard(place, &safe, "")?);
                }
            }
        }
        Ok(edits)
    }

    fn is_join_condition(&self, place: &Range<usize>, end: usize) -> bool {
        let text = &self.prepared.text;
        let from = text
            .level(self.select.position)
            .find(|index| text.is_keyword(*index, "from"));
        !place.is_empty() && from.is_some_and(|from| from < place.start) && place.end < end
    }

    /// Filters the policy's table before a function or a subquery in FROM can read its rows.
    /// Neither database moves anything into a subquery with an OFFSET.
    fn fence(&self) -> Option<Result<Edit, String>> {
        let [subject] = self.subjects[..] else {
            return None;
        };
        let occurrence = self.occurrence(subject);
        let mut others = self.select.from.iter().filter(|id| **id != subject);
        let is_needed = others.any(|id| self.occurrence(*id).table.is_none());
        let tokens = occurrence.tokens.clone();
        let tokens = tokens.filter(|_| is_needed && !occurrence.is_optional)?;
        let is_own = |condition: &&Arc<Expr>| {
            let mut columns = condition.parts().into_iter().filter_map(Expr::column);
            columns.all(|column| column.occurrence == subject)
        };
        let own = Vec::from_iter(self.select.conditions.iter().filter(is_own).cloned());
        let offset = match self.catalog.dialect {
            Dialect::Mysql | Dialect::Postgres => "OFFSET 0",
            Dialect::Sqlite => "LIMIT -1 OFFSET 0",
        };
        let sql = format!(
            "(SELECT * FROM {} WHERE ({}){} {offset}) AS {}",
            self.prepared.text.slice(tokens.clone()),
            self.policy,
            self.safe(&own),
            quote(&occurrence.alias),
        );
        Some(self.prepared.text.edit(tokens, &sql))
    }

    /// Wraps a condition in a CASE. `inside` follows the policy, and `after` follows the CASE.
    fn guard(&self, place: &Range<usize>, inside: &str, after: &str) -> Result<Vec<Edit>, String> {
        let text = &self.prepared.text;
        let opening = format!("CASE WHEN ({}){inside} THEN (", self.policy);
        Ok(vec![
            text.edit(at(place.start), &opening)?,
            text.edit(at(place.end), &format!(") END{after}"))?,
        ])
    }

    /// Those of `conditions` that cannot fail, each after an AND.
    fn safe(&self, conditions: &[Arc<Expr>]) -> String {
        let name = |operand: &Expr| {
            let column = operand.column()?;
            Some(
                self.occurrence(column.occurrence)
                    .column_sql(column.column, self.catalog.dialect),
            )
        };
        let print = |condition: &Arc<Expr>| match &condition.args[..] {
            // USING stands for it.
            [left, right] if condition.sql.is_empty() => {
                Some(format!("{} = {}", name(left)?, name(right)?))
            }
            _ => self.prepared.standalone(condition),
        };
        let safe = conditions
            .iter()
            .filter(|condition| !self.can_fail(condition));
        String::from_iter(safe.filter_map(print).map(|sql| format!(" AND ({sql})")))
    }

    /// False if `expr` only compares stored columns and constants. The column of a view or a
    /// subquery can stand for any expression.
    fn can_fail(&self, expr: &Expr) -> bool {
        expr.contains(&|op| match op {
            Op::Column(column) => {
                let table = self.occurrence(column.occurrence).table;
                table.is_none_or(|id| self.catalog.tables[id].view.is_some())
            }
            Op::And | Op::Not | Op::Or | Op::Row => false,
            Op::Between(_) | Op::Compare(..) | Op::In(_) => false,
            Op::Is(_) | Op::IsNull(_) | Op::IsTruth { .. } => false,
            Op::Input(..) | Op::Literal | Op::String(_) => false,
            _ => true,
        })
    }

    fn occurrence(&self, id: OccurrenceId) -> &'a Occurrence {
        &self.prepared.tree.occurrences[id]
    }
}
