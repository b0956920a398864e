//! Running statements, and converting their values and types.

use database::{Description, Error, Row, Statement, Type, Value};
use rusqlite::config::DbConfig;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Params, Rows, params_from_iter};

use crate::error::{Failure, Result};
use crate::heap::statement_failure;

/// Runs an internal query and returns its rows as tuples.
pub(crate) fn select<T>(db: &Connection, sql: &str, params: impl Params) -> Result<Vec<T>>
where
    T: for<'a> TryFrom<&'a rusqlite::Row<'a>, Error = rusqlite::Error>,
{
    let mut statement = db.prepare_cached(sql)?;
    let rows = statement.query_map(params, |row| T::try_from(row))?;
    Ok(rows.collect::<Result<_, _>>()?)
}

pub(crate) fn integer(db: &Connection, sql: &str) -> Result<i64> {
    Ok(db.prepare_cached(sql)?.query_row([], |row| row.get(0))?)
}

pub(crate) fn has_table(db: &Connection, name: &str) -> Result<bool> {
    let sql = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = ?1";
    Ok(db.prepare_cached(sql)?.exists([name])?)
}

/// Returns the rows of `statement`, unless they exceed `bytes_max`.
pub(crate) fn run(db: &Connection, statement: &Statement, bytes_max: usize) -> Result<Vec<Row>> {
    let result = query(db, statement, |rows| collect(rows, bytes_max))?;
    Ok(result.ok_or(Error::TooLarge)?)
}

/// Like [`run`], but completes the statement and returns `None` if its rows exceed `bytes_max`.
pub(crate) fn run_to_end(
    db: &Connection,
    statement: &Statement,
    bytes_max: usize,
) -> Result<Option<Vec<Row>>> {
    query(db, statement, |rows| {
        let result = collect(rows, bytes_max)?;
        while rows.next()?.is_some() {}
        Ok(result)
    })
}

fn query<T>(
    db: &Connection,
    statement: &Statement,
    read: impl Fn(&mut Rows<'_>) -> rusqlite::Result<T>,
) -> Result<T> {
    with_legacy_quotes(db, &statement.sql, || {
        let mut prepared = db.prepare_cached(&statement.sql)?;
        let rows = prepared.query(params_from_iter(statement.params.iter().map(encode)));
        rows.and_then(|mut rows| read(&mut rows))
            .map_err(statement_failure)
    })
}

/// Stops, and returns `None`, once the rows exceed `bytes_max`.
fn collect(rows: &mut Rows<'_>, bytes_max: usize) -> rusqlite::Result<Option<Vec<Row>>> {
    let mut result = Vec::new();
    let mut bytes = 0;
    while let Some(row) = rows.next()? {
        let values = (0..row.as_ref().column_count()).map(|at| row.get_ref(at).map(decode));
        let row = values.collect::<Result<Row, _>>()?;
        bytes += Value::bytes(&row);
        if bytes > bytes_max {
            return Ok(None);
        }
        result.push(row);
    }
    Ok(Some(result))
}

pub(crate) fn describe(db: &Connection, sql: &str) -> Result<Description> {
    // A connection notices a new schema only when it runs a statement.
    integer(db, "SELECT count(*) FROM sqlite_schema")?;
    with_legacy_quotes(db, sql, || {
        let statement = db.prepare(sql)?;
        let columns = statement.columns().map(|column| {
            (
                column.name().to_owned(),
                declared_type(column.decl_type().unwrap_or_default()),
            )
        });
        Ok(Description {
            params: vec![Type::Any; statement.parameter_count()],
            columns: columns.collect(),
            ..Description::default()
        })
    })
}

/// Double-quoted strings are disabled, so that a misspelt column is an error. If `attempt` fails to
/// compile one that is not in `sql`, it comes from a view or trigger and is allowed in a retry.
pub(crate) fn with_legacy_quotes<T>(
    db: &Connection,
    sql: &str,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    let is_from_schema = |message: &str| {
        let rest = message.split_once("no such column: \"");
        let name = rest.and_then(|(_, rest)| rest.rsplit_once('"'));
        name.is_some_and(|(name, _)| !sql.contains(&database::quote(name)))
    };
    match attempt() {
        Err(Failure(Error::Sql(message))) if is_from_schema(&message) => {
            db.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, true)?;
            let result = attempt();
            db.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
            result
        }
        result => result,
    }
}

/// Applies SQLite's affinity rules in their order, after the conventional BOOLEAN and JSON.
fn declared_type(declaration: &str) -> Type {
    let name = declaration.to_ascii_uppercase();
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    if name.starts_with("BOOL") {
        Type::Bool
    } else if name.starts_with("JSON") {
        Type::Json
    } else if has(&["INT"]) {
        Type::Int
    } else if has(&["CHAR", "CLOB", "TEXT"]) {
        Type::Text
    } else if has(&["REAL", "FLOA", "DOUB"]) && !has(&["BLOB"]) {
        Type::Float
    } else {
        Type::Any
    }
}

pub(crate) fn decode(value: ValueRef<'_>) -> Value {
    match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(int) => Value::Int(int),
        ValueRef::Real(float) => Value::Float(float),
        ValueRef::Text(text) => Value::Text(String::from_utf8_lossy(text).into()),
        ValueRef::Blob(blob) => Value::Blob(blob.into()),
    }
}

pub(crate) fn encode(value: &Value) -> ValueRef<'_> {
    match value {
        Value::Null | Value::Unchanged => ValueRef::Null,
        Value::Int(int) => ValueRef::Integer(*int),
        Value::Float(float) => ValueRef::Real(*float),
        Value::Text(text) => ValueRef::Text(text.as_bytes()),
        Value::Blob(blob) => ValueRef::Blob(blob),
    }
}
