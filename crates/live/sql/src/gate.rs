//! Separates a policy from its query, so that callers can share one result.
//!
//! ```sql
//! select i.title from issues i join projects p on p.id = i.project_id
//! where i.project_id = :project
//! -- policy: p.team_id in (select team_id from members where user_id = claims.sub)
//! ```
//!
//! Every row of one result has the same `p`, because the parameter fixes its primary key. The
//! policy therefore grants all rows or none, and this *gate* says which:
//!
//! ```sql
//! select 1 from projects p where p.id = :project and p.team_id in (select …)
//! ```

use std::cmp::Ordering;
use std::sync::Arc;

use database::{Catalog, Column, Row, Type};
use sqlparser::tokenizer::Token;

use crate::audit::Audit;
use crate::bind::{ColumnRef, Expr, OccurrenceId, Op, Select};
use crate::error::PlanError;
use crate::input::Source;
use crate::planner::{Planner, Prepared};
use crate::routing::{ReadPlan, are_comparable};
use crate::text::Text;

/// A policy's verdict for each caller, in front of a result that they share.
#[derive(Clone, Debug)]
pub struct Gate {
    /// Returns a row if the caller receives the shared result. Otherwise the query with its policy
    /// gives a result that does not change, such as no rows or a count of 0.
    pub verdict: Arc<ReadPlan>,
    /// The query without its policy.
    pub shared: Arc<ReadPlan>,
}

impl Gate {
    /// A caller's inputs, without those that only the policy reads.
    pub fn shared_inputs(&self, inputs: &[Row]) -> Vec<Row> {
        let mut shared = vec![Row::default(); inputs.len()];
        for index in &self.shared.select.inputs {
            shared[*index].clone_from(&inputs[*index]);
        }
        shared
    }
}

/// What is the same in all rows of a result.
#[derive(Default)]
struct Fixed {
    /// Columns, each with the SQL for its value.
    columns: Vec<(ColumnRef, String)>,
    /// Occurrences whose primary key is fixed. A key's values can refer to earlier ones.
    rows: Vec<OccurrenceId>,
}

impl Fixed {
    fn value(&self, wanted: ColumnRef) -> Option<&String> {
        self.columns
            .iter()
            .find_map(|(column, sql)| (*column == wanted).then_some(sql))
    }
}

impl Planner<'_> {
    /// `restricted` is the `declared` text with its policy.
    pub(crate) async fn gate(
        &mut self,
        declared: Text,
        restricted: &Prepared,
        audit: &Audit,
        is_scan: bool,
    ) -> Result<Gate, PlanError> {
        let used = Vec::from_iter((0..declared.len()).filter_map(|index| declared.input(index)));
        let user = Source::Claim(vec!["sub".to_owned()]);
        let is_user = |index: &usize| self.inputs.all[*index].source == user;
        let differs_by_caller = restricted
            .template
            .inputs
            .iter()
            .any(|index| !used.contains(index));
        if !self.derives_statements() || !differs_by_caller || used.iter().any(is_user) {
            return Err("callers would share nothing".into());
        }
        let shared = self.prepare_variant(declared, restricted).await?;
        let verdict = self
            .verdict(&shared, restricted)
            .ok_or("the policy differs by row")?;
        let verdict = self
            .prepare_variant(Text::new(&verdict, self.catalog.dialect)?, restricted)
            .await?;
        let verdict = ReadPlan {
            partitioning: None,
            ..self.read_plan(&verdict, audit, None, false).await?
        };
        Ok(Gate {
            verdict: verdict.into(),
            shared: self.read_plan(&shared, audit, None, is_scan).await?.into(),
        })
    }

    /// The gate's SQL. The database rejects it if the policy still names a row that is not fixed.
    fn verdict(&self, shared: &Prepared, restricted: &Prepared) -> Option<String> {
        let tree = &shared.tree;
        let select = tree
            .root
            .select
            .as_deref()
            .filter(|select| select.merged.is_empty())?;
        let count_subqueries = |exprs: &[&Expr]| {
            exprs
                .iter()
                .filter(|expr| expr.subquery().is_some())
                .count()
        };
        let all = Vec::from_iter(select.exprs.iter().chain(&tree.root.exprs).map(Arc::as_ref));
        let filters = Vec::from_iter(select.filters().flat_map(|filter| filter.parts()));
        // In `select count(*), (select …)`, the subquery stays live behind a closed gate.
        if select.has_totals && count_subqueries(&all) > count_subqueries(&filters) {
            return None;
        }
        let fixed = self.fixed(shared, select);
        let mut policy = restricted.text.clone();
        policy.lexemes.retain(|lexeme| lexeme.is_policy);
        let mut edits = Vec::new();
        for (column, value) in &fixed.columns {
            let occurrence = &tree.occurrences[column.occurrence];
            let places = references(
                &policy,
                &occurrence.alias,
                &occurrence.fields[column.column].name,
            );
            if !places.is_empty() && !fixed.rows.contains(&column.occurrence) {
                can_substitute(self.catalog, restricted, &policy, *column, places.len())
                    .then_some(())?;
                edits.extend(
                    places
                        .into_iter()
                        .map(|start| policy.edit(start..start + 3, value).ok()),
                );
            }
        }
        policy.apply(edits.into_iter().collect::<Option<_>>()?);

        let mut tables = Vec::new();
        let mut condition = format!("({policy})");
        for &id in fixed.rows.iter().rev() {
            let occurrence = &tree.occurrences[id];
            let so_far = Text::new(&condition, policy.dialect).ok()?;
            if !(0..so_far.len()).any(|index| is_name(&so_far, index, &occurrence.alias)) {
                continue;
            }
            tables.push(occurrence.plain_sql.as_deref()?);
            for &column in &self.catalog.tables[occurrence.table?].key {
                let value = fixed.value(ColumnRef {
                    occurrence: id,
                    column,
                })?;
                condition = format!(
                    "{} = {value} AND {condition}",
                    occurrence.column_sql(column, policy.dialect)
                );
            }
        }
        let from = if tables.is_empty() { "" } else { "FROM" };
        Some(format!(
            "SELECT 1 {from} {} WHERE {condition}",
            tables.join(", ")
        ))
    }

    /// Follows the equalities of WHERE and of the inner joins, starting at the inputs.
    fn fixed(&self, shared: &Prepared, select: &Select) -> Fixed {
        let mut fixed = Fixed::default();
        let equalities = select
            .filters()
            .filter(|filter| matches!(filter.op, Op::Compare(Ordering::Equal, false)));
        let sides = Vec::from_iter(equalities.flat_map(|filter| {
            [
                (&filter.args[0], &filter.args[1]),
                (&filter.args[1], &filter.args[0]),
            ]
        }));
        while let Some((column, value)) = sides
            .iter()
            .find_map(|(left, right)| self.fix(shared, &fixed, left, right))
        {
            fixed.columns.push((column, value));
            let occurrence = column.occurrence;
            let table = shared.tree.occurrences[occurrence].table;
            let key = table.map_or(&[][..], |id| &self.catalog.tables[id].key);
            // In SQLite, the key's index can have another collation, but only a coarser one.
            if key.contains(&column.column)
                && key
                    .iter()
                    .all(|&column| fixed.value(ColumnRef { occurrence, column }).is_some())
            {
                fixed.rows.push(occurrence);
            }
        }
        fixed
    }

    /// Returns `left` and its value, if `left = right` fixes a further column.
    fn fix(
        &self,
        shared: &Prepared,
        fixed: &Fixed,
        left: &Expr,
        right: &Expr,
    ) -> Option<(ColumnRef, String)> {
        let stored = |column: ColumnRef| -> Option<&Column> {
            let occurrence = &shared.tree.occurrences[column.occurrence];
            let definition = &self.catalog.tables[occurrence.table?].columns[column.column];
            let is_plain = matches!(definition.kind, Type::Int | Type::Text | Type::Uuid);
            (is_plain && !occurrence.is_optional).then_some(definition)
        };
        let column = left
            .column()
            .filter(|column| fixed.value(*column).is_none())?;
        let definition =
            stored(column).filter(|definition| are_comparable(definition, definition))?;
        let value = if let Some(other) = right.column() {
            are_comparable(definition, stored(other)?).then_some(())?;
            let name = shared.tree.occurrences[other.occurrence]
                .column_sql(other.column, shared.text.dialect);
            fixed
                .value(other)
                .cloned()
                .or_else(|| fixed.rows.contains(&other.occurrence).then_some(name))?
        } else {
            let is_cast = matches!(right.op, Op::Cast(_))
                && right.ty.kind == definition.kind
                && definition.kind != Type::Text;
            let index = if is_cast {
                right.args[0].input()
            } else {
                right.input()
            }?;
            let is_exact = shared.compares_plainly(index, definition.kind);
            shared
                .standalone(right)
                .filter(|_| is_exact && self.inputs.all[index].kind == definition.kind)?
        };
        Some((column, value))
    }
}

/// True if a value can take the place of `column` in its `count` uses in the policy. A value lacks
/// the column's collation and affinity, which do not matter to an equality within one type.
fn can_substitute(
    catalog: &Catalog,
    restricted: &Prepared,
    policy: &Text,
    column: ColumnRef,
    count: usize,
) -> bool {
    let tree = &restricted.tree;
    let kind = tree.occurrences[column.occurrence].fields[column.column]
        .ty
        .kind;
    let uses = tree
        .exprs
        .iter()
        .filter(|expr| expr.args.iter().any(|arg| arg.column() == Some(column)));
    let uses = Vec::from_iter(uses.filter(|expr| !policy.find(&expr.sql).is_empty()));
    let is_exact = |arg: &Arc<Expr>| {
        let is_literal = matches!(arg.op, Op::Literal | Op::String(_));
        let stored = arg
            .ty
            .stored_column(catalog)
            .filter(|_| arg.ty.collation.is_none());
        let is_plain = is_literal || stored.is_some_and(|stored| are_comparable(stored, stored));
        let has_plain_type = |index| restricted.compares_plainly(index, kind);
        arg.input()
            .map_or(arg.ty.kind == kind && is_plain, has_plain_type)
    };
    let is_equality = |expr: &&Arc<Expr>| {
        matches!(expr.op, Op::Compare(Ordering::Equal, _) | Op::In(_))
            && expr.args.iter().all(is_exact)
    };
    // An alias in one of the policy's subqueries would capture a name.
    let outer = &tree.root.branches[0].from;
    let is_shadowed = outer.iter().any(|id| {
        let alias = &tree.occurrences[*id].alias;
        (0..policy.len()).any(|index| is_name(policy, index, alias) && !policy.is(index + 1, "."))
    });
    uses.len() >= count && uses.iter().all(is_equality) && !is_shadowed
}

/// The positions of `alias.column`. All names in a policy are qualified.
fn references(policy: &Text, alias: &str, column: &str) -> Vec<usize> {
    let is_reference = |start: &usize| {
        is_name(policy, *start, alias)
            && policy.is(start + 1, ".")
            && is_name(policy, start + 2, column)
    };
    (0..policy.len()).filter(is_reference).collect()
}

pub(crate) fn is_name(text: &Text, index: usize, name: &str) -> bool {
    match text.token(index) {
        Token::Word(word) => text
            .dialect
            .refers_to(&word.value, word.quote_style.is_some(), name),
        _ => false,
    }
}
