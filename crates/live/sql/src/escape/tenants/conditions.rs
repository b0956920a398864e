//! Reduces the conditions on a read's path to equalities between columns and the caller's values.
//!
//! `IN`, `EXISTS` and a scalar subquery count as joins, and a cast or a call such as `lower` counts
//! as its operand. So `c.note_id in (select id from notes n where n.tenant = claims.tenant)`
//! becomes `c.note_id = n.id` and `n.tenant = Tenant`.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::bind::{Expr, Op, Query, Write};
use crate::escape::expansion::{BlockId, Expansion, Parent, ReadId};
use crate::escape::path::{Path, is_summary};
use crate::escape::term::{Term, WHOLE_ROW};
use crate::input::Source;
use crate::planner::Planner;
use crate::text::Text;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operand {
    /// The read is numbered among those of all statements.
    Column(ReadId, usize),
    /// Any other value that the caller cannot choose freely, such as a literal or another claim.
    Fixed,
    Param(String),
    /// The claim `sub`.
    Subject,
    /// The tenant claim.
    Tenant,
}

#[derive(Clone, Debug)]
pub(super) struct Equality {
    pub(super) sides: [Operand; 2],
    /// False for a branch of OR, beside which another one can admit any row.
    pub(super) is_certain: bool,
    /// True if a role in another branch of OR admits every row.
    pub(super) is_bypassed: bool,
}

/// What holds whenever a row of one read counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Conditions {
    pub(super) equalities: Vec<Equality>,
    /// True if one of them restricts rows by a claim, or by a function that may read one.
    pub(super) tests_claim: bool,
}

impl Conditions {
    /// The equalities that no role can bypass.
    pub(super) fn binding(&self) -> impl Iterator<Item = &Equality> {
        self.equalities
            .iter()
            .filter(|equality| !equality.is_bypassed)
    }

    pub(super) fn extend(&mut self, other: &Self) {
        self.equalities.extend_from_slice(&other.equalities);
        self.tests_claim |= other.tests_claim;
    }
}

/// One statement of a declaration.
pub(super) struct Statement<'a> {
    pub(super) planner: &'a Planner<'a>,
    pub(super) expansion: &'a Expansion<'a>,
    /// The number of reads in the earlier statements.
    pub(super) first_read: ReadId,
    /// The parameters that the policy tests.
    pub(super) tested_params: &'a BTreeSet<&'a str>,
    /// Those that it equates with the tenant claim.
    pub(super) tenant_params: &'a BTreeSet<&'a str>,
}

/// Where a condition stands.
#[derive(Clone, Copy)]
struct Place {
    block: BlockId,
    is_certain: bool,
}

impl Place {
    const fn certain(block: BlockId) -> Self {
        Self {
            block,
            is_certain: true,
        }
    }
}

/// Columns of a written row, each with what its value is taken from.
pub(super) type Stored = Vec<(usize, Vec<Operand>)>;

pub(super) struct Collector<'a> {
    statement: &'a Statement<'a>,
    path: Path<'a>,
    /// The blocks beside the path whose conditions were added.
    entered: BTreeSet<BlockId>,
    pub(super) conditions: Conditions,
}

impl<'a> Collector<'a> {
    /// Starts with the conditions that a row must meet along `path`.
    pub(super) fn new(statement: &'a Statement<'a>, path: Path<'a>) -> Self {
        let blocks = path.blocks.clone();
        let mut collector = Self {
            statement,
            path,
            entered: BTreeSet::new(),
            conditions: Conditions::default(),
        };
        collector.add_blocks(&blocks, true);
        for pair in blocks.windows(2) {
            collector.add_membership(pair[0], pair[1]);
        }
        collector
    }

    /// Adds the conditions of `blocks`, each of which has a row.
    pub(super) fn add_blocks(&mut self, blocks: &[BlockId], is_certain: bool) {
        for (condition, block) in self.path.met_in(blocks) {
            self.conditions.tests_claim |= self.restricts_by_claim(condition);
            self.add(condition, Place { block, is_certain });
        }
    }

    /// Equates the columns of the new row of `write` with their values, and returns those.
    pub(super) fn add_inserted(&mut self, block: BlockId, write: &'a Write) -> Stored {
        let expansion = self.statement.expansion;
        let reads = &expansion.blocks[block].reads;
        let (Some(inserted), Some(&new)) = (&write.inserted, reads.last()) else {
            return Stored::new();
        };
        let mut place = Place::certain(block);
        if let Some(source) = &write.source {
            let is_source = |id: &BlockId| std::ptr::eq(expansion.blocks[*id].select, &**source);
            place.block = (block..expansion.blocks.len())
                .find(is_source)
                .unwrap_or(block);
            self.enter(place.block, true);
        }
        let stored = self.stored(inserted, place.block);
        for (column, values) in &stored {
            self.equate(&[self.column(new, *column)], values, true);
        }
        for &column in &write.conflict_columns {
            self.equate(
                &[self.column(reads[0], column)],
                &[self.column(new, column)],
                true,
            );
        }
        stored
    }

    pub(super) fn stored(&mut self, values: &'a [(usize, Arc<Expr>)], block: BlockId) -> Stored {
        let place = Place::certain(block);
        let values = values
            .iter()
            .map(|(column, value)| (*column, self.value(value, place)));
        values.collect()
    }

    fn add(&mut self, condition: &'a Arc<Expr>, mut place: Place) {
        if !self.statement.expansion.take_step() {
            return;
        }
        match (&condition.op, &condition.args[..]) {
            (Op::And | Op::Or, operands) => {
                place.is_certain &= matches!(condition.op, Op::And) || self.is_one_test(condition);
                let first = self.conditions.equalities.len();
                for operand in operands {
                    self.add(operand, place);
                }
                let has_role = operands.iter().any(|branch| self.is_role(branch));
                for equality in &mut self.conditions.equalities[first..] {
                    equality.is_bypassed |= matches!(condition.op, Op::Or) && has_role;
                }
            }
            (Op::Exists(false), [rows]) if let Some(query) = rows.subquery() => {
                self.enter_subquery(query, place);
            }
            (
                Op::Any | Op::Compare(Ordering::Equal, false) | Op::In(false) | Op::Is(false),
                [first, others @ ..],
            ) => {
                let are_columns = others.iter().all(|other| other.column().is_some());
                let is_certain = place.is_certain && (others.len() == 1 || are_columns);
                let fields = self.fields(first, place);
                for other in others {
                    for (left, right) in fields.iter().zip(self.fields(other, place)) {
                        self.equate(left, &right, is_certain);
                    }
                }
            }
            _ => {}
        }
    }

    /// True if the branches of `disjunction` that test rows are one, or compare one column with
    /// others, as in `u.id = n.author or u.id = n.editor`.
    fn is_one_test(&self, disjunction: &Arc<Expr>) -> bool {
        let mut branches = disjunction.disjuncts();
        let is_correlated = |op: &Op| matches!(op, Op::Rows(query) if query.is_correlated);
        branches
            .retain(|branch| self.has_column_or_param(branch) || branch.contains(&is_correlated));
        let columns = |branch: &Arc<Expr>| match (&branch.op, &branch.args[..]) {
            (Op::Compare(Ordering::Equal, false), [left, right]) => {
                Some([left.column()?, right.column()?])
            }
            _ => None,
        };
        let pairs: Option<Vec<_>> = branches.iter().map(columns).collect();
        let pairs = pairs.unwrap_or_default();
        let mut candidates = pairs.iter().flatten();
        branches.len() <= 1
            || candidates.any(|column| pairs.iter().all(|pair| pair.contains(column)))
    }

    /// If `inner` is the subquery of an IN in `outer`, its row counts only where it matches.
    fn add_membership(&mut self, inner: BlockId, outer: BlockId) {
        let blocks = &self.statement.expansion.blocks;
        let select = blocks[inner].select;
        let is_inner = |query: &Query| {
            let mut branches = query.branches.iter();
            !query.is_sliced && branches.any(|branch| std::ptr::eq(&**branch, select))
        };
        for test in &blocks[outer].select.exprs {
            if let (Op::In(_), [value, rows]) = (&test.op, &test.args[..])
                && rows.subquery().is_some_and(is_inner)
                && !select.items.iter().any(|item| is_summary(item))
            {
                for (left, item) in self
                    .fields(value, Place::certain(outer))
                    .iter()
                    .zip(&select.items)
                {
                    let right = self.value(item, Place::certain(inner));
                    self.equate(left, &right, true);
                }
            }
        }
    }

    fn equate(&mut self, left: &[Operand], right: &[Operand], is_certain: bool) {
        for left in left {
            let equality = |right: &Operand| Equality {
                sides: [left.clone(), right.clone()],
                is_certain,
                is_bypassed: false,
            };
            self.conditions
                .equalities
                .extend(right.iter().map(equality));
        }
    }

    fn enter(&mut self, block: BlockId, is_certain: bool) {
        if self.entered.insert(block) {
            self.add_blocks(&[block], is_certain);
        }
    }

    /// Adds the conditions of `query` unless it is on the path, and returns its branches.
    fn enter_subquery(&mut self, query: &Query, place: Place) -> Vec<BlockId> {
        let blocks = &self.statement.expansion.blocks;
        let is_branch = |id: &BlockId| {
            let mut branches = query.branches.iter();
            matches!(blocks[*id].parent, Parent::Row(outer) if outer == place.block)
                && branches.any(|branch| std::ptr::eq(&**branch, blocks[*id].select))
                && !self.path.blocks.contains(id)
        };
        let branches = Vec::from_iter((place.block..blocks.len()).filter(is_branch));
        for &branch in &branches {
            self.enter(branch, place.is_certain);
        }
        branches
    }

    /// The [`value`](Self::value) of each member of a row or a subquery, or of `expr` alone.
    fn fields(&mut self, expr: &'a Arc<Expr>, place: Place) -> Vec<Vec<Operand>> {
        let Some(query) = expr.subquery() else {
            return expr
                .fields()
                .iter()
                .map(|field| self.value(field, place))
                .collect();
        };
        let branches = self.enter_subquery(query, place);
        let columns = 0..query.fields.len();
        columns
            .map(|column| self.items(&branches, column, place))
            .collect()
    }

    fn items(&mut self, branches: &[BlockId], column: usize, place: Place) -> Vec<Operand> {
        let blocks = &self.statement.expansion.blocks;
        let mut operands = Vec::new();
        for &block in branches {
            if let Some(item) = blocks[block].select.items.get(column) {
                operands.extend(self.operands(item, Place { block, ..place }));
            }
        }
        operands
    }

    fn value(&mut self, expr: &'a Arc<Expr>, place: Place) -> Vec<Operand> {
        let mut operands = self.operands(expr, place);
        let is_fixed = match &operands[..] {
            [] => {
                !self.has_column_or_param(expr) && !expr.contains(&|op| matches!(op, Op::Rows(_)))
            }
            [Operand::Param(name)] => self.statement.tested_params.contains(&**name),
            _ => false,
        };
        operands.extend(is_fixed.then_some(Operand::Fixed));
        operands
    }

    /// The columns of which `expr` is one, or its only input.
    fn operands(&mut self, expr: &'a Arc<Expr>, place: Place) -> Vec<Operand> {
        let is_transparent = match (&expr.op, &expr.args[..]) {
            _ if !self.statement.expansion.take_step() => false,
            (Op::Column(_), _) => return self.origins(expr, place),
            (Op::Input(index, _), _) => return Vec::from_iter(self.input(*index)),
            (Op::Rows(_), _) => return self.fields(expr, place).concat(),
            (Op::Call(function), [name, ..])
                if function == "current_setting"
                    && let Op::String(name) = &name.op
                    && self.statement.planner.is_tenant_setting(name) =>
            {
                return vec![Operand::Tenant];
            }
            (Op::Aggregate(name), _) => name == "min" || name == "max",
            (Op::Call(_) | Op::Cast(_) | Op::Collate | Op::Member, _) | (Op::Other, [_]) => true,
            _ => false,
        };
        let args = expr.args.iter().filter(|_| is_transparent);
        let operands = Vec::from_iter(args.flat_map(|arg| self.operands(arg, place)));
        let are_columns = operands
            .iter()
            .all(|operand| matches!(operand, Operand::Column(..)));
        if operands.len() == 1 || are_columns {
            operands
        } else {
            Vec::new()
        }
    }

    /// The columns of tables that the column `expr` is taken from.
    fn origins(&mut self, expr: &Expr, place: Place) -> Vec<Operand> {
        let expansion = self.statement.expansion;
        let term = self.path.term(expr, place.block);
        let mut operands = Vec::new();
        for part in term.parts() {
            match *part {
                Term::Column(_, WHOLE_ROW) | Term::Node(..) | Term::Value(_) => {}
                Term::Column(read, column) if expansion.table(read).is_some() => {
                    operands.push(self.column(read, column));
                }
                Term::Column(read, _) if self.path.leads_through(read) => {}
                Term::Column(read, column) => {
                    let branches = self.enter_item(read, place);
                    operands.extend(self.items(&branches, column, place));
                }
            }
        }
        operands
    }

    /// Adds the conditions of a subquery, a CTE or a view in FROM, and returns its branches.
    fn enter_item(&mut self, read: ReadId, place: Place) -> Vec<BlockId> {
        let expansion = self.statement.expansion;
        let mut branches = expansion.reads[read].branches.clone();
        let target = expansion.occurrence(read).query.target.as_ref();
        for &(block, write) in &expansion.writes {
            if target.is_some_and(|target| write.select.from[0] == target.occurrence) {
                branches.push(block);
                if !self.entered.contains(&block) {
                    self.add_inserted(block, write);
                }
            }
        }
        for &branch in &branches {
            self.enter(branch, place.is_certain);
        }
        branches
    }

    const fn column(&self, read: ReadId, column: usize) -> Operand {
        Operand::Column(self.statement.first_read + read, column)
    }

    fn input(&self, index: usize) -> Option<Operand> {
        let planner = self.statement.planner;
        match &planner.inputs.all[index].source {
            Source::Param(name) if self.statement.tenant_params.contains(&**name) => {
                Some(Operand::Tenant)
            }
            Source::Param(name) => Some(Operand::Param(name.clone())),
            Source::Claim(path) => match &path[..] {
                [name] if Some(&**name) == planner.options.tenant_claim => Some(Operand::Tenant),
                [name] if name == "sub" => Some(Operand::Subject),
                _ => None,
            },
            Source::Check(_) | Source::Identity(_) | Source::ParamText(_) | Source::Setting(_) => {
                None
            }
        }
    }

    fn has_column_or_param(&self, expr: &Expr) -> bool {
        expr.contains(&|op| match op {
            Op::Column(_) => true,
            Op::Input(index, _) => matches!(self.input(*index), Some(Operand::Param(_))),
            _ => false,
        })
    }

    fn restricts_by_claim(&self, condition: &Arc<Expr>) -> bool {
        let branches = condition.disjuncts();
        let restricts = |branch: &Arc<Expr>| self.tests_claim(branch) && !self.is_role(branch);
        branches.iter().all(restricts)
    }

    /// True if `condition` reads no row, and a claim such as a role can make it hold.
    fn is_role(&self, condition: &Expr) -> bool {
        let planner = self.statement.planner;
        let tenant_claim = planner.options.tenant_claim.unwrap_or_default();
        let reads_role = |op: &Op| match op {
            Op::Input(index, _) => match &planner.inputs.all[*index].source {
                Source::Check(check) => check.admits_role(tenant_claim),
                Source::Claim(_) => self.input(*index).is_none(),
                _ => false,
            },
            _ => false,
        };
        !self.has_column_or_param(condition)
            && !condition.contains(&|op| matches!(op, Op::Rows(_)))
            && condition.contains(&reads_role)
    }

    fn tests_claim(&self, condition: &Expr) -> bool {
        let Planner {
            inputs, catalog, ..
        } = self.statement.planner;
        // The text includes the subqueries.
        let Ok(text) = Text::new(&condition.sql, catalog.dialect) else {
            return false;
        };
        let used = (0..text.len()).filter_map(|position| text.input(position));
        let mut sources = used.filter_map(|index| Some(&inputs.all.get(index)?.source));
        let is_own_call = |op: &Op| match op {
            Op::Call(name) => name == "current_setting" || catalog.definitions.contains_key(name),
            _ => false,
        };
        sources.any(|source| matches!(source, Source::Check(_) | Source::Claim(_)))
            || condition.contains(&is_own_call)
    }
}
