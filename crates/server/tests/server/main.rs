//! Integration tests of the `server` crate.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod access;
mod agents;
mod appends;
mod backup;
mod behind_proxy;
mod capacity;
mod channel_history;
mod cli;
mod client_contract;
mod cluster;
mod container;
mod database;
mod doctor;
mod document_retention;
mod event_log;
mod export;
mod held_memory;
mod herd;
mod jwks;
mod lost_answers;
mod notes;
mod operations;
mod relay;
mod retention_report;
mod serve;
mod server_log;
mod silence;
mod smoke;
mod stored_data;
mod token;
mod transports;
mod typed_input;
mod unconditional_bucket;
mod web_callers;
mod web_commands;
mod web_serving;
