//! Integration tests of the `holds` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod finite;
mod hub;
mod log;
mod ordering;
mod parser;
mod recovery;
mod session;
