//! Decides when a page that has *recorded* its statements must fetch its URL again.
//!
//! The application has read at some moment after the recording's *start*, and we first read later,
//! at the *baseline*. We never learn what it got. So the page is current only if no commit in the
//! *window* between the two can have affected the result:
//!
//! ```text
//! position 10   the start
//! commit 11     renames issue 7 from A to B
//!               the application reads B
//! commit 12     renames it back to A
//!               the page subscribes, and we read A, as we would have at 10
//! ```
//!
//! | The result | Is judged by |
//! |---|---|
//! | was already followed at 10 | whether a commit has *touched* it since: hit its read set |
//! | is new | undoing each commit of the window: would its inverse touch the new read set? |
//!
//! Here both find commit 12. A change that lacks old values has an inverse that we cannot write,
//! unless the key rules the row out, and the page is then `unsure`. Its next recording finds the
//! result followed, which ends the doubt.
//!
//! After the baseline, a touched result is read again, and signals if its fingerprint differs. A
//! signal waits until its commit is visible, so that the refetch sees it, and starts after it.
//!
//! A polled result has no commits to judge. It is current if its polls have agreed since before the
//! request began, which is the only rule that compares times.
//!
//! A window can precede the first poll, or the time from which a table's commits are kept. Its
//! `unsure` is *unconfirmed* if every write that was seen in it can be the request's own.
//!
//! `commit_log` keeps the commits of recent windows, `unlogged` counts the others, `result` judges
//! a window, `fingerprint` compares two reads, `summary`, `columns` and `echoes` recognise the
//! writes of refetches, and `watches` has the results of each recording.

mod columns;
mod commit_log;
mod echoes;
mod fingerprint;
mod result;
mod signal;
mod summary;
mod unlogged;
mod watches;

pub(crate) use self::columns::PollTime;
pub(crate) use self::commit_log::CommitLog;
pub use self::commit_log::StartPosition;
pub(crate) use self::echoes::Echoes;
pub use self::echoes::{RequestWrites, StatementWrite};
pub(crate) use self::fingerprint::Fingerprint;
pub(crate) use self::result::RecordedResult;
pub use self::signal::{Origin, Reason, Signal, Trigger};
pub(crate) use self::watches::{Interest, Watches};
pub use self::watches::{OwnWrites, WatchEvent, WatchEvents};
