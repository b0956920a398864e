//! Collects the statements of a recording that differ only in their values.

use std::collections::HashMap;
use std::sync::Arc;

use database::{Catalog, Dialect};
use jiff::Timestamp;
use mutex::lock;
use posted::{CLOCK_REFRESH, Recorded};
use posted::{LIVE_REQUEST_BYTES_MAX, Statement};
use rows::config::RecordingsConfig;
use rows::tables;
use serde_json::Value as Json;
use sql::{Advice, Form, MovingBounds, Outline, RelationName, StatementKind, has_clock_word};

use super::Resolver;
use super::scope::{Relations, Scope};
use super::session::{Session, Target};
use super::texts::Texts;
use crate::request::{RecordedConnection, RecordedStatement, RecordingRequest};

/// The length of a name from a recording's `tables` in a finding.
const NAME_LEN_MAX: usize = 200;

/// Statements with one outline and one plan.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) outline: Arc<Outline>,
    pub(super) session: Arc<Session>,
    pub(super) source: Source,
    /// True if one of its bounds is the current time in whole seconds.
    pub(super) has_truncated_clock: bool,
}

#[derive(Debug)]
pub(super) enum Source {
    /// A form, and the parameters of each execution. It has none if the recorder has not sent them.
    Form(Arc<Statement>, Vec<Vec<Json>>),
    /// Statements that cannot be planned for this reason.
    Unplannable(Advice),
    /// One of the recording's `tables`.
    Named(String),
}

impl Group {
    const fn new(outline: Arc<Outline>, session: Arc<Session>, source: Source) -> Self {
        Self {
            outline,
            session,
            source,
            has_truncated_clock: false,
        }
    }

    pub(super) fn reads(&self, scope: &Scope) -> Relations {
        let search_path = self.session.search_path();
        match &self.source {
            _ if self.session.target == Target::Other => Relations::default(),
            Source::Named(name) => scope.named(name, search_path),
            _ if self.writes_temporary_table(scope) => {
                let sources = &self.outline.sources | &self.outline.writes;
                Relations {
                    unknown: None,
                    ..scope.find(&sources, [], search_path)
                }
            }
            _ => scope.find(&self.outline.reads, &self.outline.calls, search_path),
        }
    }

    /// True if it writes a table that the catalog lacks, which a later statement can read.
    fn writes_temporary_table(&self, scope: &Scope) -> bool {
        let Outline { reads, writes, .. } = &*self.outline;
        let written = || scope.find(writes, [], self.session.search_path());
        reads.is_empty()
            && writes.iter().any(|table| table.schema.is_none())
            && written().unknown.is_some()
    }
}

/// The groups of `part`, or of all parts.
pub(super) fn of(
    resolver: &Resolver,
    config: &RecordingsConfig,
    catalog: &Catalog,
    request: &RecordingRequest,
    part: Option<&str>,
    started_at: Timestamp,
) -> Vec<Group> {
    let session =
        |connection: &RecordedConnection| Arc::new(Session::new(resolver, catalog, connection));
    let sessions = Vec::from_iter(request.connections.iter().map(session));
    let own_session = session(&RecordedConnection::default());
    let duration = request.duration().unwrap_or_default();
    let is_wanted = |statement: &&RecordedStatement| statement.is_in(part);
    let ignored_columns = tables::ignored_in_route(&config.ignore, request.route_of(part));
    let mut groups = Vec::<Group>::new();
    let mut positions = HashMap::new();
    for recorded in request.statements.iter().filter(is_wanted) {
        let connection = recorded.connection.unwrap_or(0);
        let session = sessions.get(connection).unwrap_or(&own_session).clone();
        let (outline, form) = reduce(&resolver.texts, recorded, &session, catalog.dialect);
        let mut form = match form {
            Ok(form) => form,
            Err(advice) => {
                let source = Source::Unplannable(advice);
                groups.push(Group::new(outline, session, source));
                continue;
            }
        };
        // A recorder replaces a byte that is not UTF-8, and then omits `params`.
        let is_intact = || !recorded.sql.contains(char::REPLACEMENT_CHARACTER);
        let has_values = recorded.params.is_some() || form.numbers.is_empty() && is_intact();
        let params = std::mem::take(&mut form.params);
        let moving = lock(&resolver.moving_bounds).find(&outline, &params, started_at, duration);
        let has_truncated_clock = moving
            .iter()
            .any(|index| MovingBounds::is_truncated_clock(&params[*index], started_at, duration));
        let reads_clock = has_clock_word(&params, catalog.dialect);
        // Leaving out the other columns lets routes share a plan.
        let is_read = |column: &&&str| outline.reads.iter().any(|table| belongs_to(column, table));
        let ignored = ignored_columns.iter().filter(is_read);
        let ignored = Vec::from_iter(ignored.map(ToString::to_string));
        let statement = statement(form, &session, moving, reads_clock, ignored);
        let key = (statement.name(), connection, has_values);
        let position = *positions.entry(key).or_insert_with(|| {
            let source = Source::Form(statement.into(), Vec::new());
            groups.push(Group::new(outline, session, source));
            groups.len() - 1
        });
        groups[position].has_truncated_clock |= has_truncated_clock;
        if let Source::Form(_, executions) = &mut groups[position].source {
            executions.extend(has_values.then_some(params));
        }
    }
    let mut own_sessions = sessions
        .iter()
        .filter(|session| session.target != Target::Other);
    let session = own_sessions.next().unwrap_or(&own_session);
    let followed = config.followed_tables(request.route_of(part));
    let further_tables = request.tables.iter().chain(followed);
    groups.extend(further_tables.map(|name| named(name, session)));
    groups
}

/// Returns the outline of a statement, and its form or why it has none.
fn reduce(
    texts: &Texts,
    recorded: &RecordedStatement,
    session: &Session,
    dialect: Dialect,
) -> (Arc<Outline>, Result<Form, Advice>) {
    let sql = &recorded.sql;
    if let Some(mysql) = &session.mysql
        && let Some(advice) = mysql.obstacle(recorded)
    {
        let mut outline = texts.outline(sql, dialect);
        if mysql.other_database.is_none() {
            Arc::make_mut(&mut outline).add_words(sql);
        }
        return (outline, Err(advice));
    }
    let nulls;
    let params = match &recorded.params {
        Some(params) => Some(params),
        None => {
            let outline = texts.outline(sql, dialect);
            nulls = vec![Json::Null; outline.param_count];
            (outline.kind == StatementKind::Select).then_some(&nulls)
        }
    };
    let form = match params {
        Some(params) if sql.len() <= LIVE_REQUEST_BYTES_MAX => texts.form(sql, params, dialect),
        _ => Err(format!(
            "it has {} bytes, and the limit is {LIVE_REQUEST_BYTES_MAX}; use fewer values",
            sql.len()
        )),
    };
    let outline = texts.outline(form.as_ref().map_or(sql, |form| &form.sql), dialect);
    let form = match outline.kind {
        StatementKind::Select => form.map_err(|problem| Advice::of_problem(&problem)),
        StatementKind::Procedure | StatementKind::Other => Err(Advice::new(
            "it is not a plain SELECT",
            "read with a SELECT of its own, or list its busy tables in `recordings.ignore`",
        )),
    };
    (outline, form)
}

fn statement(
    form: Form,
    session: &Session,
    moving: Vec<usize>,
    reads_clock: bool,
    ignored: Vec<String>,
) -> Statement {
    Statement {
        sql: form.sql,
        params: form.classes,
        substitutions: form.substitutions,
        refresh_ms: reads_clock.then_some(CLOCK_REFRESH.as_millis() as u64),
        connection: session.state.clone(),
        recorded: Some(Recorded::Select {
            session: session.foreign.clone(),
            moving,
            ignored,
            streamed: None,
        }),
        ..Statement::default()
    }
}

/// True if the pattern `[SCHEMA.]TABLE.COLUMN` can be about `table`.
fn belongs_to(pattern: &str, table: &RelationName) -> bool {
    let name = pattern.rsplit('.').nth(1).unwrap_or_default();
    name == "*" || name.trim_matches('"').eq_ignore_ascii_case(&table.name)
}

fn named(name: &str, session: &Arc<Session>) -> Group {
    let name = String::from_iter(name.chars().take(NAME_LEN_MAX));
    let mut outline = Outline::default();
    outline.redacted = format!("tables: {name}");
    Group::new(outline.into(), session.clone(), Source::Named(name))
}
