//! Integration tests of the `channels` crate.

mod presence;
mod seats;
mod support;
mod watching;
