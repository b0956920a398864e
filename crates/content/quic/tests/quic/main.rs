//! Integration tests of the `quic` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod attachments;
mod batches;
mod certificates;
mod cohorts;
mod crowd;
mod drain;
mod ends;
mod floods;
mod lifetime;
mod requests;
mod spellings;
mod vectors;
mod watches;
mod world;
