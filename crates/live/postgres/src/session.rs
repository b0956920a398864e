//! Runs statements of several sessions in one pipeline, each with its own role and settings.
//!
//! A session's statements run in a savepoint. Rolling it back restores every setting, also one in
//! which a policy's function has cached something. No plan passes from one caller to the next,
//! because it would contain the value of a function that is wrongly declared IMMUTABLE.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use database::{
    COMPARED_SETTINGS, Error, Row, SHARED_SETTINGS, Session, Statement, WithoutNull, quote,
};

use crate::client::connection::{Connection, statement};
use crate::failure::Failure;
use crate::text::{self, Fields};

/// The start time distinguishes a server from its clones, which share its system identifier.
pub(crate) const OWN: &str = "
    select concat(oid, '/', extract(epoch from pg_postmaster_start_time())), current_user
    from pg_database where datname = current_database()";

const OWN_PATH: &str = "select unnest(current_schemas(false))";

const OWN_SETTINGS: &str = "select name, coalesce(current_setting(name, true), fallback)
    from unnest($1::text[], $2::text[]) setting (name, fallback)";

const SET: &str = "select count(set_config(name, value, true))
    from unnest($1::text[], $2::text[]) setting (name, value)";

/// See [`WithoutNull::Unmatched`]. The `''` that another caller has left equals an empty column.
const SET_UNMATCHED: &str = "select count(set_config(name, gen_random_uuid()::text, true))
    from unnest($1::text[]) name where current_setting(name, true) = ''";

/// It also discards the plans inside functions, which outlast an unnamed statement.
const DISCARD: &str = "discard plans";

/// The queries whose results [`own`] takes.
pub(crate) fn own_queries() -> [Statement; 3] {
    let compared = COMPARED_SETTINGS.map(|name| (name, ""));
    let settings = || SHARED_SETTINGS.iter().chain(&compared);
    let names = text::array(settings().map(|(name, _)| name));
    let fallbacks = text::array(settings().map(|(_, fallback)| fallback));
    [
        statement(OWN, &[]),
        statement(OWN_PATH, &[]),
        statement(OWN_SETTINGS, &[names, fallbacks]),
    ]
}

/// Returns the ID of the database, and the state of our connections.
pub(crate) fn own([database, path, settings]: [Vec<Row>; 3]) -> (String, Session) {
    let database = database.concat();
    let setting = |row: &Row| (row.text(0).to_owned(), row.text(1).to_owned());
    let session = Session {
        role: database.optional_text(1),
        search_path: path.iter().map(|row| row.text(0).to_owned()).collect(),
        settings: settings.iter().map(setting).collect(),
        ..Session::default()
    };
    (database.text(0).to_owned(), session)
}

/// The value for `search_path`, unless the session has ours.
pub(crate) fn search_path(session: &Session) -> Option<String> {
    let schemas = Vec::from_iter(session.search_path.iter().map(|schema| quote(schema)));
    (!schemas.is_empty()).then(|| schemas.join(", "))
}

/// Adopts the search path and the shared settings, until the transaction ends.
pub(crate) fn adopt(connection: &mut Connection, session: &Session) -> Result<(), Failure> {
    let settings = shared_settings(session);
    if settings.is_empty() {
        return Ok(());
    }
    connection.queue_prepared(&[set(&settings)])
}

pub(crate) async fn run(
    connection: &mut Connection,
    statements: &[(Option<Arc<Session>>, Statement)],
    bytes_max: usize,
) -> Result<Vec<Vec<Row>>, Error> {
    Ok(run_after_queued(connection, statements, bytes_max).await?.1)
}

/// Like [`run`], but first returns the rows of the last statement that was queued before.
pub(crate) async fn run_after_queued(
    connection: &mut Connection,
    statements: &[(Option<Arc<Session>>, Statement)],
    bytes_max: usize,
) -> Result<(Vec<Row>, Vec<Vec<Row>>), Error> {
    // The position of each of `statements` in the pipeline.
    let mut positions = Vec::with_capacity(statements.len());
    let mut queued = connection.queued_count();
    let previous = queued.checked_sub(1);
    for group in statements.chunk_by(|left, right| left.0 == right.0) {
        let session = group[0].0.as_deref();
        let boundaries = session.map(|session| boundaries(session, connection.has_session));
        let (enter, leave) = boundaries.transpose()?.unwrap_or_default();
        connection.queue_prepared(&enter)?;
        queued += enter.len();
        for (_, query) in group {
            queue(connection, session, query)?;
            positions.push(queued);
            queued += 1;
        }
        connection.queue_prepared(&leave)?;
        queued += leave.len();
    }
    match connection.run(bytes_max).await {
        Ok(mut response) => {
            let previous = previous.and_then(|position| response.results.get_mut(position));
            let previous = previous.map(std::mem::take).unwrap_or_default();
            let results = response.results.into_iter().enumerate();
            let wanted = results.filter(|(position, _)| positions.binary_search(position).is_ok());
            Ok((previous, wanted.map(|(_, rows)| rows).collect()))
        }
        Err(failure) => {
            let index = positions.binary_search(&failure.completed).ok();
            let is_own = index.is_some_and(|index| {
                let session = statements[index].0.as_ref();
                session.is_none_or(|session| session.role.is_none())
            });
            Err(classify(failure, index, is_own))
        }
    }
}

fn queue(
    connection: &mut Connection,
    session: Option<&Session>,
    query: &Statement,
) -> Result<(), Failure> {
    match session {
        None => connection.queue_prepared(std::slice::from_ref(query)),
        Some(session) if is_for_one_caller(session) => {
            connection.queue(std::slice::from_ref(query))
        }
        // With another path, the same text can have other types, so it is prepared separately.
        Some(session) => {
            let digest = BuildHasherDefault::<DefaultHasher>::new().hash_one(session);
            let sql = format!("/* {digest:x} */ {}", query.sql);
            connection.queue_prepared(&[statement(&sql, &query.params)])
        }
    }
}

fn is_for_one_caller(session: &Session) -> bool {
    session.role.is_some() || !session.caller_settings.is_empty()
}

/// The statements that adopt all of `session`, until the transaction ends. `is_direct` is false if
/// the connection may lead to a pooler.
pub(crate) fn enter(session: &Session, is_direct: bool) -> Result<Vec<Statement>, Error> {
    let mut settings = shared_settings(session);
    if let Some(role) = &session.role {
        // Postgres takes this name for the role that logged in.
        if role == "none" {
            return Err(Error::Sql("`none` is not a role".into()));
        }
        settings.extend([("row_security", "on".to_owned()), ("role", role.clone())]);
    }
    let caller_settings = session.caller_settings.iter();
    settings.extend(caller_settings.map(|(name, value)| (name.as_str(), value.clone())));
    let mut enter = vec![set(&settings)];
    let unmatched = Vec::from_iter(session.unset_settings.iter().filter_map(
        |(name, without_null)| (*without_null == WithoutNull::Unmatched).then_some(name),
    ));
    if !is_direct && !unmatched.is_empty() {
        enter.push(statement(SET_UNMATCHED, &[text::array(unmatched)]));
    }
    if is_for_one_caller(session) {
        enter.push(statement(DISCARD, &[]));
    }
    Ok(enter)
}

/// The statements that return to our own role after [`enter`], and keep what was written. Deferred
/// triggers run first, since they would otherwise have our privileges.
pub(crate) fn leave_write() -> [Statement; 3] {
    let statements = [
        "set constraints all immediate",
        "set local role to default",
        DISCARD,
    ];
    statements.map(|sql| statement(sql, &[]))
}

/// The statements before and after the reads of `session`.
fn boundaries(
    session: &Session,
    is_direct: bool,
) -> Result<(Vec<Statement>, Vec<Statement>), Error> {
    let mut enter = enter(session, is_direct)?;
    enter.insert(0, statement("savepoint caller", &[]));
    let mut leave =
        Vec::from(["rollback to caller", "release caller"].map(|sql| statement(sql, &[])));
    if is_for_one_caller(session) {
        leave.push(statement(DISCARD, &[]));
    }
    Ok((enter, leave))
}

fn shared_settings(session: &Session) -> Vec<(&str, String)> {
    let path = search_path(session).map(|path| ("search_path", path));
    let settings = session.settings.iter();
    let settings = settings.map(|(name, value)| (name.as_str(), value.clone()));
    path.into_iter().chain(settings).collect()
}

/// Applies `settings` in order.
fn set(settings: &[(&str, String)]) -> Statement {
    let names = text::array(settings.iter().map(|(name, _)| name));
    let values = text::array(settings.iter().map(|(_, value)| value));
    statement(SET, &[names, values])
}

/// `index` is that of the failed statement, unless it is one that [`run`] added.
fn classify(failure: Failure, index: Option<usize>, is_own: bool) -> Error {
    let position = failure.completed;
    match failure
        .renumber(position, index.unwrap_or(0))
        .into_read_error()
    {
        Error::Parameter { message, .. } if index.is_none() => Error::Sql(message),
        // The caller's role lacks the privilege, not ours.
        Error::Setup(message) if !is_own => Error::Sql(message),
        error => error,
    }
}
