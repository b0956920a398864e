//! Reads for callers who lack a setting, on a connection where it is still NULL.
//!
//! Once a connection has had a custom setting, Postgres returns `''` for it, even after a rollback:
//!
//! ```text
//! Bob has the claim `org`    the read's connection sets `request.jwt.claim.org`
//! Ann lacks it               there, `… is not null` would admit her, and `…::uuid` would fail
//!                            a spare connection adopts the read's snapshot, and reads her rows
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{Error, Row, Session, Statement, Value};

use crate::client::connection::{Connection, statement};
use crate::client::pool::{Lease, READ, literal};
use crate::failure::Failure;
use crate::text::{self, Fields};
use crate::{reads, session};

const EMPTY_SETTINGS: &str =
    "select from unnest($1::text[]) name where current_setting(name, true) = ''";

const EXPORT: &str = "select pg_export_snapshot(), current_setting('search_path'), current_user";

/// The spare connection can come from another URL, with another search path and role.
const ADOPT: &str = "select set_config('search_path', $1, true), set_config('role', $2, true)";

type Read = (Option<Arc<Session>>, Statement);

/// Like [`session::run`], but honours [`Session::unset_settings`].
pub(crate) async fn run(
    connection: &mut Lease<'_>,
    statements: Vec<Read>,
    rewrite_check: &Statement,
    bytes_max: usize,
) -> Result<Vec<Vec<Row>>, Error> {
    let mut results = vec![Vec::new(); statements.len()];
    let mut groups = BTreeMap::<_, (Vec<usize>, Vec<Read>)>::new();
    for (index, read) in statements.into_iter().enumerate() {
        let names = read
            .0
            .as_ref()
            .map(|session| session.unset_settings.clone());
        let (indexes, group) = groups.entry(names.unwrap_or_default()).or_default();
        indexes.push(index);
        group.push(read);
    }
    // The callers who have every setting come last.
    for (names, (indexes, group)) in groups.into_iter().rev() {
        let mut outcome = if names.is_empty() || are_null(connection, &names).await? {
            session::run(connection, &group, bytes_max).await
        } else {
            Box::pin(run_on_spare(
                connection,
                &names,
                &group,
                rewrite_check,
                bytes_max,
            ))
            .await
        };
        if let Err(Error::Parameter { statement, .. }) = &mut outcome {
            *statement = indexes[*statement];
        }
        for (index, rows) in indexes.into_iter().zip(outcome?) {
            results[index] = rows;
        }
    }
    Ok(results)
}

async fn are_null(connection: &mut Connection, names: &BTreeSet<String>) -> Result<bool, Failure> {
    let query = statement(EMPTY_SETTINGS, &[text::array(names)]);
    Ok(reads::run(connection, query).await?.is_empty())
}

async fn run_on_spare(
    connection: &mut Lease<'_>,
    names: &BTreeSet<String>,
    group: &[Read],
    rewrite_check: &Statement,
    bytes_max: usize,
) -> Result<Vec<Vec<Row>>, Error> {
    let exported: Row = connection
        .query(EXPORT, &[])
        .await?
        .pop()
        .unwrap_or_default();
    let import = format!("set transaction snapshot {}", literal(exported.text(0)));
    let import = [statement(&import, &[])];
    let has_role = |read: &Read| {
        read.0
            .as_ref()
            .is_some_and(|session| session.role.is_some())
    };
    let role = if group.iter().all(has_role) {
        "none"
    } else {
        exported.text(2)
    };
    let adopt = [statement(ADOPT, &[exported.text(1), role].map(Value::from))];
    let pool = connection.spare_pool();
    let read = async {
        // Each attempt that fails closes its connection.
        for _ in 0..=pool.options.connections {
            let mut spare = pool.begin_with(READ, &import).await?;
            spare.queue_prepared(&adopt)?;
            if !are_null(&mut spare, names).await? {
                continue;
            }
            let results = session::run(&mut spare, group, bytes_max).await?;
            spare.queue_prepared(&[rewrite_check.clone(), statement("commit", &[])])?;
            check_not_rewritten(&spare.run(usize::MAX).await?.results)?;
            return Ok(results);
        }
        Err(Failure::from(Error::Sql(format!(
            "a caller lacks `{}`, but even a new connection has '' in place of NULL; write \
             nullif(current_setting(NAME, true), '') or, behind a pooler, set \
             `database.replication_url`",
            Vec::from_iter(names.iter().map(String::as_str)).join("`, `")
        ))))
    };
    // The first connection keeps its locks meanwhile, so it must still give way to a migration.
    Ok(connection.give_way(read).await?)
}

/// Takes the results of a [rewrite check](crate::transaction::rewrite_check) and the commit.
pub(crate) fn check_not_rewritten(results: &[Vec<Row>]) -> Result<(), Error> {
    if results.iter().all(Vec::is_empty) {
        return Ok(());
    }
    Err(rewritten())
}

pub(crate) fn rewritten() -> Error {
    Error::Unavailable("a table was truncated or rewritten during the read".into())
}
