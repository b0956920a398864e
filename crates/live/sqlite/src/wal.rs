//! Keeps our reads from making the `-wal` file grow without bound.
//!
//! SQLite reuses that file only after a moment in which it is checkpointed and no reader needs it.
//! Slow reads that follow each other under constant writes leave no such moment, so we make one.
//! The checkpoint is passive, because any other kind would take the application's write lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::connection::Pool;
use crate::error::Result;
use crate::file::{Connector, Handle};

/// A slow read must fit between two interruptions: at 25 MB of writes per second, this is the
/// default statement timeout.
const WAL_BYTES_MAX: u64 = 256 << 20;

/// Reads wait for the application's next write, which restarts the file, for this many pauses.
const PAUSES_MAX: usize = 10;
const PAUSE: Duration = Duration::from_millis(5);

/// The start of the `-shm` file, as in <https://sqlite.org/walformat.html>.
pub(crate) struct WalIndex(pub(crate) [u8; 100]);

impl WalIndex {
    fn number(&self, offset: usize) -> u64 {
        u32::from_ne_bytes(std::array::from_fn(|index| self.0[offset + index])).into()
    }

    fn frames(&self) -> u64 {
        self.number(16)
    }

    /// The part of the `-wal` file that is in use.
    fn bytes(&self) -> u64 {
        let page_bytes = match u16::from_ne_bytes([self.0[14], self.0[15]]) {
            1 => 1 << 16,
            bytes => u64::from(bytes),
        };
        self.frames() * page_bytes
    }

    fn is_checkpointed(&self) -> bool {
        self.number(96) == self.frames()
    }
}

#[derive(Debug, Default)]
pub(crate) struct WalLimit {
    /// The size at the last attempt, unless the file has restarted since.
    attempted_bytes: AtomicU64,
}

impl WalLimit {
    /// Interrupts the slow `readers` if the file is too large. If that does not help, the cause is
    /// another program's read, and the next attempt waits for twice the size.
    pub(crate) async fn enforce(&self, connector: &Connector, readers: &Arc<Pool>) {
        let Some(index) = connector.wal_index() else {
            return;
        };
        let bytes = index.bytes();
        if bytes < WAL_BYTES_MAX {
            return self.attempted_bytes.store(0, Ordering::Relaxed);
        }
        let claim = |attempted| (bytes / 2 >= attempted).then_some(bytes);
        let attempted = &self.attempted_bytes;
        if !index.is_checkpointed()
            && (attempted.try_update(Ordering::Relaxed, Ordering::Relaxed, claim)).is_ok()
        {
            // A task, so that the pool is restored even if the caller leaves.
            let _ = tokio::spawn(Arc::clone(readers).run_alone(checkpoint)).await;
        }
    }
}

fn checkpoint(db: &Handle) -> Result<()> {
    for _ in 0..PAUSES_MAX {
        db.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()))?;
        let index = db.files().wal_index();
        if index.is_none_or(|index| index.bytes() < WAL_BYTES_MAX) {
            break;
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}
