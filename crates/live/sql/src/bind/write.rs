//! Binds INSERT, UPDATE and DELETE.

use std::sync::Arc;

use database::Dialect;
use sqlparser::ast::{
    Assignment, AssignmentTarget, ConflictTarget, FromTable, Ident, Insert, ObjectName,
    OnConflictAction, OnInsert, SelectItem, SetExpr, SqliteOnConflict, Statement, TableObject,
    UpdateTableFromKind,
};

use super::from::last;
use super::scope::Scope;
use super::{Binder, ColumnRef, Expr, OccurrenceId, Op, Query, Target, Write};
use crate::value_type::ValueType;

impl Binder<'_> {
    pub(super) fn statement(&mut self, statement: &Statement) -> Query {
        self.tree.is_parsed = true;
        self.context.scopes.push(Scope::default());
        let first_expr = self.exprs.len();
        let mut write = Write::default();
        let query = match statement {
            Statement::Query(query) => self.query(query),
            Statement::Insert(insert) => self.insert(insert, &mut write),
            Statement::Update(update) => {
                use UpdateTableFromKind::{AfterSet, BeforeSet};

                self.from(std::slice::from_ref(&update.table));
                if let Some(AfterSet(tables) | BeforeSet(tables)) = &update.from {
                    self.from(tables);
                }
                write.overwrites_any_conflict = update.or == Some(SqliteOnConflict::Replace);
                let assigned = self.assignments(&update.assignments);
                write.updated = self.assigned_since(first_expr);
                write.select.conditions = self.conjuncts(update.selection.as_ref());
                self.returning(update.returning.as_deref(), assigned, false)
            }
            Statement::Delete(delete) => {
                let (FromTable::WithFromKeyword(tables) | FromTable::WithoutKeyword(tables)) =
                    &delete.from;
                self.from(tables);
                self.from(delete.using.as_deref().unwrap_or_default());
                write.select.conditions = self.conjuncts(delete.selection.as_ref());
                self.returning(delete.returning.as_deref(), Vec::new(), true)
            }
            _ => self.unsupported("this kind of statement"),
        };
        let scope = self.context.scopes.pop().unwrap_or_default();
        if let Some(target) = query
            .target
            .as_ref()
            .filter(|_| !scope.occurrences.is_empty())
        {
            write.select.from = scope.occurrences;
            write.select.joins = scope.joins;
            write.select.items.clone_from(&target.returned);
            write
                .select
                .exprs
                .extend_from_slice(&self.exprs[first_expr..]);
            self.tree.writes.push(write);
        }
        query
    }

    fn conjuncts(&mut self, condition: Option<&sqlparser::ast::Expr>) -> Vec<Arc<Expr>> {
        condition.map_or_else(Vec::new, |condition| self.expr(condition).conjuncts())
    }

    /// The columns and values of the assignments among the statement's expressions from `first`.
    fn assigned_since(&self, first: usize) -> Vec<(usize, Arc<Expr>)> {
        let assignment = |expr: &Arc<Expr>| match (&expr.op, &expr.args[..]) {
            (Op::Assign, [column, value]) => Some((column.column()?.column, value.clone())),
            _ => None,
        };
        self.exprs[first..].iter().filter_map(assignment).collect()
    }

    /// Binds the SELECT of an INSERT, and returns its items.
    fn source(
        &mut self,
        source: &sqlparser::ast::Query,
        write: &mut Write,
    ) -> Option<Vec<Arc<Expr>>> {
        let query = self.query(source);
        write.source.clone_from(&query.select);
        write.select.exprs.push(Arc::new(Expr {
            op: Op::Rows(query.into()),
            args: Vec::new(),
            ty: ValueType::UNKNOWN,
            sql: String::new(),
        }));
        write.source.as_ref().map(|select| select.items.clone())
    }

    fn insert(&mut self, insert: &Insert, write: &mut Write) -> Query {
        let first_expr = self.exprs.len();
        let TableObject::TableName(name) = &insert.table else {
            return self.unsupported("this INSERT");
        };
        let rows: Vec<Vec<Arc<Expr>>> = match insert.source.as_deref() {
            Some(source) => match &*source.body {
                SetExpr::Values(values) => values
                    .rows
                    .iter()
                    .map(|row| self.children(&row.content))
                    .collect(),
                _ => Vec::from_iter(self.source(source, write)),
            },
            None => Vec::new(),
        };
        let (table, query) = self.stored_table(name);
        let width = query.fields.len();
        let alias = insert.table_alias.as_ref().map(|alias| &alias.alias);
        self.add(table, query.clone(), alias.or_else(|| last(name)));
        let named = Vec::from_iter(insert.columns.iter().map(|name| self.target_column(name)));
        for (index, value) in rows.iter().flat_map(|row| row.iter().enumerate()) {
            let by_position = (index < width).then_some(index);
            self.assign(named.get(index).copied().unwrap_or(by_position), value);
        }
        write.inserted = Some(self.assigned_since(first_expr));
        write.overwrites_any_conflict =
            insert.replace_into || insert.or == Some(SqliteOnConflict::Replace);
        let mut assigned = Vec::from_iter(named.into_iter().flatten());
        if let Some(OnInsert::OnConflict(conflict)) = &insert.on
            && let OnConflictAction::DoUpdate(update) = &conflict.action
        {
            if let Some(ConflictTarget::Columns { columns, .. }) = &conflict.conflict_target {
                let columns = columns
                    .iter()
                    .map(|name| self.position(name, &query.fields));
                write.conflict_columns = columns.flatten().collect();
            }
            write.overwrites_any_conflict |= write.conflict_columns.is_empty();
            // Its columns need the qualifier.
            self.add(table, query, Some(&Ident::new("excluded")));
            self.scope().columns.truncate(width);
            let first_expr = self.exprs.len();
            assigned.extend(self.assignments(&update.assignments));
            write.updated = self.assigned_since(first_expr);
            write.select.conditions = self.conjuncts(update.selection.as_ref());
        }
        self.returning(insert.returning.as_deref(), assigned, false)
    }

    /// Binds a SET clause, and returns its columns.
    fn assignments(&mut self, assignments: &[Assignment]) -> Vec<usize> {
        let mut assigned = Vec::new();
        for assignment in assignments {
            let value = self.expr(&assignment.value);
            let (names, values) = match &assignment.target {
                AssignmentTarget::ColumnName(name) => (std::slice::from_ref(name), vec![value]),
                AssignmentTarget::Tuple(names) => (&names[..], value.args.clone()),
            };
            for (index, name) in names.iter().enumerate() {
                let column = self.target_column(name);
                if let Some(value) = values.get(index) {
                    self.assign(column, value);
                }
                assigned.extend(column);
            }
        }
        assigned
    }

    fn assign(&mut self, column: Option<usize>, value: &Arc<Expr>) {
        if let Some((occurrence, column)) = self.target().zip(column) {
            let column = self.column(ColumnRef { occurrence, column }, String::new());
            self.node(
                Op::Assign,
                vec![column, value.clone()],
                ValueType::UNKNOWN,
                String::new(),
            );
        }
    }

    fn target_column(&mut self, name: &ObjectName) -> Option<usize> {
        let target = self.target()?;
        let name = last(name)?;
        let column = self.position(name, &self.tree.occurrences[target].fields);
        if column.is_none() {
            self.not_found(name, self.unknown_column(name, &name.value));
        }
        column
    }

    fn target(&mut self) -> Option<OccurrenceId> {
        self.scope().occurrences.first().copied()
    }

    fn returning(
        &mut self,
        items: Option<&[SelectItem]>,
        assigned: Vec<usize>,
        is_delete: bool,
    ) -> Query {
        // SQLite's RETURNING sees only the changed table.
        let target = self.target();
        match self.catalog.dialect {
            Dialect::Mysql | Dialect::Postgres => {}
            Dialect::Sqlite => self
                .scope()
                .columns
                .retain(|sources| Some(sources[0].occurrence) == target),
        }
        let projection = self.projection(items.unwrap_or_default());
        let describe = |occurrence| Target {
            occurrence,
            assigned,
            is_delete,
            returned: projection.exprs,
        };
        Query {
            fields: projection.fields,
            is_open: projection.is_open,
            target: target.map(describe),
            ..Query::default()
        }
    }
}
