//! The commands and settings for live queries, through the built binary.

mod commands;
mod project;
mod setup;
