//! Decides which results a change affects, and which of their rows. No I/O.
//!
//! ```sql
//! select i.title, u.name, (select count(*) from comments c where c.issue_id = i.id)
//! from issues i left join users u on u.id = i.assignee_id where i.project_id = :project
//! ```
//!
//! Project 3 has issue 7, which is assigned to user 20 and has comment 100, and issue 8, which has
//! neither. In the snapshot of the result, a *trace* follows the joins and finds this *read set*:
//!
//! | partition | rows, by key | join values |
//! |---|---|---|
//! | all | | `issues.project_id = 3` |
//! | issue 7 | `issues` 7, `users` 20, `comments` 100 | `users.id = 20`, `comments.issue_id = 7` |
//! | issue 8 | `issues` 8 | `comments.issue_id = 8` |
//!
//! A change has the row's new values, but of the old ones only the key. So a row that enters is
//! found by a join value, and a row that leaves by its key:
//!
//! | change | found by | effect |
//! |---|---|---|
//! | a comment on issue 8 | `comments.issue_id = 8`, which no row had | read issue 8's row |
//! | comment 100 is deleted | its key | read issue 7's row |
//! | user 20 has a new `last_seen` | its key | none: the digest of `id, name` is the same |
//! | issue 8 is assigned to user 21 | its key | read issue 8's row, and trace it again |
//! | a comment in project 4 | nothing | none |
//!
//! The [`Index`] has the keys and values of all read sets, so a change visits no other result.
//! A table with too many rows for that gets a `key_filter` instead.

mod bloom;
mod choice;
mod digests;
mod filtering;
mod hot_rows;
mod index;
mod join;
mod joint_trace;
mod key_filter;
mod patterns;
mod read_set;
mod shown;
mod store;
mod trace_digest;
mod tracer;

pub(crate) use self::digests::Listing;
pub(crate) use self::hot_rows::HOT_RESULTS_MIN;
pub use self::index::Id;
pub(crate) use self::index::{Index, Term, hasher};
pub(crate) use self::joint_trace::JointTrace;
pub use self::key_filter::{FILTERED_ROWS_MAX, Unlisted};
pub(crate) use self::read_set::{ReadSet, digest_values};
pub(crate) use self::shown::ShownRows;
pub(crate) use self::trace_digest::{Checksum, TraceDigest};
pub(crate) use self::tracer::{Overflow, Shown, Tracer};
