//! Collects what the graph says about each table: its own conditions, and its possible parents.

use std::cell::OnceCell;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use database::{Comparison, TableId};

use super::graph::{Branch, Graph, RelationId, TableUse, Vertex};
use super::{Conversion, Link, Path, Selectivity};
use crate::bind::Op;
use crate::predicate::{Node, Predicate};

/// For some columns of a table, the parent's column and how its value is converted.
type Pairs = BTreeMap<usize, (usize, Conversion)>;

/// What narrows one table, always or in one branch of an OR.
pub(super) struct Constraints<'a> {
    pub(super) table: TableUse<'a>,
    pub(super) conditions: Vec<Node>,
    pub(super) selectivity: Selectivity,
    /// True if the branch has a condition on the table's rows.
    pub(super) has_branch_test: bool,
    /// The columns that can have only one value in a result.
    pub(super) fixed: BTreeSet<usize>,
    /// By possible parent.
    pub(super) joins: BTreeMap<RelationId, Pairs>,
}

/// The stored tables of a graph, in its order.
pub(super) struct Tables<'a> {
    pub(super) graph: &'a Graph<'a>,
    pub(super) always: Vec<Constraints<'a>>,
    /// The anchor's relation.
    pub(super) anchor: Option<RelationId>,
    pub(super) has_inputs: bool,
    /// The tables that row-level security narrows to the caller.
    secured: Vec<TableId>,
    /// By table and branch.
    branches: Vec<Vec<OnceCell<Constraints<'a>>>>,
    /// For each table, those from which a chain of joins leads to it.
    sources: Vec<BTreeSet<usize>>,
}

impl<'a> Tables<'a> {
    pub(super) fn new(
        graph: &'a Graph<'a>,
        anchor: Option<RelationId>,
        has_inputs: bool,
        secured: Vec<TableId>,
    ) -> Self {
        let always = |table: &TableUse<'a>| Constraints::of(graph, *table, None);
        let branch_count = graph.disjunctions.last().map_or(0, |last| last.end);
        let branches = |_| Vec::from_iter((0..branch_count).map(|_| OnceCell::new()));
        let mut tables = Self {
            graph,
            always: graph.tables.iter().map(always).collect(),
            anchor,
            has_inputs,
            secured,
            branches: graph.tables.iter().map(branches).collect(),
            sources: Vec::new(),
        };
        let sources = (0..graph.tables.len()).map(|table| tables.find_sources(table));
        tables.sources = sources.collect();
        tables
    }

    pub(super) fn in_branch(&self, table: usize, branch: usize) -> &Constraints<'a> {
        let collect = || Constraints::of(self.graph, self.always[table].table, Some(branch));
        self.branches[table][branch].get_or_init(collect)
    }

    /// The table that is `relation`, if it can be a parent.
    pub(super) fn parent(&self, relation: RelationId) -> Option<usize> {
        let mut tables = self.graph.tables.iter();
        tables.position(|table| table.relation == relation && super::can_trace(table.definition))
    }

    pub(super) fn is_anchor(&self, table: usize) -> bool {
        Some(self.always[table].table.relation) == self.anchor
    }

    /// That of its own conditions and of row-level security, which yields to a parameter.
    pub(super) fn selectivity(&self, table: usize) -> Selectivity {
        let own = &self.always[table];
        if self.secured.contains(&own.table.id) {
            own.selectivity.max(Selectivity::LiteralId)
        } else {
            own.selectivity
        }
    }

    pub(super) fn leads_to(&self, from: usize, to: usize) -> bool {
        self.sources[to].contains(&from)
    }

    /// True if `first` can narrow `second`, but not the other way round, as in a left join.
    pub(super) fn precedes(&self, first: usize, second: usize) -> bool {
        self.leads_to(first, second) && !self.leads_to(second, first)
    }

    fn find_sources(&self, table: usize) -> BTreeSet<usize> {
        let mut found = BTreeSet::from([table]);
        let mut pending = vec![table];
        while let Some(child) = pending.pop() {
            let relations = self.always[child].joins.keys();
            let parents = relations.filter_map(|relation| self.parent(*relation));
            pending.extend(parents.filter(|parent| found.insert(*parent)));
        }
        found
    }
}

impl<'a> Constraints<'a> {
    pub(super) fn of(graph: &Graph<'a>, table: TableUse<'a>, branch: Branch) -> Self {
        let mut constraints = Self {
            table,
            conditions: Vec::new(),
            selectivity: Selectivity::None,
            has_branch_test: false,
            fixed: BTreeSet::new(),
            joins: BTreeMap::new(),
        };
        let relation = table.relation;
        let tests = graph
            .tests
            .iter()
            .filter(|test| test.branch.is_none() || test.branch == branch);
        let tests = Vec::from_iter(tests.filter_map(|test| Some((test, test.node.as_ref()?))));
        for (test, node) in &tests {
            if test.column.is_none() && test.relation.is_none_or(|tested| tested == relation) {
                constraints.conditions.push(Node::clone(node));
                constraints.has_branch_test |= test.branch.is_some() && test.relation.is_some();
            }
        }
        for (column, definition) in table.definition.columns.iter().enumerate() {
            let sources = graph.sources(Vertex { relation, column }, branch);
            for (test, node) in &tests {
                let is_equality =
                    matches!(test.expr.op, Op::Compare(Ordering::Equal, _) | Op::In(_));
                if let Some((tested, tested_type)) = test.column
                    && sources.contains(&tested)
                    && (is_equality || definition.comparison >= tested_type.comparison)
                {
                    constraints.conditions.push(node.on_column(column));
                    constraints.has_branch_test |= test.branch.is_some();
                    constraints.fixed.extend(
                        matches!(node, Node::Compare(_, Ordering::Equal, ..)).then_some(column),
                    );
                }
            }
            if !constraints.fixed.contains(&column) {
                for (source, conversion) in graph.converted_sources(&sources, branch) {
                    constraints.add_join(column, source, conversion);
                }
                let conversion = match definition.comparison {
                    Comparison::Folded => Conversion::Folded,
                    Comparison::None | Comparison::Equality | Comparison::Order => Conversion::None,
                };
                for source in sources {
                    constraints.add_join(column, source, conversion);
                }
            }
        }
        constraints.selectivity = Selectivity::of(&constraints.conditions, table.definition);
        constraints
    }

    /// Its join with `relation`, whose reach has the index `parent`.
    pub(super) fn link(&self, parent: usize, relation: RelationId) -> Option<Link> {
        let pairs = self.joins.get(&relation)?;
        Some(Link {
            parent,
            parent_columns: pairs.values().map(|(column, _)| *column).collect(),
            conversions: pairs.values().map(|(_, conversion)| *conversion).collect(),
            columns: pairs.keys().copied().collect(),
        })
    }

    pub(super) fn path(&self, link: Option<Link>) -> Path {
        Path {
            filter: Predicate(Node::All(self.conditions.clone())),
            selectivity: self.selectivity,
            link,
        }
    }

    fn add_join(&mut self, column: usize, source: Vertex, conversion: Conversion) {
        let pairs = self.joins.entry(source.relation).or_default();
        let mut conversions = pairs.values().map(|(_, conversion)| *conversion);
        // A second array would multiply the join values.
        if conversion != Conversion::Elements || conversions.all(|other| other != conversion) {
            pairs.insert(column, (source.column, conversion));
        }
    }
}
