//! Runs mutations on the pool for writes.

use std::time::Duration;

use async_trait::async_trait;
use database::{Error, Mutations, Receipt, Write, Written};

use crate::engine::Postgres;
use crate::{receipts, setup, write};

#[async_trait]
impl Mutations for Postgres {
    async fn write(&self, write: Write) -> Result<Written, Error> {
        write::write(&self.writes, &write).await
    }

    async fn receipt(&self, key: &str) -> Result<Option<Receipt>, Error> {
        receipts::find(&self.writes, key).await
    }

    async fn try_lock(&self, name: &str, owner: u64, duration: Duration) -> Result<bool, Error> {
        if self.member.is_none() {
            return Ok(true);
        }
        let attempt = || receipts::try_lock(&self.writes, name, owner, duration);
        match attempt().await {
            Err(failure) if receipts::is_missing(&failure) => {
                setup::install_receipts(&self.writes).await?;
                Ok(attempt().await?)
            }
            is_locked => Ok(is_locked?),
        }
    }

    async fn unlock(&self, name: &str, owner: u64) -> Result<(), Error> {
        match self.member {
            Some(_) => receipts::unlock(&self.writes, name, owner).await,
            None => Ok(()),
        }
    }

    async fn outbox(&self) -> Result<Vec<String>, Error> {
        receipts::outbox(&self.writes).await
    }

    async fn clear_outbox(&self, ids: Vec<String>) -> Result<(), Error> {
        receipts::clear_outbox(&self.writes, &ids).await
    }
}
