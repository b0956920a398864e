//! The table of idempotency keys. Its name carries the version of its format.

use std::convert::Infallible;
use std::time::Duration;

use database::{Error, OUTBOX_RETENTION, RECEIPT_RETENTION, Receipt, Row, Statement, Value, quote};

use crate::client::connection::{Connection, statement};
use crate::client::pool::Pool;
use crate::failure::Failure;
use crate::publication::Step;
use crate::text::{self, Fields};

const CREATE: [&str; 3] = [
    "CREATE SCHEMA IF NOT EXISTS _tidings",
    "CREATE TABLE _tidings.receipts_v1 (key_sha256 bytea PRIMARY KEY, digest text NOT NULL, \
     response text NOT NULL, expires_at timestamptz NOT NULL)",
    "CREATE INDEX ON _tidings.receipts_v1 (expires_at)",
];

const STATE: &str = "
    select c.oid is not null, has_database_privilege(current_database(), 'create')
            and has_schema_privilege(n.oid, 'create') is not false,
        has_schema_privilege(n.oid, 'usage') and (select bool_and(has_table_privilege(c.oid, it))
            from unnest('{select, insert, update, delete}'::text[]) it),
        current_user::text
    from (select) one left join pg_namespace n on nspname = '_tidings'
    left join pg_class c on relnamespace = n.oid and relname = 'receipts_v1'";

/// Waits for a concurrent transaction that claimed the same key.
const CLAIM: &str = "
    insert into _tidings.receipts_v1 as receipt
    values (sha256($1), $2, '', now() + make_interval(secs => $3))
    on conflict (key_sha256) do update
    set digest = excluded.digest, expires_at = excluded.expires_at where receipt.expires_at <= now()
    returning true";

const FIND: &str = "select digest, response from _tidings.receipts_v1
    where key_sha256 = sha256($1) and expires_at > now()";

const COMPLETE: &str =
    "update _tidings.receipts_v1 set response = $2 where key_sha256 = sha256($1)";

/// A lock is a receipt that expires soon, with its owner as the digest.
const UNLOCK: &str =
    "delete from _tidings.receipts_v1 where key_sha256 = sha256($1) and digest = $2";

const EXPIRE: &str = "delete from _tidings.receipts_v1 where key_sha256 = any(array(
    select key_sha256 from _tidings.receipts_v1 where expires_at <= now()
    limit 1000 for update skip locked)) returning true";

const ADD_TO_OUTBOX: &str = "insert into _tidings.receipts_v1
    values (sha256(convert_to($1, 'UTF8')), 'outbox', $2, now() + make_interval(secs => $3))";

const OUTBOX: &str = "select response from _tidings.receipts_v1
    where expires_at > now() + make_interval(secs => $1) and digest = 'outbox'
    order by expires_at limit 256";

const CLEAR_OUTBOX: &str = "delete from _tidings.receipts_v1 where digest = 'outbox'
    and key_sha256 = any(array(select sha256(convert_to(id, 'UTF8')) from unnest($1::text[]) id))";

const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// Returns the statements that make the table usable.
pub(crate) async fn steps(connection: &mut Connection) -> Result<Vec<Step>, Error> {
    let state = connection.query(STATE, &[]).await?.concat();
    let (exists, may_create, may_use, role) =
        (state.flag(0), state.flag(1), state.flag(2), state.text(3));
    let is_permitted = if exists { may_use } else { may_create };
    let grants = grants(&quote(role));
    let create = CREATE.into_iter().filter(|_| !exists).map(String::from);
    let statements = create.chain(grants.into_iter().filter(|_| !is_permitted));
    Ok(statements.map(|sql| Step::new(sql, is_permitted)).collect())
}

/// What the quoted `role` needs on the schema, and on the table.
pub(crate) fn grants(role: &str) -> [String; 2] {
    [
        format!("GRANT USAGE ON SCHEMA _tidings TO {role}"),
        format!("GRANT SELECT, INSERT, UPDATE, DELETE ON _tidings.receipts_v1 TO {role}"),
    ]
}

/// True if a table or its schema does not exist.
pub(crate) fn is_missing(failure: &Failure) -> bool {
    matches!(&*failure.code, "42P01" | "3F000")
}

/// Reserves `key` for this transaction, or returns the receipt that it already has.
pub(crate) async fn claim(
    connection: &mut Connection,
    key: &str,
    digest: &str,
) -> Result<Option<Receipt>, Failure> {
    let params = [
        bytes(key),
        digest.into(),
        Value::Float(RECEIPT_RETENTION.as_secs_f64()),
    ];
    connection.queue(&[statement(CLAIM, &params), statement(FIND, &params[..1])])?;
    let mut response = connection.run(usize::MAX).await?;
    let (found, claimed) = (response.pop_row()?, response.pop());
    Ok(claimed.is_empty().then(|| receipt(&found)))
}

/// Stores the response for a claimed key.
pub(crate) fn complete(key: &str, response: &str) -> Statement {
    statement(COMPLETE, &[bytes(key), response.into()])
}

pub(crate) async fn find(pool: &Pool, key: &str) -> Result<Option<Receipt>, Error> {
    match pool.query(FIND, &[bytes(key)]).await {
        Err(failure) if is_missing(&failure) => Ok(None),
        rows => Ok(rows?.first().map(receipt)),
    }
}

pub(crate) fn add_to_outbox(id: &str, payload: &str) -> Statement {
    let retention = Value::Float(OUTBOX_RETENTION.as_secs_f64());
    statement(ADD_TO_OUTBOX, &[id.into(), payload.into(), retention])
}

pub(crate) async fn outbox(pool: &Pool) -> Result<Vec<String>, Error> {
    // A backend creates the table with its first mutation. Until then, reading it logs an error.
    let state = pool.query(STATE, &[]).await?.concat();
    if !state.flag(0) {
        return Ok(Vec::new());
    }
    if !state.flag(2) {
        let grants = grants(&quote(state.text(3))).join("; ");
        let cause = format!("the outbox cannot be read; run: {grants}");
        return Err(Error::Setup(cause));
    }
    let retention = Value::Float(RECEIPT_RETENTION.as_secs_f64());
    let rows = pool.query(OUTBOX, &[retention]).await?;
    Ok(rows.iter().map(|row| row.text(0).to_owned()).collect())
}

pub(crate) async fn clear_outbox(pool: &Pool, ids: &[String]) -> Result<(), Error> {
    pool.query(CLEAR_OUTBOX, &[text::array(ids)]).await?;
    Ok(())
}

/// Takes a lock that expires by the database's clock.
pub(crate) async fn try_lock(
    pool: &Pool,
    name: &str,
    owner: u64,
    duration: Duration,
) -> Result<bool, Failure> {
    let [key, owner] = lock_params(name, owner);
    let params = [key, owner, Value::Float(duration.as_secs_f64())];
    Ok(!pool.query(CLAIM, &params).await?.is_empty())
}

pub(crate) async fn unlock(pool: &Pool, name: &str, owner: u64) -> Result<(), Error> {
    pool.query(UNLOCK, &lock_params(name, owner)).await?;
    Ok(())
}

/// No idempotency key starts with NUL.
fn lock_params(name: &str, owner: u64) -> [Value; 2] {
    [
        bytes(&format!("\0{name}")),
        owner.to_string().as_str().into(),
    ]
}

/// Deletes expired receipts periodically, in small transactions.
pub(crate) async fn expire(pool: &Pool) -> Infallible {
    loop {
        match pool.query(EXPIRE, &[]).await {
            Ok(deleted) if !deleted.is_empty() => continue,
            Ok(_) => {}
            Err(failure) => tracing::warn!("cannot delete expired receipts: {}", failure.error),
        }
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}

fn bytes(key: &str) -> Value {
    Value::Blob(key.as_bytes().into())
}

fn receipt(row: &Row) -> Receipt {
    Receipt {
        digest: row.text(0).to_owned(),
        response: row.text(1).to_owned(),
    }
}
