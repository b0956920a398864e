//! The sync protocol (`docs/protocol/sync.md`) as a state machine without I/O.
//!
//! A [`Session`] takes a client's JSON frames and the time, and acts through a [`Transport`], which
//! owns the framing, the socket and the delivery of subscriptions. [`frames`] encodes what the
//! transport delivers.

pub mod frames;
mod pending_token;
mod protocol;
mod responses;
mod session;
mod transport;

pub use protocol::Protocol;
pub use session::{Config, Session};
pub use transport::{Close, Exceeded, Transport};
