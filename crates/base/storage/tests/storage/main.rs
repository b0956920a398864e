//! Integration tests of the `storage` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod behaviour;
mod disk;
