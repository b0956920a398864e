//! A warning for commands that open another user's data directory, typically under `sudo`.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::stderr::say;

/// Warns if the files that this process writes in `data` will not belong to its owner.
pub fn warn_if_different(data: &Path) {
    if let Ok(metadata) = data.metadata()
        && metadata.uid() != rustix::process::geteuid().as_raw()
    {
        let (owner, data) = (metadata.uid(), data.display());
        say!(
            "warning: {data} belongs to user {owner}, who cannot read the files that this command \
             writes; run `chown -R {owner} '{data}/'` before starting the server"
        );
    }
}
