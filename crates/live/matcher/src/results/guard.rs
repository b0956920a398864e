//! Counts the users of a result. The matcher keeps it up to date for as long as it has one.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use mutex::lock;

use super::output::Output;
use crate::routing::Id;

/// The results that may have no guard. A sweep visits only these, so that the others cost nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unguarded(Arc<Mutex<BTreeSet<Id>>>);

impl Unguarded {
    pub(crate) fn insert(&self, id: Id) {
        lock(&self.0).insert(id);
    }

    pub(crate) fn take(&self) -> BTreeSet<Id> {
        std::mem::take(&mut lock(&self.0))
    }
}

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
        if self.0.guards.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.unguarded.insert(self.0.id);
        }
    }
}

impl Deref for OutputGuard {
    type Target = Output;

    fn deref(&self) -> &Output {
        &self.0
    }
}
