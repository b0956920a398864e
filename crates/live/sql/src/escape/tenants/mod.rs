//! Refuses a declaration that can reach the rows of another tenant.
//!
//! A *tenant column* has the name of a column that some declaration, or a row policy, equates with
//! the tenant claim. If `users` is unique in `(tenant, sub)`, a query of `comments c` with the
//! policy `c.tenant = claims.tenant` is judged like this:
//!
//! ```text
//! join notes n on n.id = c.note_id                         accepted: a key ties `n` to `c`
//! join users u on u.sub = c.author                         refused: each tenant has a user 1
//! join users u on u.sub = c.author and u.tenant = c.tenant accepted
//! ```
//!
//! 1. `conditions` reduces the path of each read to equalities.
//! 2. `usage` collects those for one declaration, while it is planned.
//! 3. [`Tenants`] learns the tenant columns from all declarations, and judges each.
//! 4. `ties` finds the reads that belong to the caller's tenant.
//! 5. `parents` checks the foreign keys that lead to tables of tenants.
//!
//! Unlike the rest of `escape`, this errs towards accepting. It trusts that a key leads to a row of
//! the same tenant, and does not judge a statement that the binder has not understood.

mod conditions;
mod parents;
mod ties;
mod usage;

use std::collections::{BTreeMap, BTreeSet};

use database::{Catalog, Database, Error, TableId};

use self::conditions::Operand;
use self::ties::Ties;
pub use self::usage::TenantUse;
use self::usage::{Read, Row};
use super::expansion::ReadId;
use super::listed_name;
use crate::convert::quoted;
use crate::exposure::identifier;

/// What all declarations together show about tenants.
#[derive(Debug)]
pub struct Tenants<'a> {
    catalog: &'a Catalog,
    claim: &'a str,
    /// The columns that are equated with the claim.
    columns: BTreeSet<(TableId, usize)>,
    /// Their names, except those of keys: `tenants.id` makes no other `id` a tenant column.
    names: BTreeSet<&'a str>,
    /// The unique sets of columns of each table in use.
    keys: BTreeMap<TableId, Vec<Vec<usize>>>,
    /// The table that each foreign key refers to.
    parents: BTreeMap<(TableId, usize), TableId>,
    /// For a table without a tenant column, the required foreign key that leads to one soonest.
    owners: BTreeMap<TableId, (usize, TableId)>,
    /// True if a key shows that no two tenants have the same `claims.sub`.
    is_subject_unique: bool,
}

impl<'a> Tenants<'a> {
    /// Asks `database` for keys only if one of `uses` equates a column with the tenant `claim`.
    pub async fn find(
        database: &dyn Database,
        catalog: &'a Catalog,
        claim: &'a str,
        uses: &[&TenantUse],
    ) -> Result<Self, Error> {
        let found = Vec::from_iter(uses.iter().flat_map(|usage| usage.tenant_columns()));
        let mut tenants = Self {
            catalog,
            claim,
            columns: found.iter().copied().collect(),
            names: BTreeSet::new(),
            keys: BTreeMap::new(),
            parents: BTreeMap::new(),
            owners: BTreeMap::new(),
            is_subject_unique: false,
        };
        if found.is_empty() {
            return Ok(tenants);
        }
        let reads = uses.iter().flat_map(|usage| usage.reads.values());
        let mut tables = BTreeSet::from_iter(reads.map(|read| read.table));
        while let Some(table) = tables.pop_first() {
            tenants.add_keys(table, &database.keys(&catalog.tables[table]).await?);
            let parents = tenants.parents_of(table).map(|(_, parent)| parent);
            tables.extend(parents.filter(|parent| !tenants.keys.contains_key(parent)));
        }
        for (table, column) in found {
            if !tenants.is_key(table, &[column]) {
                tenants
                    .names
                    .insert(&catalog.tables[table].columns[column].name);
            }
        }
        tenants.add_tables_of_tenants();
        tenants.add_owners();
        tenants.is_subject_unique = uses.iter().any(|usage| tenants.shows_unique_subject(usage));
        Ok(tenants)
    }

    /// True if any declaration separates tenants.
    pub fn exist(&self) -> bool {
        !self.columns.is_empty()
    }

    /// True if the policy of `usage` tests the parameter `name`, or that equals a column of a row
    /// of the caller's tenant.
    pub fn is_param_tied(&self, usage: &TenantUse, name: &str) -> bool {
        let param = Operand::Param(name.to_owned());
        usage.tested_params.contains(name)
            || usage.reads.values().any(|read| {
                let ties = Ties::new(self, usage, &read.conditions);
                ties.tied_reads().any(|id| ties.has_value(id, &param))
            })
    }

    /// Why `usage` is refused, if it is. The message ends with the line that allows it.
    pub fn refusal(&self, usage: &TenantUse) -> Option<String> {
        let mut is_refused = usage.separates_tenants();
        let mut tables = BTreeSet::new();
        let mut fixes = Vec::new();
        for (&id, read) in &usage.reads {
            // A declaration without a role needs `bypass_row_security` for such a table.
            let is_bypassed = self.catalog.tables[read.table].has_row_security && !usage.has_role;
            let is_listed = usage.unfiltered_tables.contains(&read.table);
            if is_bypassed || is_listed {
                continue;
            }
            let ties = Ties::new(self, usage, &read.conditions);
            for (parent, fix) in self.unchecked_parents(usage, read, &ties) {
                is_refused |= usage.is_open_to_all(read, true);
                tables.insert(parent);
                fixes.push(fix);
            }
            if let Some(fix) = self.overwritten_row(usage, read, &ties) {
                is_refused = true;
                tables.insert(read.table);
                fixes.push(fix);
            }
            let own_fixes = match self.tenant_columns(read.table).next() {
                Some(_) if read.is_secured => Vec::new(),
                Some(column) => self.fixes(id, read, column, &ties),
                None => {
                    let fix = self.unrestricted_child(usage, id, &ties);
                    let fix = fix.or_else(|| self.unlinked_table(usage, id, &ties));
                    is_refused |= fix.is_some();
                    Vec::from_iter(fix)
                }
            };
            if !own_fixes.is_empty() {
                is_refused |= self.is_known_leak(usage, id, &ties);
                tables.insert(read.table);
                fixes.extend(own_fixes);
            }
        }
        if !is_refused || fixes.is_empty() {
            return None;
        }
        fixes.dedup();
        let name = |table: &TableId| listed_name(&self.catalog.tables[*table]);
        let names =
            |tables: &BTreeSet<TableId>| Vec::from_iter(tables.iter().map(name)).join("` and `");
        // The line for a table that tenants may share must not open their own tables with it.
        let mut shared = tables.clone();
        if !tables.iter().all(|table| self.has_tenant(*table)) {
            shared.retain(|table| !self.has_tenant(*table));
        }
        let listed = Vec::from_iter(usage.unfiltered_tables.union(&shared).map(name));
        Some(format!(
            "a caller can reach other tenants' rows of `{}`; {}. Only if every caller may reach \
             all rows of `{}`, add `unfiltered_tables = {listed:?}`",
            names(&tables),
            fixes.join(", and "),
            names(&shared)
        ))
    }

    /// What `read` lacks to stay within the tenant. `column` is its first tenant column.
    fn fixes(&self, id: ReadId, read: &Read, column: usize, ties: &Ties<'_>) -> Vec<String> {
        let table = &self.catalog.tables[read.table];
        let name = |column: usize| identifier(&table.columns[column].name);
        let claim = claim_sql(self.claim);
        let mut fixes = Vec::new();
        if read.row == Row::Existing && !ties.is_tied(id) {
            fixes.push(match read.view {
                Some(view) => format!(
                    "compare the column `{}` of the view `{}` with `{claim}`",
                    name(column),
                    self.catalog.tables[view].name
                ),
                None => format!(
                    "add the condition `{}.{} = {claim}`{}",
                    identifier(&read.alias),
                    name(column),
                    if read.is_optional {
                        " to the ON of its join"
                    } else {
                        ""
                    }
                ),
            });
        }
        // Of two tenant columns, such as a sender's and a recipient's, one is enough.
        let stored = read.stored.iter();
        let stored =
            Vec::from_iter(stored.filter(|(column, _)| self.is_tenant_column(read.table, *column)));
        let is_safe =
            |value: &Operand| *value == Operand::Fixed || ties.are_equal(value, &Operand::Tenant);
        let is_foreign = |column: usize| {
            stored
                .iter()
                .any(|(other, values)| *other == column && !values.iter().any(is_safe))
        };
        if let Some((column, _)) = stored.first()
            && stored.iter().all(|(column, _)| is_foreign(*column))
        {
            fixes.push(format!(
                "store `{claim}` in `{}.{}`",
                identifier(&table.name),
                name(*column)
            ));
        }
        fixes
    }

    /// The fix for a write that overwrites whichever row has a key of the caller's choice.
    fn overwritten_row(&self, usage: &TenantUse, read: &Read, ties: &Ties<'_>) -> Option<String> {
        if !read.overwrites_any_conflict || read.is_secured || !self.has_tenant(read.table) {
            return None;
        }
        let is_tested = |value: &Operand| {
            let mut tied = ties.tied_reads();
            tied.any(|id| usage.reads[&id].row == Row::Existing && ties.has_value(id, value))
        };
        let is_chosen = |(column, values): &(usize, Vec<Operand>), key: &[usize]| {
            let is_free = |value: &Operand| matches!(value, Operand::Param(_)) && !is_tested(value);
            key.contains(column) && values.iter().any(is_free)
        };
        let names_tenant = |column: &usize| {
            let parent = self.parents.get(&(read.table, *column));
            self.is_tenant_column(read.table, *column)
                || parent.is_some_and(|parent| self.has_tenant(*parent))
        };
        let key = self.keys(read.table).iter().find(|key| {
            !key.iter().any(names_tenant) && read.stored.iter().any(|stored| is_chosen(stored, key))
        })?;
        let columns = &self.catalog.tables[read.table].columns;
        let names = Vec::from_iter(key.iter().map(|column| identifier(&columns[*column].name)));
        Some(format!(
            "do not overwrite whichever row has the same `{0}`: write a plain UPDATE, or `INSERT … \
             ON CONFLICT ({0}) DO UPDATE` with a WHERE that tests the existing row's tenant",
            names.join(", ")
        ))
    }

    /// True if `usage` equates `claims.sub` with a key, or with a foreign key, of one column.
    fn shows_unique_subject(&self, usage: &TenantUse) -> bool {
        usage.reads.iter().any(|(&id, read)| {
            let ties = Ties::new(self, usage, &read.conditions);
            ties.subject_columns(id).any(|column| {
                self.is_key(read.table, &[column])
                    || self.parents.contains_key(&(read.table, column))
            })
        })
    }

    /// True if a read that is not tied to the tenant is a mistake, even in a declaration that never
    /// names the tenant.
    fn is_known_leak(&self, usage: &TenantUse, id: ReadId, ties: &Ties<'_>) -> bool {
        let read = &usage.reads[&id];
        let finds_user = read.row == Row::Existing && ties.subject_columns(id).next().is_some();
        let has_tenant = self.has_tenant(read.table)
            || self
                .parents_of(read.table)
                .any(|(_, parent)| self.has_tenant(parent));
        finds_user && !self.is_subject_unique || usage.is_open_to_all(read, has_tenant)
    }

    /// The key to which a tenant column refers, such as `tenants.id`, is a tenant column too.
    fn add_tables_of_tenants(&mut self) {
        let parents = self.parents.iter();
        let parents = parents.filter(|((table, column), _)| self.is_tenant_column(*table, *column));
        for parent in Vec::from_iter(parents.map(|(_, parent)| *parent)) {
            if let [key] = self.catalog.tables[parent].key[..]
                && self.tenant_columns(parent).next().is_none()
            {
                self.columns.insert((parent, key));
            }
        }
    }

    /// Follows required foreign keys down from the tables with a tenant column, a level at a time.
    fn add_owners(&mut self) {
        loop {
            let links = self.parents.iter().filter(|&(&(table, column), &parent)| {
                !self.catalog.tables[table].columns[column].is_nullable
                    && !self.has_tenant(table)
                    && self.has_tenant(parent)
            });
            let owner = |(&(table, column), &parent)| (table, (column, parent));
            let mut found = BTreeMap::from_iter(links.rev().map(owner));
            if found.is_empty() {
                return;
            }
            self.owners.append(&mut found);
        }
    }

    /// True if each row of `table` belongs to a tenant, by a column of its own or of an ancestor.
    fn has_tenant(&self, table: TableId) -> bool {
        self.owners.contains_key(&table) || self.tenant_columns(table).next().is_some()
    }

    /// Each foreign key of `table`, with the table that it refers to.
    fn parents_of(&self, table: TableId) -> impl Iterator<Item = (usize, TableId)> {
        let parents = self.parents.range((table, 0)..(table + 1, 0));
        parents.map(|(&(_, column), &parent)| (column, parent))
    }

    fn add_keys(&mut self, id: TableId, keys: &database::Keys) {
        let tables = &self.catalog.tables;
        let position = |name: &String| {
            tables[id]
                .columns
                .iter()
                .position(|column| column.name == *name)
        };
        let unique = keys
            .unique
            .iter()
            .filter_map(|names| names.iter().map(position).collect());
        let known = tables[id].candidate_keys().map(<[usize]>::to_vec);
        self.keys.insert(id, known.chain(unique).collect());
        for (column, (schema, name)) in &keys.parents {
            let parent = tables
                .iter()
                .position(|table| table.schema == *schema && table.name == *name);
            self.parents
                .extend(position(column).map(|column| (id, column)).zip(parent));
        }
    }

    fn keys(&self, table: TableId) -> &[Vec<usize>] {
        self.keys.get(&table).map_or(&[], Vec::as_slice)
    }

    fn is_key(&self, table: TableId, columns: &[usize]) -> bool {
        let mut keys = self.keys(table).iter();
        keys.any(|key| {
            key.len() == columns.len() && key.iter().all(|column| columns.contains(column))
        })
    }

    fn is_tenant_column(&self, table: TableId, column: usize) -> bool {
        let name = &self.catalog.tables[table].columns[column].name;
        self.columns.contains(&(table, column)) || self.names.contains(&**name)
    }

    fn tenant_columns(&self, table: TableId) -> impl Iterator<Item = usize> {
        let columns = 0..self.catalog.tables[table].columns.len();
        columns.filter(move |column| self.is_tenant_column(table, *column))
    }
}

/// How a policy or a statement refers to the claim `name`.
pub fn claim_sql(name: &str) -> String {
    match name
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
    {
        true => format!("claims.{name}"),
        false => format!("claims[{}]", quoted(name)),
    }
}

#[cfg(test)]
mod tests;
