//! Unpublishes the tables of a single server when it stops, so that no migration fails meanwhile.
//!
//! No write is missed: the slot is temporary, so the next start reads every result again anyway.

use std::time::Duration;

use mutex::lock;
use tokio::time::timeout;

use crate::engine::Postgres;
use crate::publication::entries;

/// Each table takes some milliseconds, and a container is usually killed after 10 s.
const TIME_MAX: Duration = Duration::from_secs(3);

impl Postgres {
    /// Does nothing in a cluster, or if no stream has started.
    pub(crate) async fn unpublish(&self) {
        let stream = lock(&self.delivery).as_ref().and_then(|last| last.stream());
        let Some(stream) = stream.filter(|_| self.member.is_none()) else {
            return;
        };
        // The stream must end first, or its position would pass the writes that it no longer has.
        self.is_closed.send_replace(true);
        let removal = async {
            self.is_closed.closed().await;
            entries::remove_all(&self.control, &stream.slot).await
        };
        match timeout(TIME_MAX, removal).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::info!(%error, "some tables stay published"),
            Err(_) => tracing::info!("some tables stay published, because removing them is slow"),
        }
    }
}
