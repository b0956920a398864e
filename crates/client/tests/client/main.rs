//! Integration tests of the `client` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod caching;
mod fake;
mod reopening;
mod requests;
mod scripts;
mod watching;
mod writes;
