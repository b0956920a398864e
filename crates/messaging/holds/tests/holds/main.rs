//! Integration tests of the `holds` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod hub;
mod session;
