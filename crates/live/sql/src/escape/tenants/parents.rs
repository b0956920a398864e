//! Finds the foreign keys through which a declaration reaches another tenant's rows.
//!
//! If `comments.note` refers to `notes`, which has a tenant column or a required parent with a
//! tenant, both of these need a test of the note's tenant:
//!
//! ```text
//! insert into comments (note) values (:note)   attaches a row to any tenant's note
//! delete from comments where id = :id          if `comments` has no tenant column
//! ```

use database::TableId;

use super::conditions::Operand;
use super::ties::Ties;
use super::usage::{Read, Row, TenantUse};
use super::{Tenants, claim_sql};
use crate::escape::expansion::ReadId;
use crate::exposure::identifier;

/// A column that refers to a table of tenants.
#[derive(Clone, Copy)]
struct ForeignKey {
    column: usize,
    parent: TableId,
}

impl Tenants<'_> {
    /// Each parent of which `read` stores a key that the caller has chosen, with the fix.
    pub(super) fn unchecked_parents(
        &self,
        usage: &TenantUse,
        read: &Read,
        ties: &Ties<'_>,
    ) -> Vec<(TableId, String)> {
        let mut fixes = Vec::new();
        // Without a tenant column, its row policy can only go through the parent.
        if read.is_secured && self.tenant_columns(read.table).next().is_none() {
            return fixes;
        }
        for key in self.foreign_keys(read.table) {
            let stored = read.stored.iter().find(|(column, _)| *column == key.column);
            if let Some([value @ Operand::Param(name)]) = stored.map(|(_, values)| &values[..])
                && !usage.unfiltered_tables.contains(&key.parent)
                && !is_checked(usage, read, ties, key.parent, value)
            {
                let mut test = self.parent_test(key, &format!("params.{name}"));
                if self.catalog.tables[read.table].columns[key.column].is_nullable {
                    test = format!("(params.{name} is null or {test})");
                }
                let role = self.role_advice(usage, key);
                fixes.push((key.parent, format!("require `{test}` in the policy{role}")));
            }
        }
        fixes
    }

    /// The fix for a leak of `id`, whose rows have their tenant only through a parent.
    pub(super) fn unrestricted_child(
        &self,
        usage: &TenantUse,
        id: ReadId,
        ties: &Ties<'_>,
    ) -> Option<String> {
        let read = &usage.reads[&id];
        if read.row != Row::Existing || read.is_secured || ties.is_tied(id) {
            return None;
        }
        let columns = &self.catalog.tables[read.table].columns;
        let key = self.foreign_keys(read.table).find(|key| {
            // An optional key can belong to a table that tenants share, as `countries.added_by`.
            let is_child = !columns[key.column].is_nullable;
            is_child && usage.separates_tenants() || self.is_known_leak(usage, id, ties)
        })?;
        let column = identifier(&columns[key.column].name);
        let test = self.parent_test(key, &format!("{}.{column}", identifier(&read.alias)));
        let role = self.role_advice(usage, key);
        if columns[key.column].is_nullable {
            return Some(format!(
                "give `{}` a tenant column, since a row whose `{column}` is NULL has no tenant; if \
                 such rows may be hidden, add the condition `{test}` instead{role}",
                identifier(&self.catalog.tables[read.table].name)
            ));
        }
        Some(format!("add the condition `{test}`{role}"))
    }

    /// The fix for a leak of `id`, if its table shows no tenant at all. Its rows can still belong
    /// to one, through an ID that is no foreign key.
    pub(super) fn unlinked_table(
        &self,
        usage: &TenantUse,
        id: ReadId,
        ties: &Ties<'_>,
    ) -> Option<String> {
        let read = &usage.reads[&id];
        let is_unlinked = self.exist() && self.foreign_keys(read.table).next().is_none();
        let is_restricted = read.is_secured || ties.is_tied(id);
        (is_unlinked && !is_restricted && self.is_known_leak(usage, id, ties)).then(|| {
            format!(
                "unless tenants share `{}`, give it a tenant column or require with `exists` \
                 a parent whose tenant is `{}`",
                identifier(&self.catalog.tables[read.table].name),
                claim_sql(self.claim)
            )
        })
    }

    /// A test of a parent with row-level security would be refused without a role.
    fn role_advice(&self, usage: &TenantUse, key: ForeignKey) -> &'static str {
        match self.catalog.tables[key.parent].has_row_security && !usage.has_role {
            true => ", with a role in `row_security`",
            false => "",
        }
    }

    fn foreign_keys(&self, table: TableId) -> impl Iterator<Item = ForeignKey> {
        let parents = self.parents_of(table);
        parents.filter_map(move |(column, parent)| {
            let has_key = !self.catalog.tables[parent].key.is_empty();
            (has_key && self.has_tenant(parent) && !self.is_tenant_column(table, column))
                .then_some(ForeignKey { column, parent })
        })
    }

    /// A condition that holds if `value` is the key of a parent in the caller's tenant.
    fn parent_test(&self, key: ForeignKey, value: &str) -> String {
        let tables = &self.catalog.tables;
        let name = |table: TableId, column: usize| identifier(&tables[table].columns[column].name);
        let key_of = |table: TableId| name(table, tables[table].key.first().copied().unwrap_or(0));
        let mut table = key.parent;
        let mut alias = "p".to_owned();
        let mut from = format!("{} p", identifier(&tables[table].name));
        while let Some(&(column, owner)) = self.owners.get(&table) {
            let reference = format!("{alias}.{}", name(table, column));
            alias.push('p');
            table = owner;
            let owner = identifier(&tables[table].name);
            from += &format!(
                " join {owner} {alias} on {alias}.{} = {reference}",
                key_of(table)
            );
        }
        let tenant = self.tenant_columns(table).next();
        format!(
            "exists (select 1 from {from} where p.{} = {value} and {alias}.{} = {})",
            key_of(key.parent),
            name(table, tenant.expect("the owners lead to a tenant column")),
            claim_sql(self.claim)
        )
    }
}

/// True if `value` is compared with a column of a tied row of `parent`. A branch of OR counts,
/// since an optional key is tested in one.
fn is_checked(
    usage: &TenantUse,
    read: &Read,
    ties: &Ties<'_>,
    parent: TableId,
    value: &Operand,
) -> bool {
    let is_parent = |operand: &Operand| match operand {
        Operand::Column(id, _) => ties.is_tied(*id) && usage.reads[id].table == parent,
        _ => false,
    };
    read.conditions.binding().any(|equality| {
        let [left, right] = &equality.sides;
        is_parent(left) && ties.are_equal(right, value)
            || is_parent(right) && ties.are_equal(left, value)
    })
}
