//! A statement with a copy of each view and CTE wherever it is used.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Catalog, Column, TableId};

use crate::bind::{Expr, Join, Occurrence, OccurrenceId, Op, Query, Select, Tree, Write};
use crate::input::Inputs;

/// Bounds the work for CTEs that each use the previous one twice. A join of ten tables with ten
/// subqueries takes a few thousand steps.
const STEPS_MAX: usize = 200_000;

/// Bounds the recursion through subqueries, views and expressions.
pub(super) const DEPTH_MAX: usize = 128;

pub(super) type BlockId = usize;
pub(super) type ReadId = usize;

/// One copy of a SELECT.
pub(super) struct Block<'a> {
    pub(super) select: &'a Select,
    /// The SELECT's own conditions in WHERE.
    conditions: &'a [Arc<Expr>],
    /// Those that the policy has added.
    pub(super) policy: &'a [Arc<Expr>],
    pub(super) reads: Vec<ReadId>,
    pub(super) parent: Parent,
}

/// How the rows of a block reach the result.
#[derive(Clone, Copy)]
pub(super) enum Parent {
    /// They are the result.
    Result,
    /// They are those of an item in a FROM clause.
    From(ReadId),
    /// It is a subquery for each row of this block.
    Row(BlockId),
    /// It is a subquery of this block that counts even without a row, as one beside `count(*)`.
    Totals(BlockId),
    /// It is a subquery in the statement's LIMIT or OFFSET.
    Limit,
}

/// One copy of an item in a FROM clause.
pub(super) struct Read {
    occurrence: OccurrenceId,
    pub(super) block: BlockId,
    /// The branches of a subquery, a CTE or a view.
    pub(super) branches: Vec<BlockId>,
}

pub(super) struct Expansion<'a> {
    pub(super) tree: &'a Tree,
    pub(super) catalog: &'a Catalog,
    pub(super) inputs: &'a Inputs,
    pub(super) blocks: Vec<Block<'a>>,
    pub(super) reads: Vec<Read>,
    /// The branches of the statement.
    pub(super) roots: Vec<BlockId>,
    /// Its writes, each with its block.
    pub(super) writes: Vec<(BlockId, &'a Write)>,
    steps_left: Cell<usize>,
}

impl<'a> Expansion<'a> {
    /// `tree` is `declared` with its policy, whose subqueries are not expanded.
    pub(super) fn new(
        declared: &Tree,
        tree: &'a Tree,
        catalog: &'a Catalog,
        inputs: &'a Inputs,
    ) -> Self {
        let mut expansion = Self {
            tree,
            catalog,
            inputs,
            blocks: Vec::new(),
            reads: Vec::new(),
            roots: Vec::new(),
            writes: Vec::new(),
            steps_left: Cell::new(STEPS_MAX),
        };
        for (select, written) in tree.root.branches.iter().zip(&declared.root.branches) {
            let root = expansion.add_block(select, written.conditions.len(), Parent::Result, 0);
            expansion.roots.push(root);
        }
        for write in &tree.writes {
            let select = &write.select;
            let block = expansion.add_block(select, select.conditions.len(), Parent::Result, 0);
            expansion.writes.push((block, write));
        }
        // The expressions of a write are those of its block.
        if tree.root.target.is_none() {
            expansion.add_subqueries(&tree.root.exprs, Parent::Limit, 0);
        }
        expansion
    }

    /// False once the work has exceeded its bound. No conclusion is then valid.
    pub(super) fn take_step(&self) -> bool {
        self.steps_left.update(|steps| steps.saturating_sub(1));
        !self.is_exhausted()
    }

    pub(super) fn give_up(&self) {
        self.steps_left.set(0);
    }

    pub(super) const fn is_exhausted(&self) -> bool {
        self.steps_left.get() == 0
    }

    pub(super) fn occurrence(&self, read: ReadId) -> &'a Occurrence {
        &self.tree.occurrences[self.reads[read].occurrence]
    }

    /// The table of `read`. A view counts as one if the binder could not see into it.
    pub(super) fn table(&self, read: ReadId) -> Option<TableId> {
        let occurrence = self.occurrence(read);
        occurrence
            .table
            .filter(|_| occurrence.query.branches.is_empty())
    }

    pub(super) fn stored_column(&self, read: ReadId, column: usize) -> Option<&'a Column> {
        self.catalog.tables[self.table(read)?].columns.get(column)
    }

    pub(super) fn keys(&self, read: ReadId) -> impl Iterator<Item = &'a [usize]> + use<'a> {
        let tables = &self.catalog.tables;
        let table = self.table(read).into_iter();
        table.flat_map(move |id| tables[id].candidate_keys())
    }

    /// The reads whose columns `block` can name, from the innermost.
    pub(super) fn scope(&self, block: BlockId) -> impl Iterator<Item = ReadId> {
        let enclosing = |block: &BlockId| match self.blocks[*block].parent {
            Parent::From(read) => Some(self.reads[read].block),
            Parent::Row(outer) | Parent::Totals(outer) => Some(outer),
            Parent::Limit | Parent::Result => None,
        };
        let blocks = std::iter::successors(Some(block), enclosing);
        blocks.flat_map(|block| self.blocks[block].reads.iter().copied())
    }

    /// The read that `occurrence` stands for in `block`.
    pub(super) fn resolve(&self, block: BlockId, occurrence: OccurrenceId) -> Option<ReadId> {
        self.scope(block)
            .find(|read| self.reads[*read].occurrence == occurrence)
    }

    /// `reads`, and the items of the FROM clauses inside them.
    pub(super) fn with_inner_reads(&self, reads: &[ReadId]) -> Vec<ReadId> {
        let mut all = reads.to_vec();
        let mut next = 0;
        while let Some(&read) = all.get(next) {
            let branches = self.reads[read].branches.iter();
            all.extend(branches.flat_map(|branch| &self.blocks[*branch].reads));
            next += 1;
        }
        all
    }

    /// The only branch of `read`, if each of its rows stems from a row that met its conditions.
    pub(super) fn only_branch(&self, read: ReadId) -> Option<BlockId> {
        let [branch] = self.reads[read].branches[..] else {
            return None;
        };
        let is_plain = self.occurrence(read).query.is_transparent;
        (is_plain && !self.blocks[branch].select.has_totals).then_some(branch)
    }

    /// The conditions of WHERE and of every join, without the policy.
    pub(super) fn all_conditions(&self, block: BlockId) -> impl Iterator<Item = &'a Arc<Expr>> {
        let Block {
            select, conditions, ..
        } = self.blocks[block];
        let joins = select.joins.iter().flat_map(|join| &join.conditions);
        conditions.iter().chain(joins)
    }

    /// The conditions that a row of `block` meets if no outer join has replaced the `present` reads
    /// with NULLs. Adds the reads that are then present too.
    pub(super) fn conditions_met(
        &self,
        block: BlockId,
        present: &mut BTreeSet<ReadId>,
    ) -> Vec<&'a Arc<Expr>> {
        let Block { select, reads, .. } = &self.blocks[block];
        let select: &'a Select = select;
        present.extend(
            reads
                .iter()
                .filter(|read| !self.occurrence(**read).is_optional),
        );
        loop {
            let has_row = |side: &[OccurrenceId]| {
                let mut reads = side.iter().filter_map(|id| self.resolve(block, *id));
                reads.any(|read| present.contains(&read))
            };
            let has_matched = |join: &&Join| {
                !join.keeps_left && has_row(&join.left) || !join.keeps_right && has_row(&join.right)
            };
            let joins = select.joins.iter().filter(has_matched);
            let mut met = Vec::from_iter(&select.conditions);
            met.extend(joins.flat_map(|join| &join.conditions));
            let count = present.len();
            let required = met
                .iter()
                .flat_map(|condition| condition.required_columns());
            present.extend(required.filter_map(|column| self.resolve(block, column.occurrence)));
            if present.len() == count {
                return met;
            }
        }
    }

    /// The first `own_count` conditions in WHERE are not the policy's.
    fn add_block(
        &mut self,
        select: &'a Select,
        own_count: usize,
        parent: Parent,
        depth: usize,
    ) -> BlockId {
        let block = self.blocks.len();
        let (conditions, policy) = select.conditions.split_at(own_count);
        let first_read = self.reads.len();
        self.reads
            .extend(select.from.iter().map(|&occurrence| Read {
                occurrence,
                block,
                branches: Vec::new(),
            }));
        let reads = first_read..self.reads.len();
        self.blocks.push(Block {
            select,
            conditions,
            policy,
            reads: reads.clone().collect(),
            parent,
        });
        for read in reads {
            let query = &self.occurrence(read).query;
            self.reads[read].branches = self.add_branches(query, Parent::From(read), depth);
            if query.target.is_none() {
                self.add_subqueries(&query.exprs, Parent::Row(block), depth);
            }
        }
        let is_aggregate = |expr: &&Arc<Expr>| matches!(expr.op, Op::Aggregate(_));
        let aggregates = select.exprs.iter().filter(is_aggregate);
        let for_each_row = addresses(self.all_conditions(block).chain(aggregates));
        let in_policy = addresses(policy.iter());
        for expr in select
            .exprs
            .iter()
            .filter(|expr| !in_policy.contains(&expr.address()))
        {
            let parent = if select.has_totals && !for_each_row.contains(&expr.address()) {
                Parent::Totals(block)
            } else {
                Parent::Row(block)
            };
            self.add_subqueries(std::slice::from_ref(expr), parent, depth);
        }
        block
    }

    fn add_branches(&mut self, query: &'a Query, parent: Parent, depth: usize) -> Vec<BlockId> {
        let mut blocks = Vec::new();
        for select in &query.branches {
            if depth > DEPTH_MAX {
                self.give_up();
            }
            if self.take_step() {
                blocks.push(self.add_block(select, select.conditions.len(), parent, depth + 1));
            }
        }
        blocks
    }

    fn add_subqueries(&mut self, exprs: &'a [Arc<Expr>], parent: Parent, depth: usize) {
        for query in exprs.iter().filter_map(|expr| expr.subquery()) {
            if self.take_step() {
                self.add_branches(query, parent, depth);
                self.add_subqueries(&query.exprs, parent, depth + 1);
            }
        }
    }
}

/// Identifies `exprs` and their parts.
fn addresses<'e>(exprs: impl Iterator<Item = &'e Arc<Expr>>) -> BTreeSet<usize> {
    exprs
        .flat_map(|expr| expr.parts())
        .map(Expr::address)
        .collect()
}
