//! Chooses a moment at which a write of ours does not disturb the application.
//!
//! A transaction that has read cannot start to write after another connection has written, whatever
//! its busy timeout. An application that is its database's only writer is not prepared for that:
//!
//! ```text
//! Django   BEGIN; SELECT …                     UPDATE …   -- "database is locked"
//! Tidings                   CREATE TRIGGER …
//! ```
//!
//! We therefore write only when no other process has been in a transaction for a while. The wait
//! shrinks with time, because a busy application is never quiet, and a backup tool such as
//! Litestream never ends its read.

use std::time::{Duration, Instant};

use crate::error::Result;
use crate::file::Handle;
use crate::statement::integer;

/// Until the first duration has passed, the database must be quiet for the second.
const QUIET_PERIODS: [(Duration, Duration); 2] = [
    (Duration::from_secs(5), Duration::from_millis(200)),
    (Duration::from_secs(30), Duration::from_millis(20)),
];

/// The same while a request waits. At last, any instant between two transactions will do.
const REQUEST_PERIODS: [(Duration, Duration); 3] = [
    (Duration::from_millis(200), Duration::from_millis(50)),
    (Duration::from_millis(400), Duration::from_millis(10)),
    (Duration::from_secs(30), Duration::ZERO),
];

const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// One wait for a quiet moment.
pub(crate) struct Quiet {
    periods: &'static [(Duration, Duration)],
    began: Instant,
    last_activity: Instant,
    data_version: Option<i64>,
}

impl Quiet {
    pub(crate) fn new() -> Self {
        Self {
            periods: &QUIET_PERIODS,
            began: Instant::now(),
            last_activity: Instant::now(),
            data_version: None,
        }
    }

    pub(crate) fn for_request() -> Self {
        Self {
            periods: &REQUEST_PERIODS,
            ..Self::new()
        }
    }

    /// True if it is time to write. Call it every few milliseconds.
    pub(crate) fn has_come(&mut self, db: &Handle) -> Result<bool> {
        let version = integer(db, "PRAGMA data_version")?;
        let has_committed = self.data_version.replace(version) != Some(version);
        let is_busy = db.files().has_foreign_transaction();
        if has_committed || is_busy {
            self.last_activity = Instant::now();
        }
        let waited = self.began.elapsed();
        let period = self.periods.iter().find(|(until, _)| waited < *until);
        Ok(period.is_none_or(|(_, needed)| !is_busy && self.last_activity.elapsed() >= *needed))
    }

    /// Blocks for up to `limit`. Returns true if it is time to write.
    pub(crate) fn wait(&mut self, db: &Handle, limit: Duration) -> Result<bool> {
        retry(limit, || self.has_come(db))
    }
}

/// Blocks until `attempt` returns true, or returns false after `limit`.
pub(crate) fn retry(limit: Duration, mut attempt: impl FnMut() -> Result<bool>) -> Result<bool> {
    let began = Instant::now();
    while !attempt()? {
        if began.elapsed() >= limit {
            return Ok(false);
        }
        std::thread::sleep(CHECK_INTERVAL);
    }
    Ok(true)
}
