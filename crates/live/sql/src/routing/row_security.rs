//! Narrows reaches by the row policies that equate a column with one of the caller's claims.
//!
//! ```text
//! the table's policies                                  its reaches
//! owner = auth.uid() AND NOT is_banned(team)            owner = c
//! sender = auth.uid() OR recipient = auth.uid()         sender = c OR recipient = c
//! owner = auth.uid() OR team IN (SELECT …)              stay as they are
//! ```
//!
//! The constant `c` is read once for each result, as its caller.

use database::{Column, Comparison, Description, Table, TableId, Type};
use sqlparser::ast::{BinaryOperator, DataType, Expr};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use crate::audit::Audit;
use crate::error::{PlanError, optional};
use crate::input::Template;
use crate::planner::Planner;
use crate::predicate::{Collation, Node, Operand};

/// Bounds the depth of a chain of AND or OR. Longer policies narrow nothing.
const CONDITION_BYTES_MAX: usize = 4096;

/// A column, and the SQL of what it equals.
type Equality = (usize, String);

impl Planner<'_> {
    /// The condition for each table that has one. Their operands are added to `all_constants`.
    pub(super) async fn caller_conditions(
        &mut self,
        audit: &Audit,
        all_constants: &mut Vec<Template>,
    ) -> Result<Vec<(TableId, Node)>, PlanError> {
        let mut conditions = Vec::new();
        for (id, condition) in &audit.row_conditions {
            let table = &self.catalog.tables[*id];
            let Some(equalities) = parse(condition).and_then(|expr| equalities(&expr, table))
            else {
                continue;
            };
            let mut constants = Vec::new();
            for (column, sql) in &equalities {
                constants.extend(optional(self.claim(sql, &table.columns[*column]).await)?);
            }
            if constants.len() < equalities.len() {
                continue;
            }
            let operands = (all_constants.len()..).map(Operand::Subquery);
            let tests = equalities
                .iter()
                .zip(operands)
                .map(|((column, _), operand)| {
                    Node::Compare(
                        *column,
                        std::cmp::Ordering::Equal,
                        Collation::Plain,
                        operand,
                    )
                });
            conditions.push((*id, Node::Any(tests.collect())));
            all_constants.extend(constants);
        }
        Ok(conditions)
    }

    /// Selects `sql`, if it has the type of `column` and depends on nothing but the caller.
    async fn claim(&mut self, sql: &str, column: &Column) -> Result<Template, PlanError> {
        let template = self.constant(sql, column).await?;
        let session = self.session_as(self.options.role);
        let reads = self
            .database
            .reads_as(&session, &template.sql, &Description::default())
            .await;
        let reads = reads.map_err(PlanError::from_database)?.statement;
        if !reads.relations.is_empty() || !reads.calls.is_empty() {
            return Err(format!("`{sql}` is not constant").into());
        }
        Ok(template)
    }
}

pub(crate) fn parse(condition: &str) -> Option<Expr> {
    if condition.len() > CONDITION_BYTES_MAX {
        return None;
    }
    let mut parser = Parser::new(&PostgreSqlDialect {})
        .try_with_sql(condition)
        .ok()?;
    let expr = parser.parse_expr().ok()?;
    (parser.peek_token().token == Token::EOF).then_some(expr)
}

/// Equalities of which a row that meets `condition` satisfies at least one.
fn equalities(condition: &Expr, table: &Table) -> Option<Vec<Equality>> {
    let of = |side| equalities(side, table);
    match condition {
        Expr::Nested(inner) => of(inner),
        Expr::BinaryOp { left, op, right } => match op {
            BinaryOperator::And => of(left).or_else(|| of(right)),
            BinaryOperator::Or => {
                let mut both = [of(left)?, of(right)?].concat();
                both.dedup();
                Some(both)
            }
            BinaryOperator::Eq => Some(vec![
                equality(left, right, table).or_else(|| equality(right, left, table))?,
            ]),
            _ => None,
        },
        _ => None,
    }
}

fn equality(subject: &Expr, value: &Expr, table: &Table) -> Option<Equality> {
    let index = column(subject, table)?;
    let column = &table.columns[index];
    let sql = value.to_string();
    let is_exact = column.is_captured
        && column.comparison >= Comparison::Equality
        && matches!(column.kind, Type::Int | Type::Text | Type::Uuid)
        && !sql.contains("COLLATE");
    // A literal would not tell callers apart.
    let may_be_claim = sql.contains("()") || sql.contains("current_setting(");
    (is_exact && may_be_claim).then_some((index, sql))
}

pub(crate) fn column(expr: &Expr, table: &Table) -> Option<usize> {
    match expr {
        Expr::Identifier(name) => table
            .columns
            .iter()
            .position(|column| column.name == name.value),
        Expr::Nested(inner) => column(inner, table),
        // Postgres adds this cast to a `varchar` column.
        Expr::Cast {
            expr,
            data_type: DataType::Text,
            ..
        } => column(expr, table).filter(|index| table.columns[*index].kind == Type::Text),
        _ => None,
    }
}
