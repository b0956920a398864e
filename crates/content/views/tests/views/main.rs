//! Each view is compared with a recomputation from scratch, on seeded random histories.

#![allow(clippy::unwrap_used, reason = "a panic is the failure report")]

mod cache;
mod graph;
mod links;
mod lookup;
mod mkdocs;
mod rewrite;

use proptest::test_runner::{Config, RngSeed};
use wire::DocPath;

fn path(text: &str) -> DocPath {
    DocPath::parse(text).unwrap()
}

fn seeded(cases: u32) -> Config {
    Config {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..Config::default()
    }
}
