//! Live queries from application code.
//!
//! ```text
//! backend ── SQL, parameters, user ──▶ post ──▶ rows, cursor, handle ──▶ page
//!                                       │                                 │
//!                                      plan ◀── subscribe ◀── live:HANDLE ┘
//! ```
//!
//! A handle contains the statement and its parameters, encrypted. Any server with the key can
//! therefore serve it, and nothing is stored for it. Its result is kept like that of a declared
//! query.

pub(crate) mod cache;
mod clock;
mod compared_settings;
pub(crate) mod connection;
mod form;
pub(crate) mod handle;
mod packing;
pub(crate) mod plan;
pub(crate) mod post;
pub(crate) mod recorded;
pub(crate) mod subscribe;
pub(crate) mod tables;
pub(crate) mod turns;
