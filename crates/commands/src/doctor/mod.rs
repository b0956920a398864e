//! The parts of `tidings doctor` that need no server configuration.

mod csp;
pub mod finding;
mod http;
pub mod page;
