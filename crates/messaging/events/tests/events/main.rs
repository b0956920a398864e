//! Integration tests of the `events` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod faults;
mod format;
mod histories;
mod index;
mod input;
mod migration;
mod model;
mod permissions;
mod races;
mod retention;
mod selection;
mod shards;
mod snapshots;
mod support;
mod watch;
