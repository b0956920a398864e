//! Syncs a whole file system, where that is as reliable as a sync of each file.

use std::io;
use std::os::fd::OwnedFd;

/// Calls `syncfs` on the file system of the directory `dir`. Returns false if it cannot be trusted.
#[cfg(target_os = "linux")]
pub(super) fn sync(dir: &OwnedFd) -> io::Result<bool> {
    /// The magic numbers of Btrfs, ext4 and XFS. Others, such as FUSE, may ignore the call.
    const TRUSTED: [u32; 3] = [0x9123_683e, 0xef53, 0x5846_5342];

    let magic = rustix::fs::fstatfs(dir)?.f_type as u32;
    if !TRUSTED.contains(&magic) || !reports_errors() {
        return Ok(false);
    }
    rustix::fs::syncfs(dir)?;
    // Without a journal, ext4 writes some metadata after the device flush of `syncfs`.
    rustix::fs::fsync(dir)?;
    Ok(true)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn sync(_dir: &OwnedFd) -> io::Result<bool> {
    Ok(false)
}

/// Before Linux 5.8, `syncfs` succeeds even if a file could not be written.
#[cfg(target_os = "linux")]
fn reports_errors() -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let mut numbers = release.split('.').map(|part| part.parse::<u32>().ok());
    (numbers.next().flatten(), numbers.next().flatten()) >= (Some(5), Some(8))
}
