//! Reads the documents whose titles and tags an earlier release logged by its own rules.

use std::sync::Arc;
use std::time::Duration;

use documents::replica::Located;
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::bucket::CONCURRENCY;
use crate::store::Shared;
use crate::{Error, checkpoint};

/// How long a start waits for the upgrade, which then continues in the background.
pub(crate) const START_DELAY_MAX: Duration = Duration::from_secs(5);

const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Returns true if so many documents were read that a checkpoint is due, so that the next start
/// need not read them again.
pub(crate) async fn run(shared: Arc<Shared>) -> bool {
    let outdated = shared.catalog.outdated();
    let count = outdated.len();
    let reads = stream::iter(outdated).map(Ok);
    let reads = reads.try_for_each_concurrent(CONCURRENCY, |located| read(shared.clone(), located));
    let result = reads.await;
    shared.upgraded.notify_one();
    if let Err(error) = &result {
        tracing::warn!(%error, "cannot read the title and tags of a document; retrying");
        tokio::time::sleep(RETRY_DELAY).await;
    }
    result.is_ok() && count > CONCURRENCY
}

async fn read(shared: Arc<Shared>, located: Located) -> Result<(), Error> {
    let file = located.file.clone();
    let fetched = match shared.files.get(&file).await {
        Ok(bytes) => located.decode(&bytes).ok(),
        Err(Error::Damaged { .. } | Error::Missing(_)) => None,
        Err(error) => return Err(error),
    };
    checkpoint::blocking(move || shared.catalog.upgrade(&file, fetched)).await;
    Ok(())
}
