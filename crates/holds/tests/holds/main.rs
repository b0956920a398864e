//! Integration tests of the `holds` crate.

mod hub;
mod session;
