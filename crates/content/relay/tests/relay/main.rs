//! Relays in front of a real origin, over QUIC on loopback.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod allocations;
mod following;
mod harness;
mod permissions;
mod protocol;
mod reading;
