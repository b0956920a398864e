//! The operator's limits on versions and archived documents.

use std::num::NonZeroU64;
use std::time::Duration;

use wire::DocPath;

/// Limits for the documents at or below a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionRule {
    /// A directory or a document, in any Unicode form.
    pub path: DocPath,
    /// The number of newest versions that each document keeps.
    pub max_versions: Option<NonZeroU64>,
    /// A document is removed once it has been archived for this long.
    pub archived_max_age: Option<Duration>,
}
