//! Write transactions and their receipts.

use database::{
    OUTBOX_RETENTION, RECEIPT_RETENTION, Receipt, Row, Statement, Value, Write, Written,
};
use rusqlite::{Connection, TransactionBehavior, params_from_iter};

use crate::error::Result;
use crate::log;
use crate::statement::{decode, encode, has_table, run, select, with_legacy_quotes};

pub(crate) fn create_receipts(db: &Connection) -> Result<()> {
    if has_table(db, "_tidings_mutations")? {
        return Ok(());
    }
    Ok(db.execute_batch(
        "CREATE TABLE IF NOT EXISTS _tidings_mutations \
            (key TEXT PRIMARY KEY, digest TEXT, response TEXT, expires_at INTEGER);
        CREATE INDEX IF NOT EXISTS _tidings_mutations_expiry ON _tidings_mutations (expires_at)",
    )?)
}

pub(crate) fn receipt(db: &Connection, key: &str) -> Result<Option<Receipt>> {
    if !has_table(db, "_tidings_mutations")? {
        return Ok(None);
    }
    let sql = "SELECT digest, response FROM _tidings_mutations
        WHERE key = ?1 AND expires_at > unixepoch()";
    Ok(select(db, sql, [key])?
        .pop()
        .map(|(digest, response)| Receipt { digest, response }))
}

pub(crate) fn apply(db: &mut Connection, write: &Write, bytes_max: usize) -> Result<Written> {
    let db = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    // This also reloads a changed schema. A statement whose trigger fails to compile would not.
    let has_log = has_table(&db, "_tidings_changes")?;
    if let Some((key, _)) = &write.key
        && let Some(receipt) = receipt(&db, key)?
    {
        return Ok(Written::Repeated(receipt));
    }
    if let Some(guard) = &write.guard
        && run(&db, guard, bytes_max)?.is_empty()
    {
        return Ok(Written::Denied);
    }
    let mut results = Vec::new();
    for statement in &write.statements {
        results.push(run_to_end(&db, statement, bytes_max)?);
    }
    let results = results.into_iter().collect();
    let response = (write.render)(results, if has_log { log::last_id(&db)? } else { 0 });
    if let Some((key, digest)) = &write.key {
        create_receipts(&db)?;
        let expire = "DELETE FROM _tidings_mutations WHERE rowid IN
            (SELECT rowid FROM _tidings_mutations WHERE expires_at <= unixepoch() LIMIT 64)";
        db.prepare_cached(expire)?.execute([])?;
        let store = "REPLACE INTO _tidings_mutations VALUES (?1, ?2, ?3, unixepoch() + ?4)";
        db.prepare_cached(store)?
            .execute((key, digest, &response, RECEIPT_RETENTION.as_secs()))?;
    }
    if let Some((id, payload)) = &write.outbox {
        create_receipts(&db)?;
        let store = "REPLACE INTO _tidings_mutations VALUES (?1, 'outbox', ?2, unixepoch() + ?3)";
        db.prepare_cached(store)?
            .execute((id, payload, OUTBOX_RETENTION.as_secs()))?;
    }
    db.commit()?;
    Ok(Written::Applied(response))
}

/// Like [`run`], but completes the statement and returns `None` if its rows exceed `bytes_max`.
fn run_to_end(
    db: &Connection,
    statement: &Statement,
    bytes_max: usize,
) -> Result<Option<Vec<Row>>> {
    with_legacy_quotes(db, &statement.sql, || {
        let mut prepared = db.prepare_cached(&statement.sql)?;
        let mut rows = prepared.query(params_from_iter(statement.params.iter().map(encode)))?;
        let mut result = Vec::new();
        let mut bytes = 0;
        while let Some(row) = rows.next()? {
            if bytes <= bytes_max {
                let values = (0..row.as_ref().column_count()).map(|at| row.get_ref(at).map(decode));
                let row = values.collect::<Result<Row, _>>()?;
                bytes += Value::bytes(&row);
                result.push(row);
            }
        }
        Ok((bytes <= bytes_max).then_some(result))
    })
}

pub(crate) fn outbox(db: &Connection) -> Result<Vec<String>> {
    if !has_table(db, "_tidings_mutations")? {
        return Ok(Vec::new());
    }
    let sql = "SELECT response FROM _tidings_mutations
        WHERE expires_at > unixepoch() + ?1 AND digest = 'outbox'
        ORDER BY expires_at, rowid LIMIT 256";
    let rows = select::<(String,)>(db, sql, [RECEIPT_RETENTION.as_secs()])?;
    Ok(rows.into_iter().map(|(payload,)| payload).collect())
}

pub(crate) fn clear_outbox(db: &mut Connection, ids: &[String]) -> Result<()> {
    let db = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    create_receipts(&db)?;
    for id in ids {
        let sql = "DELETE FROM _tidings_mutations WHERE key = ?1 AND digest = 'outbox'";
        db.prepare_cached(sql)?.execute([id])?;
    }
    Ok(db.commit()?)
}
