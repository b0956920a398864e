//! One writer at a time for a path, held from the first check to the acknowledgement.
//!
//! A writer waits for at most one lock, and holds no other meanwhile. A batch holds several, but
//! takes only those that are free.

use std::collections::HashMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use wire::DocPath;

/// The paths that are locked or waited for.
#[derive(Debug, Default)]
pub(crate) struct PathLocks {
    paths: Mutex<HashMap<DocPath, PathLock>>,
}

#[derive(Debug, Default)]
struct PathLock {
    is_held: bool,
    waiters: usize,
    released: Arc<Condvar>,
}

/// Releases the lock on drop. A writer that panics has undone its changes by then.
#[derive(Debug)]
pub(crate) struct PathGuard<'a> {
    locks: &'a PathLocks,
    path: DocPath,
}

impl PathLocks {
    /// Waits until no other writer holds `path`.
    pub(crate) fn lock(&self, path: &DocPath) -> PathGuard<'_> {
        let mut paths = self.paths();
        let mut lock = paths.entry(path.clone()).or_default();
        while lock.is_held {
            lock.waiters += 1;
            let released = Arc::clone(&lock.released);
            paths = released.wait(paths).unwrap_or_else(PoisonError::into_inner);
            lock = paths.get_mut(path).expect("a lock with waiters is kept");
            lock.waiters -= 1;
        }
        self.hold(lock, path)
    }

    /// Returns `None` if another writer holds `path`.
    pub(crate) fn try_lock(&self, path: &DocPath) -> Option<PathGuard<'_>> {
        let mut paths = self.paths();
        let lock = paths.entry(path.clone()).or_default();
        (!lock.is_held).then(|| self.hold(lock, path))
    }

    fn hold(&self, lock: &mut PathLock, path: &DocPath) -> PathGuard<'_> {
        lock.is_held = true;
        PathGuard {
            locks: self,
            path: path.clone(),
        }
    }

    /// No panic can leave the map half changed, so poison is ignored.
    fn paths(&self) -> MutexGuard<'_, HashMap<DocPath, PathLock>> {
        self.paths.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for PathGuard<'_> {
    fn drop(&mut self) {
        let mut paths = self.locks.paths();
        match paths.get_mut(&self.path) {
            Some(lock) if lock.waiters > 0 => {
                lock.is_held = false;
                lock.released.notify_one();
            }
            _ => drop(paths.remove(&self.path)),
        }
    }
}
