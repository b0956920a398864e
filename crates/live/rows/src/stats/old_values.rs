//! Advice for the tables whose changes can be routed only by their old values.

use database::{Dialect, Table};
use matcher::{FILTERED_ROWS_MAX, Unlisted};

/// `None` if the database cannot send them. With `FULL` and a generated column that is not
/// published, Postgres 18 would refuse the application's updates.
pub fn old_values_sql(table: &Table, dialect: Dialect) -> Option<String> {
    let is_possible = match dialect {
        Dialect::Postgres => table.columns.iter().all(|column| column.is_captured),
        Dialect::Mysql | Dialect::Sqlite => false,
    };
    is_possible.then(|| format!("ALTER TABLE {} REPLICA IDENTITY FULL;", table.sql_name()))
}

/// Why other tenants' writes to `table` cause reads of a result, and the fix.
pub fn explain_unlisted(table: &Table, dialect: Dialect, cause: Unlisted) -> String {
    let cause = match cause {
        Unlisted::TooManyRows => format!("they exceed the cap of {FILTERED_ROWS_MAX}"),
        Unlisted::Timeout => "that took longer than `database.timeout_ms`".to_owned(),
        Unlisted::TooLarge => "a page exceeded `limits.queries.result_bytes`".to_owned(),
        Unlisted::Failure => "the statement failed".to_owned(),
        Unlisted::KeyType => "the type of its primary key allows only one page".to_owned(),
    };
    let fix = match old_values_sql(table, dialect) {
        Some(sql) => format!("have Postgres send the old rows: {sql}"),
        None => "read fewer of its rows, for example from a table of totals".to_owned(),
    };
    format!(
        "a result depends on rows of `{}` that could not be listed, because {cause}, so every \
         update or delete in that table causes a read; {fix}",
        table.name
    )
}
