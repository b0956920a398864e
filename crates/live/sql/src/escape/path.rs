//! The way from one read to the result, and the conditions along it as terms.
//!
//! A column of a subquery in FROM, a CTE or a view is replaced by its definition. On the path, that
//! moves a condition inwards, which is valid only if the rows that it removes could not have
//! affected the others. In `select owner, lag(title) over (order by id) from notes`, they could.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::policy::Expression;

use super::expansion::{BlockId, DEPTH_MAX, Expansion, Parent, ReadId};
use super::term::{Operator, Term, WHOLE_ROW};
use crate::bind::{ColumnRef, Expr, OccurrenceId, Op, Query, Select};
use crate::convert::quoted;
use crate::input::Source;

pub(super) struct Path<'a> {
    expansion: &'a Expansion<'a>,
    /// The read at which it starts.
    pub(super) read: ReadId,
    /// The blocks whose rows it must pass, from the innermost.
    pub(super) blocks: Vec<BlockId>,
    /// The items of FROM clauses that it leads through, each with its branch, and with true if no
    /// subquery in an expression lies before it.
    through: BTreeMap<ReadId, (BlockId, bool)>,
    /// The statement's branch, if the read counts only for rows that have passed its policy.
    pub(super) root: Option<BlockId>,
    /// True if it leads only through FROM clauses.
    pub(super) is_direct: bool,
}

/// Where an expression stands.
#[derive(Clone, Copy)]
struct Place<'p> {
    block: BlockId,
    /// The occurrences of the enclosing subqueries that are part of the term.
    locals: &'p [OccurrenceId],
    depth: usize,
}

impl<'a> Path<'a> {
    /// A path that starts at no read, so that every block is beside it.
    pub(super) const fn empty(expansion: &'a Expansion<'a>) -> Self {
        Self {
            expansion,
            read: ReadId::MAX,
            blocks: Vec::new(),
            through: BTreeMap::new(),
            root: None,
            is_direct: true,
        }
    }

    pub(super) fn new(expansion: &'a Expansion<'a>, read: ReadId) -> Self {
        let mut block = expansion.reads[read].block;
        let mut path = Self {
            read,
            blocks: vec![block],
            ..Self::empty(expansion)
        };
        loop {
            let parent = expansion.blocks[block].parent;
            path.is_direct &= matches!(parent, Parent::From(_) | Parent::Result);
            block = match parent {
                Parent::From(item) => {
                    path.through.insert(item, (block, path.is_direct));
                    path.blocks.push(expansion.reads[item].block);
                    expansion.reads[item].block
                }
                Parent::Row(outer) => {
                    path.blocks.push(outer);
                    outer
                }
                Parent::Totals(outer) => outer,
                Parent::Limit => return path,
                Parent::Result => {
                    path.root = path.blocks.contains(&block).then_some(block);
                    return path;
                }
            };
        }
    }

    /// The conditions that a row of the read must meet to affect the result.
    pub(super) fn conditions_met(&self) -> Vec<Term> {
        let met = self.met_in(&self.blocks).into_iter();
        met.map(|(expr, block)| self.term(expr, block)).collect()
    }

    /// True if it leads through `read`, which is a subquery, a CTE or a view.
    pub(super) fn leads_through(&self, read: ReadId) -> bool {
        self.through.contains_key(&read)
    }

    /// The conditions that the rows of `blocks` meet, each with the block that has it.
    pub(super) fn met_in(&self, blocks: &[BlockId]) -> Vec<(&'a Arc<Expr>, BlockId)> {
        let expansion = self.expansion;
        let mut present = BTreeSet::from_iter(self.through.keys().copied().chain([self.read]));
        let mut conditions = Vec::new();
        // A stack, with the innermost on top.
        let mut pending = Vec::from_iter(blocks.iter().rev().copied());
        while let Some(block) = pending.pop() {
            let met = expansion.conditions_met(block, &mut present);
            let met = met
                .into_iter()
                .filter(|expr| !self.comes_after_outer_join(expr, block));
            conditions.extend(met.map(|expr| (expr, block)));
            let reads = self
                .beside(block)
                .filter(|(read, _)| present.contains(read));
            pending.extend(reads.map(|(_, branch)| branch));
        }
        conditions
    }

    /// Every condition that joins or filters the rows, also in outer joins, except the policy.
    pub(super) fn all_conditions(&self) -> Vec<(&'a Arc<Expr>, BlockId)> {
        let mut conditions = Vec::new();
        let mut pending = self.blocks.clone();
        while let Some(block) = pending.pop() {
            conditions.extend(
                self.expansion
                    .all_conditions(block)
                    .map(|expr| (expr, block)),
            );
            pending.extend(self.beside(block).map(|(_, branch)| branch));
        }
        conditions
    }

    /// The conditions that the policy has added to the branch `root`.
    pub(super) fn policy(&self, root: BlockId) -> Vec<Term> {
        let conditions = self.expansion.blocks[root].policy.iter();
        conditions.map(|expr| self.term(expr, root)).collect()
    }

    pub(super) fn term(&self, expr: &Expr, block: BlockId) -> Term {
        let place = Place {
            block,
            locals: &[],
            depth: 0,
        };
        self.convert(expr, place)
    }

    /// The items of `block` that are not on the path and have one plain branch, with that branch.
    fn beside(&self, block: BlockId) -> impl Iterator<Item = (ReadId, BlockId)> {
        let reads = self.expansion.blocks[block].reads.iter();
        let others = reads.filter(|read| !self.through.contains_key(*read));
        others.filter_map(|&read| Some((read, self.expansion.only_branch(read)?)))
    }

    /// True if `condition` tests the path's rows only after an outer join, and admits the NULLs
    /// that replace them. A row that it removes has then still kept those NULLs from appearing.
    fn comes_after_outer_join(&self, condition: &Arc<Expr>, block: BlockId) -> bool {
        let expansion = self.expansion;
        let select = expansion.blocks[block].select;
        let is_optional_on_path = |column: ColumnRef| {
            expansion
                .resolve(block, column.occurrence)
                .is_some_and(|read| {
                    (read == self.read || self.through.contains_key(&read))
                        && expansion.reads[read].block == block
                        && expansion.occurrence(read).is_optional
                })
        };
        let mut required = select
            .conditions
            .iter()
            .flat_map(|expr| expr.required_columns());
        select
            .conditions
            .iter()
            .any(|expr| Arc::ptr_eq(expr, condition))
            && condition
                .parts()
                .into_iter()
                .filter_map(Expr::column)
                .any(is_optional_on_path)
            && !required.any(is_optional_on_path)
    }

    fn convert(&self, expr: &Expr, mut place: Place<'_>) -> Term {
        place.depth += 1;
        if place.depth > DEPTH_MAX {
            self.expansion.give_up();
        }
        if !self.expansion.take_step() {
            return Term::Value(String::new());
        }
        let operands = || Vec::from_iter(expr.args.iter().map(|arg| self.convert(arg, place)));
        match &expr.op {
            Op::Column(column) => self.column(*column, place),
            Op::Input(index, _) => self.input(*index),
            Op::Literal | Op::String(_) => Term::Value(expr.sql.clone()),
            Op::And => flatten(Operator::And, operands()),
            Op::Or => flatten(Operator::Or, operands()),
            Op::Not => Term::other("not", operands()),
            Op::Compare(Ordering::Equal, false) => self.as_check(expr).unwrap_or_else(|| {
                let mut operands = operands();
                operands.sort_by_key(|operand| matches!(operand, Term::Value(_)));
                Term::Node(Operator::Equal, operands)
            }),
            Op::Rows(query) if let Some(term) = self.subquery(query, place) => term,
            Op::Aggregate(_) | Op::Name | Op::Rows(_) => self.opaque(expr, place),
            _ => match skeleton(expr) {
                Some(label) => Term::other(label, operands()),
                None => self.opaque(expr, place),
            },
        }
    }

    fn input(&self, index: usize) -> Term {
        let input = &self.expansion.inputs.all[index];
        let member = input.path().and_then(|path| Expression::parse(&path).ok());
        Term::Value(match (&input.source, member) {
            (Source::Check(check), _) => format!("{check:?}"),
            (_, Some(member)) if input.is_list => format!("each of {member:?}"),
            (_, Some(member)) => format!("{member:?}"),
            (_, None) => format!("${index}"),
        })
    }

    /// The term that `claims.role = 'admin'` has in a policy, where it becomes one input.
    fn as_check(&self, equality: &Expr) -> Option<Term> {
        let path = self.expansion.inputs.all[equality.args[0].input()?].path()?;
        let Op::String(text) = &equality.args[1].op else {
            return None;
        };
        let check = Expression::parse(&format!("{path} == {}", quoted(text))).ok()?;
        Some(Term::Value(format!("{check:?}")))
    }

    fn column(&self, ColumnRef { occurrence, column }: ColumnRef, place: Place<'_>) -> Term {
        if let Some(local) = place.locals.iter().position(|id| *id == occurrence) {
            return Term::Value(format!("column {column} of table {local}"));
        }
        let Some(read) = self.expansion.resolve(place.block, occurrence) else {
            self.expansion.give_up();
            return Term::Value(String::new());
        };
        self.column_of(read, column, place.depth)
    }

    /// The definition of the column, as far as it can take the column's place.
    fn column_of(&self, read: ReadId, column: usize, depth: usize) -> Term {
        let expansion = self.expansion;
        let occurrence = expansion.occurrence(read);
        let definition = |item: &Expr, block| {
            let locals = &[];
            self.convert(
                item,
                Place {
                    block,
                    locals,
                    depth,
                },
            )
        };
        let Some(&(branch, is_direct)) = self.through.get(&read) else {
            let item = expansion.only_branch(read).and_then(|branch| {
                let item = expansion.blocks[branch].select.items.get(column)?;
                let can_differ = occurrence.is_optional && item.column().is_none();
                (!is_summary(item) && !can_differ).then(|| definition(item, branch))
            });
            return item.unwrap_or(Term::Column(read, column));
        };
        let select = expansion.blocks[branch].select;
        let query = &occurrence.query;
        let item = select.items.get(column).filter(|_| query.is_transparent);
        let row = vec![Term::Column(self.read, WHOLE_ROW)];
        match item {
            Some(item) if !is_summary(item) && self.can_filter_first(query, select, item) => {
                definition(item, branch)
            }
            _ if !is_direct => Term::Column(read, column),
            Some(item) if !is_summary(item) => Term::Node(Operator::TooLate, row),
            None if column != WHOLE_ROW => Term::Node(Operator::TooLate, row),
            _ => Term::other(format!("column {column} of {select:p}"), row),
        }
    }

    /// True if a condition on `item` removes the same rows before `select` runs as after it.
    fn can_filter_first(&self, query: &Query, select: &Select, item: &Expr) -> bool {
        let tree = self.expansion.tree;
        let is_group = |wanted: ColumnRef| {
            let mut groups = select.groups.iter();
            groups.any(|group| group.column() == Some(wanted))
        };
        let has_grouped_key = |ColumnRef { occurrence, .. }| {
            let table = tree.occurrences[occurrence].table.into_iter();
            let mut keys = table.flat_map(|id| self.expansion.catalog.tables[id].candidate_keys());
            keys.any(|key| {
                key.iter()
                    .all(|&column| is_group(ColumnRef { occurrence, column }))
            })
        };
        let column = item.column();
        let is_same_in_group = select.groups.is_empty()
            || column.is_some_and(|column| is_group(column) || has_grouped_key(column))
            || column.is_none() && select.groups.iter().any(|group| group.sql == item.sql);
        let is_in = |partition: &Vec<ColumnRef>| column.is_some_and(|own| partition.contains(&own));
        !query.is_sliced
            && !select.has_totals
            && is_same_in_group
            && select.windows.iter().all(is_in)
    }

    /// The term for a subquery that only joins and filters tables.
    fn subquery(&self, query: &Query, place: Place<'_>) -> Option<Term> {
        let is_plain = query.is_transparent && !query.is_sliced && !query.has_ctes;
        let select = query.select.as_deref().filter(|_| is_plain)?;
        let has_outer_join = select
            .joins
            .iter()
            .any(|join| join.keeps_left || join.keeps_right);
        if select.combines_rows || select.has_totals || !select.windows.is_empty() || has_outer_join
        {
            return None;
        }
        let table = |id: &OccurrenceId| {
            let occurrence = &self.expansion.tree.occurrences[*id];
            occurrence.table.filter(|_| occurrence.plain_sql.is_some())
        };
        let tables: Vec<_> = select.from.iter().map(table).collect::<Option<_>>()?;
        let locals = &[place.locals, &select.from].concat();
        let convert = |expr: &Arc<Expr>| self.convert(expr, Place { locals, ..place });
        let mut operands = Vec::from_iter(select.items.iter().map(convert));
        operands.push(Term::Node(
            Operator::And,
            select.filters().map(convert).collect(),
        ));
        Some(Term::other(format!("select from {tables:?}"), operands))
    }

    /// A term that equals only those of the same SQL, with the columns that `expr` can depend on.
    fn opaque(&self, expr: &Expr, place: Place<'_>) -> Term {
        let expansion = self.expansion;
        let mut operands = Vec::new();
        let mut exprs = expr.parts();
        let mut queries = Vec::new();
        while expansion.take_step() {
            if let Some(part) = exprs.pop() {
                queries.extend(part.subquery());
                let is_outer = |column: &ColumnRef| {
                    place.locals.contains(&column.occurrence)
                        || expansion.resolve(place.block, column.occurrence).is_some()
                };
                let column = part.column().filter(is_outer);
                operands.extend(column.map(|column| self.column(column, place)));
                if matches!(part.op, Op::Name) && part.args.is_empty() {
                    let reads = expansion.scope(place.block);
                    let whole = reads.filter(|read| expansion.occurrence(*read).is_read_whole);
                    operands.extend(whole.map(|read| self.column_of(read, WHOLE_ROW, place.depth)));
                }
            } else if let Some(query) = queries.pop() {
                exprs.extend(query.exprs.iter().map(Arc::as_ref));
                for select in &query.branches {
                    exprs.extend(select.exprs.iter().map(Arc::as_ref));
                    let items = select
                        .from
                        .iter()
                        .map(|id| &expansion.tree.occurrences[*id]);
                    let subqueries = items.filter(|item| item.table.is_none());
                    queries.extend(subqueries.map(|item| &item.query));
                }
            } else {
                break;
            }
        }
        Term::other(&*expr.sql, operands)
    }
}

/// True if `item` is computed from several rows.
pub(super) fn is_summary(item: &Expr) -> bool {
    let is_window = |part: &Expr| matches!(part.op, Op::Call(_)) && part.sql.contains(" OVER ");
    let mut parts = item.parts().into_iter();
    parts.any(|part| matches!(part.op, Op::Aggregate(_)) || is_window(part))
}

fn flatten(operator: Operator, operands: Vec<Term>) -> Term {
    let flat = operands.into_iter().flat_map(|operand| match operand {
        Term::Node(inner, operands) if inner == operator => operands,
        other => vec![other],
    });
    let flat = flat.collect();
    Term::Node(operator, flat)
}

/// The SQL of `expr` with a mark in place of each operand, if they can all be found in it.
fn skeleton(expr: &Expr) -> Option<String> {
    let is_in_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let mut skeleton = String::new();
    let mut rest = &*expr.sql;
    for arg in &expr.args {
        let (start, _) = rest.match_indices(&*arg.sql).find(|(start, found)| {
            !rest[..*start].ends_with(is_in_word)
                && !rest[start + found.len()..].starts_with(is_in_word)
        })?;
        skeleton += &rest[..start];
        skeleton.push('\0');
        rest = &rest[start + arg.sql.len()..];
    }
    Some(skeleton + rest)
}
