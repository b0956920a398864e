//! Finds the reads whose rows are tied to the caller's tenant, under one set of conditions.
//!
//! | a row | is |
//! |---|---|
//! | has a column that equals the tenant, or is under row security | owned |
//! | has columns that equal a key of an owned row | owned |
//! | shares a foreign key with a tied row, and their parent has a tenant | owned |
//! | has a key that equals columns of tied rows, or `claims.sub` | referenced |
//!
//! A referenced row is owned if it or an ancestor has a tenant column. Otherwise tenants may share
//! it, as they do a country, so the other rows that refer to it are not tied.

use std::collections::{BTreeMap, BTreeSet};

use super::Tenants;
use super::conditions::{Conditions, Equality, Operand};
use super::usage::{Read, Row, TenantUse};
use crate::escape::expansion::ReadId;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tie {
    Referenced,
    Owned,
}

pub(super) struct Ties<'a> {
    tenants: &'a Tenants<'a>,
    usage: &'a TenantUse,
    /// For an operand, a smaller one that it equals.
    equals: BTreeMap<Operand, Operand>,
    tied: BTreeMap<ReadId, Tie>,
}

impl<'a> Ties<'a> {
    pub(super) fn new(
        tenants: &'a Tenants<'a>,
        usage: &'a TenantUse,
        conditions: &Conditions,
    ) -> Self {
        let mut ties = Self {
            tenants,
            usage,
            equals: BTreeMap::new(),
            tied: BTreeMap::new(),
        };
        let mut reads = BTreeSet::new();
        for equality in conditions.binding() {
            ties.add(equality);
            for side in &equality.sides {
                if let Operand::Column(id, _) = side {
                    reads.insert(*id);
                }
            }
        }
        while let Some((id, tie)) = reads
            .iter()
            .find_map(|id| Some((*id, ties.stronger_tie(*id)?)))
        {
            ties.tied.insert(id, tie);
            for column in tenants.tenant_columns(usage.reads[&id].table) {
                if usage.reads[&id].row == Row::Existing {
                    ties.unite(&Operand::Column(id, column), &Operand::Tenant);
                }
            }
        }
        ties
    }

    pub(super) fn is_tied(&self, id: ReadId) -> bool {
        self.tied.contains_key(&id)
    }

    pub(super) fn tied_reads(&self) -> impl Iterator<Item = ReadId> {
        self.tied.keys().copied()
    }

    pub(super) fn are_equal(&self, first: &Operand, second: &Operand) -> bool {
        self.smallest(first) == self.smallest(second)
    }

    /// The columns of the read `id` that equal `claims.sub`.
    pub(super) fn subject_columns(&self, id: ReadId) -> impl Iterator<Item = usize> {
        let table = &self.tenants.catalog.tables[self.usage.reads[&id].table];
        let columns = 0..table.columns.len();
        columns
            .filter(move |column| self.are_equal(&Operand::Column(id, *column), &Operand::Subject))
    }

    /// An author who compares a tenant column with a fixed value, or in a branch of OR, has decided
    /// which tenants' rows count.
    fn add(
        &mut self,
        Equality {
            sides, is_certain, ..
        }: &Equality,
    ) {
        let is_tenant = |side: &Operand| match side {
            Operand::Column(id, column) => {
                let read = self.usage.reads.get(id);
                read.is_some_and(|read| self.tenants.is_tenant_column(read.table, *column))
            }
            other => *other == Operand::Tenant,
        };
        match sides {
            [Operand::Fixed, other] | [other, Operand::Fixed]
                if *is_certain && is_tenant(other) =>
            {
                self.unite(other, &Operand::Tenant);
            }
            [Operand::Fixed, _] | [_, Operand::Fixed] => {}
            [left, right] if *is_certain || is_tenant(left) && is_tenant(right) => {
                self.unite(left, right)
            }
            _ => {}
        }
    }

    /// The tie of a read, if it is stronger than the one that is known.
    fn stronger_tie(&self, id: ReadId) -> Option<Tie> {
        let read = self.usage.reads.get(&id)?;
        let tie = match read.row {
            Row::Proposed => return None,
            _ if read.is_secured || self.has_value(id, &Operand::Tenant) => Tie::Owned,
            Row::Inserted => return None,
            Row::Existing if self.has_owned_parent(id) => Tie::Owned,
            Row::Existing if !self.is_referenced(id, read) => return None,
            Row::Existing if self.tenants.has_tenant(read.table) => Tie::Owned,
            Row::Existing => Tie::Referenced,
        };
        (Some(&tie) > self.tied.get(&id)).then_some(tie)
    }

    fn has_owned_parent(&self, id: ReadId) -> bool {
        let mut others = self.tied.iter().filter(|(other, _)| **other != id);
        others.any(|(&other, &tie)| {
            let Read { table, row, .. } = self.usage.reads[&other];
            let is_shared = |column: &usize| self.has_value(id, &Operand::Column(other, *column));
            let mut keys = self.tenants.keys(table).iter();
            let mut parents = self.tenants.parents_of(table);
            tie == Tie::Owned && keys.any(|key| key.iter().all(is_shared))
                || row == Row::Existing
                    && parents.any(|(column, parent)| {
                        is_shared(&column) && self.tenants.has_tenant(parent)
                    })
        })
    }

    /// The caller chooses the values of a new row, so it refers to nothing that they must own.
    fn is_referenced(&self, id: ReadId, read: &Read) -> bool {
        let is_known = |column: &usize| {
            let value = Operand::Column(id, *column);
            let mut others = self
                .tied
                .keys()
                .filter(|other| self.usage.reads[*other].row == Row::Existing);
            self.are_equal(&value, &Operand::Subject)
                || others.any(|other| self.has_value(*other, &value))
        };
        let mut keys = self.tenants.keys(read.table).iter();
        keys.any(|key| key.iter().all(is_known))
    }

    /// True if a column of the read `id` equals `value`.
    pub(super) fn has_value(&self, id: ReadId, value: &Operand) -> bool {
        let table = &self.tenants.catalog.tables[self.usage.reads[&id].table];
        (0..table.columns.len()).any(|column| self.are_equal(&Operand::Column(id, column), value))
    }

    fn unite(&mut self, first: &Operand, second: &Operand) {
        let mut pair = [first, second].map(|operand| self.smallest(operand).clone());
        pair.sort();
        let [smaller, larger] = pair;
        if smaller != larger {
            self.equals.insert(larger, smaller);
        }
    }

    fn smallest<'o>(&'o self, mut operand: &'o Operand) -> &'o Operand {
        while let Some(smaller) = self.equals.get(operand) {
            operand = smaller;
        }
        operand
    }
}
