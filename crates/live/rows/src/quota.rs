//! Counts what is in use under each name, up to a limit.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use mutex::lock;

#[derive(Clone, Debug, Default)]
pub(crate) struct Quota(Arc<Mutex<HashMap<String, usize>>>);

/// Counts until it is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    quota: Quota,
    pub(crate) name: String,
}

impl Quota {
    /// `max` is at least 1.
    pub(crate) fn acquire(&self, name: String, max: usize) -> Option<Permit> {
        let mut counts = lock(&self.0);
        let count = counts.entry(name.clone()).or_default();
        (*count < max).then(|| {
            *count += 1;
            Permit {
                quota: self.clone(),
                name,
            }
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = lock(&self.quota.0);
        match counts.get_mut(&self.name) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = counts.remove(&self.name),
        }
    }
}
