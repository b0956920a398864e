//! Lists a request's writes by name, for `allow_writes`.
//!
//! It never waits for the database, so a page is judged even if it cannot be followed. Until the
//! catalog has been read, a session's table counts like any other, which errs towards the notice.

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Catalog, Dialect, Table};
use mutex::lock;
use rows::config::{RecordingsConfig, SESSION, UNKNOWN, meaning};
use sql::{Outline, RelationName, StatementKind};

use super::Resolver;
use super::functions::writing_functions;
use super::scope::Scope;
use super::writes::{is_select, is_whole_row};
use crate::id::RecordingId;
use crate::policy::Write;
use crate::request::{RecordedStatement, RecordingRequest};

/// A statement that starts with one of these is a write, even if no table is found in it.
const WRITE_KEYWORDS: [&str; 9] = [
    "alter", "create", "delete", "drop", "insert", "merge", "refresh", "replace", "update",
];

/// The writes of `part`, or of all parts, including those that have affected no row.
pub(crate) fn attempted_writes(
    resolver: &Resolver,
    config: &RecordingsConfig,
    request: &RecordingRequest,
    part: Option<&str>,
    id: RecordingId,
) -> Vec<Write> {
    // A stopped batch has no response for any of its calls.
    let own_part = part.filter(|_| !request.stopped);
    let statements = request.statements.iter();
    let own = statements.filter(|statement| statement.is_in(own_part) && !statement.routine);
    let functions = writing_functions(resolver);
    let mut writes = BTreeSet::new();
    for statement in own {
        writes.extend(writes_of(resolver, request, statement));
        if !functions.is_empty() && sql::calls_any(&statement.sql, &functions, dialect(resolver)) {
            writes.insert(Write::of_table(UNKNOWN));
        }
    }
    if !request.session_writes.is_empty() {
        writes.insert(Write {
            columns: request.session_writes.iter().cloned().collect(),
            ..Write::of_table(SESSION)
        });
    }
    for effect in &request.effects {
        let entry = format!("${effect}");
        writes.insert(Write::of_table(
            meaning(&entry).map_or(UNKNOWN, |_| entry.as_str()),
        ));
    }
    // The recorder has read a statement differently, and would stop each further attempt too.
    let is_listed = |write: &Write| write.is_listed(config, request.route_of(part));
    let is_unexplained =
        request.stopped && id.route.has_long(request.route()) && writes.iter().all(is_listed);
    if request.unknown_writes || is_unexplained {
        writes.insert(Write::of_table(UNKNOWN));
    }
    Vec::from_iter(writes)
}

/// The catalog and its session tables, once that has been read.
pub(crate) fn known_tables(resolver: &Resolver) -> Option<(Arc<Catalog>, Vec<Arc<Table>>)> {
    let scope = lock(&resolver.scope).clone()?;
    Some((scope.catalog.clone(), scope.session_tables()))
}

/// The writes that have affected a row, each with the index of its statement.
pub(crate) fn effective_writes(
    resolver: &Resolver,
    request: &RecordingRequest,
) -> Vec<(usize, Write)> {
    let mut writes = Vec::new();
    for (index, statement) in request.statements.iter().enumerate() {
        if statement.rows > Some(0) {
            // Without what the catalog adds, so that the first request compares with later ones.
            let outline = outline(resolver, statement, None);
            let tables = outline.writes.iter();
            writes.extend(tables.map(|table| (index, as_written(table, &outline))));
        }
    }
    writes
}

fn writes_of(
    resolver: &Resolver,
    request: &RecordingRequest,
    statement: &RecordedStatement,
) -> Vec<Write> {
    if is_select(&statement.sql) {
        return Vec::new();
    }
    let scope = lock(&resolver.scope).clone();
    let outline = outline(resolver, statement, scope.as_deref());
    let connection = request.connections.get(statement.connection.unwrap_or(0));
    let search_path = connection.and_then(|connection| connection.search_path.as_deref());
    let mut writes = Vec::new();
    if outline.kind == StatementKind::Procedure
        || outline.writes.is_empty() && starts_like_write(&statement.sql)
    {
        writes.push(Write::of_table(UNKNOWN));
    }
    for name in &outline.writes {
        let mut write = as_written(name, &outline);
        if let Some(scope) = &scope
            && let Some(id) = scope.id(
                name.schema.as_deref(),
                &name.name,
                search_path.unwrap_or_default(),
            )
        {
            if scope.is_session(id) {
                continue;
            }
            let table = &scope.catalog.tables[id];
            write.schema.clone_from(&table.schema);
            write.saves_whole_rows = is_whole_row(write.columns.len(), table);
        }
        writes.push(write);
    }
    writes
}

fn outline(
    resolver: &Resolver,
    statement: &RecordedStatement,
    scope: Option<&Scope>,
) -> Arc<Outline> {
    let texts = &resolver.texts;
    match scope.map_or_else(
        || resolver.core.dialect(),
        |scope| Ok(scope.catalog.dialect),
    ) {
        Ok(dialect) => texts.outline(&statement.sql, dialect),
        // It has the quotation marks and placeholders of all three.
        Err(_) => Outline::of(&statement.sql, Dialect::Sqlite).into(),
    }
}

fn dialect(resolver: &Resolver) -> Dialect {
    resolver.core.dialect().unwrap_or(Dialect::Sqlite)
}

fn as_written(name: &RelationName, outline: &Outline) -> Write {
    Write {
        schema: name.schema.clone().unwrap_or_default(),
        columns: outline.assigned.clone().unwrap_or_default(),
        ..Write::of_table(&name.name)
    }
}

fn starts_like_write(sql: &str) -> bool {
    let mut words = sql.split_whitespace().map(str::to_ascii_lowercase);
    let is_write = words
        .next()
        .is_some_and(|first| WRITE_KEYWORDS.contains(&first.as_str()));
    is_write && !matches!(words.next().as_deref(), Some("temp" | "temporary"))
}
