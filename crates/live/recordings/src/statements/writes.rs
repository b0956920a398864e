//! Finds the tables and columns that a request has written.

use std::collections::{BTreeMap, BTreeSet};

use database::{Table, TableId};
use matcher::StatementWrite;
use mutex::lock;

use super::Resolver;
use super::effects;
use super::scope::Scope;
use super::session::{Session, Target};
use crate::id::RecordingId;
use crate::request::{RecordedConnection, RecordingRequest};

#[derive(Debug, Default)]
pub(crate) struct Writes {
    pub(crate) counted: Vec<StatementWrite>,
    /// The tables of the statements whose number of rows is unknown.
    pub(crate) uncounted: BTreeSet<TableId>,
    /// See [`matcher::OwnWrites::rows`]. It includes the tables of sessions.
    pub(crate) rows: BTreeMap<TableId, u64>,
}

/// The writes among the statements of all parts, apart from the occasional ones. Cancel-safe.
pub(super) async fn of(
    resolver: &Resolver,
    scope: &Scope,
    request: &RecordingRequest,
    id: RecordingId,
) -> Writes {
    let catalog = &scope.catalog;
    let texts = &resolver.texts;
    let own_connection = RecordedConnection::default();
    let mut writes = Writes::default();
    let occasional = lock(&resolver.occasional).of(id.key());
    for (index, statement) in request.statements.iter().enumerate() {
        if is_select(&statement.sql) {
            continue;
        }
        let outline = texts.outline(&statement.sql, catalog.dialect);
        let connection = request.connections.get(statement.connection.unwrap_or(0));
        let session = Session::new(resolver, catalog, connection.unwrap_or(&own_connection));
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
            // The advice on a write needs these rules, even if it has affected no row.
            if outline.assigned.is_some() && !scope.is_session(id) {
                effects::load_rules(resolver, scope, id).await;
            }
            if statement.rows == Some(0) || occasional.contains(&index) {
                continue;
            }
            let table = &catalog.tables[id];
            let assigned = outline.assigned.as_ref();
            let effects = assigned
                .filter(|assigned| !is_whole_row(assigned.len(), table))
                .map(|assigned| effects::of_update(scope, id, assigned));
            let writes_per_row = 1 + effects.as_ref().map_or(0, |effects| effects.rewrites);
            let written = rows.unwrap_or(1).saturating_mul(writes_per_row);
            let total = writes.rows.entry(id).or_default();
            *total = total.saturating_add(written);
            // A refetch does not repeat a session's renewal, and a sign-out must not be delayed.
            let can_loop = request.refetch && rows.is_some() && !outline.is_delete;
            if scope.is_session(id) && !can_loop {
                continue;
            }
            let name = |column: usize| table.columns[column].name.clone();
            match rows {
                Some(_) => writes.counted.push(StatementWrite {
                    table: table.sql_name(),
                    columns: effects.map(|effects| effects.columns.into_iter().map(name).collect()),
                    rows: written.try_into().unwrap_or(u32::MAX),
                }),
                None => _ = writes.uncounted.insert(id),
            }
        }
    }
    writes
}

/// Rules most reads out without the tokenizer.
pub(super) fn is_select(sql: &str) -> bool {
    let keyword = sql.trim_start().get(.."select".len());
    keyword.is_some_and(|keyword| keyword.eq_ignore_ascii_case("select")) && !sql.contains(';')
}

/// True if an update of this many columns looks like an ORM's, which saves every field.
pub(super) fn is_whole_row(assigned: usize, table: &Table) -> bool {
    /// Room for a counter and a few times. A model can lack some of its table's columns.
    const ASSIGNED_MAX: usize = 5;

    assigned > ASSIGNED_MAX || assigned > 1 && assigned + table.key.len() >= table.columns.len()
}
