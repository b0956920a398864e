//! Why a page must fetch its URL again.

use std::sync::Arc;

use database::{Table, TableId};

use crate::query::Query;

/// The reason in a `refetch` frame. A later variant replaces an undelivered earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// It may be out of date. It is still followed.
    Unsure,
    /// It is no longer followed.
    Expired,
    /// A write has changed what it read.
    Changed,
}

impl Reason {
    /// Its name in a frame.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unsure => "unsure",
            Self::Expired => "expired",
            Self::Changed => "changed",
        }
    }
}

/// What has caused a signal. Only operators see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Trigger {
    /// A write has changed a result.
    Write,
    /// A write has touched a result whose rows cannot be compared.
    CoarseWrite,
    /// A result that depends on a clock has changed, or may have, without a further write.
    Clock,
    /// A poll has found a polled result changed, or cannot show that it is not.
    Poll,
    /// The change stream was interrupted, or the schema has changed.
    Interruption,
    /// The request itself writes to the table.
    OwnWrite,
    /// A refetch changed a result some minutes ago.
    Echo,
    /// The request has read a replica, which may have lacked a commit.
    Replica,
    /// A cache has answered a refetch, or a cached value has expired.
    Cache,
    /// A write has touched a result between the request's start and its subscription.
    WriteDuringRequest,
    /// A write in that window may have, but its old values are unknown.
    NoOldValues,
    /// SQLite has written one row several times in that window.
    RewrittenRow,
    /// The table's changes were not yet followed when the request started.
    FirstUse,
    /// The commits of the window are too many, or are no longer kept.
    LongWindow,
    /// A result could not be read or planned.
    Failure,
    /// The server has reached a limit.
    Limit,
    /// The recording has reached its `max_age`.
    MaxAge,
    /// The server does not know the recording.
    Unknown,
}

/// The change of a result that has caused a signal. Pages that share one wait in one queue.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// The position at which it was found.
    pub seq: u64,
    /// Identifies the result.
    pub result: u64,
}

/// A reason to refetch, and its cause.
#[derive(Clone, Debug)]
pub struct Signal {
    /// The reason that the page receives.
    pub reason: Reason,
    /// What has caused it.
    pub trigger: Trigger,
    /// The statement whose result is affected.
    pub query: Option<Arc<Query>>,
    /// The table that was written, in the catalog of `query`.
    pub table_id: Option<TableId>,
    /// The columns of that table that have changed. Empty if rows were added or removed, or if the
    /// columns are unknown.
    pub columns: Vec<usize>,
    /// False if it can have arisen without a write, as from the clock or a lack of knowledge.
    pub shows_write: bool,
    /// `None` unless a result has caused it.
    pub origin: Option<Origin>,
    /// True for an `unsure` about a window in which no write of anyone else was seen.
    pub is_unconfirmed: bool,
}

impl Signal {
    /// A signal that concerns no particular statement.
    pub const fn new(reason: Reason, trigger: Trigger) -> Self {
        Self {
            reason,
            trigger,
            query: None,
            table_id: None,
            columns: Vec::new(),
            origin: None,
            shows_write: matches!(
                trigger,
                Trigger::Write
                    | Trigger::CoarseWrite
                    | Trigger::WriteDuringRequest
                    | Trigger::NoOldValues
                    | Trigger::RewrittenRow
                    | Trigger::LongWindow
            ),
            is_unconfirmed: false,
        }
    }

    /// The table that was written.
    pub fn table(&self) -> Option<&Arc<Table>> {
        self.query.as_ref()?.catalog.tables.get(self.table_id?)
    }

    /// True if a session's row has changed, which only counts if that ends the session.
    pub fn is_sign_out(&self) -> bool {
        let plan = self
            .query
            .as_ref()
            .and_then(|query| query.plan.recorded.as_ref());
        let mut reaches = plan.iter().flat_map(|plan| &plan.unbounded.reaches);
        self.reason == Reason::Changed
            && reaches
                .any(|reach| Some(reach.id) == self.table_id && !reach.session_columns.is_empty())
    }

    pub(crate) fn showing_write(self, shows_write: bool) -> Self {
        Self {
            shows_write,
            ..self
        }
    }

    pub(crate) fn on_table(self, table_id: Option<TableId>) -> Self {
        Self { table_id, ..self }
    }

    pub(crate) fn of_query(self, query: &Arc<Query>) -> Self {
        Self {
            query: Some(query.clone()),
            ..self
        }
    }
}
