//! What the policy demands of the rows of each table.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use database::TableId;

use super::expansion::{BlockId, Expansion, ReadId};
use super::path::Path;
use super::term::{Facts, Operator, Term, WHOLE_ROW};
use crate::bind::{Expr, Op};
use crate::input::Source;

/// The conditions under which a row of one read of a table reaches the result.
pub(super) struct Restriction {
    pub(super) read: ReadId,
    root: BlockId,
    origin: Origin,
    /// The policy, and the conditions that join the read to those that the policy tests.
    conditions: Vec<Term>,
}

/// Why a read is restricted. Of the reads of one table, those with the first reason count.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    /// The policy tests its columns.
    Policy,
    /// The SQL equates one of its columns with a parameter that the policy tests.
    Parameter,
    /// It is this many joins away from such a read.
    Joins(usize),
    /// That equality is only a part of a condition, such as a branch of OR.
    PartlyParameter,
}

/// A condition on several reads.
struct Link {
    /// `None` if one of them is only computed from the other.
    term: Option<Term>,
    reads: BTreeSet<ReadId>,
}

/// The restrictions of each table. `params` are those that the policy tests.
pub(super) fn find(
    expansion: &Expansion<'_>,
    params: &BTreeSet<&str>,
) -> BTreeMap<TableId, Vec<Restriction>> {
    let mut tables = BTreeMap::<_, Vec<_>>::new();
    for read in 0..expansion.reads.len() {
        if let Some(table) = expansion.table(read)
            && expansion.take_step()
            && let Some(restriction) = Restriction::of(expansion, read, params)
        {
            tables.entry(table).or_default().push(restriction);
        }
    }
    for restrictions in tables.values_mut() {
        let first = restrictions
            .iter()
            .map(|restriction| restriction.origin)
            .min();
        let mut roots = BTreeSet::new();
        // Of two reads that are only joined or partly restricted, one must be within the other's
        // restriction.
        restrictions.retain(|restriction| match restriction.origin {
            origin if Some(origin) != first => false,
            Origin::Joins(_) | Origin::PartlyParameter => roots.insert(restriction.root),
            Origin::Parameter | Origin::Policy => true,
        });
    }
    tables
}

impl Restriction {
    fn of(expansion: &Expansion<'_>, read: ReadId, params: &BTreeSet<&str>) -> Option<Self> {
        let path = Path::new(expansion, read);
        let root = path.root.filter(|_| path.is_direct)?;
        let mut conditions = path.policy(root);
        let is_in_policy = conditions.iter().any(|term| term.reads().contains(&read));
        let mut is_equated = false;
        let mut links = Vec::new();
        for (expr, block) in path.all_conditions() {
            let term = path.term(expr, block);
            let reads = term.reads();
            if expr
                .parts()
                .iter()
                .any(|part| equates_param(expansion, part, params))
            {
                is_equated |= reads.contains(&read) && equates_param(expansion, expr, params);
                conditions.push(term);
            } else if reads.len() > 1 {
                let term = Some(term);
                links.push(Link { term, reads });
            }
        }
        let tested = BTreeSet::from_iter(conditions.iter().flat_map(Term::reads));
        add_hidden_links(expansion, read, &tested, &mut links);
        let origin = match distance(read, &tested, &links)? {
            0 if is_in_policy => Origin::Policy,
            0 if is_equated => Origin::Parameter,
            0 => Origin::PartlyParameter,
            joins => Origin::Joins(joins),
        };
        remove_dead_ends(&mut links, |other| other == read || tested.contains(&other));
        conditions.extend(links.into_iter().filter_map(|link| link.term));
        Some(Self {
            read,
            root,
            origin,
            conditions,
        })
    }

    /// True if its own read is filtered only after its rows have affected others.
    pub(super) fn is_too_late(&self) -> bool {
        let mut parts = self.conditions.iter().flat_map(Term::parts);
        parts.any(|part| matches!(part, Term::Node(Operator::TooLate, _)))
    }

    /// True if it holds for every row that counts at the start of `path`, a read of the same table.
    pub(super) fn covers(
        &self,
        expansion: &Expansion<'_>,
        path: &Path<'_>,
        facts: &Facts<'_>,
    ) -> bool {
        let is_beside = path.root == Some(self.root);
        is_beside && facts.is_same_row(path.read, self.read)
            || is_beside && self.is_second_lookup(expansion, path.read, facts)
            || facts.satisfy(&self.conditions, &mut [(self.read, path.read)].into())
    }

    /// True if both reads find a row by its key, which is a column of one row of another table.
    /// For example, they find the author and the editor of a note.
    fn is_second_lookup(&self, expansion: &Expansion<'_>, read: ReadId, facts: &Facts<'_>) -> bool {
        let referrer = |key: &[usize]| {
            let own = Term::Column(self.read, *key.first().filter(|_| key.len() == 1)?);
            let sides = self.conditions.iter().filter_map(Term::equality);
            let mut sides = sides.flat_map(|(left, right)| [(left, right), (right, left)]);
            let (_, other) = sides.find(|(side, _)| **side == own)?;
            Some((Term::Column(read, key[0]), other.read()?))
        };
        matches!(self.origin, Origin::Joins(_))
            && expansion
                .keys(read)
                .filter_map(referrer)
                .any(|(key, referrer)| {
                    let mut columns = 0..expansion.occurrence(referrer).fields.len();
                    columns.any(|column| facts.are_equal(&key, &Term::Column(referrer, column)))
                })
    }
}

/// True for `column = :param` and `column = any(:param)`, with one of `params`.
fn equates_param(expansion: &Expansion<'_>, expr: &Expr, params: &BTreeSet<&str>) -> bool {
    let is_param = |part: &Expr| match part
        .input()
        .map(|index| &expansion.inputs.all[index].source)
    {
        Some(Source::Param(name)) => params.contains(&**name),
        _ => false,
    };
    let has_column = |operand: &Expr| operand.contains(&|op| matches!(op, Op::Column(_)));
    matches!(expr.op, Op::Compare(Ordering::Equal, false) | Op::In(false))
        && expr.args.iter().any(|operand| has_column(operand))
        && expr.parts().into_iter().any(is_param)
}

/// Adds the links that no condition states. They start at a function or a subquery with a column
/// that is not a table's, such as `max(id)`.
fn add_hidden_links(
    expansion: &Expansion<'_>,
    read: ReadId,
    tested: &BTreeSet<ReadId>,
    links: &mut Vec<Link>,
) {
    let mut named = tested.clone();
    named.extend(links.iter().flat_map(|link| &link.reads));
    let computed = named.iter().copied();
    let computed = Vec::from_iter(computed.filter(|read| expansion.table(*read).is_none()));
    for &item in &computed {
        let inner = expansion.with_inner_reads(&[item]).into_iter();
        let inner = inner.filter(|inner| *inner != item && named.contains(inner));
        links.extend(inner.map(|inner| Link {
            term: None,
            reads: [item, inner].into(),
        }));
    }
    if distance(read, tested, links).is_some() {
        return;
    }
    // The rows of a function or a lateral subquery can depend on any other item beside it.
    for item in computed {
        let query = &expansion.occurrence(item).query;
        let siblings = &expansion.blocks[expansion.reads[item].block].reads;
        if query.branches.is_empty() || query.is_correlated {
            let others = expansion.with_inner_reads(siblings).into_iter();
            links.extend(others.filter(|other| *other != item).map(|other| {
                let rows = [item, other].map(|read| Term::Column(read, WHOLE_ROW));
                Link {
                    term: Some(Term::other("depends on", rows.into())),
                    reads: [item, other].into(),
                }
            }));
        }
    }
}

/// The number of links between `read` and the nearest of `tested`.
fn distance(read: ReadId, tested: &BTreeSet<ReadId>, links: &[Link]) -> Option<usize> {
    let mut reached = tested.clone();
    for distance in 0..=links.len() {
        if reached.contains(&read) {
            return Some(distance);
        }
        let touched = links
            .iter()
            .filter(|link| !link.reads.is_disjoint(&reached));
        let next = Vec::from_iter(touched.flat_map(|link| &link.reads).copied());
        reached.extend(next);
    }
    None
}

/// Keeps only the links that can be on the way between two reads that are ends.
fn remove_dead_ends(links: &mut Vec<Link>, is_end: impl Fn(ReadId) -> bool) {
    loop {
        let is_dead_end = |read: &ReadId| {
            let own = links.iter().filter(|link| link.reads.contains(read));
            !is_end(*read) && BTreeSet::from_iter(own.flat_map(|link| &link.reads)).len() <= 2
        };
        let Some(read) = links
            .iter()
            .flat_map(|link| &link.reads)
            .copied()
            .find(is_dead_end)
        else {
            return;
        };
        links.retain(|link| !link.reads.contains(&read));
    }
}
