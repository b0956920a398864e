//! A read-only snapshot, which gives way to DDL.
//!
//! ```text
//!   0 ms   a report begins, and holds a metadata lock on `orders`
//! 130 ms   ALTER TABLE orders waits for the report, and the application waits behind it
//! 200 ms   we prepare the report on a second connection, which has to wait too
//! 220 ms   a third sees it waiting; the report is killed, and fails with `Error::Locked`
//! ```
//!
//! Seeing the ALTER itself would need the PROCESS privilege.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use database::{Error, ReadTransaction, Row, Session, Statement, Visibility};
use tokio::time::{Instant, sleep, sleep_until};

use crate::client::{Lease, Pool};

/// The age at which a transaction is slow, and the time between checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Preparing a statement takes longer than this only if the server is busy, or it has to wait.
const PREPARE_TIME: Duration = Duration::from_millis(20);

pub(crate) struct Transaction<'a> {
    /// `None` after a failure.
    connection: Option<Lease<'a>>,
    control: &'a Pool,
    visibility: Visibility,
    check_at: Instant,
    /// The statements so far, whose tables stay locked until the end.
    texts: BTreeSet<Arc<str>>,
}

impl<'a> Transaction<'a> {
    /// `connection` has a snapshot with this `visibility`.
    pub(crate) fn new(connection: Lease<'a>, control: &'a Pool, visibility: Visibility) -> Self {
        Self {
            connection: Some(connection),
            control,
            visibility,
            check_at: Instant::now() + CHECK_INTERVAL,
            texts: BTreeSet::new(),
        }
    }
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
        let mut connection = self.connection.take().ok_or_else(ended)?;
        let texts = statements
            .iter()
            .map(|(_, statement)| statement.sql.clone());
        self.texts.extend(texts);
        let read_all = async {
            let mut results = Vec::new();
            for (session, statement) in &statements {
                connection.adopt(session.as_deref()).await?;
                results.push(connection.read(statement, bytes_max).await?);
            }
            Ok(results)
        };
        let outcome = tokio::select! {
            biased;
            outcome = read_all => outcome,
            () = blocks_ddl(self.control, &self.texts, &mut self.check_at) => Err(Error::Locked),
        };
        match outcome {
            Ok(_) => self.connection = Some(connection),
            // This fails if the statement is still running. The lease then kills it.
            Err(_) => drop(connection.end_snapshot().await),
        }
        outcome
    }

    async fn finish(mut self: Box<Self>) -> Result<(), Error> {
        let mut connection = self.connection.take().ok_or_else(ended)?;
        connection.end_snapshot().await
    }
}

fn ended() -> Error {
    Error::Unavailable("the transaction has ended".into())
}

/// Completes once a session waits for an exclusive lock on a table of `texts`.
async fn blocks_ddl(control: &Pool, texts: &BTreeSet<Arc<str>>, check_at: &mut Instant) {
    loop {
        sleep_until(*check_at).await;
        *check_at = Instant::now() + CHECK_INTERVAL;
        if Box::pin(prepare_all(control, texts)).await == Err(Error::Locked) {
            return;
        }
    }
}

async fn prepare_all(control: &Pool, texts: &BTreeSet<Arc<str>>) -> Result<(), Error> {
    let mut probe = control.lease().await?;
    let id = probe.id();
    for sql in texts {
        tokio::select! {
            biased;
            described = probe.describe(sql) => drop(described?),
            Ok(()) = waits_for_lock(control, id) => return Err(Error::Locked),
        }
    }
    Ok(())
}

/// Completes once our connection with this `id` waits for a metadata lock.
async fn waits_for_lock(control: &Pool, id: u32) -> Result<(), Error> {
    let sql = format!(
        "select 1 from information_schema.processlist \
         where id = {id} and state like 'Waiting for%metadata lock'"
    );
    loop {
        sleep(PREPARE_TIME).await;
        if !control.lease().await?.query::<1>(&sql).await?.is_empty() {
            return Ok(());
        }
    }
}
