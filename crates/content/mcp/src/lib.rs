//! The Model Context Protocol server: documents, live queries and mailboxes.
//!
//! Reads and writes are subrequests to the HTTP API, so they have its permission checks, limits
//! and idempotency keys. Subscriptions read the same sources as every other transport.
//!
//! ```text
//! endpoint ─▶ rmcp ─▶ handler ─▶ resources, tools ─▶ api ─▶ the routes of the HTTP API
//!    │
//!    └─▶ stream ◀── subscriptions ◀── watch ◀── sources
//! ```
//!
//! The mailbox tools run the same code as the command line, on an `embedded` client of `api`.
//!
//! rmcp validates and encodes messages, one request at a time. Its sessions are not used, because
//! they have no owner and no limit, and drop notifications while their stream is disconnected.

mod api;
mod embedded;
mod endpoint;
mod error;
mod handler;
mod limits;
mod metrics;
mod resources;
mod session;
mod stream;
mod subscriptions;
mod tools;
mod uri;
mod watch;

pub use endpoint::Endpoint;
