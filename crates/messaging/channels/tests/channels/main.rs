//! Integration tests of the `channels` crate.

mod bursts;
mod cluster;
mod keys_and_gaps;
mod nodes;
mod presence;
mod seats;
mod support;
mod watching;
