//! Results that identical requests share until a document or a permission changes.
//!
//! After a change, every open page asks for its listings and search again. Without this, each would
//! scan the index, or on a relay query the origin.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex};

use documents::{Service, ServiceError};
use mutex::lock;
use wire::Cursor;

use crate::limits::SHARED_RESULTS_MAX;

/// Its lock is held while the result is computed, so that concurrent requests wait for it.
type Entry<V> = Arc<Mutex<Option<Arc<V>>>>;

#[derive(Debug)]
pub(crate) struct Memo<K, V>(Mutex<State<K, V>>);

#[derive(Debug)]
struct State<K, V> {
    /// The head of the feed and the revision of the permissions.
    version: Option<(Cursor, u64)>,
    entries: HashMap<K, Entry<V>>,
}

impl<K: Eq + Hash, V> Memo<K, V> {
    /// Returns the shared result for `key`, which must include the caller. Errors are not shared.
    pub(crate) fn get(
        &self,
        service: &Service,
        key: K,
        compute: impl FnOnce() -> Result<V, ServiceError>,
    ) -> Result<Arc<V>, ServiceError> {
        let mut state = lock(&self.0);
        let version = Some((service.feed().head(), service.authority().revision()));
        if state.version != version || state.entries.len() >= SHARED_RESULTS_MAX {
            state.version = version;
            state.entries.clear();
        }
        let entry = state.entries.entry(key).or_default().clone();
        drop(state);

        let mut result = lock(&entry);
        match &*result {
            Some(value) => Ok(value.clone()),
            None => Ok(result.insert(Arc::new(compute()?)).clone()),
        }
    }

    /// Makes the next request for `key` compute its result again.
    pub(crate) fn forget(&self, key: &K) {
        lock(&self.0).entries.remove(key);
    }
}

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Self(Mutex::new(State {
            version: None,
            entries: HashMap::new(),
        }))
    }
}
