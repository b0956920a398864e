//! Copies the `-wal` file into the main file, once commits have stopped.
//!
//! Our connection prevents the checkpoint that the application's last one would make when it
//! closes. Without this one, a copy of the main file would lack commits.

use std::time::{Duration, Instant};

use rusqlite::Connection;

/// The time without commits after which it runs.
const DELAY: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct Checkpoint {
    due: Option<Instant>,
}

impl Checkpoint {
    /// Call it after each commit.
    pub(crate) fn schedule(&mut self) {
        self.due = Some(Instant::now() + DELAY);
    }

    pub(crate) fn run_if_due(&mut self, db: &Connection) {
        if self.due.take_if(|due| *due <= Instant::now()).is_some() {
            let is_complete = db.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |row| {
                Ok(row.get::<_, i64>(0)? == 0 && row.get::<_, i64>(1)? == row.get::<_, i64>(2)?)
            });
            if !is_complete.unwrap_or(false) {
                self.schedule();
            }
        }
    }
}
