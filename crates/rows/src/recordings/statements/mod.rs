//! Decides how each statement of a recording is followed.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use database::{Row, TableId};
use jiff::Timestamp;
use matcher::Query;
use source::Fault;

use super::request::RecordingRequest;
use crate::config::RecordingsConfig;
use crate::shared::Shared;

/// What the matcher must follow for a recording.
#[derive(Debug, Default)]
pub(super) struct Resolved {
    /// Each query, whose tables the stream covers, and its inputs.
    pub(super) results: Vec<(Arc<Query>, Vec<Row>)>,
    /// The tables that the request has written.
    pub(super) written: BTreeSet<TableId>,
    pub(super) findings: Vec<Finding>,
}

/// A statement that is followed coarsely, or not at all. It has no parameter or literal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    pub(crate) precision: Precision,
    /// The statement's text, without its literals.
    pub(crate) sql: String,
    pub(crate) cause: String,
    pub(crate) fix: String,
}

/// When a statement signals, from the worst to the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Precision {
    /// Not reliably.
    Unfollowed,
    /// After any write to its tables.
    Tables,
    /// After a write to the rows that it may read.
    Touch,
}

impl Finding {
    pub(super) fn is_unfollowed(&self) -> bool {
        self.precision == Precision::Unfollowed
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}: {}", self.cause, self.fix, self.sql)
    }
}

/// Plans the statements of `part`, or all, for a request that started at `started_at`. A fault
/// with `retry_after` means that the database is busy or unreachable. Cancel-safe.
pub(super) async fn resolve(
    _shared: &Arc<Shared>,
    _config: &RecordingsConfig,
    _request: &RecordingRequest,
    _part: Option<&str>,
    _started_at: Timestamp,
) -> Result<Resolved, Fault> {
    Err(source::Code::Internal.into())
}
