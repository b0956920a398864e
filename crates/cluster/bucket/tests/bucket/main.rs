//! Integration tests of the `bucket` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod behaviour;
mod cost;
mod faults;
mod faulty;
mod formats;
mod migration;
mod nodes;
mod rate_limit;
mod retention;
mod support;
