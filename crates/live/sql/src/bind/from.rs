//! Binds a FROM clause, which fills the current scope.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use database::{Catalog, Dialect, Table, TableId, Type};
use sqlparser::ast::{
    self, FunctionArg, Ident, Join, JoinConstraint, JoinOperator, ObjectName, TableAlias,
    TableFactor, TableWithJoins,
};

use super::scope::{Scope, is_same_name, spelling};
use super::{Binder, ColumnRef, Expr, Field, Occurrence, OccurrenceId, Op, Query, tree};
use crate::error::suggest;
use crate::parse;
use crate::value_type::ValueType;

/// The columns of SQLite's `json_each` and `json_tree`.
const JSON_COLUMNS: [&str; 8] = [
    "key", "value", "type", "atom", "id", "parent", "fullkey", "path",
];

/// Where one side of a join starts in the scope's lists.
#[derive(Clone, Copy)]
struct Side {
    occurrence: usize,
    column: usize,
}

impl Binder<'_> {
    pub(super) fn from(&mut self, items: &[TableWithJoins]) {
        let first = self.next_side();
        let mut deferred = Vec::new();
        for item in items {
            // In SQLite, a comma is a join like any other.
            let left = match self.catalog.dialect {
                Dialect::Mysql | Dialect::Postgres => self.next_side(),
                Dialect::Sqlite => first,
            };
            self.factor(&item.relation);
            for join in &item.joins {
                let Some(condition) = self.join(left, join) else {
                    continue;
                };
                match self.catalog.dialect {
                    Dialect::Mysql | Dialect::Postgres => self.join_condition(left, condition),
                    // ON can name any table of the clause, even a later one.
                    Dialect::Sqlite => deferred.push((self.scope().joins.len() - 1, condition)),
                }
            }
        }
        for (join, condition) in deferred {
            self.scope().joins[join].conditions = self.expr(condition).conjuncts();
        }
    }

    /// Resolves the name of a CTE, table or view.
    pub(super) fn table(&mut self, name: &ObjectName) -> (Option<TableId>, Query) {
        let Some(ident) = last(name) else {
            return (None, self.unsupported(&format!("`{name}`")));
        };
        let is_qualified = name.0.len() > 1;
        let is_policy = self.is_policy(ident.span);
        // For a policy, a CTE of the query does not hide a table.
        let sees_query = !is_policy || find_table(self.catalog, name).is_err();
        let cte = self.context.ctes.iter().rposition(|cte| {
            let is_visible = if cte.is_policy { is_policy } else { sees_query };
            !is_qualified && is_visible && self.is_name(ident, &cte.name)
        });
        if is_policy && cte.is_some_and(|index| !self.context.ctes[index].is_policy) {
            self.refuse_cte(ident);
        }
        let Some(index) = cte else {
            return self.stored_table(name);
        };
        if self.may_differ(ident, &self.context.ctes[index].name) {
            self.unsupported("a name that differs from that of a CTE only in case");
        }
        self.context.ctes[index].is_used = true;
        let query = self.context.ctes[index].query.clone();
        (
            None,
            query.unwrap_or_else(|| self.unsupported("a CTE that uses a later one")),
        )
    }

    pub(super) fn stored_table(&mut self, name: &ObjectName) -> (Option<TableId>, Query) {
        if let Some(ident) = last(name).filter(|_| name.0.len() == 1 && self.context.depth == 1) {
            let spelling = self.spelling(ident);
            self.tree
                .unqualified_tables
                .insert(parse::position(ident.span), spelling);
        }
        let id = match find_table(self.catalog, name) {
            Ok(id) => id,
            Err(message) => {
                if let Some(ident) = last(name) {
                    self.not_found(ident, message);
                }
                return (None, self.unsupported(&format!("`{name}`")));
            }
        };
        let table = &self.catalog.tables[id];
        if let Some(ident) = last(name).filter(|ident| self.is_policy(ident.span))
            && name.0.len() == 1
        {
            self.tree
                .qualifiers
                .push((parse::position(ident.span), table.schema.clone()));
        }
        let definition = table.view.is_some().then(|| self.view(id));
        let view = definition
            .as_ref()
            .filter(|view| !view.is_open && view.fields.len() == table.columns.len());
        let fields = table.columns.iter().enumerate().map(|(index, column)| {
            let declared = ValueType::of_column(self.catalog, id, index);
            let ty = match view.map(|view| &view.fields[index].ty) {
                Some(bound) if self.catalog.dialect.has_dynamic_types() => bound.clone(),
                Some(bound) => declared.refined(bound),
                None => declared,
            };
            Field {
                name: column.name.clone(),
                ty,
            }
        });
        (
            Some(id),
            Query {
                fields: fields.collect(),
                is_open: false,
                is_transparent: view.is_some_and(|view| view.is_transparent),
                ..definition.unwrap_or_default()
            },
        )
    }

    /// Adds an occurrence to the current scope.
    pub(super) fn add(
        &mut self,
        table: Option<TableId>,
        mut query: Query,
        alias: Option<&Ident>,
    ) -> OccurrenceId {
        let occurrence = self.tree.occurrences.len();
        let columns = (0..query.fields.len()).map(|column| vec![ColumnRef { occurrence, column }]);
        self.scope().columns.extend(columns);
        self.scope().occurrences.push(occurrence);
        self.tree.occurrences.push(Occurrence {
            alias: alias.map(|alias| self.spelling(alias)).unwrap_or_default(),
            table,
            fields: std::mem::take(&mut query.fields),
            text_sources: query.text_sources.clone(),
            is_open: query.is_open,
            query,
            ..Occurrence::default()
        });
        occurrence
    }

    /// Applies a column list such as `AS t (a, b)`.
    pub(super) fn rename(&self, query: &mut Query, alias: &TableAlias) {
        let names = alias
            .columns
            .iter()
            .map(|column| self.spelling(&column.name));
        if query.is_open && !alias.columns.is_empty() {
            query.fields = names.map(Field::unknown).collect();
            for field in &mut query.fields {
                field.ty.text_sources.clone_from(&query.text_sources);
            }
            return;
        }
        for (field, name) in query.fields.iter_mut().zip(names) {
            field.name = name;
        }
    }

    fn factor(&mut self, factor: &TableFactor) {
        let mut table = None;
        let unnest = Ident::new("unnest");
        let (mut query, alias, name) = match factor {
            TableFactor::Table {
                name,
                alias,
                args: Some(args),
                ..
            } if !self.has_hidden_columns(name) => {
                (self.table_function(name, &args.args), alias, last(name))
            }
            TableFactor::Function {
                name, alias, args, ..
            } => (self.table_function(name, args), alias, last(name)),
            TableFactor::Table {
                name, alias, args, ..
            } => {
                // In `FROM search('words')`, they are conditions on hidden columns.
                self.arguments(args.as_ref().map_or(&[][..], |args| &args.args));
                let (id, query) = self.table(name);
                table = id;
                (query, alias, last(name))
            }
            TableFactor::Derived {
                lateral,
                subquery,
                alias,
                ..
            } => {
                let siblings = self.context.scopes.pop_if(|_| !lateral);
                let query = self.query(subquery);
                self.context.scopes.extend(siblings);
                (query, alias, None)
            }
            TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => return self.nested_join(table_with_joins),
            TableFactor::UNNEST { alias, .. }
            | TableFactor::JsonTable { alias, .. }
            | TableFactor::XmlTable { alias, .. } => {
                let args = self.children(factor);
                (
                    self.function_rows(String::new(), args),
                    alias,
                    matches!(factor, TableFactor::UNNEST { .. }).then_some(&unnest),
                )
            }
            TableFactor::NestedJoin { alias, .. } => {
                (self.unsupported("an alias for a join"), alias, None)
            }
            _ => (self.unsupported(&format!("`{factor}`")), &None, None),
        };
        if let Some(alias) = alias {
            self.rename(&mut query, alias);
        }
        let name = alias.as_ref().map(|alias| &alias.name).or(name);
        if name.is_some_and(|name| self.may_confuse_alias(name)) {
            self.unsupported("two aliases that differ only in case");
        }
        let id = self.add(table, query, name);
        let tokens = plain_tokens(factor).filter(|_| table.is_some());
        self.tree.occurrences[id].plain_sql = tokens.is_some().then(|| factor.to_string());
        self.tree.occurrences[id].tokens = tokens;
    }

    /// True if the database may tell `alias` from an earlier one, although the binder does not.
    fn may_confuse_alias(&self, alias: &Ident) -> bool {
        let mut earlier = self.tree.occurrences.iter();
        earlier.any(|other| self.may_differ(alias, &other.alias))
    }

    /// True if the server's settings decide whether `ident` refers to the relation `name`.
    fn may_differ(&self, ident: &Ident, name: &str) -> bool {
        match self.catalog.dialect {
            Dialect::Mysql => name != self.spelling(ident) && self.is_name(ident, name),
            Dialect::Postgres | Dialect::Sqlite => false,
        }
    }

    fn has_hidden_columns(&self, name: &ObjectName) -> bool {
        let id = find_table(self.catalog, name);
        id.is_ok_and(|id| !self.catalog.tables[id].hidden_columns.is_empty())
    }

    /// Binds `(a JOIN b ON …)`, which ORMs write for an outer join through a many-to-many table.
    fn nested_join(&mut self, join: &TableWithJoins) {
        let first = self.next_side().occurrence;
        self.from(std::slice::from_ref(join));
        match self.catalog.dialect {
            Dialect::Mysql | Dialect::Postgres => return,
            // It runs `(SELECT * FROM a JOIN b ON …)`, and so reports every column as read.
            Dialect::Sqlite => {}
        }
        let occurrences = self.scope().occurrences[first..].to_vec();
        for id in occurrences {
            if let Some(table) = self.tree.occurrences[id].table {
                let columns = 0..self.catalog.tables[table].columns.len();
                self.tree
                    .columns
                    .extend(columns.map(|column| (table, column)));
            }
        }
    }

    fn table_function(&mut self, name: &ObjectName, args: &[FunctionArg]) -> Query {
        let args = self.arguments(args);
        self.function_rows(lower(name), args)
    }

    fn function_rows(&mut self, name: String, args: Vec<Arc<Expr>>) -> Query {
        let is_json = match self.catalog.dialect {
            Dialect::Mysql | Dialect::Postgres => false,
            Dialect::Sqlite => name.starts_with("json"),
        };
        let call = self.node(Op::Call(name), args, ValueType::UNKNOWN, String::new());
        let field = |name: &str| Field {
            name: name.to_owned(),
            ty: call.ty.clone(),
        };
        Query {
            fields: if is_json {
                JSON_COLUMNS.map(field).into()
            } else {
                Vec::new()
            },
            is_open: !is_json,
            text_sources: call.ty.text_sources.clone(),
            ..Query::default()
        }
    }

    /// Adds the right side of a join, and returns its ON condition.
    fn join<'a>(&mut self, left: Side, join: &'a Join) -> Option<&'a ast::Expr> {
        use JoinOperator as Kind;

        let right = self.next_side();
        self.factor(&join.relation);
        let (constraint, keeps_left, keeps_right) = match &join.join_operator {
            Kind::Join(on) | Kind::Inner(on) | Kind::CrossJoin(on) | Kind::StraightJoin(on) => {
                (on, false, false)
            }
            Kind::Left(on) | Kind::LeftOuter(on) => (on, true, false),
            Kind::Right(on) | Kind::RightOuter(on) => (on, false, true),
            Kind::FullOuter(on) => (on, true, true),
            _ => {
                self.unsupported("this kind of join");
                return None;
            }
        };
        let occurrences = self.scope().occurrences.clone();
        // ORMs write a nested list as `LEFT JOIN LATERAL (SELECT json_agg(…) …) ON true`.
        let always_matches = match (constraint, &occurrences[right.occurrence..]) {
            (JoinConstraint::On(on), [id]) => {
                self.tree.occurrences[*id].query.has_one_row && on.to_string() == "true"
            }
            _ => false,
        };
        for id in &occurrences[left.occurrence..right.occurrence] {
            self.tree.occurrences[*id].is_optional |= keeps_right;
        }
        for id in &occurrences[right.occurrence..] {
            self.tree.occurrences[*id].is_optional |= keeps_left && !always_matches;
        }
        self.scope().joins.push(tree::Join {
            left: occurrences[left.occurrence..right.occurrence].to_vec(),
            right: occurrences[right.occurrence..].to_vec(),
            keeps_left,
            keeps_right,
            conditions: Vec::new(),
        });
        let names: Vec<String> = match constraint {
            JoinConstraint::On(condition) => return Some(condition),
            JoinConstraint::None => return None,
            JoinConstraint::Using(names) | JoinConstraint::UsingAlias(names, _) => names
                .iter()
                .filter_map(last)
                .map(|name| self.spelling(name))
                .collect(),
            JoinConstraint::Natural => {
                let columns = self.scope().columns[left.column..right.column].to_vec();
                columns
                    .iter()
                    .map(|sources| self.field(sources[0]).name.clone())
                    .collect()
            }
        };
        if occurrences[left.occurrence..]
            .iter()
            .any(|id| self.tree.occurrences[*id].is_open)
        {
            self.unsupported("USING or NATURAL beside a function");
        }
        self.merge(&names, left, right, keeps_right);
        None
    }

    /// Replaces the two columns of each name with one, as USING does.
    fn merge(&mut self, names: &[String], left: Side, right: Side, keeps_right: bool) {
        let mut right_columns = self.scope().columns.split_off(right.column);
        let mut left_columns = self.scope().columns.split_off(left.column);
        for name in names {
            let is_named = |sources: &Vec<ColumnRef>| {
                is_same_name(name, &self.field(sources[0]).name, self.catalog.dialect)
            };
            let positions =
                [&left_columns, &right_columns].map(|side| side.iter().position(is_named));
            let [Some(in_left), Some(in_right)] = positions else {
                continue;
            };
            let right_sources = right_columns.remove(in_right);
            let operands = [&left_columns[in_left], &right_sources]
                .map(|sources| self.merged_column(sources, name.clone()));
            let equals = Op::Compare(Ordering::Equal, false);
            let condition = self.node(
                equals,
                operands.into(),
                ValueType::of(Type::Bool),
                String::new(),
            );
            self.add_to_last_join(&condition);
            let pair = [left_columns[in_left][0], right_sources[0]];
            self.scope().merged.push(pair);
            let [first, second] = pair.map(|column| self.column(column, name.clone()));
            let compares_as_left = match self.catalog.dialect {
                Dialect::Mysql | Dialect::Postgres => self.compare_alike(&first.ty, &second.ty),
                Dialect::Sqlite => true,
            };
            // Otherwise the merged column is the left one, with its rules of equality.
            if keeps_right || !compares_as_left {
                left_columns[in_left].extend(right_sources);
            }
            // Postgres lists merged columns first.
            match self.catalog.dialect {
                Dialect::Mysql | Dialect::Postgres => {
                    self.scope().columns.push(left_columns.remove(in_left))
                }
                Dialect::Sqlite => {}
            }
        }
        self.scope()
            .columns
            .extend(left_columns.into_iter().chain(right_columns));
    }

    fn compare_alike(&self, first: &ValueType, second: &ValueType) -> bool {
        let [first_column, second_column] = [first, second].map(|ty| {
            ty.stored_column(self.catalog)
                .map(|column| (&column.type_name, column.comparison))
        });
        first.kind == second.kind && (first.kind == Type::Int || first_column == second_column)
    }

    /// In Postgres, ON sees only the two sides of its join.
    fn join_condition(&mut self, left: Side, condition: &ast::Expr) {
        let scope = self.scope();
        let sides = Scope {
            occurrences: scope.occurrences[left.occurrence..].to_vec(),
            columns: scope.columns[left.column..].to_vec(),
            is_policy: scope.is_policy,
            ..Scope::default()
        };
        let whole = std::mem::replace(scope, sides);
        let condition = self.expr(condition);
        *self.scope() = whole;
        self.add_to_last_join(&condition);
    }

    fn add_to_last_join(&mut self, condition: &Arc<Expr>) {
        if let Some(join) = self.scope().joins.last_mut() {
            join.conditions.extend(condition.conjuncts());
        }
    }

    fn next_side(&mut self) -> Side {
        let scope = self.scope();
        Side {
            occurrence: scope.occurrences.len(),
            column: scope.columns.len(),
        }
    }
}

/// The positions of a table's name and alias, unless it has `ONLY`, arguments or a column list.
fn plain_tokens(factor: &TableFactor) -> Option<Range<usize>> {
    let TableFactor::Table {
        name,
        alias,
        args: None,
        inheritance: None,
        ..
    } = factor
    else {
        return None;
    };
    let start = name.0.first()?.as_ident()?;
    let end = match alias {
        Some(alias) => alias.columns.is_empty().then_some(&alias.name)?,
        None => last(name)?,
    };
    Some(parse::position(start.span)..parse::position(end.span) + 1)
}

pub(crate) fn find_table(catalog: &Catalog, name: &ObjectName) -> Result<TableId, String> {
    let idents = name.0.iter().filter_map(|part| part.as_ident());
    let parts = Vec::from_iter(idents.map(|ident| spelling(ident, catalog.dialect)));
    let is = |written: &str, name: &str| is_same_name(written, name, catalog.dialect);
    let is_named = |table: &Table| match &parts[..] {
        [name] => table.is_visible && is(name, &table.name),
        [.., schema, name] => is(schema, &table.schema) && is(name, &table.name),
        [] => false,
    };
    // MySQL can have two tables whose names differ only in case.
    let named = (0..catalog.tables.len()).filter(|id| is_named(&catalog.tables[*id]));
    let found = named.min_by_key(|id| parts.last() != Some(&catalog.tables[*id].name));
    found.ok_or_else(|| {
        let visible = catalog.tables.iter().filter(|table| table.is_visible);
        let hint = suggest(&name.to_string(), visible.map(|table| &*table.name));
        format!("unknown table `{name}`; {hint}")
    })
}

pub(super) fn last(name: &ObjectName) -> Option<&Ident> {
    name.0.last()?.as_ident()
}

/// A function's name, without its schema and in lower case.
pub(super) fn lower(name: &ObjectName) -> String {
    last(name)
        .map(|ident| ident.value.to_ascii_lowercase())
        .unwrap_or_default()
}
