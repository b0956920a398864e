//! The core of live queries. It does no I/O, reads no clock and needs no runtime.
//!
//! A subscriber's rows equal what the database returns for the query, under that subscriber's
//! policy, at the frame's cursor. Subscribers with equal inputs share one *result*.
//!
//! ```text
//! database ── commits ──▶ matcher ──▶ routing: which results, and which of their rows?
//!     ▲                      ├──────▶ scheduling: when, and with which statements?
//!     └───── rounds ─────────┴──────▶ results ──▶ readers
//! ```
//!
//! The matcher routes each change to the instances that it can affect. An instance updates its
//! result from the changed row if it can. Otherwise the result becomes *stale*: its position stops,
//! a round reads the affected rows again, and the difference is sent. A broken stream, a schema
//! change and a restart all make every result stale, and need no recovery of their own. A result
//! whose changes cannot be streamed is *polled*: it is read at an interval.
//!
//! The caller passes each commit to [`Matcher::commit`], and runs the rounds of
//! [`Matcher::next_work`]. The `rows` crate does that with a real database. The tests in
//! `simulator` do it with interleavings that a seed chooses.

pub mod fault;
mod limits;
mod matcher;
mod observer;
mod origin;
mod query;
mod recordings;
mod results;
mod routing;
mod scheduling;
#[cfg(test)]
mod simulator;

pub use self::limits::Limits;
pub use self::matcher::{
    ERROR_GRACE, Grant, Matcher, RESTART_WAIT, Unsaved, WIDE_RESULTS_MIN, Work, resume_id,
};
pub use self::observer::{Event, Lag, Observer, Role, Subscriber};
pub use self::origin::RecordOrigin;
pub use self::query::{Query, QueryKind};
pub use self::recordings::{
    Origin, OwnWrites, Reason, RequestWrites, Signal, StartPosition, StatementWrite, Trigger,
    WatchEvent, WatchEvents,
};
pub use self::results::change_log::{ChangeLog, Mark, RowChange, Transaction};
pub use self::results::guard::OutputGuard;
pub use self::results::history::History;
pub use self::results::output::{Output, Waiter};
pub use self::results::reader::OutputReader;
pub use self::results::record::{KeySecret, Record, key_parts, text, write_json, write_row};
pub use self::results::window::Window;
pub use self::routing::{FILTERED_ROWS_MAX, Id, Unlisted};
pub use self::scheduling::{Logged, Round};
