//! Finds the tables and columns that a request has written.

use std::collections::BTreeSet;

use database::{Table, TableId};
use matcher::StatementWrite;
use sql::Outline;

use super::scope::Scope;
use super::session::{Session, Target};
use crate::recordings::request::{RecordedConnection, RecordingRequest};
use crate::shared::Shared;

#[derive(Debug, Default)]
pub(crate) struct Writes {
    pub(crate) counted: Vec<StatementWrite>,
    /// The tables of the statements whose number of rows is unknown.
    pub(crate) uncounted: BTreeSet<TableId>,
}

/// The writes among the statements of all parts.
pub(super) fn of(shared: &Shared, scope: &Scope, request: &RecordingRequest) -> Writes {
    let catalog = &scope.catalog;
    let texts = &shared.recordings.statements.texts;
    let own_connection = RecordedConnection::default();
    let mut writes = Writes::default();
    for statement in &request.statements {
        let keyword = statement.sql.trim_start().get(.."select".len());
        let is_select = keyword.is_some_and(|keyword| keyword.eq_ignore_ascii_case("select"));
        if is_select && !statement.sql.contains(';') || statement.rows == Some(0) {
            continue;
        }
        let outline = texts.outline(&statement.sql, catalog.dialect);
        let connection = request.connections.get(statement.connection.unwrap_or(0));
        let session = Session::new(shared, catalog, connection.unwrap_or(&own_connection));
        if session.target == Target::Other {
            continue;
        }
        let relations = scope.find(&outline.writes, [], session.search_path());
        // With a view or several tables, the count does not say which table has those rows.
        let rows = statement.rows.filter(|_| relations.ids.len() == 1);
        for id in relations
            .ids
            .into_iter()
            .filter(|id| !scope.is_ignored(*id))
        {
            // A refetch does not repeat a session's renewal, and a sign-out must not be delayed.
            let can_loop = request.refetch && rows.is_some() && !outline.is_delete;
            if scope.is_session(id) && !can_loop {
                continue;
            }
            let table = &catalog.tables[id];
            match rows {
                Some(rows) => writes.counted.push(StatementWrite {
                    table: table.sql_name(),
                    columns: assigned_columns(&outline, table),
                    rows: rows.try_into().unwrap_or(u32::MAX),
                }),
                None => _ = writes.uncounted.insert(id),
            }
        }
    }
    writes
}

/// Returns `None` if it writes whole rows, as an ORM does that saves every field.
fn assigned_columns(outline: &Outline, table: &Table) -> Option<BTreeSet<String>> {
    /// Room for a counter and a few times. A model can lack some of its table's columns.
    const ASSIGNED_MAX: usize = 5;

    let assigned = outline.assigned.as_ref()?;
    let names = table.columns.iter().map(|column| &column.name);
    let names = names.filter(|name| assigned.contains(&name.to_lowercase()));
    let is_whole = assigned.len() > ASSIGNED_MAX
        || assigned.len() > 1 && assigned.len() + table.key.len() >= table.columns.len();
    (!is_whole).then(|| names.cloned().collect())
}
