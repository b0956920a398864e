//! Refuses to open a data directory above or below one that is in use.
//!
//! Both stores would write the same files and acknowledge the same version numbers. Each takes its
//! own lock before it tests the other's, so at least one of two simultaneous starts fails.

use std::fs::{File, TryLockError};
use std::path::Path;

use storage::{LockError, Storage};

use crate::OpenError;
use crate::layout::LOCK;

/// Fails if a directory above `root` is an open data directory. `root` need not exist.
pub fn check_ancestors(root: &Path) -> Result<(), OpenError> {
    let root = std::path::absolute(root)?;
    let resolved = root.ancestors().find_map(|dir| dir.canonicalize().ok());
    let resolved = resolved.unwrap_or_default();
    let is_locked = |dir: &&Path| {
        let lock = dir.join(LOCK);
        let is_held = |file: File| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
        lock.is_file() && File::open(lock).is_ok_and(is_held)
    };
    match resolved
        .ancestors()
        .skip(root.exists().into())
        .find(is_locked)
    {
        Some(other) => Err(OpenError::Nested {
            other: other.to_owned(),
        }),
        None => Ok(()),
    }
}

/// Fails if `dir`, a subdirectory of `storage`, is an open data directory.
pub(super) fn check_descendant(storage: &dyn Storage, dir: &Path) -> Result<(), OpenError> {
    let lock = dir.join(LOCK);
    if storage.stat(&lock).is_ok() && matches!(storage.lock(&lock), Err(LockError::Held { .. })) {
        return Err(OpenError::Nested {
            other: dir.to_owned(),
        });
    }
    Ok(())
}
