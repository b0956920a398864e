//! Builds the Go program that records and checks the histories of a cluster.

use std::path::PathBuf;
use std::process::Command;

use tools::skips::declared;

/// Returns the path of the program. Go's cache makes a repeated build quick.
pub fn build_histories() -> PathBuf {
    let program = tools::target_dir().join("histories/checker");
    let mut go = Command::new(declared("go"));
    go.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/histories"));
    // With the flags that NATS is built with, the standard library is compiled only once.
    go.args([
        "build",
        "-buildvcs=false",
        "-gcflags=all=-dwarf=false",
        "-o",
    ]);
    go.arg(&program).env("CGO_ENABLED", "0");
    tools::output(&mut go).unwrap_or_else(|error| panic!("{error}"));
    program
}
