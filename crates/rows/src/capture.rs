//! Adds tables to the running change stream.
//!
//! Table IDs must mean the same to the stream and to every plan. One lock therefore covers planning
//! against the stream's catalog, widening the stream, and starting a new one.

use std::sync::Arc;
use std::time::Duration;

use database::{Capture, Catalog, Error};
use tokio::sync::{MappedMutexGuard, MutexGuard};
use tokio::time::{Instant, sleep, timeout_at};

use crate::fault::interrupted;
use crate::shared::Shared;

const RESTART_POLL: Duration = Duration::from_millis(20);

/// The exclusive right to change what the stream covers.
pub(crate) struct CaptureGuard<'a> {
    shared: &'a Shared,
    capture: MappedMutexGuard<'a, Capture>,
}

impl Shared {
    /// Waits for a running stream, and for the turn to change it.
    pub(crate) async fn lock_capture(&self, deadline: Instant) -> Result<CaptureGuard<'_>, Error> {
        while Instant::now() < deadline
            && let Ok(guard) = timeout_at(deadline, self.capture.lock()).await
        {
            if let Ok(capture) = MutexGuard::try_map(guard, Option::as_mut)
                && self.matcher(|matcher| matcher.is_running())
            {
                return Ok(CaptureGuard {
                    shared: self,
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
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.capture.catalog.clone()
    }

    /// Reads the catalog again. [`Error::SchemaChanged`] means that the stream is about to restart.
    pub(crate) async fn refresh(&mut self) -> Result<(), Error> {
        let known = &self.capture.catalog;
        let catalog = self.shared.database.catalog().await?.with_ids_of(known);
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
    pub(crate) async fn cover(&mut self, needed: &Capture) -> Result<(), Error> {
        let current = &*self.capture;
        let wider = Capture {
            catalog: current.catalog.clone(),
            tables: &current.tables | &needed.tables,
            names: &current.names | &needed.names,
            needs_receipts: current.needs_receipts || needed.needs_receipts,
        };
        if wider.tables != current.tables
            || wider.names != current.names
            || wider.needs_receipts != current.needs_receipts
        {
            self.shared.database.extend(wider.clone()).await?;
            *self.capture = wider;
        }
        Ok(())
    }
}
