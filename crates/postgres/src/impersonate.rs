//! Runs the statements of several callers in one pipeline, each under its own role and claims.
//!
//! A caller's statements run in a savepoint. Rolling it back restores every setting, also one in
//! which a policy's function has cached something. No plan passes from one caller to the next,
//! because it would contain the value of a function that is wrongly declared IMMUTABLE.

use std::sync::Arc;

use database::{Error, Identity, Row, Statement};

use crate::client::connection::{Connection, statement};
use crate::failure::Failure;

/// Older versions of Supabase's `auth` functions read one setting for each claim.
const ASSUME: &str = "select from (select set_config('request.jwt.claims', $2::text, true),
    set_config('request.jwt.claim.sub', coalesce($2::json ->> 'sub', ''), true),
    set_config('request.jwt.claim.email', coalesce($2::json ->> 'email', ''), true),
    set_config('request.jwt.claim.role', coalesce($2::json ->> 'role', $1::text), true),
    set_config('row_security', 'on', true), set_config('role', $1, true)) settings";

/// These also discard the plans inside functions, which outlast an unnamed statement.
const ENTER: [&str; 2] = ["savepoint caller", "discard plans"];
const LEAVE: [&str; 3] = ["rollback to caller", "release caller", "discard plans"];

pub(crate) async fn run(
    connection: &mut Connection,
    statements: &[(Option<Arc<Identity>>, Statement)],
    bytes_max: usize,
) -> Result<Vec<Vec<Row>>, Error> {
    // The position of each of `statements` in the pipeline.
    let mut positions = Vec::with_capacity(statements.len());
    let mut added = 0;
    for (index, (identity, query)) in statements.iter().enumerate() {
        let query = std::slice::from_ref(query);
        if let Some(identity) = identity {
            connection.queue(&ENTER.map(|sql| statement(sql, &[])))?;
            connection.queue(&[assume(identity)?])?;
            added += ENTER.len() + 1;
            positions.push(index + added);
            connection.queue(query)?;
            connection.queue(&LEAVE.map(|sql| statement(sql, &[])))?;
            added += LEAVE.len();
        } else {
            positions.push(index + added);
            connection.queue_prepared(query)?;
        }
    }
    match connection.run(bytes_max).await {
        Ok(response) => {
            let results = response.results.into_iter().enumerate();
            let wanted = results.filter(|(position, _)| positions.binary_search(position).is_ok());
            Ok(wanted.map(|(_, rows)| rows).collect())
        }
        Err(failure) => {
            let index = positions.binary_search(&failure.completed).ok();
            let is_own = index.is_some_and(|index| statements[index].0.is_none());
            Err(classify(failure, index, is_own))
        }
    }
}

fn assume(Identity { role, claims }: &Identity) -> Result<Statement, Error> {
    // Postgres takes this name for the role that logged in.
    if role == "none" {
        return Err(Error::Sql("`none` is not a role".into()));
    }
    Ok(statement(
        ASSUME,
        &[role.as_str().into(), claims.as_str().into()],
    ))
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
