//! Integration tests of the `events` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod faults;
mod format;
mod histories;
mod input;
mod model;
mod permissions;
mod races;
mod shards;
mod support;
mod watch;
