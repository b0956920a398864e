//! Divides a result into partitions that can be read alone.
//!
//! ```sql
//! select i.title, count(c.id) from issues i left join comments c on c.issue_id = i.id
//! group by i.id order by i.rank limit 25
//! ```
//!
//! Each row belongs to one issue, so `issues` is the *anchor*. After a comment on issue 7, the same
//! statement with `where i.id = 7` gives the only rows that can have changed. It also selects
//! `i.id` and `i.rank`, which say what they replace and where they go. If the 25th row has the rank
//! 40, `rank <= 40` is the *boundary*: no other issue, nor any of their comments, affects the
//! result.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use database::{Comparison, Row, Type, Value};

use super::constraints::Constraints;
use super::forest::Member;
use super::graph::{Graph, RelationId, TableUse};
use crate::audit::Audit;
use crate::bind::{ColumnRef, Expr, Limit, Op, Select};
use crate::clause;
use crate::error::PlanError;
use crate::input::Template;
use crate::planner::{Planner, Prepared};
use crate::predicate::{Collation, Node, Operand, Predicate};
use crate::text::Text;
use crate::window::SortKey;

/// How the rows of a result are assigned to the rows or groups of one table.
#[derive(Clone, Debug)]
pub struct Partitioning {
    /// The index of that table's reach.
    pub anchor: usize,
    /// Its columns that identify a partition: the primary key, or those of GROUP BY.
    pub columns: Vec<usize>,
    /// Their positions in a row of `select`.
    pub positions: Vec<usize>,
    /// Reads the whole result, with further columns for the partition and the order.
    pub select: Template,
    /// The number of its columns.
    pub width: usize,
    /// Reads the partition whose values follow the inputs. An OFFSET rules it out.
    pub select_one: Option<Template>,
    /// True if the tables below the anchor do not decide which of its rows are returned. Only those
    /// that were returned then need a trace.
    pub is_display_only: bool,
    order: Vec<Term>,
    limit: Limit,
}

#[derive(Clone, Debug)]
struct Term {
    key: SortKey,
    /// False if only the database can order two different strings.
    is_exact: bool,
    /// The anchor's column, if the term is one, and whether it can be NULL.
    stored: Option<(usize, bool)>,
}

impl Partitioning {
    /// The LIMIT, or `usize::MAX`.
    pub fn limit(&self, inputs: &[Row]) -> usize {
        self.limit.rows(inputs)
    }

    /// The values that identify the partition of a result's row.
    pub fn of<'a>(&self, row: &'a [Value]) -> impl Iterator<Item = &'a Value> + Clone {
        self.positions.iter().map(move |position| &row[*position])
    }

    /// Orders two rows of a result, unless only the database can. The partition breaks ties.
    pub fn compare(&self, first: &[Value], second: &[Value]) -> Option<Ordering> {
        for Term { key, is_exact, .. } in &self.order {
            match (
                key.compare(first, second),
                &first[key.column],
                &second[key.column],
            ) {
                (Ordering::Equal, ..) => {}
                (_, Value::Text(_), Value::Text(_)) if !is_exact => return None,
                (order, ..) => return Some(order),
            }
        }
        Some(self.of(first).cmp(self.of(second)))
    }

    /// True if ORDER BY does not distinguish two rows of a result.
    pub fn is_tie(&self, first: &[Value], second: &[Value]) -> bool {
        self.order
            .iter()
            .all(|term| first[term.key.column] == second[term.key.column])
    }

    /// False if the database might not understand the values of a boundary at `last`.
    pub fn can_bound(&self, last: &[Value]) -> bool {
        let mut values = self
            .stored_terms()
            .into_iter()
            .map(|(key, ..)| &last[key.column]);
        values.all(|value| !matches!(value, Value::Text(_)) || super::can_look_up(value))
    }

    /// Matches the anchor's rows that do not sort after `last`, as far as their columns tell.
    pub fn boundary(&self, last: &[Value]) -> Predicate {
        let mut rest = Node::All(Vec::new());
        for (key, column, is_nullable) in self.stored_terms().into_iter().rev() {
            let value = &last[key.column];
            let earlier = if key.is_descending {
                Ordering::Greater
            } else {
                Ordering::Less
            };
            let compare = |wanted| {
                Node::Compare(
                    column,
                    wanted,
                    key.collation,
                    Operand::Literal(value.clone()),
                )
            };
            let is_null = Node::IsNull(column);
            // Unlike `a < 1 OR a = 1 AND …`, this form is a range for an index.
            let within = |rest| {
                Node::All(vec![
                    compare(earlier.reverse()).negated(true),
                    Node::Any(vec![compare(earlier), rest]),
                ])
            };
            rest = match (value, key.nulls_first) {
                (Value::Null, true) => Node::All(vec![is_null, rest]),
                (Value::Null, false) => Node::Any(vec![is_null.negated(true), rest]),
                (_, true) if is_nullable => Node::Any(vec![is_null, within(rest)]),
                _ => within(rest),
            };
        }
        Predicate(rest)
    }

    /// True if a result's `row` is outside the [`boundary`](Self::boundary) of `last`.
    pub fn is_beyond(&self, row: &[Value], last: &[Value]) -> bool {
        let mut orders = self
            .stored_terms()
            .into_iter()
            .map(|(key, ..)| key.compare(row, last));
        orders.find(|order| order.is_ne()) == Some(Ordering::Greater)
    }

    /// The leading terms of the order that are the anchor's columns.
    fn stored_terms(&self) -> Vec<(SortKey, usize, bool)> {
        let stored = |term: &Term| {
            term.stored
                .map(|(column, is_nullable)| (term.key, column, is_nullable))
        };
        self.order.iter().map_while(stored).collect()
    }
}

/// The parts of a [`Partitioning`] that depend on the forest.
#[derive(Clone, Copy, Debug)]
pub(super) struct Placement {
    pub(super) anchor: usize,
    pub(super) is_display_only: bool,
}

/// The table by which a result can be partitioned.
pub(super) struct Anchor<'a> {
    pub(super) table: TableUse<'a>,
    /// Its columns that identify a partition, each with its name in the outermost SELECT.
    columns: Vec<(usize, ColumnRef)>,
    is_key: bool,
    select: &'a Select,
}

impl<'a> Anchor<'a> {
    /// Prefers the table that gives the result its order, and then the first.
    pub(super) fn find(graph: &Graph<'a>, audit: &Audit) -> Option<Self> {
        let select = graph
            .tree
            .root
            .select
            .as_deref()
            .filter(|_| graph.tree.root.is_transparent)?;
        if select.is_distinct || select.has_totals || !select.windows.is_empty() {
            return None;
        }
        let visible = select.from.iter().flat_map(|&occurrence| {
            (0..graph.tree.occurrences[occurrence].fields.len())
                .map(move |column| ColumnRef { occurrence, column })
        });
        let may_select = |name: &ColumnRef| {
            let table = graph.tree.occurrences[name.occurrence].table;
            table.is_none_or(|id| !audit.denied_columns.contains(&(id, name.column)))
        };
        let usable = Vec::from_iter(visible.filter(may_select).filter(|column| {
            select.groups.is_empty()
                || select
                    .groups
                    .iter()
                    .any(|term| term.column() == Some(*column))
        }));
        let sorted = select
            .order
            .first()
            .and_then(|term| graph.base(term.expr.column()?));
        let anchors = graph
            .tables
            .iter()
            .filter_map(|table| Self::of(graph, select, *table, &usable));
        anchors.min_by_key(|anchor| {
            sorted.is_none_or(|vertex| vertex.relation != anchor.table.relation)
        })
    }

    pub(super) fn placement(&self, graph: &Graph<'_>, forest: &[Member<'_>]) -> Placement {
        let is_anchor = |member: &Member<'_>| {
            member.table.relation == self.table.relation && member.index.is_some()
        };
        let anchor = forest.iter().position(is_anchor);
        let anchor = anchor.expect("every table is in the forest");
        let is_display_only = displayed(graph, self.select)
            .is_some_and(|displayed| descendants(forest, anchor).is_subset(&displayed));
        Placement {
            anchor,
            is_display_only: is_display_only
                && self.is_key
                && graph.tree.root.limit.is_some()
                && self.select.from.contains(&self.table.occurrence),
        }
    }

    fn of(
        graph: &Graph<'a>,
        select: &'a Select,
        table: TableUse<'a>,
        usable: &[ColumnRef],
    ) -> Option<Self> {
        let own = BTreeMap::from_iter(usable.iter().filter_map(|name| {
            let vertex = graph
                .base(*name)
                .filter(|vertex| vertex.relation == table.relation)?;
            let column = &table.definition.columns[vertex.column];
            graph
                .can_equate(column, column)
                .then_some((vertex.column, *name))
        }));
        let key = table
            .definition
            .key
            .iter()
            .map(|column| Some((*column, *own.get(column)?)));
        let key: Option<Vec<_>> = key.collect();
        let is_key = key.is_some();
        // One group of a folded column can have several values.
        let is_exact = |(column, _): &(usize, ColumnRef)| {
            table.definition.columns[*column].comparison != Comparison::Folded
        };
        let grouped = || Vec::from_iter(own.into_iter().filter(is_exact));
        let columns = key.or_else(|| (!select.groups.is_empty()).then(grouped))?;
        let fixed = Constraints::of(graph, table, None).fixed;
        let has_several = columns.iter().any(|(column, _)| !fixed.contains(column));
        has_several.then_some(Self {
            table,
            columns,
            is_key,
            select,
        })
    }
}

impl Planner<'_> {
    pub(super) async fn partition(
        &mut self,
        prepared: &Prepared,
        graph: &Graph<'_>,
        anchor: &Anchor<'_>,
        placement: Placement,
    ) -> Result<Partitioning, PlanError> {
        let root = &prepared.tree.root;
        let limit = root.page_size.ok_or("its LIMIT is computed")?;
        let mut list = SelectList {
            prepared,
            select: anchor.select,
            added: Vec::new(),
        };
        let positions = Vec::from_iter(anchor.columns.iter().map(|(_, name)| list.column(*name)));
        let sorted = anchor.select.order.iter().map(|term| list.expr(&term.expr));
        let sorted: Vec<_> = sorted
            .collect::<Option<_>>()
            .ok_or("its order cannot be selected")?;
        let mut text = prepared.text.clone();
        clause::add_columns(&mut text, &list.added)?;
        let whole = self.prepare_variant(text.clone(), prepared).await?;

        let equalities = anchor.columns.iter().zip(self.inputs.all.len()..);
        let equalities =
            equalities.map(|((_, name), input)| format!("{} = ${input}", list.name(*name)));
        let condition = Text::new(&Vec::from_iter(equalities).join(" AND "), text.dialect)?;
        clause::restrict(&mut text, &condition)?;
        let one = self.prepare_variant(text, prepared).await?;

        Ok(Partitioning {
            anchor: placement.anchor,
            columns: anchor.columns.iter().map(|(column, _)| *column).collect(),
            positions,
            order: order(graph, anchor, &whole, &sorted).ok_or("it sorts by an operator")?,
            width: whole.description.columns.len(),
            select: whole.template,
            select_one: root.limit.map(|_| one.template),
            is_display_only: placement.is_display_only,
            limit,
        })
    }
}

/// Finds values in a select list, and adds those that it lacks.
struct SelectList<'a> {
    prepared: &'a Prepared,
    select: &'a Select,
    added: Vec<String>,
}

impl SelectList<'_> {
    fn column(&mut self, column: ColumnRef) -> usize {
        let position = self
            .select
            .items
            .iter()
            .position(|item| item.column() == Some(column));
        position.unwrap_or_else(|| self.add(&self.name(column)))
    }

    fn expr(&mut self, expr: &Expr) -> Option<usize> {
        if let Some(column) = expr.column() {
            return Some(self.column(column));
        }
        let position = self
            .select
            .items
            .iter()
            .position(|item| std::ptr::eq(&**item, expr));
        position.or_else(|| {
            // In SQLite, `ORDER BY name COLLATE NOCASE` and `ORDER BY +1` can mean an item.
            let operand = if matches!(expr.op, Op::Collate) {
                &expr.args[0]
            } else {
                expr
            };
            let is_plain_name = operand.column().is_some() && !operand.sql.contains('.');
            let is_ambiguous = is_plain_name
                || expr.contains(&|op| matches!(op, Op::Name))
                || !expr
                    .contains(&|op| matches!(op, Op::Column(_) | Op::Aggregate(_) | Op::Rows(_)));
            let text = self
                .prepared
                .text
                .excerpt(&expr.sql)
                .filter(|_| !is_ambiguous)?;
            Some(self.add(&text.to_string()))
        })
    }

    fn add(&mut self, sql: &str) -> usize {
        let position = self.select.items.len() + self.added.len();
        self.added.push(format!("{sql} AS _tidings_at_{position}"));
        position
    }

    fn name(&self, column: ColumnRef) -> String {
        let occurrence = &self.prepared.tree.occurrences[column.occurrence];
        occurrence.column_sql(column.column, self.prepared.text.dialect)
    }
}

/// `positions` has the column of `whole` for each term of ORDER BY.
fn order(
    graph: &Graph<'_>,
    anchor: &Anchor<'_>,
    whole: &Prepared,
    positions: &[usize],
) -> Option<Vec<Term>> {
    let is_null_greatest = whole.text.dialect.is_null_greatest();
    let terms = anchor
        .select
        .order
        .iter()
        .zip(positions)
        .map(|(term, &position)| {
            let is_descending = term.is_descending?;
            let is_time = whole.description.columns.get(position)?.1 == Type::Time;
            let definition = graph.operand(&term.expr).map(|(_, column)| column);
            let definition = definition.filter(|column| column.comparison == Comparison::Order);
            let base = term
                .expr
                .column()
                .and_then(|column| graph.base(column))
                .filter(|vertex| {
                    vertex.relation == anchor.table.relation
                        && (anchor.is_key
                            || anchor
                                .columns
                                .iter()
                                .any(|(column, _)| *column == vertex.column))
                });
            let stored = base.zip(definition.filter(|column| column.is_captured));
            Some(Term {
                key: SortKey {
                    column: position,
                    is_descending,
                    nulls_first: term
                        .nulls_first
                        .unwrap_or(is_descending == is_null_greatest),
                    collation: if is_time {
                        Collation::Time
                    } else {
                        Collation::Plain
                    },
                },
                is_exact: is_time || definition.is_some(),
                stored: stored.map(|(vertex, column)| (vertex.column, column.is_nullable)),
            })
        });
    terms.collect()
}

/// The relations that neither remove nor move a row of `select`: the right sides of its left joins,
/// and the subqueries of its select list. Returns `None` if that is not certain.
fn displayed(graph: &Graph<'_>, select: &Select) -> Option<BTreeSet<RelationId>> {
    let left_joins = select.joins.iter().filter(|join| join.keeps_left);
    let optional = BTreeSet::from_iter(left_joins.flat_map(|join| join.right.iter().copied()));
    let order = select.order.iter().map(|term| &term.expr);
    let mut required = select.from.iter().filter(|id| !optional.contains(id));
    if select.has_having
        || graph.tree.has_opaque_names
        || select.joins.iter().any(|join| join.keeps_right)
        || required.any(|id| graph.tree.occurrences[*id].table.is_none())
        || select
            .items
            .iter()
            .chain(order.clone())
            .any(|expr| expr.has_unknown_call())
    {
        return None;
    }
    let mut relations = BTreeSet::from_iter(optional.iter().map(|id| graph.occurrences[id]));
    relations.extend(select.exprs.iter().filter_map(|expr| graph.subquery(expr)));
    for part in select.filters().chain(order).flat_map(|expr| expr.parts()) {
        match &part.op {
            Op::Rows(query) if query.outer.as_ref()?.is_disjoint(&optional) => {
                relations.remove(&graph.subquery(part)?);
            }
            Op::Column(column) if !optional.contains(&column.occurrence) => {}
            Op::Aggregate(_) | Op::Column(_) | Op::Name | Op::Rows(_) => return None,
            _ => {}
        }
    }
    Some(
        relations
            .into_iter()
            .flat_map(|id| graph.relations[id].span.clone())
            .collect(),
    )
}

fn descendants(forest: &[Member<'_>], ancestor: usize) -> BTreeSet<RelationId> {
    let mut found = BTreeSet::new();
    for member in forest {
        let mut links = member.paths.iter().flat_map(|path| &path.link);
        if links.any(|link| {
            link.parent == ancestor || found.contains(&forest[link.parent].table.relation)
        }) {
            found.insert(member.table.relation);
        }
    }
    found
}
