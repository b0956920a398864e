//! Signals a page when something that its request has read changes.
//!
//! ```text
//! application ── POST ──▶ id                       holds the start position; nothing is stored
//!             ── PUT ───▶ bodies                   the statements, for a minute; nothing is read
//! page ── subscribe ────▶ follow ──▶ statements    plans them
//!                           │    ──▶ matcher       judges the window, and compares later reads
//! page ◀── subscribe ◀─── pacing ◀── page          keeps refetches within the budget
//! ```
//!
//! `service` takes the recorder's two calls. `statements` decides how each statement is followed,
//! `follow` runs a task for each recording, and `subscribe` delivers the signal of its `page`.
//! `stats` and `console` show why pages refetch, and `peers` has what a cluster's nodes exchange.
//!
//! `lifetime` decides when a recording expires or is forgotten, and `follow::follower` runs that on
//! the clock. `follow::signals` delays a signal for the `replicas`. `refetches` reports what a
//! refetch has written, and `permits` decides whether it bypasses caches. `policy` decides whether
//! a page may refetch at all, and `allowance` what a refetch may write. `follow::later` reports
//! further changes to a page that has not refetched. `tokens` keeps a refetch from replacing a
//! session token that its page has just created. `page::verification` makes a page refetch at
//! intervals, to find changes that its statements do not show, such as those in a cache.
//!
//! Everything is in memory. An ID that the server does not know is `expired`, and its page makes a
//! new recording, so a restart loses nothing.

mod allowance;
mod bodies;
mod console;
mod follow;
mod fuzz;
mod id;
mod lifetime;
mod occasional;
mod pacing;
mod page;
mod peers;
mod permits;
mod policy;
mod refetches;
mod replicas;
mod request;
mod scope;
mod service;
mod state;
mod statements;
mod stats;
mod subscribe;
mod tasks;
mod tokens;

pub use fuzz::fuzz_recording;
pub use peers::{Notice, Peers};
pub use request::{NewRecording, RECORDING_BYTES_MAX, RecordingRequest, StartedRecording};
pub use service::Recordings;
