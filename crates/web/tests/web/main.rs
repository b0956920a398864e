//! Integration tests of the `web` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod asking;
mod channels;
mod cohorts;
mod contract;
mod cookies;
mod described;
mod documents;
mod holds;
mod idempotency;
mod library;
mod listener;
mod requests;
mod silence;
mod socket;
mod stream;
mod tls;
mod token_change;
mod world;
