//! Recognises a SELECT of plain columns from one table, and builds its incremental plan.

use database::{Catalog, Column, Comparison, Table, TableId, Type};

use crate::audit::Audit;
use crate::bind::{Occurrence, OccurrenceId, Select};
use crate::clause;
use crate::compile::{Compiler, Subquery};
use crate::error::PlanError;
use crate::input::Template;
use crate::planner::{Planner, Prepared};
use crate::predicate::{Collation, Node, Predicate};
use crate::text::Text;
use crate::window::{SUBQUERY_VALUES_MAX, SortKey, WindowPlan};

/// A SELECT of plain columns from one table with a primary key.
pub(crate) struct Scan<'a> {
    pub(crate) id: TableId,
    pub(crate) table: &'a Table,
    pub(crate) occurrence: OccurrenceId,
    /// The selected columns, followed by those that are read only for the key or the order.
    pub(crate) columns: Vec<usize>,
    /// The positions of the primary key in `columns`.
    pub(crate) key: Vec<usize>,
    prepared: &'a Prepared,
    select: &'a Select,
}

impl<'a> Scan<'a> {
    /// Returns the reason if the statement is not a scan.
    pub(crate) fn of(prepared: &'a Prepared, catalog: &'a Catalog) -> Result<Self, String> {
        let tree = &prepared.tree;
        let select = tree.root.select.as_deref().filter(|_| !tree.root.has_ctes);
        let select = select.ok_or("it uses WITH or a set operation")?;
        let (occurrence, id) = match select.from[..] {
            [only]
                if let Occurrence {
                    table: Some(id),
                    plain_sql: Some(_),
                    ..
                } = tree.occurrences[only] =>
            {
                (only, id)
            }
            [] => return Err("it has no FROM clause".to_owned()),
            _ => return Err("it uses a join or a derived table".to_owned()),
        };
        let table = &*catalog.tables[id];
        if table.view.is_some() || table.key.is_empty() {
            return Err(format!("`{}` is a view or has no primary key", table.name));
        }
        if select.combines_rows {
            return Err("it uses GROUP BY or DISTINCT".to_owned());
        }
        if prepared.fields().is_empty() {
            return Err("it expands a composite value".to_owned());
        }
        let mut scan = Self {
            id,
            table,
            occurrence,
            columns: Vec::new(),
            key: Vec::new(),
            prepared,
            select,
        };
        for (item, (name, _)) in select.items.iter().zip(&prepared.description.columns) {
            let column = item
                .column()
                .ok_or_else(|| format!("it computes the column `{name}`"))?;
            scan.columns.push(column.column);
        }
        scan.key = table.key.iter().map(|column| scan.read(*column)).collect();
        Ok(scan)
    }

    /// True if column grants keep the statement's role from reading the primary key.
    pub(crate) fn has_denied_key(&self, audit: &Audit) -> bool {
        let mut key = self.table.key.iter();
        key.any(|column| audit.denied_columns.contains(&(self.id, *column)))
    }

    /// The statement with its hidden columns, and with the primary key at the end of its order.
    pub(crate) fn text(&self, keeps_limit: bool) -> Result<Text, String> {
        let occurrence = &self.prepared.tree.occurrences[self.occurrence];
        let dialect = self.prepared.text.dialect;
        let hidden = self.columns[self.select.items.len()..].iter();
        let hidden = hidden.map(|column| {
            format!(
                "{} AS _tidings_{column}",
                occurrence.column_sql(*column, dialect)
            )
        });
        let order = self.table.key.iter().map(|column| {
            let collation = if self.needs_collation(*column) {
                " COLLATE \"C\""
            } else {
                ""
            };
            occurrence.column_sql(*column, dialect) + collation
        });
        let mut text = self.prepared.text.clone();
        clause::extend(
            &mut text,
            &Vec::from_iter(hidden),
            &Vec::from_iter(order),
            keeps_limit,
        )?;
        Ok(text)
    }

    /// Reads a column of the table, and returns its index in a row.
    fn read(&mut self, column: usize) -> usize {
        self.columns
            .iter()
            .position(|other| *other == column)
            .unwrap_or_else(|| {
                self.columns.push(column);
                self.columns.len() - 1
            })
    }

    /// True for a text key in a locale's collation. Any order can break ties, so bytes do.
    fn needs_collation(&self, column: usize) -> bool {
        let column = &self.table.columns[column];
        column.kind == Type::Text && column.comparison == Comparison::Equality
    }
}

impl Planner<'_> {
    /// Returns the incremental plan. [`PlanError::Invalid`] has the reason why there is none.
    pub(crate) async fn window(&mut self, scan: &mut Scan<'_>) -> Result<WindowPlan, PlanError> {
        let limit = scan.prepared.tree.root.limit;
        let limit = limit.ok_or("it uses OFFSET, FETCH or a computed LIMIT")?;
        let inputs = self.inputs.clone();
        let mut compiler = Compiler {
            catalog: self.catalog,
            prepared: scan.prepared,
            inputs: &inputs,
            occurrence: scan.occurrence,
            column: None,
            subqueries: Some(Vec::new()),
        };
        let mut nodes = Vec::new();
        for condition in &scan.select.conditions {
            let reason = || {
                format!(
                    "the database evaluates `{}`",
                    inputs.display(&condition.sql)
                )
            };
            nodes.push(compiler.compile(condition).ok_or_else(reason)?);
        }
        let order = self.order(scan)?;
        let mut columns = scan
            .columns
            .iter()
            .map(|column| &scan.table.columns[*column]);
        if let Some(column) = columns.find(|column| !column.is_captured) {
            return Err(format!("changes do not include the column `{}`", column.name).into());
        }
        let mut subqueries = Vec::new();
        for subquery in compiler.subqueries.unwrap_or_default() {
            subqueries.push(match subquery {
                Subquery::Constant(sql, column) => self.constant(&sql, column).await?,
                Subquery::Members(sql) => {
                    let limit = SUBQUERY_VALUES_MAX + 1;
                    self.template(&format!("SELECT * FROM ({sql}) members LIMIT {limit}"))?
                }
            });
        }
        Ok(WindowPlan {
            table: scan.id,
            columns: scan.columns.clone(),
            predicate: Predicate(Node::All(nodes)),
            subqueries,
            order,
            limit,
        })
    }

    pub(crate) fn template(&mut self, sql: &str) -> Result<Template, String> {
        Ok(self.inputs.template(&Text::new(sql, self.catalog.dialect)?))
    }

    /// Selects a constant, if Postgres compares it with `column` without converting the column.
    pub(crate) async fn constant(
        &mut self,
        sql: &str,
        column: &Column,
    ) -> Result<Template, PlanError> {
        // For the item of a list, this has a row for each value.
        let template = self.template(&format!("VALUES ({sql})"))?;
        let description = self.describe(&template.sql).await;
        let description = description.map_err(PlanError::from_database)?;
        let base_type = description.column_base_types.concat();
        let has_same_type = match column.kind {
            Type::Int => ["int2", "int4", "int8"].contains(&&*base_type),
            Type::Text => ["text", "varchar"].contains(&&*base_type),
            _ => base_type == column.type_name,
        };
        if !has_same_type {
            return Err(format!(
                "it compares `{}` with a value of type {base_type}",
                column.name
            )
            .into());
        }
        Ok(template)
    }

    fn order(&self, scan: &mut Scan<'_>) -> Result<Vec<SortKey>, String> {
        let table = scan.table;
        let is_exact = |column: &usize| table.columns[*column].comparison == Comparison::Order;
        let mut terms = Vec::new();
        for term in &scan.select.order {
            let column = term
                .expr
                .column()
                .map(|column| column.column)
                .filter(is_exact);
            let reason = || {
                format!(
                    "the database sorts by `{}`",
                    self.inputs.display(&term.expr.sql)
                )
            };
            let (column, is_descending) = column.zip(term.is_descending).ok_or_else(reason)?;
            terms.push((column, is_descending, term.nulls_first));
        }
        if !table
            .key
            .iter()
            .all(|column| is_exact(column) || scan.needs_collation(*column))
        {
            return Err("the database sorts by the primary key".to_owned());
        }
        terms.extend(table.key.iter().map(|column| (*column, false, None)));
        let is_null_greatest = self.catalog.dialect.is_null_greatest();
        let keys = terms
            .into_iter()
            .map(|(column, is_descending, nulls_first)| SortKey {
                column: scan.read(column),
                is_descending,
                nulls_first: nulls_first.unwrap_or(is_descending == is_null_greatest),
                collation: match table.columns[column].kind {
                    Type::Time => Collation::Time,
                    _ => Collation::Plain,
                },
            });
        Ok(keys.collect())
    }
}
