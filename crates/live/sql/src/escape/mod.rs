//! Refuses a query in which a read of a table escapes the policy.
//!
//! The policy is added only to the outermost SELECTs. With the policy `notes.owner = claims.sub`,
//! a subquery in `select id, (select max(title) from notes n2 where …) from notes` is therefore:
//!
//! ```text
//! n2.owner = claims.sub             accepted: it repeats the policy
//! n2.owner = notes.owner            accepted: the policy gives both rows the same verdict
//! n2.id = notes.id                  accepted: they are the same row
//! n2.kind = notes.kind              refused
//! n2.owner = claims.sub or n2.open  refused
//! ```
//!
//! 1. `expansion` copies each view and CTE to where it is used, so that every read has one way to
//!    the result.
//! 2. `path` collects the conditions along that way.
//! 3. `restriction` finds the tables that the policy restricts, directly or through a join, and the
//!    conditions that their rows must meet.
//! 4. `term` proves those conditions for every other read of such a table.
//!
//! What cannot be proved is refused, so SQL that is not understood costs a line in the declaration.
//!
//! `tenants` follows the same ways to the other tables of a query or a mutation.

mod expansion;
mod path;
mod restriction;
mod tenants;
mod term;

use std::collections::{BTreeMap, BTreeSet};

use database::{Table, TableId, Volatility};

use self::expansion::{Expansion, ReadId};
use self::path::Path;
use self::restriction::Restriction;
pub use self::tenants::{TenantUse, Tenants, claim_sql};
use self::term::{Facts, Term};
use crate::audit::Audit;
use crate::bind::Tree;
use crate::error::PlanError;
use crate::gate::is_name;
use crate::input::Source;
use crate::parse;
use crate::planner::{Planner, Prepared};
use crate::policy::CallerPolicy;
use crate::text::Text;

/// For each table whose rows can escape the policy, the cause and its fix.
type Escapes = BTreeMap<TableId, String>;

impl Planner<'_> {
    /// `restricted` is `declared` with the part of the policy that the database evaluates, if any.
    pub(crate) fn check_escapes(
        &mut self,
        declared: &Prepared,
        restricted: Option<&Prepared>,
        callers: &CallerPolicy,
        audit: &Audit,
    ) -> Result<(), PlanError> {
        let listed = self.unfiltered_tables()?;
        let restricted = restricted.unwrap_or(declared);
        let mut escapes = self.escapes(declared, restricted, callers, audit);
        escapes.retain(|table, _| !listed.contains(table));
        let Some(cause) = escapes.values().next() else {
            return Ok(());
        };
        let tables = listed.iter().chain(escapes.keys());
        let names = Vec::from_iter(tables.map(|table| self.table_name(*table)));
        let message = format!("{cause}, or add `unfiltered_tables = {names:?}`");
        self.refusals.push(PlanError::malformed(message));
        Ok(())
    }

    fn unfiltered_tables(&self) -> Result<BTreeSet<TableId>, PlanError> {
        let find = |name: &String| parse::find_table(self.catalog, name);
        let listed: Result<_, _> = self.options.unfiltered_tables.iter().map(find).collect();
        listed.map_err(|message| PlanError::Invalid("unfiltered_tables", message))
    }

    fn escapes(
        &self,
        declared: &Prepared,
        restricted: &Prepared,
        callers: &CallerPolicy,
        audit: &Audit,
    ) -> Escapes {
        let Prepared { text, tree, .. } = restricted;
        let in_policy = (0..text.len()).filter(|index| text.lexemes[*index].is_policy);
        let inputs = in_policy.filter_map(|index| text.input(index));
        let mut params = callers.params();
        params.extend(
            inputs.filter_map(|index| match &self.inputs.all[index].source {
                Source::Param(name) => Some(&**name),
                _ => None,
            }),
        );
        let has_sql = text.lexemes.iter().any(|lexeme| lexeme.is_policy);
        if params.is_empty() && !has_sql {
            return Escapes::new();
        }
        let expansion = Expansion::new(&declared.tree, tree, self.catalog, &self.inputs);
        let restrictions = restriction::find(&expansion, &params);
        let mut escapes = Escapes::new();
        for read in 0..expansion.reads.len() {
            if let Some(table) = expansion.table(read)
                && expansion.take_step()
                && let Some(cause) = self.cause(&expansion, read, restrictions.get(&table))
            {
                escapes.entry(table).or_insert(cause);
            }
        }
        let restricts = has_sql || !restrictions.is_empty();
        if expansion.is_exhausted() || restricts && !is_complete(&declared.tree) {
            escapes.extend(self.repeated_tables(&declared.text));
        }
        for table in restrictions.keys() {
            escapes.extend(self.read_by_function(*table, text, audit));
        }
        escapes
    }

    /// Why `read` escapes, if it does. `restrictions` are those of its table.
    fn cause(
        &self,
        expansion: &Expansion<'_>,
        read: ReadId,
        restrictions: Option<&Vec<Restriction>>,
    ) -> Option<String> {
        let table = self.table_name(expansion.table(read)?);
        let restrictions = restrictions.map_or(&[][..], Vec::as_slice);
        if let Some(own) = restrictions
            .iter()
            .find(|restriction| restriction.read == read)
        {
            return own.is_too_late().then(|| {
                format!(
                    "the policy filters `{table}` only after a LIMIT, a grouping, a window or a \
                     recursion has used the rows that it denies; move that to the outermost SELECT"
                )
            });
        }
        let path = Path::new(expansion, read);
        if restrictions.is_empty() && path.root.is_some() {
            return None;
        }
        let facts = Facts::new(expansion, &path.conditions_met());
        let is_covered = if restrictions.is_empty() {
            // A condition on the caller alone protects every table.
            let mut policy = path.policy(*expansion.roots.first()?);
            policy.retain(|term: &Term| term.reads().is_empty());
            facts.satisfy(&policy, &mut BTreeMap::new())
        } else {
            let mut restrictions = restrictions.iter();
            restrictions.any(|restriction| {
                expansion.take_step() && restriction.covers(expansion, &path, &facts)
            })
        };
        let alias = match &expansion.occurrence(read).alias {
            alias if *alias == table => String::new(),
            alias => format!(" as `{alias}`"),
        };
        (!is_covered).then(|| {
            format!(
                "the policy does not filter a further read of `{table}`{alias}, so a caller can \
                 receive values of rows that it denies; repeat the policy's condition there"
            )
        })
    }

    /// For SQL that is not understood: the tables that it, or one of its views, may read twice.
    fn repeated_tables(&self, statement: &Text) -> Escapes {
        let mut counts = BTreeMap::<TableId, usize>::new();
        let mut has_cte = false;
        let mut texts = vec![statement.clone()];
        while let Some(text) = texts.pop() {
            has_cte |= text.has_keyword("as|materialized ( select|with|values|table")
                && text.has_keyword("with");
            for index in (0..text.len()).filter(|index| !text.is(index + 1, ".")) {
                let tables = self.catalog.tables.iter().enumerate();
                for (id, table) in tables.filter(|(_, table)| is_name(&text, index, &table.name)) {
                    let count = counts.entry(id).or_default();
                    *count += 1;
                    if table.view.is_some() && *count <= 2 {
                        texts.extend(parse::view_text(table, text.dialect).ok());
                    }
                }
            }
        }
        let is_table = |id: &TableId| self.catalog.tables[*id].view.is_none();
        counts.retain(|id, count| is_table(id) && (*count > 1 || has_cte));
        let cause = |table| {
            format!(
                "Tidings cannot analyse this SQL well enough to show that the policy filters each \
                 read of `{}`; simplify it",
                self.table_name(table)
            )
        };
        counts
            .into_keys()
            .map(|table| (table, cause(table)))
            .collect()
    }

    /// The escape of `table` through a function that is not only called by the policy.
    fn read_by_function(
        &self,
        table: TableId,
        text: &Text,
        audit: &Audit,
    ) -> Option<(TableId, String)> {
        let mut declared = self.options.reads.unwrap_or_default().iter();
        let is_declared = declared.any(|name| parse::find_table(self.catalog, name) == Ok(table));
        let call = audit.table_readers.iter().find(|call| {
            let places = (0..text.len()).filter(|index| is_name(text, *index, &call.function));
            let places = Vec::from_iter(places.map(|index| text.lexemes[index].is_policy));
            let is_only_in_policy = !places.is_empty() && !places.contains(&false);
            !is_only_in_policy && (call.volatility == Volatility::KnownTables || is_declared)
        })?;
        let cause = format!(
            "`{}()` may read `{}`, and the policy does not filter that read; replace the call with \
             the SQL of its body",
            call.function,
            self.table_name(table)
        );
        Some((table, cause))
    }

    fn table_name(&self, id: TableId) -> String {
        listed_name(&self.catalog.tables[id])
    }
}

/// The name by which a declaration lists `table`.
fn listed_name(table: &Table) -> String {
    if table.is_visible {
        table.name.clone()
    } else {
        table.sql_name()
    }
}

/// True if the binder has seen every read, and each is in a FROM clause, unlike `x IN table`.
fn is_complete(tree: &Tree) -> bool {
    let in_from: usize = tree.selects.iter().map(|select| select.from.len()).sum();
    tree.unresolved.is_none() && in_from == tree.occurrences.len()
}

#[cfg(test)]
mod tests;
