//! What the matcher reports for metrics, statistics and logs.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{Error, Row, Table, TableId};
use sql::Template;

use crate::query::Query;
use crate::routing::Unlisted;

/// Receives the events of one query's results. It must not call the matcher, which may be locked.
pub trait Observer: Debug + Send + Sync {
    /// Called as the event happens.
    fn observe(&self, event: Event<'_>);
}

/// Whom a result is kept for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// Its own subscribers.
    Direct,
    /// The results whose gate is open, which copy its rows.
    Shared,
}

/// Why a result does not follow its writes at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lag {
    /// It is read at an interval, because its changes are not streamed.
    Polled,
    /// Its reads wait for the [budget](crate::Limits::read_budget).
    Slowed,
    /// It has been stale for several seconds, for another reason.
    Behind,
}

/// Something that happened to a result, or to several of one query.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Event<'a> {
    /// A result was created.
    Added(Role),
    /// A result was forgotten.
    Removed(Role),
    /// A [`Subscriber`] was created.
    Subscribed,
    /// A [`Subscriber`] was dropped.
    Unsubscribed,
    /// One commit to `table` has made `count` results stale. Commits that affect fewer than
    /// [`WIDE_RESULTS_MIN`](crate::WIDE_RESULTS_MIN) results are not reported.
    MadeStale {
        table: &'a Table,
        role: Role,
        count: usize,
        now: Instant,
    },
    /// The statements for `count` results have succeeded or failed. `inputs` are those of one of
    /// them, unless they are shared results, which lack the inputs of the policy.
    /// `listing_time` is the part of `elapsed` in which keys were listed for a filter.
    RoundEnded {
        query: &'a Arc<Query>,
        inputs: Option<&'a Arc<[Row]>>,
        count: usize,
        elapsed: Duration,
        listing_time: Duration,
        now: Instant,
    },
    /// A result was read, `lag` after a commit to `table` made it stale.
    Read {
        has_changed: bool,
        table: Option<&'a Table>,
        lag: Option<Duration>,
    },
    /// A result has begun or ceased to lag. One that is forgotten ceases first.
    LagChanged {
        query: &'a Query,
        from: Option<Lag>,
        to: Option<Lag>,
    },
    /// A result that was thought to be current was read, to verify that.
    Checked,
    /// That check has found a difference.
    Repaired(&'a Query),
    /// A table had too many rows to trace.
    Overflowed,
    /// Its keys could not be listed either, so other tenants' writes to it cause reads.
    Unlisted {
        query: &'a Query,
        table: TableId,
        cause: Unlisted,
    },
    /// A statement that was derived from `template` has failed, so the next read has no trace.
    TraceFailed {
        query: &'a Query,
        error: &'a Error,
        template: &'a Template,
    },
    /// That read has succeeded.
    Untraced,
    /// An error has ended a result, whose last read ran `template`.
    Failed {
        query: &'a Query,
        error: &'a Error,
        template: Option<&'a Template>,
        now: Instant,
    },
}

/// Counts as one subscriber of a query, until it is dropped.
#[derive(Debug)]
pub struct Subscriber(Arc<dyn Observer>);

impl Subscriber {
    pub(crate) fn new(observer: Arc<dyn Observer>) -> Self {
        observer.observe(Event::Subscribed);
        Self(observer)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.0.observe(Event::Unsubscribed);
    }
}
