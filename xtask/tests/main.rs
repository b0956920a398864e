//! Checks of the repository as a whole.

mod cases;
mod crate_graph;
mod tidy;
