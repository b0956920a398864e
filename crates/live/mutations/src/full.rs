//! Remembers that the database has refused a write for lack of space.
//!
//! Only a write shows whether a remote disk is full, so the report ends with the next one that
//! succeeds, or else after a while.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use mutex::lock;

/// Longer than the interval of a scraper, and than the delay between a client's retries.
const REPORT_TIME: Duration = Duration::from_secs(120);

/// The database's last such error, and its time.
#[derive(Debug, Default)]
pub(crate) struct FullDatabase(Mutex<Option<(String, Instant)>>);

impl FullDatabase {
    pub(crate) fn record(&self, error: &str) {
        if self.problem().is_none() {
            tracing::error!(error, "the database has no space left, so mutations fail");
        }
        *lock(&self.0) = Some((error.to_owned(), Instant::now()));
    }

    pub(crate) fn clear(&self) {
        lock(&self.0).take();
    }

    pub(crate) fn problem(&self) -> Option<String> {
        let last = lock(&self.0);
        let (error, at) = last.as_ref()?;
        (at.elapsed() < REPORT_TIME).then(|| format!("the database has no space left: {error}"))
    }
}
