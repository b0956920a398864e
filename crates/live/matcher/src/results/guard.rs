//! Counts the users of a result. The matcher keeps it up to date for as long as it has one.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::output::Output;

/// Keeps a result up to date until it is dropped.
#[derive(Debug)]
pub struct OutputGuard(Arc<Output>);

impl OutputGuard {
    pub(crate) fn new(output: &Arc<Output>) -> Self {
        // Only the matcher creates the first guard, and only it acts on the count.
        output.guards.fetch_add(1, Ordering::Relaxed);
        Self(output.clone())
    }
}

impl Clone for OutputGuard {
    fn clone(&self) -> Self {
        Self::new(&self.0)
    }
}

impl Drop for OutputGuard {
    fn drop(&mut self) {
        self.0.guards.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Deref for OutputGuard {
    type Target = Output;

    fn deref(&self) -> &Output {
        &self.0
    }
}
