//! Finds the conditions by which a table can be narrowed without changing a statement's result.
//!
//! A vertex is a column of one use of a table or subquery. An edge from `a.x` to `b.y` says that a
//! row of `b` matters only if its `y` equals the `x` of a row of `a` that matters.
//!
//! | SQL | edges |
//! |---|---|
//! | `a join b on a.x = b.y` | both ways |
//! | `a left join b on a.x = b.y` | only to `b`, because every row of `a` is returned |
//! | `a left join b on a.x = b.y where b.z = 1` | both ways, because `a` must have a match |
//! | `a join b on cast(a.x as text) = b.y` | only to `b`, with a conversion |
//! | `not exists (select from b where b.y = a.x)` | only to `b` |
//! | `(select y from b) d` | both ways between `b.y` and `d.y` |
//! | `(select y from b limit 5) d` | only to `d`, because any row of `b` can displace another |
//!
//! Edges are transitive. Each use of a view or CTE has its own vertices.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use database::{Catalog, Column, Comparison, Dialect, Table, TableId, Type};

use super::{Conversion, implied};
use crate::bind::{ColumnRef, Expr, Join, OccurrenceId, Op, Query, Select, Tree};
use crate::predicate::Node;

/// Views that each use the previous one twice would double the number at each step.
const RELATIONS_MAX: usize = 200;

/// An OR with more sides narrows nothing.
const BRANCHES_MAX: usize = 8;

/// One use of a table or a subquery: an index into [`Graph::relations`].
pub(super) type RelationId = usize;

/// The side of an OR in which an edge or a test holds, or `None` if it always does.
pub(super) type Branch = Option<usize>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Vertex {
    pub(super) relation: RelationId,
    pub(super) column: usize,
}

#[derive(Default)]
pub(super) struct Relation<'a> {
    /// For each column, a stored one whose values compare in the same way.
    types: Vec<Option<&'a Column>>,
    /// The columns on which any condition can be moved to a stored column, and that column.
    pub(super) bases: BTreeMap<usize, Vertex>,
    /// This relation and those inside it.
    pub(super) span: Range<RelationId>,
}

/// A relation that is a stored table.
#[derive(Clone, Copy)]
pub(super) struct TableUse<'a> {
    pub(super) relation: RelationId,
    pub(super) occurrence: OccurrenceId,
    pub(super) id: TableId,
    pub(super) definition: &'a Arc<Table>,
}

/// A condition that every row which matters must meet.
pub(super) struct Test<'a> {
    pub(super) expr: Arc<Expr>,
    pub(super) occurrence: OccurrenceId,
    /// `None` for a condition on inputs alone.
    pub(super) relation: Option<RelationId>,
    /// Its only column, if it rejects NULL. It then holds along that column's edges too.
    pub(super) column: Option<(Vertex, &'a Column)>,
    pub(super) branch: Branch,
    /// Its compiled form.
    pub(super) node: Option<Node>,
}

pub(super) struct Graph<'a> {
    pub(super) tree: &'a Tree,
    pub(super) relations: Vec<Relation<'a>>,
    pub(super) tables: Vec<TableUse<'a>>,
    pub(super) tests: Vec<Test<'a>>,
    /// The branches of each OR.
    pub(super) disjunctions: Vec<Range<usize>>,
    /// The latest use of each occurrence.
    pub(super) occurrences: BTreeMap<OccurrenceId, RelationId>,
    /// The latest use of each subquery in an expression, by its address.
    subqueries: BTreeMap<usize, RelationId>,
    /// The sources of the edges that end at each vertex.
    edges: BTreeMap<Vertex, Vec<(Vertex, Branch)>>,
    /// Likewise for the edges that convert a value. No test holds along them.
    converting_edges: BTreeMap<Vertex, Vec<(Vertex, Branch, Conversion)>>,
    pub(super) catalog: &'a Catalog,
}

/// The occurrences whose rows a condition discards.
#[derive(Clone, Copy)]
struct Target<'a> {
    occurrences: &'a [OccurrenceId],
    branch: Branch,
}

impl<'a> Graph<'a> {
    /// Returns the cause if the statement's joins cannot be analysed.
    pub(super) fn of(tree: &'a Tree, catalog: &'a Catalog) -> Result<Self, String> {
        let mut graph = Self {
            tree,
            relations: Vec::new(),
            tables: Vec::new(),
            tests: Vec::new(),
            disjunctions: Vec::new(),
            occurrences: BTreeMap::new(),
            subqueries: BTreeMap::new(),
            edges: BTreeMap::new(),
            converting_edges: BTreeMap::new(),
            catalog,
        };
        if graph.add_query(&tree.root).is_none() {
            return Err(format!(
                "the query has over {RELATIONS_MAX} uses of tables and subqueries"
            ));
        }
        if graph.occurrences.len() != tree.occurrences.len() {
            let cause = "no FROM clause leads to one of its tables, as in an unused CTE";
            return Err(cause.into());
        }
        Ok(graph)
    }

    /// True if the statement reads one table, and each of its conditions has an exact test.
    pub(super) fn has_compiled_all_conditions(&self) -> bool {
        let (Some(select), [table]) = (&self.tree.root.select, &self.tables[..]) else {
            return false;
        };
        let is_exact = |column: ColumnRef| {
            let definition = table.definition.columns.get(column.column);
            definition.is_some_and(|definition| definition.comparison >= Comparison::Equality)
        };
        select.conditions.iter().all(|condition| {
            let mut columns = condition.parts().into_iter().filter_map(Expr::column);
            let mut tests = self.tests.iter().filter(|test| test.branch.is_none());
            columns.all(is_exact)
                && tests.any(|test| Arc::ptr_eq(&test.expr, condition) && test.node.is_some())
        })
    }

    /// The vertices from which edges lead to `vertex`, and itself.
    pub(super) fn sources(&self, vertex: Vertex, branch: Branch) -> BTreeSet<Vertex> {
        let mut found = BTreeSet::from([vertex]);
        let mut pending = vec![vertex];
        while let Some(next) = pending.pop() {
            for (source, condition) in self.edges.get(&next).into_iter().flatten() {
                if (condition.is_none() || *condition == branch) && found.insert(*source) {
                    pending.push(*source);
                }
            }
        }
        found
    }

    /// The vertices whose converted values lead to one of `vertices`.
    pub(super) fn converted_sources(
        &self,
        vertices: &BTreeSet<Vertex>,
        branch: Branch,
    ) -> Vec<(Vertex, Conversion)> {
        let mut found = Vec::new();
        let edges = |vertex| self.converting_edges.get(vertex);
        for (source, condition, conversion) in vertices.iter().filter_map(edges).flatten() {
            if condition.is_none() || *condition == branch {
                let sources = self.sources(*source, branch).into_iter();
                found.extend(sources.map(|vertex| (vertex, *conversion)));
            }
        }
        found
    }

    /// The stored column to which any condition on `column` can be moved.
    pub(super) fn base(&self, column: ColumnRef) -> Option<Vertex> {
        let relation = &self.relations[*self.occurrences.get(&column.occurrence)?];
        let is_optional = self.tree.occurrences[column.occurrence].is_optional;
        relation
            .bases
            .get(&column.column)
            .copied()
            .filter(|_| !is_optional)
    }

    /// The column that `expr` is, and its type.
    pub(super) fn operand(&self, expr: &Expr) -> Option<(Vertex, &'a Column)> {
        // Postgres stores a view's comparisons of `varchar` columns with these casts.
        if matches!(&expr.op, Op::Cast(_)) && expr.sql.ends_with("::TEXT") {
            return self
                .operand(&expr.args[0])
                .filter(|(_, column)| column.kind == Type::Text);
        }
        self.vertex(expr.column()?)
    }

    /// True if an equality of the two columns can be an edge.
    pub(super) fn can_equate(&self, first: &Column, second: &Column) -> bool {
        let is_folded =
            |column: &Column| column.is_captured && column.comparison == Comparison::Folded;
        match (self.catalog.dialect, first.kind) {
            // Under two collations, equality would not be transitive.
            _ if is_folded(first) && is_folded(second) => first.collation == second.collation,
            // The other can have more digits.
            (Dialect::Mysql, Type::Time) if first.type_name != "date" => {
                first.is_captured && std::ptr::eq(first, second)
            }
            _ => are_comparable(first, second),
        }
    }

    fn equated(
        &self,
        first: Option<(Vertex, &Column)>,
        second: Option<(Vertex, &Column)>,
    ) -> Option<(Vertex, Vertex)> {
        let (first, first_type) = first?;
        let (second, second_type) = second?;
        self.can_equate(first_type, second_type)
            .then_some((first, second))
    }

    pub(super) fn subquery(&self, expr: &Expr) -> Option<RelationId> {
        self.subqueries
            .get(&std::ptr::from_ref(expr).addr())
            .copied()
    }

    fn vertex(&self, column: ColumnRef) -> Option<(Vertex, &'a Column)> {
        self.typed(*self.occurrences.get(&column.occurrence)?, column.column)
    }

    fn typed(&self, relation: RelationId, column: usize) -> Option<(Vertex, &'a Column)> {
        Some((
            Vertex { relation, column },
            (*self.relations[relation].types.get(column)?)?,
        ))
    }

    fn add_query(&mut self, query: &Query) -> Option<RelationId> {
        let relation = Some(self.relations.len()).filter(|count| *count <= RELATIONS_MAX)?;
        self.relations.push(Relation::default());
        for select in &query.branches {
            self.add_select(select)?;
        }
        self.add_subqueries(&query.exprs)?;
        self.relations[relation].span = relation..self.relations.len();
        if query.is_transparent {
            for column in 0..query.branches[0].items.len() {
                let column_type = self.add_output(query, Vertex { relation, column });
                self.relations[relation].types.push(column_type);
            }
        }
        Some(relation)
    }

    /// Connects a column of a subquery with the columns that it selects, and returns its type.
    fn add_output(&mut self, query: &Query, output: Vertex) -> Option<&'a Column> {
        let items = query.branches.iter().map(|select| {
            let column = select.items.get(output.column)?.column()?;
            Some((select, column, self.vertex(column)?))
        });
        let items: Vec<_> = items.collect::<Option<_>>()?;
        let types = items.iter().map(|(.., (_, column_type))| *column_type);
        let common = types.clone().min_by_key(|column| column.comparison)?;
        if !types.clone().all(|column| self.can_equate(column, common)) {
            return None;
        }
        let is_only_branch = items.len() == 1;
        for (select, column, (inner, _)) in items {
            if is_only_branch {
                self.edges.entry(output).or_default().push((inner, None));
            }
            if !query.is_sliced && self.separates_rows(select, column) {
                self.edges.entry(inner).or_default().push((output, None));
                if let Some(base) = self.base(column).filter(|_| is_only_branch) {
                    self.relations[output.relation]
                        .bases
                        .insert(output.column, base);
                }
            }
        }
        Some(common)
    }

    /// True if the output rows with one value of `column` depend only on input rows with that
    /// value.
    fn separates_rows(&self, select: &Select, column: ColumnRef) -> bool {
        // Postgres allows only columns that are the same throughout a group.
        let is_grouped = select.groups.is_empty()
            || !self.catalog.dialect.allows_ungrouped_columns()
            || select
                .groups
                .iter()
                .any(|term| term.column() == Some(column));
        is_grouped
            && !select.has_totals
            && select.from.contains(&column.occurrence)
            && select
                .windows
                .iter()
                .all(|partition| partition.contains(&column))
    }

    fn add_select(&mut self, select: &Select) -> Option<()> {
        for &occurrence in &select.from {
            let bound = &self.tree.occurrences[occurrence];
            let relation = self.add_query(&bound.query)?;
            self.occurrences.insert(occurrence, relation);
            if let Some(id) = bound
                .table
                .filter(|id| self.catalog.tables[*id].view.is_none())
            {
                let definition = &self.catalog.tables[id];
                let bases = (0..definition.columns.len())
                    .map(|column| (column, Vertex { relation, column }));
                self.relations[relation].bases = bases.collect();
                self.relations[relation].types = definition.columns.iter().map(Some).collect();
                self.tables.push(TableUse {
                    relation,
                    occurrence,
                    id,
                    definition,
                });
            }
        }
        self.add_subqueries(&select.exprs)?;
        self.add_conditions(&select.conditions, &select.from, &select.joins);
        for join in &select.joins {
            for (side, is_kept) in [
                (&join.left, join.keeps_left),
                (&join.right, join.keeps_right),
            ] {
                if !is_kept {
                    self.add_conditions(&join.conditions, side, &[]);
                }
            }
        }
        // Without NULLs, the other values of a subquery matter to neither IN nor NOT IN.
        for expr in select.exprs.iter().filter(|expr| !expr.ty.is_nullable) {
            for (value, member) in self.memberships(expr) {
                self.edges.entry(member).or_default().push((value, None));
            }
        }
        Some(())
    }

    fn add_subqueries(&mut self, exprs: &[Arc<Expr>]) -> Option<()> {
        for expr in exprs {
            if let Some(query) = expr.subquery() {
                let relation = self.add_query(query)?;
                self.subqueries.insert(Arc::as_ptr(expr).addr(), relation);
            }
        }
        Some(())
    }

    /// `joins` are those whose output the conditions filter.
    fn add_conditions(
        &mut self,
        conditions: &[Arc<Expr>],
        occurrences: &[OccurrenceId],
        joins: &[Join],
    ) {
        let target = |branch| Target {
            occurrences,
            branch,
        };
        self.add_conjunction(conditions, target(None), joins);
        for condition in conditions {
            let sides = Some(condition.disjuncts()).filter(|sides| sides.len() > 1);
            let sides = sides.or_else(|| implied::equalities(self, condition));
            if let Some(sides) = sides.filter(|sides| sides.len() <= BRANCHES_MAX) {
                let first = self.disjunctions.last().map_or(0, |branches| branches.end);
                self.disjunctions.push(first..first + sides.len());
                for (side, branch) in sides.iter().zip(first..) {
                    self.add_conjunction(&side.conjuncts(), target(Some(branch)), joins);
                }
            }
        }
    }

    fn add_conjunction(&mut self, conditions: &[Arc<Expr>], target: Target<'_>, joins: &[Join]) {
        for condition in conditions {
            self.add_condition(condition, target);
        }
        for (join, preserved) in implied::matched_joins(joins, conditions) {
            let target = Target {
                occurrences: preserved,
                branch: target.branch,
            };
            for condition in &join.conditions {
                self.add_condition(condition, target);
            }
        }
    }

    /// Adds a condition that rows of `target` must make true. NULL therefore counts as false.
    fn add_condition(&mut self, condition: &Arc<Expr>, target: Target<'_>) {
        match (&condition.op, &condition.args[..]) {
            (Op::Compare(Ordering::Equal, false), [left, right]) => {
                for (left, right) in left.fields().iter().zip(right.fields()) {
                    if let Some((left, right)) =
                        self.equated(self.operand(left), self.operand(right))
                    {
                        self.narrow(left, right, target);
                        self.narrow(right, left, target);
                    }
                    self.narrow_by_conversion(left, Conversion::Text, right, target);
                    self.narrow_by_conversion(right, Conversion::Text, left, target);
                }
            }
            (Op::Any, [value, array]) => {
                self.narrow_by_conversion(array, Conversion::Elements, value, target);
            }
            (Op::In(false), _) => {
                for (value, member) in self.memberships(condition) {
                    self.edges.entry(member).or_default().push((value, None));
                    self.narrow(member, value, target);
                }
            }
            (Op::Exists(false), [rows]) => {
                let select = rows.subquery().and_then(|query| query.select.as_ref());
                let select = select.filter(|select| !select.has_totals);
                for inner in select.iter().flat_map(|select| &select.conditions) {
                    self.add_condition(inner, target);
                }
            }
            _ => {}
        }
        self.tests.extend(self.test(condition, target));
    }

    fn narrow(&mut self, source: Vertex, narrowed: Vertex, target: Target<'_>) {
        if self.is_in(narrowed, target) {
            self.edges
                .entry(narrowed)
                .or_default()
                .push((source, target.branch));
        }
    }

    fn narrow_by_conversion(
        &mut self,
        source: &Expr,
        conversion: Conversion,
        narrowed: &Expr,
        target: Target<'_>,
    ) {
        let source = match conversion {
            Conversion::Text if !is_cast_to_text(source) => return,
            Conversion::Text => &*source.args[0],
            Conversion::Elements | Conversion::Folded | Conversion::None => source,
        };
        if let Some((source, source_type)) = source.column().and_then(|name| self.vertex(name))
            && let Some((narrowed, narrowed_type)) = self.operand(narrowed)
            && can_convert(source_type, conversion, narrowed_type)
            && self.is_in(narrowed, target)
        {
            let edges = self.converting_edges.entry(narrowed).or_default();
            edges.push((source, target.branch, conversion));
        }
    }

    fn is_in(&self, vertex: Vertex, target: Target<'_>) -> bool {
        let mut relations = target.occurrences.iter().map(|id| self.occurrences[id]);
        relations.any(|relation| relation == vertex.relation)
    }

    /// For `IN (SELECT …)`, each column on the left with the subquery's column.
    fn memberships(&self, expr: &Expr) -> Vec<(Vertex, Vertex)> {
        let (Op::In(_), [left, right]) = (&expr.op, &expr.args[..]) else {
            return Vec::new();
        };
        let pair = |(column, value): (usize, &Arc<Expr>)| {
            self.equated(
                self.operand(value),
                self.typed(self.subquery(right)?, column),
            )
        };
        left.fields().iter().enumerate().filter_map(pair).collect()
    }

    fn test(&self, condition: &Arc<Expr>, target: Target<'_>) -> Option<Test<'a>> {
        let mut columns = Vec::from_iter(condition.parts().into_iter().filter_map(Expr::column));
        columns.dedup();
        let mut test = Test {
            expr: condition.clone(),
            occurrence: 0,
            relation: None,
            column: None,
            branch: target.branch,
            node: None,
        };
        let Some(&first) = columns.first() else {
            return target.branch.and(Some(test));
        };
        // If a row is removed below an outer join, NULLs take its place, and must not pass either.
        let rejects_null = !condition.required_columns().is_empty();
        let can_be_padded =
            self.tree.occurrences[first.occurrence].is_optional && target.occurrences.len() > 1;
        test.occurrence = first.occurrence;
        test.relation = Some(*self.occurrences.get(&first.occurrence)?);
        test.column = self
            .vertex(first)
            .filter(|_| rejects_null && columns.len() == 1);
        (target.occurrences.contains(&first.occurrence) && (rejects_null || !can_be_padded))
            .then_some(test)
    }
}

/// True if values of the two columns are equal exactly if their representations are.
pub(crate) fn are_comparable(first: &Column, second: &Column) -> bool {
    let is_exact =
        |column: &Column| column.is_captured && column.comparison >= Comparison::Equality;
    let has_same_type = match first.kind {
        Type::Int | Type::Text => true,
        // In SQLite, the affinity of ANY depends on whether the table is STRICT.
        _ => first.type_name == second.type_name && first.type_name != "any",
    };
    is_exact(first) && is_exact(second) && first.kind == second.kind && has_same_type
}

/// False for a cast to a type with a length, which can shorten the text.
fn is_cast_to_text(expr: &Expr) -> bool {
    let sql = expr.sql.strip_suffix(')').unwrap_or(&expr.sql);
    let is_target = |name: &&str| {
        let operand = sql.strip_suffix(*name);
        operand.is_some_and(|operand| operand.ends_with("::") || operand.ends_with(" AS "))
    };
    matches!(expr.op, Op::Cast(_))
        && ["TEXT", "VARCHAR", "CHARACTER VARYING"]
            .iter()
            .any(is_target)
}

/// True if the converted values of `source` are equal to those of `narrowed` exactly if their
/// representations are.
fn can_convert(source: &Column, conversion: Conversion, narrowed: &Column) -> bool {
    let kind = match (conversion, source.kind) {
        (Conversion::Text, Type::Int | Type::Text | Type::Uuid)
            if are_comparable(source, source) =>
        {
            Type::Text
        }
        (Conversion::Elements, Type::Array) if source.is_captured && source.collation.is_none() => {
            match &*source.type_name {
                "int2" | "int4" | "int8" => Type::Int,
                "text" | "varchar" => Type::Text,
                "uuid" => Type::Uuid,
                _ => return false,
            }
        }
        _ => return false,
    };
    narrowed.kind == kind && are_comparable(narrowed, narrowed)
}
