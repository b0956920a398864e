//! The commands and settings for live queries, through the built binary.

mod commands;
pub(crate) mod project;
mod setup;
