//! Detects that the previous run has not stopped cleanly, by a file that exists during each run.
//!
//! Such a run may have died with events that were not stored yet. Its successor also knows only
//! the arrivals that the log has retained, so it cannot report every departure.

use std::io::{self, ErrorKind};
use std::path::Path;

use storage::{Mode, Storage};

const DIR: &str = ".tidings";
const FILE: &str = ".tidings/pusher-running";

/// Creates the file. Returns true if the previous run has left it.
pub(crate) fn create(storage: &dyn Storage) -> io::Result<bool> {
    match storage.create_new(Path::new(FILE), Mode::Private) {
        Ok(_) => storage.sync_dir(Path::new(DIR)).map(|()| false),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(true),
        Err(error) => Err(error),
    }
}

/// Removes the file. If that fails or is not durable, the next run only reports a needless gap.
pub(crate) fn remove(storage: &dyn Storage) {
    let _ = storage.remove_file(Path::new(FILE));
}
