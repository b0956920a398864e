//! Integration tests of the `server` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod appends;
mod cli;
mod doctor;
mod held_memory;
mod herd;
mod lost_answers;
mod operations;
mod serve;
mod silence;
mod token;
mod web_callers;
mod web_commands;
mod web_serving;
