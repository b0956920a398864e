//! A read transaction whose snapshot the sink has passed.

use std::sync::Arc;

use async_trait::async_trait;
use database::{Error, ReadTransaction, Row, Session, Statement, Visibility};

use crate::baseline::Baseline;
use crate::client::connection::statement;
use crate::client::pool::{Lease, Pool};
use crate::delivery::Delivery;
use crate::revision::Check;
use crate::snapshot::{SNAPSHOT_WITHOUT_LOG, Sample, not_running};
use crate::unset;

pub(crate) struct Transaction<'a> {
    /// `None` after an error or a cancellation.
    pub(crate) connection: Option<Lease<'a>>,
    pub(crate) visibility: Visibility,
    pub(crate) delivery: Arc<Delivery>,
    pub(crate) control: &'a Pool,
    pub(crate) has_read: bool,
}

/// Lists the relations that look empty to the snapshot, because of a later TRUNCATE or rewrite.
/// `pg_class` shows a table's file as of the snapshot, and `pg_relation_filenode` the current one.
pub(crate) fn rewrite_check<'a>(oids: impl Iterator<Item = &'a u32>) -> Statement {
    // With a parameter, Postgres might plan each execution.
    let oids = Vec::from_iter(oids.map(u32::to_string)).join(",");
    let sql = format!(
        "select from unnest('{{{oids}}}'::oid[]) id
        where (select relfilenode from pg_class where oid = id) <> pg_relation_filenode(id)"
    );
    statement(&sql, &[])
}

#[async_trait]
impl ReadTransaction for Transaction<'_> {
    fn visibility(&self) -> &Visibility {
        &self.visibility
    }

    async fn run(
        &mut self,
        statements: Vec<Statement>,
        bytes_max: usize,
    ) -> Result<Vec<Vec<Row>>, Error> {
        let statements = statements.into_iter().map(|statement| (None, statement));
        self.run_as(statements.collect(), bytes_max).await
    }

    async fn run_as(
        &mut self,
        statements: Vec<(Option<Arc<Session>>, Statement)>,
        bytes_max: usize,
    ) -> Result<Vec<Vec<Row>>, Error> {
        if statements.is_empty() {
            return Ok(Vec::new());
        }
        let mut connection = self.connection.take().ok_or_else(ended)?;
        let rewrite_check = self.delivery.baseline.borrow().rewrite_check.clone();
        let results = unset::run(&mut connection, statements, &rewrite_check, bytes_max).await?;
        self.connection = Some(connection);
        self.has_read = true;
        Ok(results)
    }

    async fn finish(self: Box<Self>) -> Result<(), Error> {
        let mut connection = self.connection.ok_or_else(ended)?;
        let baseline = self.delivery.baseline.borrow().clone();
        let revision = if !self.has_read {
            connection.queue_prepared(&[statement("commit", &[])])?;
            connection.run(usize::MAX).await?;
            None
        } else if let Some(check) = baseline.revision.check_in(&self.visibility) {
            commit_after(&check, connection, &baseline).await?
        } else {
            Some(commit(connection, &baseline).await?)
        };
        if let Some(revision) = revision {
            self.delivery
                .verify(self.control, &baseline, revision)
                .await?;
        }
        if !self.delivery.is_running() {
            return Err(not_running());
        }
        Ok(())
    }
}

/// Returns the revision to verify. Fails if a table was rewritten during the transaction.
async fn commit(mut connection: Lease<'_>, baseline: &Baseline) -> Result<Vec<Row>, Error> {
    connection.queue_prepared(&[
        baseline.rewrite_check.clone(),
        statement("commit", &[]),
        baseline.revision.query.clone(),
    ])?;
    let mut response = connection.run(usize::MAX).await?;
    let revision = response.pop();
    unset::check_not_rewritten(&response.results)?;
    Ok(revision)
}

/// Like [`commit`], for a transaction that has the snapshot of an `earlier` check. It reads no
/// catalog unless another transaction has completed since.
async fn commit_after(
    earlier: &Check,
    mut connection: Lease<'_>,
    baseline: &Baseline,
) -> Result<Option<Vec<Row>>, Error> {
    let statements = ["commit", SNAPSHOT_WITHOUT_LOG].map(|sql| statement(sql, &[]));
    connection.queue_prepared(&statements)?;
    let sample = Sample::parse(&connection.run(usize::MAX).await?.pop())?;
    if sample.visibility == earlier.snapshot {
        return Ok(None);
    }
    connection.queue_prepared(std::slice::from_ref(&baseline.revision.query))?;
    let revision = connection.run(usize::MAX).await?.pop();
    if Check::parse(&revision)?.files != earlier.files {
        return Err(unset::rewritten());
    }
    Ok(Some(revision))
}

fn ended() -> Error {
    Error::Unavailable("the read transaction has already failed".into())
}
