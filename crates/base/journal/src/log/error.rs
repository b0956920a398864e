//! Why a log cannot be opened or read.

use std::io;
use std::path::PathBuf;

use thiserror::Error;
use wire::Seq;

use crate::OpenError;

/// Why a log cannot be opened, read or rewritten. Paths are relative to the storage root.
#[derive(Debug, Error)]
pub enum LogError {
    /// Synced records are corrupt or missing.
    #[error("segment {} is damaged at byte {offset}{}", path.display(), if *is_at_end {
        ", where it ends: it was truncated, or the next segment is missing"
    } else {
        ""
    })]
    Damaged {
        /// The segment file.
        path: PathBuf,
        /// Its first sequence number.
        segment: Seq,
        /// Where the first corrupt or missing record begins.
        offset: u64,
        /// The file ends there.
        is_at_end: bool,
    },
    /// A segment that must exist does not.
    #[error("segment {} is missing", .0.display())]
    Missing(PathBuf),
    /// A segment was written by a newer release.
    #[error("segment {} has unsupported format version {format}", path.display())]
    Format {
        /// The segment file.
        path: PathBuf,
        /// Its format version.
        format: u32,
    },
    /// A file operation failed.
    #[error("{}: {cause}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        cause: io::Error,
    },
}

impl LogError {
    pub(super) fn damaged(dir: &std::path::Path, segment: Seq, offset: u64) -> Self {
        Self::Damaged {
            path: crate::segment::path(dir, segment),
            segment,
            offset,
            is_at_end: false,
        }
    }

    /// Records whether the file ends at the damage.
    pub(super) const fn at_end(mut self, is_true: bool) -> Self {
        if let Self::Damaged { is_at_end, .. } = &mut self {
            *is_at_end = is_true;
        }
        self
    }

    /// For `map_err`: names the path that failed.
    pub fn at(path: &std::path::Path) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::Io {
            path: path.to_owned(),
            cause,
        }
    }
}

impl From<OpenError> for LogError {
    fn from(OpenError { path, source }: OpenError) -> Self {
        Self::at(&path)(source)
    }
}
