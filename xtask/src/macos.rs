//! Type-checks the workspace for macOS on another system. Nothing is linked or run.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::steps::{cargo_command, run, target};

const TARGET: &str = "aarch64-apple-darwin";

/// Replaces the C compiler and writes empty objects, which `cargo check` never reads. The C code
/// of aws-lc and mimalloc needs headers that only Apple's SDK has. Version probes go to `cc`.
const CC: &str = r#"#!/bin/sh
for argument do
  if [ "$previous" = -o ]; then exec touch "$argument"; fi
  previous=$argument
done
exec cc "$@"
"#;

/// Runs `cargo check` with `rustc`, or else with the default compiler.
pub(crate) fn check(rustc: Option<&Path>) -> anyhow::Result<()> {
    let cc = target().join("macos-cc");
    fs::write(&cc, CC)?;
    fs::set_permissions(&cc, fs::Permissions::from_mode(0o755))?;

    let mut check = cargo_command(&["check", "--locked", "--keep-going", "--target", TARGET]);
    // The benchmarks use epoll.
    check.args(["--workspace", "--exclude", "tidings-bench", "--all-targets"]);
    check.env(format!("CC_{TARGET}"), cc);
    if let Some(rustc) = rustc {
        check.env("RUSTC", std::path::absolute(rustc)?);
    }
    run(check)
}
