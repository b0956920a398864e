//! Integration tests of the `channels` crate.

mod bursts;
mod cluster;
mod disconnects;
mod expiry;
mod keys_and_gaps;
mod nodes;
mod occupancy;
mod presence;
mod seats;
mod support;
mod watching;
