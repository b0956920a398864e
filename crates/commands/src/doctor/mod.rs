//! The parts of `tidings doctor` that need no server configuration.

mod csp;
pub mod finding;
mod http;
mod mode;
pub mod page;
