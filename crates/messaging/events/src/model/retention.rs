//! How long the batches of an aggregate are kept.

use std::num::NonZeroU64;
use std::time::Duration;

use super::Scope;

/// Limits for each aggregate in a scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionRule {
    /// The aggregates. Only its orgs, types and ids count.
    pub scope: Scope,
    /// A batch is removed this long after its commit.
    pub max_age: Option<Duration>,
    /// The number of newest batches that are kept.
    pub max_versions: Option<NonZeroU64>,
}
