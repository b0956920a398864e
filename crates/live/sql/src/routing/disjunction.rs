//! Narrows a table by an OR, with one path for each branch.
//!
//! ```sql
//! select i.id from issues i left join members m on m.project_id = i.project_id
//! where i.author_id = :user or m.user_id = :user
//! ```
//!
//! An issue can matter because of a member, and a member because of an issue. To break that cycle,
//! `members` gets a further reach, which has only the rows for the second branch:
//!
//! ```text
//! m            user_id = :user
//! └── i        author_id = :user, or project_id is that of a row in the first reach of m
//!     └── m    project_id is that of a row in the reach of i
//! ```

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use super::constraints::Tables;
use super::forest::Builder;
use super::{Link, Selectivity};

/// The most joins between a branch's condition and the table that it narrows.
const CHAIN_LEN_MAX: usize = 4;

/// The most reaches for single branches in one forest. A read set numbers its reaches with a byte.
const BRANCH_REACHES_MAX: usize = 32;

/// An OR that narrows a table in every branch.
pub(super) struct Route {
    pub(super) table: usize,
    /// That of its best branch.
    pub(super) selectivity: Selectivity,
    ways: Vec<Way>,
}

/// How one branch narrows the table. Without `link` and `chain`, its own conditions do.
struct Way {
    branch: usize,
    selectivity: Selectivity,
    /// A join with a member.
    link: Option<Link>,
    /// Tables that each lead to the one before, and the first to the narrowed table.
    chain: Vec<usize>,
}

impl Route {
    /// No member may lead to `table` outside an OR.
    pub(super) fn find(builder: &Builder<'_, '_>, table: usize) -> Option<Self> {
        let tables = builder.tables;
        let used = builder.members.iter();
        let used = used.filter(|member| member.index.is_none()).count();
        let route = |branches: &Range<usize>| {
            let way = |branch| Way::find(builder, table, branch);
            let ways: Vec<_> = branches.clone().map(way).collect::<Option<_>>()?;
            let route = Self {
                table,
                selectivity: ways.iter().map(|way| way.selectivity).max()?,
                ways,
            };
            // A branch on inputs alone fits any table. A join shows that the OR concerns this one.
            let is_usable = match route.reach_count() {
                0 => route.ways.iter().any(|way| way.link.is_some()),
                count => {
                    route.selectivity >= Selectivity::LiteralId
                        && used + count <= BRANCH_REACHES_MAX
                }
            };
            is_usable.then_some(route)
        };
        let routes = tables.graph.disjunctions.iter().rev().filter_map(route);
        routes.max_by_key(|route| route.rank(tables))
    }

    /// The greatest is best.
    pub(super) fn rank(
        &self,
        tables: &Tables<'_>,
    ) -> (Selectivity, Reverse<usize>, bool, Reverse<usize>) {
        (
            self.selectivity,
            Reverse(self.reach_count()),
            tables.is_anchor(self.table),
            Reverse(self.table),
        )
    }

    pub(super) fn add_to(self, builder: &mut Builder<'_, '_>) {
        let tables = builder.tables;
        let mut paths = Vec::new();
        for way in self.ways {
            let mut parent = None;
            for table in way.chain.iter().rev() {
                let constraints = tables.in_branch(*table, way.branch);
                let link = parent.and_then(|(index, relation)| constraints.link(index, relation));
                let index = builder.add(constraints.table, None, vec![constraints.path(link)]);
                parent = Some((index, constraints.table.relation));
            }
            let constraints = tables.in_branch(self.table, way.branch);
            let link = parent.and_then(|(index, relation)| constraints.link(index, relation));
            paths.push(constraints.path(link.or(way.link)));
        }
        builder.add(tables.always[self.table].table, Some(self.table), paths);
    }

    fn reach_count(&self) -> usize {
        self.ways.iter().map(|way| way.chain.len()).sum()
    }
}

impl Way {
    fn find(builder: &Builder<'_, '_>, table: usize, branch: usize) -> Option<Self> {
        let tables = builder.tables;
        let constraints = tables.in_branch(table, branch);
        let path = constraints.path(builder.best_link(constraints).map(|(_, link)| link));
        let direct = Self {
            branch,
            selectivity: builder.selectivity(&path),
            link: path.link,
            chain: Vec::new(),
        };
        if direct.link.is_some() {
            return Some(direct);
        }
        let is_narrower = constraints.conditions.len() > tables.always[table].conditions.len();
        match best_chain(tables, table, branch) {
            Some((selectivity, chain)) if !is_narrower || selectivity > direct.selectivity => {
                Some(Self {
                    selectivity: selectivity.max(direct.selectivity),
                    chain,
                    ..direct
                })
            }
            _ => is_narrower.then_some(direct),
        }
    }
}

/// The shortest chain to the most selective table that narrows `table` only in `branch`.
fn best_chain(
    tables: &Tables<'_>,
    table: usize,
    branch: usize,
) -> Option<(Selectivity, Vec<usize>)> {
    let mut best: Option<(Selectivity, Vec<usize>)> = None;
    let mut visited = BTreeSet::from([table]);
    let mut pending = VecDeque::from([(table, Vec::new(), false)]);
    while let Some((child, chain, has_branch_join)) = pending.pop_front() {
        for (relation, pairs) in &tables.in_branch(child, branch).joins {
            let parent = tables.parent(*relation);
            let Some(parent) = parent.filter(|parent| visited.insert(*parent)) else {
                continue;
            };
            let longer = [&chain[..], &[parent]].concat();
            let has_branch_join =
                has_branch_join || tables.always[child].joins.get(relation) != Some(pairs);
            let root = tables.in_branch(parent, branch);
            let is_narrow = root.has_branch_test
                || has_branch_join && root.selectivity >= Selectivity::LiteralId;
            if is_narrow && Some(root.selectivity) > best.as_ref().map(|best| best.0) {
                best = Some((root.selectivity, longer.clone()));
            }
            if longer.len() < CHAIN_LEN_MAX {
                pending.push_back((parent, longer, has_branch_join));
            }
        }
    }
    best
}
