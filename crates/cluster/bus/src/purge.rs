//! Removes the oldest records of a log, for an owner that has stored their content again.

use serde_json::{Value, json};
use wire::Cursor;

use crate::api::call;
use crate::error::Error;
use crate::log::Log;

impl Log {
    /// Removes the records up to and including `last`, unless the log has another epoch. If it
    /// fails or is cancelled, they may still be removed.
    ///
    /// NATS has no conditional purge, so nodes must be stopped while a stream is replaced.
    pub async fn purge(&self, last: &Cursor) -> Result<(), Error> {
        let head = self.head().await?;
        if head.cursor.epoch != last.epoch || head.floor >= last.seq {
            return Ok(());
        }
        if head.cursor.seq <= last.seq {
            return Err(Error::unavailable("the stream has no record to keep"));
        }
        // With a `filter`, NATS would visit each message, and leave up to 8 MiB of them on disk.
        let request = json!({ "seq": last.seq.next().get() });
        let subject = format!("STREAM.PURGE.{}", self.stream());
        call::<Value>(self.0.bus.jetstream(), subject, &request).await??;
        Ok(())
    }
}
