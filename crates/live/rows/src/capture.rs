//! Adds tables to the running change stream.
//!
//! Table IDs must mean the same to the stream and to every plan. One lock therefore covers
//! accepting a plan for the stream's catalog, widening the stream, and starting a new one.
//!
//! Widening can wait seconds for a table. Nothing else changes the stream meanwhile, so the holder
//! lends a copy of the capture to the plans that need no further table.

use std::sync::Arc;
use std::time::Duration;

use database::{Capture, Catalog, Error};
use tokio::sync::{MappedMutexGuard, MutexGuard, watch};
use tokio::time::{Instant, sleep, timeout_at};

use crate::fault::interrupted;
use crate::state::Core;

const RESTART_POLL: Duration = Duration::from_millis(20);

/// The exclusive right to change what the stream covers.
#[derive(Debug)]
pub struct CaptureGuard<'a> {
    core: &'a Core,
    capture: MappedMutexGuard<'a, Capture>,
}

/// Withdraws [`Core::lent_capture`] when it is dropped.
struct Loan<'a>(&'a watch::Sender<Option<Capture>>);

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        self.0.send_replace(None);
    }
}

impl Core {
    /// Waits for a running stream, and calls `read` with what it covers. No new stream and no
    /// reload takes effect during the call.
    pub async fn with_capture<T>(
        &self,
        deadline: Instant,
        read: impl FnOnce(&Capture) -> T,
    ) -> Result<T, Error> {
        let mut lent = self.lent_capture.subscribe();
        let is_usable = |capture: &Option<Capture>| {
            capture.is_some() && self.matcher(|matcher| matcher.is_running())
        };
        tokio::select! {
            biased;
            guard = self.lock_capture(deadline) => guard.map(|guard| read(&guard.capture)),
            Ok(capture) = lent.wait_for(is_usable) => {
                capture.as_ref().map(read).ok_or_else(interrupted)
            }
        }
    }

    /// Waits for a running stream, and for the turn to change it.
    pub async fn lock_capture(&self, deadline: Instant) -> Result<CaptureGuard<'_>, Error> {
        while Instant::now() < deadline
            && let Ok(guard) = timeout_at(deadline, self.capture.lock()).await
        {
            if let Ok(capture) = MutexGuard::try_map(guard, Option::as_mut)
                && self.matcher(|matcher| matcher.is_running())
            {
                return Ok(CaptureGuard {
                    core: self,
                    capture,
                });
            }
            sleep(RESTART_POLL).await;
        }
        Err(interrupted())
    }
}

impl CaptureGuard<'_> {
    /// It can be out of date for the names that the stream does not cover.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.capture.catalog.clone()
    }

    /// Reads the catalog again. [`Error::SchemaChanged`] means that the stream is about to restart.
    pub async fn refresh(&mut self) -> Result<(), Error> {
        let known = &self.capture.catalog;
        let catalog = self.lend_during(self.core.database.catalog()).await?;
        let catalog = catalog.with_ids_of(known);
        if !self.capture.is_unchanged(&catalog) {
            sleep(5 * RESTART_POLL).await;
            return Err(Error::SchemaChanged);
        }
        if catalog != **known {
            self.capture.catalog = catalog.into();
        }
        Ok(())
    }

    /// Has the stream cover `needed` too. Not cancel-safe.
    pub async fn cover(&mut self, needed: &Capture) -> Result<(), Error> {
        let current = &*self.capture;
        if current.covers(needed) {
            return Ok(());
        }
        let wider = Capture {
            catalog: current.catalog.clone(),
            tables: &current.tables | &needed.tables,
            names: &current.names | &needed.names,
            needs_receipts: current.needs_receipts || needed.needs_receipts,
        };
        self.lend_during(self.core.database.extend(wider.clone()))
            .await?;
        *self.capture = wider;
        Ok(())
    }

    async fn lend_during<T>(&self, wait: impl Future<Output = T>) -> T {
        let loan = Loan(&self.core.lent_capture);
        loan.0.send_replace(Some(self.capture.clone()));
        wait.await
    }
}
