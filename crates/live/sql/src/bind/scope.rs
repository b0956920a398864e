//! Resolves the names of columns, in one scope after another from the inside out.

use std::sync::Arc;

use database::{Dialect, Type};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Span;

use super::tree::Join;
use super::{Binder, ColumnRef, Expr, Field, OccurrenceId, Op, Unresolved};
use crate::error::suggest;
use crate::parse;
use crate::value_type::{Structure, ValueType};

/// What the expressions of one SELECT or write can name, and what is known about its rows.
#[derive(Debug, Default)]
pub(super) struct Scope {
    pub(super) occurrences: Vec<OccurrenceId>,
    /// The columns of `*`. One that USING has merged is the first of its sources that is not NULL.
    pub(super) columns: Vec<Vec<ColumnRef>>,
    pub(super) merged: Vec<[ColumnRef; 2]>,
    pub(super) joins: Vec<Join>,
    pub(super) windows: Vec<Vec<ColumnRef>>,
    pub(super) has_aggregate: bool,
    /// The select list, whose aliases SQLite allows in the other clauses.
    pub(super) outputs: Vec<Field>,
    /// The columns that a condition keeps from being NULL.
    pub(super) required: Vec<ColumnRef>,
    pub(super) grouping: Grouping,
    pub(super) is_policy: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Grouping {
    /// An aggregate can see no rows.
    #[default]
    None,
    /// Every group has a row.
    Plain,
    /// ROLLUP and its relatives, which also make grouped columns NULL.
    Sets,
}

/// What a name refers to.
pub(super) enum Found {
    Alias(ValueType),
    Column(Vec<ColumnRef>),
    /// A column that is not among the occurrence's fields.
    Hidden(OccurrenceId, ValueType),
    Row(OccurrenceId),
}

impl Binder<'_> {
    /// Binds `column`, `table.column` or `schema.table.column`.
    pub(super) fn name(&mut self, parts: &[Ident], sql: String) -> Arc<Expr> {
        let (name, qualifiers) = parts.split_last().expect("a name has a part");
        let qualifier = qualifiers.last();
        let Some((level, found)) = self.look_up(qualifier, name) else {
            // SQLite reads an unknown name in double quotes as a string. We allow that in views.
            let is_string = match self.catalog.dialect {
                Dialect::Mysql | Dialect::Postgres => false,
                Dialect::Sqlite => self.context.depth > 1 && name.quote_style == Some('"'),
            };
            if is_string {
                return self.string(self.spelling(name), sql);
            }
            self.not_found(name, self.unknown_column(name, &sql));
            return self.node(Op::Name, Vec::new(), ValueType::UNKNOWN, sql);
        };
        let is_policy = self.is_policy(name.span);
        if is_policy {
            self.pin(qualifier, name, level, &found);
        }
        self.tree.has_opaque_names |= matches!(found, Found::Alias(_) | Found::Hidden(..));
        let ty = match found {
            Found::Column(sources) => {
                let column = self.merged_column(&sources, sql);
                self.tree.has_opaque_names |=
                    qualifier.is_none() && self.may_mean_output(name, &column);
                let is_bare = !is_policy && qualifier.is_none() && self.context.depth == 1;
                if is_bare && self.is_movable(sources[0], level) {
                    self.tree.movable_names.push(column.clone());
                }
                return column;
            }
            Found::Alias(ty) => ty,
            Found::Hidden(id, ty) => {
                // SQLite reports `rowid` as the column that is its alias.
                self.whole_row(id);
                ty.or_null_if(self.tree.occurrences[id].is_optional)
            }
            Found::Row(id) => {
                let ty = self.whole_row(id);
                let row = self.node(Op::Name, Vec::new(), ty, sql);
                self.tree.whole_rows.insert(row.address(), id);
                return row;
            }
        };
        self.node(Op::Name, Vec::new(), ty, sql)
    }

    /// True if `name` can mean another value of a select list than `column`, as in MySQL's HAVING.
    fn may_mean_output(&self, name: &Ident, column: &Expr) -> bool {
        let mut outputs = self.context.scopes.iter().flat_map(|scope| &scope.outputs);
        match self.catalog.dialect {
            Dialect::Mysql => outputs.any(|output| {
                self.is_name(name, &output.name) && output.ty.origin != column.ty.origin
            }),
            Dialect::Postgres | Dialect::Sqlite => false,
        }
    }

    pub(super) fn merged_column(&mut self, sources: &[ColumnRef], sql: String) -> Arc<Expr> {
        if let [column] = *sources {
            return self.column(column, sql);
        }
        let args = Vec::from_iter(
            sources
                .iter()
                .map(|source| self.column(*source, sql.clone())),
        );
        let ty = self.coalesce(&args);
        self.node(Op::Name, args, ty, sql)
    }

    pub(super) fn column(&mut self, column: ColumnRef, sql: String) -> Arc<Expr> {
        let table = self.tree.occurrences[column.occurrence].table;
        self.tree
            .columns
            .extend(table.map(|table| (table, column.column)));
        let mut ty = self.field(column).ty.clone();
        ty.is_nullable &= !self.required().any(|required| required == column);
        ty.is_nullable |= self.can_be_absent(column.occurrence);
        self.node(Op::Column(column), Vec::new(), ty, sql)
    }

    pub(super) fn whole_row(&mut self, id: OccurrenceId) -> ValueType {
        self.tree.occurrences[id].is_read_whole = true;
        let occurrence = &self.tree.occurrences[id];
        if occurrence.is_open {
            return occurrence.unknown_type();
        }
        if let Some(table) = occurrence.table {
            self.tree
                .columns
                .extend((0..occurrence.fields.len()).map(|column| (table, column)));
        }
        let structure = Structure::Object(occurrence.fields.as_slice().into());
        ValueType::of(Type::Other)
            .with(structure)
            .or_null_if(self.can_be_absent(id))
    }

    /// The innermost occurrence with this alias, and the level of its scope.
    pub(super) fn occurrence(&self, alias: &Ident) -> Option<(usize, OccurrenceId)> {
        let mut scopes = self.context.scopes.iter().enumerate().rev();
        scopes
            .find_map(|(level, scope)| Some((level, *self.candidates(scope, Some(alias)).first()?)))
    }

    pub(super) fn not_found(&mut self, name: &Ident, message: String) {
        if self.is_policy(name.span) {
            self.tree
                .policy_error
                .get_or_insert_with(|| message.clone());
        }
        let name = Some(self.spelling(name));
        self.tree
            .unresolved
            .get_or_insert(Unresolved { name, message });
    }

    pub(super) fn scope(&mut self) -> &mut Scope {
        self.context
            .scopes
            .last_mut()
            .expect("every statement has a scope")
    }

    pub(super) fn field(&self, column: ColumnRef) -> &Field {
        &self.tree.occurrences[column.occurrence].fields[column.column]
    }

    /// The index of the field with this name.
    pub(super) fn position(&self, name: &Ident, fields: &[Field]) -> Option<usize> {
        fields
            .iter()
            .position(|field| self.is_name(name, &field.name))
    }

    pub(super) fn is_policy(&self, span: Span) -> bool {
        self.context.is_policy.get(parse::position(span)) == Some(&true)
    }

    pub(super) fn is_name(&self, ident: &Ident, name: &str) -> bool {
        is_same_name(&self.spelling(ident), name, self.catalog.dialect)
    }

    pub(super) fn spelling(&self, ident: &Ident) -> String {
        spelling(ident, self.catalog.dialect)
    }

    /// Returns the level of the scope in which the name is found.
    fn look_up(&self, qualifier: Option<&Ident>, name: &Ident) -> Option<(usize, Found)> {
        let row = match self.catalog.dialect {
            Dialect::Postgres => self.occurrence(name).filter(|_| qualifier.is_none()),
            Dialect::Mysql | Dialect::Sqlite => None,
        };
        for (level, scope) in self.context.scopes.iter().enumerate().rev() {
            let candidates = self.candidates(scope, qualifier);
            let is_open = |id: &&OccurrenceId| self.tree.occurrences[**id].is_open && row.is_none();
            let has_hidden = |id: &&OccurrenceId| {
                let tables = self.tree.occurrences[**id].table.iter();
                let mut hidden = tables.flat_map(|id| &self.catalog.tables[*id].hidden_columns);
                hidden.any(|column| self.is_name(name, column))
            };
            let rowid = ["rowid", "oid", "_rowid_"]
                .iter()
                .any(|alias| self.is_name(name, alias));
            let alias = self
                .position(name, &scope.outputs)
                .filter(|_| qualifier.is_none());
            let found = match &self.columns_named(scope, qualifier, name)[..] {
                [sources] => Found::Column(sources.clone()),
                [_, ..] => return None,
                [] if let Some(id) = candidates.iter().find(is_open) => {
                    Found::Hidden(*id, self.tree.occurrences[*id].unknown_type())
                }
                [] if let Some(id) = candidates.iter().find(has_hidden) => {
                    Found::Hidden(*id, ValueType::UNKNOWN)
                }
                [] => match self.catalog.dialect {
                    // Only Postgres stops at the innermost occurrence of an alias.
                    Dialect::Postgres if qualifier.is_some() && !candidates.is_empty() => {
                        return None;
                    }
                    Dialect::Postgres => continue,
                    Dialect::Mysql => match alias {
                        Some(index) => Found::Alias(scope.outputs[index].ty.clone()),
                        None => continue,
                    },
                    Dialect::Sqlite => match (&candidates[..], alias) {
                        ([id], _) if rowid => Found::Hidden(*id, ValueType::of(Type::Int)),
                        (_, Some(index)) => Found::Alias(scope.outputs[index].ty.clone()),
                        _ => continue,
                    },
                },
            };
            return Some((level, found));
        }
        row.map(|(level, id)| (level, Found::Row(id)))
    }

    /// The occurrences of `scope` that a name with this qualifier can belong to.
    pub(super) fn candidates(&self, scope: &Scope, qualifier: Option<&Ident>) -> Vec<OccurrenceId> {
        let has_alias = |id: &OccurrenceId| {
            qualifier.is_none_or(|alias| self.is_name(alias, &self.tree.occurrences[*id].alias))
        };
        scope
            .occurrences
            .iter()
            .copied()
            .filter(has_alias)
            .collect()
    }

    fn columns_named(
        &self,
        scope: &Scope,
        qualifier: Option<&Ident>,
        name: &Ident,
    ) -> Vec<Vec<ColumnRef>> {
        if qualifier.is_none() {
            let is_named = |sources: &&Vec<_>| self.is_name(name, &self.field(sources[0]).name);
            return scope.columns.iter().filter(is_named).cloned().collect();
        }
        let find = |occurrence: OccurrenceId| {
            let column = self.position(name, &self.tree.occurrences[occurrence].fields)?;
            Some(vec![ColumnRef { occurrence, column }])
        };
        self.candidates(scope, qualifier)
            .into_iter()
            .filter_map(find)
            .collect()
    }

    pub(super) fn unknown_column(&self, name: &Ident, sql: &str) -> String {
        let scopes = self.context.scopes.iter().rev();
        let columns = scopes
            .flat_map(|scope| &scope.columns)
            .map(|sources| sources[0]);
        let name_of = |column: ColumnRef| &*self.field(column).name;
        let namesakes = columns
            .clone()
            .filter(|column| self.is_name(name, name_of(*column)));
        let qualified = Vec::from_iter(namesakes.map(|column| {
            format!(
                "`{}.{name}`",
                self.tree.occurrences[column.occurrence].alias
            )
        }));
        if let Some((root @ ("claim" | "param"), _)) = sql.split_once('.') {
            format!("unknown column `{sql}`; did you mean `{root}s.{name}`?")
        } else if !qualified.is_empty() {
            format!(
                "`{sql}` is unknown or ambiguous; write {}",
                qualified.join(" or ")
            )
        } else if columns.clone().next().is_some() {
            format!(
                "unknown column `{sql}`; {}",
                suggest(&name.value, columns.map(name_of))
            )
        } else {
            format!("unknown column `{sql}`")
        }
    }

    fn required(&self) -> impl Iterator<Item = ColumnRef> {
        self.context
            .scopes
            .iter()
            .flat_map(|scope| &scope.required)
            .copied()
    }

    /// True if all columns of the occurrence can be NULL here, whatever their declarations.
    fn can_be_absent(&self, id: OccurrenceId) -> bool {
        let is_rolled_up =
            |scope: &Scope| scope.grouping == Grouping::Sets && scope.occurrences.contains(&id);
        let is_required = self.required().any(|column| column.occurrence == id);
        self.tree.occurrences[id].is_optional && !is_required
            || self.context.scopes.iter().any(is_rolled_up)
    }
}

pub(super) fn is_same_name(first: &str, second: &str, dialect: Dialect) -> bool {
    dialect.refers_to(first, true, second)
}

/// The name that an identifier stands for.
pub(super) fn spelling(ident: &Ident, dialect: Dialect) -> String {
    let mut name = match (ident.quote_style, dialect) {
        (_, Dialect::Mysql) => ident.value.replace("``", "`"),
        (None, Dialect::Postgres) => ident.value.to_ascii_lowercase(),
        (Some(_), Dialect::Postgres) | (_, Dialect::Sqlite) => ident.value.replace("\"\"", "\""),
    };
    let len_max = match dialect {
        // Postgres cuts a name to `max_identifier_length`.
        Dialect::Postgres => 63,
        Dialect::Mysql | Dialect::Sqlite => usize::MAX,
    };
    while name.len() > len_max {
        name.pop();
    }
    name
}
