//! Chooses one way through the graph to each table. Any choice is correct; a good one is narrow.
//!
//! The table with the strongest condition on inputs becomes a root. Every table that an edge leads
//! to is then attached, joins on a primary key first. This repeats with the remaining tables.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use database::Type;

use super::graph::{Branch, Graph, RelationId, TableUse, Vertex};
use super::{Link, Path};
use crate::bind::Op;
use crate::predicate::Node;

pub(super) struct Member<'a> {
    pub(super) table: TableUse<'a>,
    pub(super) paths: Vec<Path>,
    pub(super) is_traced: bool,
}

/// What narrows one table, always or in one branch of an OR.
pub(super) struct Constraints<'a> {
    table: TableUse<'a>,
    conditions: Vec<Node>,
    /// The columns that can have only one value in a result.
    pub(super) fixed: BTreeSet<usize>,
    /// For each possible parent, its column for some of this table's columns.
    joins: BTreeMap<RelationId, BTreeMap<usize, usize>>,
}

/// Compared field by field; the greatest is best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    covers_key: bool,
    column_count: usize,
    is_anchor: bool,
    position: Reverse<usize>,
}

struct Forest<'a> {
    members: Vec<Member<'a>>,
    anchor: Option<RelationId>,
}

/// Orders the tables with parents first. Where there is a choice, they are put below `anchor`.
pub(super) fn grow<'a>(
    graph: &Graph<'a>,
    anchor: Option<RelationId>,
    has_inputs: bool,
) -> Vec<Member<'a>> {
    let mut forest = Forest {
        members: Vec::new(),
        anchor,
    };
    let mut rest = Vec::from_iter(
        graph
            .tables
            .iter()
            .map(|table| Constraints::of(graph, *table, None)),
    );
    while let Some(root) = rest.iter().max_by_key(|table| table.rank_as_root(anchor)) {
        let links = rest
            .iter()
            .filter_map(|table| Some((table, forest.best_link(table)?)));
        let root_path = Path::new(root.conditions.clone(), None);
        let mut member = if let Some((child, (_, link))) =
            links.max_by(|(_, (first, _)), (_, (second, _))| first.cmp(second))
        {
            child.member(vec![Path::new(child.conditions.clone(), Some(link))])
        } else if root_path.is_selective {
            root.member(vec![root_path])
        } else if let Some(member) = rest
            .iter()
            .find_map(|table| forest.through_or(graph, table))
        {
            member
        } else {
            // Listing it could scan a table that the statement itself reaches through an index.
            let is_traced =
                !has_inputs || forest.members.is_empty() || Some(root.table.relation) == anchor;
            Member {
                is_traced,
                ..root.member(vec![root_path])
            }
        };
        member.is_traced &= !member.table.definition.key.is_empty();
        rest.retain(|other| other.table.relation != member.table.relation);
        forest.members.push(member);
    }
    forest.members
}

impl<'a> Forest<'a> {
    fn best_link(&self, child: &Constraints<'_>) -> Option<(Rank, Link)> {
        let parents = self
            .members
            .iter()
            .enumerate()
            .filter(|(_, parent)| parent.is_traced);
        let links = parents.filter_map(|(index, parent)| {
            let pairs = child.joins.get(&parent.table.relation)?;
            let mut key = child.table.definition.key.iter();
            let rank = Rank {
                covers_key: key
                    .all(|column| pairs.contains_key(column) || child.fixed.contains(column)),
                column_count: pairs.len(),
                is_anchor: [parent.table, child.table]
                    .iter()
                    .any(|table| Some(table.relation) == self.anchor),
                position: Reverse(index),
            };
            let link = Link {
                parent: index,
                parent_columns: pairs.values().copied().collect(),
                columns: pairs.keys().copied().collect(),
            };
            Some((rank, link))
        });
        links.max_by(|(first, _), (second, _)| first.cmp(second))
    }

    /// Finds an OR that narrows the table in every branch.
    fn through_or(&self, graph: &Graph<'a>, always: &Constraints<'a>) -> Option<Member<'a>> {
        let path = |branch| {
            let constraints = Constraints::of(graph, always.table, Some(branch));
            let link = self.best_link(&constraints).map(|(_, link)| link);
            let is_narrower =
                link.is_some() || constraints.conditions.len() > always.conditions.len();
            is_narrower.then(|| Path::new(constraints.conditions, link))
        };
        let paths =
            |branches: &Range<usize>| branches.clone().map(path).collect::<Option<Vec<_>>>();
        // A branch on inputs alone fits any table. A link shows that the OR concerns this one.
        let has_link = |paths: &Vec<Path>| paths.iter().any(|path| path.link.is_some());
        graph
            .disjunctions
            .iter()
            .filter_map(paths)
            .find(has_link)
            .map(|paths| always.member(paths))
    }
}

impl<'a> Constraints<'a> {
    pub(super) fn of(graph: &Graph<'a>, table: TableUse<'a>, branch: Branch) -> Self {
        let mut constraints = Self {
            table,
            conditions: Vec::new(),
            fixed: BTreeSet::new(),
            joins: BTreeMap::new(),
        };
        let tests = graph
            .tests
            .iter()
            .filter(|test| test.branch.is_none() || test.branch == branch);
        let tests = Vec::from_iter(tests.filter_map(|test| Some((test, test.node.as_ref()?))));
        for (test, node) in &tests {
            if test.column.is_none()
                && test
                    .relation
                    .is_none_or(|relation| relation == table.relation)
            {
                constraints.conditions.push(Node::clone(node));
            }
        }
        for (column, definition) in table.definition.columns.iter().enumerate() {
            let sources = graph.sources(
                Vertex {
                    relation: table.relation,
                    column,
                },
                branch,
            );
            for (test, node) in &tests {
                let is_equality =
                    matches!(test.expr.op, Op::Compare(Ordering::Equal, _) | Op::In(_));
                if let Some((tested, tested_type)) = test.column
                    && sources.contains(&tested)
                    && (is_equality || definition.comparison >= tested_type.comparison)
                {
                    constraints.conditions.push(node.on_column(column));
                    constraints.fixed.extend(
                        matches!(node, Node::Compare(_, Ordering::Equal, ..)).then_some(column),
                    );
                }
            }
            if !constraints.fixed.contains(&column) {
                for source in sources {
                    constraints
                        .joins
                        .entry(source.relation)
                        .or_default()
                        .insert(column, source.column);
                }
            }
        }
        constraints
    }

    fn rank_as_root(&self, anchor: Option<RelationId>) -> Rank {
        let table = self.table.definition;
        let columns = BTreeSet::from_iter(self.conditions.iter().flat_map(Node::input_columns));
        let has_many_values =
            |column: &&usize| !matches!(table.columns[**column].kind, Type::Bool | Type::Enum);
        Rank {
            covers_key: !table.key.is_empty()
                && table.key.iter().all(|column| columns.contains(column)),
            column_count: columns.iter().filter(has_many_values).count(),
            is_anchor: Some(self.table.relation) == anchor,
            position: Reverse(self.table.relation),
        }
    }

    const fn member(&self, paths: Vec<Path>) -> Member<'a> {
        Member {
            table: self.table,
            paths,
            is_traced: true,
        }
    }
}
