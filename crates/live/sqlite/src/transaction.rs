//! A read transaction, which occupies a thread only while it runs statements.

use std::sync::Arc;

use async_trait::async_trait;
use database::{Error, ReadTransaction, Row, Statement, Visibility};
use rusqlite::Connection;

use crate::connection::{Lease, Pool, blocking};
use crate::error::Result;
use crate::statement;

pub(crate) struct Transaction {
    /// `None` after an error or a cancellation.
    lease: Option<Lease>,
    visibility: Visibility,
    pub(crate) data_version: Option<u64>,
}

impl Transaction {
    /// `start` must [take the snapshot](take_snapshot), and return its position.
    pub(crate) async fn begin(
        pool: &Arc<Pool>,
        start: impl FnOnce(&Connection) -> Result<u64> + Send + 'static,
    ) -> Result<Self, Error> {
        let begin = move |mut lease: Lease| {
            let position = start(lease.start_timeout()?)?;
            Ok(Self {
                lease: Some(lease),
                visibility: Visibility::UpTo(position),
                data_version: None,
            })
        };
        pool.lease(begin).await
    }
}

#[async_trait]
impl ReadTransaction for Transaction {
    fn visibility(&self) -> &Visibility {
        &self.visibility
    }

    fn data_version(&self) -> Option<u64> {
        self.data_version
    }

    async fn run(
        &mut self,
        statements: Vec<Statement>,
        bytes_max: usize,
    ) -> Result<Vec<Vec<Row>>, Error> {
        let mut lease = self.lease.take().ok_or_else(ended)?;
        let run = move || {
            let mut results = Vec::with_capacity(statements.len());
            for query in &statements {
                results.push(lease.run_preemptible(|db| statement::run(db, query, bytes_max))?);
            }
            Ok((lease, results))
        };
        let (lease, results) = blocking(run).await?;
        self.lease = Some(lease);
        Ok(results)
    }

    async fn finish(self: Box<Self>) -> Result<(), Error> {
        self.lease.map(drop).ok_or_else(ended)
    }
}

pub(crate) fn take_snapshot(db: &Connection) -> Result<()> {
    db.execute_batch("BEGIN")?;
    // The first read fixes the snapshot.
    statement::integer(db, "SELECT EXISTS (SELECT 1 FROM sqlite_schema)").map(drop)
}

fn ended() -> Error {
    Error::Unavailable("the read transaction has already failed".into())
}
