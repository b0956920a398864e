//! Integration tests of the `wire` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod any_bytes;
mod limits;
mod list_cursor;
mod messages;
mod properties;
mod quoting;
mod vectors;
mod watch_blocks;
