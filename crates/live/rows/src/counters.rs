//! Counts what is in use under each name, up to a limit.

use std::sync::{Arc, Mutex};

use mutex::lock;
use quota::Balances;

/// Clones share the counts.
#[derive(Clone, Debug, Default)]
pub struct Quota(Arc<Mutex<Balances<String>>>);

/// Counts until it is dropped.
#[derive(Debug)]
pub struct Permit {
    quota: Quota,
    pub(crate) name: String,
}

impl Quota {
    /// Returns `None` if `name` has `max` permits already.
    pub fn acquire(&self, name: String, max: usize) -> Option<Permit> {
        let mut counts = lock(&self.0);
        (counts.of(&name) < max as u64).then(|| {
            counts.add(&name, 1);
            Permit {
                quota: self.clone(),
                name,
            }
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        lock(&self.quota.0).remove(&self.name, 1);
    }
}
