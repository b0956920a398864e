//! Chooses one way through the graph to each table. Any choice is correct; a good one is narrow.
//!
//! The table with the most selective condition becomes a root. Every table that an edge leads to is
//! then attached with its own conditions, joins on a primary key first. This repeats with the
//! remaining tables.
//!
//! ```text
//! issues i join projects p on p.id = i.project_id where p.org_id = $1 and …
//!
//! i.status = $2     p is the root, and i needs both the status and one of its projects
//! i.label_id = $2   either can be narrower, so there is a forest for each, and the data decides
//! ```

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::constraints::{Constraints, Tables};
use super::disjunction::Route;
use super::graph::TableUse;
use super::selectivity::is_shared;
use super::{Link, Path, Selectivity};
use crate::predicate::Node;

/// The most forests for one statement. A result can trace each of them.
const FORESTS_MAX: usize = 4;

pub(super) struct Member<'a> {
    pub(super) table: TableUse<'a>,
    pub(super) paths: Vec<Path>,
    pub(super) is_traced: bool,
    /// True if it is the root of one forest, in place of another table.
    pub(super) is_rival: bool,
    /// Its index in [`Tables`], or `None` if it has only the rows for one branch of an OR.
    pub(super) index: Option<usize>,
    /// The best of its own and its ancestors'.
    pub(super) selectivity: Selectivity,
}

/// The tables, with parents first.
pub(super) struct Forest<'a> {
    pub(super) members: Vec<Member<'a>>,
    /// True if it is worth tracing only when the root of another has too many rows.
    pub(super) is_last_resort: bool,
}

/// Compared field by field; the greatest is best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    covers_key: bool,
    column_count: usize,
    is_anchor: bool,
    position: Reverse<usize>,
}

/// A forest under construction.
pub(super) struct Builder<'a, 'b> {
    pub(super) tables: &'b Tables<'a>,
    pub(super) members: Vec<Member<'a>>,
    /// The tables that are not members yet.
    rest: Vec<usize>,
}

/// The preferred forest, followed by those that start at another table.
pub(super) fn grow<'a>(tables: &Tables<'a>) -> Vec<Forest<'a>> {
    let members = Builder::grow(tables, None);
    let mut rivals = BTreeSet::new();
    let mut starts = Vec::new();
    for member in &members {
        let (Some(table), Some(root)) = (member.index, root_of(&members, member).index) else {
            continue;
        };
        let own = tables.always[table].selectivity;
        let best = tables.selectivity(root);
        if table == root || best == Selectivity::Key || !tables.leads_to(table, root) {
            continue;
        }
        let is_root_literal = best < Selectivity::Input;
        if own >= Selectivity::LiteralId || own == Selectivity::Literal && is_root_literal {
            rivals.extend([table, root]);
            starts.push((Some(table), false));
        } else if tables.is_anchor(table) && (own > Selectivity::None || is_root_literal) {
            starts.push((Some(table), true));
        }
    }
    let others = starts.into_iter().take(FORESTS_MAX - 1);
    let others = others.map(|(first, is_last)| (Builder::grow(tables, first), is_last));
    let forest = |(mut members, is_last_resort): (Vec<Member<'a>>, bool)| {
        for member in &mut members {
            member.is_rival = member.index.is_some_and(|table| rivals.contains(&table));
        }
        Forest {
            members,
            is_last_resort,
        }
    };
    let all = std::iter::once((members, false)).chain(others);
    all.map(forest).collect()
}

/// A table that an OR narrows counts as a root.
fn root_of<'a, 'b>(members: &'b [Member<'a>], mut member: &'b Member<'a>) -> &'b Member<'a> {
    while let [path] = &member.paths[..]
        && let Some(link) = &path.link
    {
        member = &members[link.parent];
    }
    member
}

impl<'a, 'b> Builder<'a, 'b> {
    /// Where there is a choice, tables are put below the anchor.
    fn grow(tables: &'b Tables<'a>, first: Option<usize>) -> Vec<Member<'a>> {
        let mut builder = Self {
            tables,
            members: Vec::new(),
            rest: (0..tables.always.len()).collect(),
        };
        if let Some(table) = first {
            builder.attach(table, None);
        }
        while !builder.rest.is_empty() {
            let rest = builder.rest.iter();
            let links =
                rest.filter_map(|table| Some((*table, builder.best_link(&tables.always[*table])?)));
            match links.max_by(|(_, (first, _)), (_, (second, _))| first.cmp(second)) {
                Some((table, (_, link))) => builder.attach(table, Some(link)),
                None => builder.start_tree(),
            }
        }
        builder.members
    }

    pub(super) fn best_link(&self, child: &Constraints<'_>) -> Option<(Rank, Link)> {
        let parents = self.members.iter().enumerate();
        let parents = parents.filter(|(_, parent)| parent.is_traced && parent.index.is_some());
        let links = parents.filter_map(|(index, parent)| {
            let link = child.link(index, parent.table.relation)?;
            let mut key = child.table.definition.key.iter();
            let rank = Rank {
                covers_key: key
                    .all(|column| link.columns.contains(column) || child.fixed.contains(column)),
                column_count: link.columns.len(),
                is_anchor: [parent.table, child.table]
                    .iter()
                    .any(|table| Some(table.relation) == self.tables.anchor),
                position: Reverse(index),
            };
            Some((rank, link))
        });
        links.max_by(|(first, _), (second, _)| first.cmp(second))
    }

    /// Adds a member, and returns its position.
    pub(super) fn add(
        &mut self,
        table: TableUse<'a>,
        index: Option<usize>,
        paths: Vec<Path>,
    ) -> usize {
        let selectivity = paths.iter().map(|path| self.selectivity(path)).max();
        self.members.push(Member {
            table,
            paths,
            is_traced: super::can_trace(table.definition),
            is_rival: false,
            index,
            selectivity: selectivity.unwrap_or_default(),
        });
        self.rest.retain(|other| Some(*other) != index);
        self.members.len() - 1
    }

    /// The best of a path's own and its ancestors'.
    pub(super) fn selectivity(&self, path: &Path) -> Selectivity {
        let parents = path.link.iter().map(|link| &self.members[link.parent]);
        parents.fold(path.selectivity, |own, parent| own.max(parent.selectivity))
    }

    fn attach(&mut self, table: usize, link: Option<Link>) {
        let constraints = &self.tables.always[table];
        self.add(constraints.table, Some(table), vec![constraints.path(link)]);
    }

    /// Adds a table to which no member leads, except through an OR.
    fn start_tree(&mut self) {
        let tables = self.tables;
        let rest = self.rest.iter().copied();
        let weak = rest.filter(|table| tables.selectivity(*table) < Selectivity::Input);
        let routes = Vec::from_iter(weak.filter_map(|table| Route::find(self, table)));
        let root = self.selective_root(&routes);
        let route = routes.into_iter().max_by_key(|route| route.rank(tables));
        let beats = |root: usize, route: &Route| {
            tables.selectivity(root) >= route.selectivity.min(Selectivity::Input)
        };
        match (root, route) {
            (Some(root), Some(route)) if beats(root, &route) => self.attach(root, None),
            (_, Some(route)) => route.add_to(self),
            (Some(root), None) => self.attach(root, None),
            (None, None) => self.add_unselective_root(),
        }
    }

    /// The best root among the tables that neither one of `routes` nor another root would narrow.
    fn selective_root(&self, routes: &[Route]) -> Option<usize> {
        let tables = self.tables;
        let follows_any = |others: &[usize], table: usize| {
            others.iter().any(|other| tables.precedes(*other, table))
        };
        let is_candidate = |table: &usize| {
            let selectivity = tables.selectivity(*table);
            let is_narrower =
                |route: &Route| route.table == *table && route.selectivity > selectivity;
            let is_selective = match selectivity {
                Selectivity::None | Selectivity::Literal => false,
                Selectivity::LiteralId => !follows_any(&self.rest, *table),
                _ => true,
            };
            is_selective && !routes.iter().any(is_narrower)
        };
        let candidates = Vec::from_iter(self.rest.iter().copied().filter(is_candidate));
        let roots = candidates.iter().copied();
        let roots = roots.filter(|table| !follows_any(&candidates, *table));
        roots.max_by_key(|table| self.rank_as_root(*table))
    }

    /// Adds the anchor or the first table, or one with a literal that leads there.
    fn add_unselective_root(&mut self) {
        let tables = self.tables;
        let anchor = self.rest.iter().find(|table| tables.is_anchor(**table));
        let first = *anchor.unwrap_or(&self.rest[0]);
        // Listing it could scan a table that the statement itself reaches through an index.
        let is_traced = !tables.has_inputs || self.members.is_empty() || anchor.is_some();
        let is_candidate = |table: &usize| {
            let has_literal = tables.selectivity(*table) == Selectivity::Literal;
            *table == first || has_literal && tables.leads_to(*table, first)
        };
        let candidates = self.rest.iter().copied().filter(is_candidate);
        let root = candidates.max_by_key(|table| self.rank_as_root(*table));
        let position = self.members.len();
        self.attach(root.unwrap_or(first), None);
        self.members[position].is_traced &= is_traced;
    }

    fn rank_as_root(&self, table: usize) -> (Selectivity, usize, bool, Reverse<usize>) {
        let constraints = &self.tables.always[table];
        let columns = constraints.conditions.iter().flat_map(Node::input_columns);
        let columns = columns.filter(|column| !is_shared(constraints.table.definition, *column));
        (
            self.tables.selectivity(table),
            BTreeSet::from_iter(columns).len(),
            self.tables.is_anchor(table),
            Reverse(table),
        )
    }
}
