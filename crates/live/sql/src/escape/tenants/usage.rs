//! What one declaration does with each table, as far as tenants are concerned.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use auth::Claims;
use auth::policy::Expression;
use database::{Code, CodeKind, TableId};
use sqlparser::ast::{self, BinaryOperator, visit_expressions};

use super::conditions::{Collector, Conditions, Operand, Statement, Stored};
use crate::audit::Audit;
use crate::bind::Tree;
use crate::error::PlanError;
use crate::escape::expansion::{Expansion, Parent, ReadId};
use crate::escape::path::Path;
use crate::input::Params;
use crate::planner::Planner;
use crate::policy::CallerPolicy;
use crate::routing::row_security;

/// How a declaration restricts the rows of its tables. [`Tenants`](super::Tenants) judges it.
#[derive(Debug, Default)]
pub struct TenantUse {
    pub(super) reads: BTreeMap<ReadId, Read>,
    /// The columns that its row policies equate with the caller's tenant.
    pub(super) policy_columns: BTreeSet<(TableId, usize)>,
    pub(super) unfiltered_tables: BTreeSet<TableId>,
    /// The parameters that its policy tests without the database.
    pub(super) tested_params: BTreeSet<String>,
    pub(super) has_role: bool,
    /// True if its policy admits every signed-in user, with or without the guests.
    admits_every_user: bool,
    /// True if a claim such as a role is enough, which users of any tenant can have.
    admits_role: bool,
}

/// One place where a declaration reads or writes a table.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) table: TableId,
    pub(super) alias: String,
    /// The view in whose definition it is.
    pub(super) view: Option<TableId>,
    /// True if an outer join can replace its row with NULLs.
    pub(super) is_optional: bool,
    pub(super) row: Row,
    /// True if the table's row policies apply.
    pub(super) is_secured: bool,
    pub(super) stored: Stored,
    /// True if storing that overwrites a row with which it conflicts in any key.
    pub(super) overwrites_any_conflict: bool,
    pub(super) conditions: Conditions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Row {
    Existing,
    Inserted,
    /// The row `excluded` of an upsert, whose key can be that of another tenant's row.
    Proposed,
}

impl TenantUse {
    /// True if it compares a column with the tenant claim, or stores that in one.
    pub fn separates_tenants(&self) -> bool {
        !self.tenant_columns().is_empty()
    }

    /// True if users of any tenant reach `read`, and no claim restricts it. Those with a role count
    /// only if its rows are known to belong to tenants.
    pub(super) const fn is_open_to_all(&self, read: &Read, has_tenant: bool) -> bool {
        (self.admits_every_user || self.admits_role && has_tenant) && !read.conditions.tests_claim
    }

    /// The columns that it compares with the tenant claim or stores that in.
    pub(super) fn tenant_columns(&self) -> BTreeSet<(TableId, usize)> {
        let mut columns = self.policy_columns.clone();
        for read in self.reads.values() {
            for equality in &read.conditions.equalities {
                if let [Operand::Column(id, column), Operand::Tenant]
                | [Operand::Tenant, Operand::Column(id, column)] = &equality.sides
                    && let Some(compared) = self.reads.get(id)
                {
                    columns.insert((compared.table, *column));
                }
            }
            let stored = read
                .stored
                .iter()
                .filter(|(_, values)| values.contains(&Operand::Tenant));
            columns.extend(stored.map(|(column, _)| (read.table, *column)));
        }
        columns
    }
}

impl Planner<'_> {
    /// Each of `statements` has true if the declaration has no effect unless it finds a row. Its
    /// conditions then hold for the others too, which can share its parameters.
    pub(crate) fn tenant_use(
        &self,
        statements: &[(&Tree, bool)],
        callers: &CallerPolicy,
        audit: &Audit,
    ) -> Result<Arc<TenantUse>, PlanError> {
        let Some(claim) = self.options.tenant_claim else {
            return Ok(Arc::default());
        };
        let admits_role = callers.admits_role(claim);
        // No test of a parameter applies to a caller who has that role.
        let (tested_params, tenant_params) = match admits_role {
            true => Default::default(),
            false => (callers.params(), tenant_params(&callers.checks(), claim)),
        };
        let mut all_reads = Vec::new();
        let mut required = Vec::new();
        let mut first_read = 0;
        for (index, &(tree, is_required)) in statements.iter().enumerate() {
            let expansion = Expansion::new(tree, tree, self.catalog, &self.inputs);
            let statement = Statement {
                planner: self,
                expansion: &expansion,
                first_read,
                tested_params: &tested_params,
                tenant_params: &tenant_params,
            };
            let reads = statement.reads(audit);
            let conditions = is_required.then(|| statement.requirements());
            if tree.unresolved.is_none() && !expansion.is_exhausted() {
                all_reads.extend(reads.into_iter().map(|read| (index, read)));
                required.extend(conditions.map(|conditions| (index, conditions)));
            }
            first_read += expansion.reads.len();
        }
        let mut reads = BTreeMap::new();
        for (index, (id, mut read)) in all_reads {
            for (_, conditions) in required.iter().filter(|(other, _)| *other != index) {
                read.conditions.extend(conditions);
            }
            reads.insert(id, read);
        }
        let user = Claims::new(members(&[("sub", "a"), (claim, "a")]), None);
        Ok(Arc::new(TenantUse {
            reads,
            policy_columns: audit.tenant_columns.clone(),
            unfiltered_tables: self.unfiltered_tables()?,
            tested_params: tested_params.iter().map(ToString::to_string).collect(),
            has_role: self.options.role.is_some(),
            admits_every_user: tested_params.is_empty() && callers.admits(&user, None),
            admits_role,
        }))
    }

    /// The columns of `table` that the `condition` of its row policies equates with the tenant.
    pub(crate) fn tenant_columns(
        &self,
        table: TableId,
        condition: &str,
        code: &[Code],
    ) -> Vec<usize> {
        let names_tenant = |sql: &str| {
            let mut literals = sql.split('\'').skip(1).step_by(2);
            let is_member = |name| sql.contains("jwt") && Some(name) == self.options.tenant_claim;
            literals.any(|name| self.is_tenant_setting(name) || is_member(name))
        };
        let is_tenant = |value: &ast::Expr| {
            let sql = value.to_string();
            let mut functions = code.iter().filter(|code| code.kind == CodeKind::Function);
            names_tenant(&sql)
                || functions.any(|code| {
                    sql.contains(&format!("{}()", code.name)) && names_tenant(&code.text)
                })
        };
        let mut columns = Vec::new();
        let _: ControlFlow<()> = visit_expressions(&row_security::parse(condition), |expr| {
            if let ast::Expr::BinaryOp {
                left,
                op: BinaryOperator::Eq,
                right,
            } = expr
            {
                for (subject, value) in [(left, right), (right, left)] {
                    let column = row_security::column(subject, &self.catalog.tables[table]);
                    columns.extend(column.filter(|_| is_tenant(value)));
                }
            }
            ControlFlow::Continue(())
        });
        columns
    }
}

impl<'a> Statement<'a> {
    fn reads(&'a self, audit: &Audit) -> Vec<(ReadId, Read)> {
        let expansion = self.expansion;
        // An INSERT reads no row of a view, and an upsert without columns updates an unknown one.
        let mut unused = Vec::new();
        for (block, write) in &expansion.writes {
            let reads = &expansion.blocks[*block].reads;
            if write.inserted.is_some() && expansion.table(reads[0]).is_none() {
                unused.extend(expansion.with_inner_reads(reads));
            } else if write.inserted.is_some()
                && reads.len() > 1
                && write.conflict_columns.is_empty()
            {
                unused.push(reads[0]);
            }
        }
        let used =
            (0..expansion.reads.len()).filter(|id| !unused.contains(id) && expansion.take_step());
        used.filter_map(|id| Some((self.first_read + id, self.read(id, audit)?)))
            .collect()
    }

    fn read(&'a self, id: ReadId, audit: &Audit) -> Option<Read> {
        let expansion = self.expansion;
        let table = expansion.table(id)?;
        let mut collector = Collector::new(self, Path::new(expansion, id));
        let mut row = Row::Existing;
        let mut stored = Stored::new();
        let mut overwrites_any_conflict = false;
        let block = expansion.reads[id].block;
        if let Some(&(_, write)) = expansion.writes.iter().find(|(own, _)| *own == block) {
            let reads = &expansion.blocks[block].reads;
            stored = collector.add_inserted(block, write);
            let written = if write.inserted.is_some() {
                reads.last()
            } else {
                reads.first()
            };
            overwrites_any_conflict = write.overwrites_any_conflict && written == Some(&id);
            if write.inserted.is_some() && reads.last() == Some(&id) {
                row = if reads.len() == 1 {
                    Row::Inserted
                } else {
                    Row::Proposed
                };
            } else if reads[0] == id {
                stored = collector.stored(&write.updated, block);
            }
        }
        let view = self.enclosing_view(id);
        // A view applies the policies of its owner, unless it has `security_invoker`.
        let is_read_as_role = view.is_none() || audit.row_conditions.contains_key(&table);
        Some(Read {
            table,
            alias: expansion.occurrence(id).alias.clone(),
            view,
            is_optional: expansion.occurrence(id).is_optional,
            row,
            is_secured: self.planner.options.role.is_some()
                && expansion.catalog.tables[table].has_row_security
                && is_read_as_role,
            stored,
            overwrites_any_conflict,
            conditions: collector.conditions,
        })
    }

    fn enclosing_view(&self, read: ReadId) -> Option<TableId> {
        let expansion = self.expansion;
        let mut block = expansion.reads[read].block;
        loop {
            block = match expansion.blocks[block].parent {
                Parent::From(item) if let Some(view) = expansion.occurrence(item).table => {
                    return Some(view);
                }
                Parent::From(item) => expansion.reads[item].block,
                Parent::Row(outer) | Parent::Totals(outer) => outer,
                Parent::Limit | Parent::Result => return None,
            };
        }
    }

    /// What holds if each of its writes has affected a row, or if it is a guard that has passed.
    fn requirements(&'a self) -> Conditions {
        let expansion = self.expansion;
        let mut collector = Collector::new(self, Path::empty(expansion));
        if expansion.writes.is_empty() {
            collector.add_blocks(&expansion.roots, true);
        }
        for &(block, write) in &expansion.writes {
            collector.add_blocks(&[block], true);
            collector.add_inserted(block, write);
        }
        collector.conditions
    }
}

/// The parameters for which one of `checks` passes only if they equal the tenant `claim`.
fn tenant_params<'a>(checks: &[&'a Expression], claim: &str) -> BTreeSet<&'a str> {
    let caller = Claims::new(members(&[(claim, "a")]), None);
    let mut params = BTreeSet::new();
    for &check in checks {
        let allows = |name, value| check.allows(&caller, &members(&[(name, value)]));
        params.extend(
            check
                .params()
                .filter(|name| allows(*name, "a") && !allows(*name, "b")),
        );
    }
    params
}

fn members(pairs: &[(&str, &str)]) -> Params {
    pairs
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.into()))
        .collect()
}
