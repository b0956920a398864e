//! Builds a server that is optimised for the code which a training run has used most.
//!
//! An instrumented server runs two parts of the benchmark harness. Neither has a figure of speed on
//! the benchmark page, so the build is not fitted to what is measured.
//!
//! A profile names functions by their symbols, and the compiler silently ignores those that do not
//! match. `cargo zigbuild` gives other symbols than `cargo build`, so both builds use it.

use std::env::consts::OS;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use super::compile::{linux_triple, server_with_zig};
use crate::steps::{bench_command, run, target};

/// The soak uses every source over HTTP, with recordings and held streams. The other part has QUIC.
const WORKLOADS: [&str; 2] = ["soak", "suspended"];
const SOAK_MINUTES: &str = "1";

/// The harness ends servers with SIGKILL, so the counters must live in their file. That takes this
/// option of LLVM, and `%c` in the file's name.
const COUNTERS_IN_FILE: &str = "-Cllvm-args=-runtime-counter-relocation";

/// Profiles of values are written only at exit, and a file that lacks them cannot be merged. Both
/// builds must agree on this option.
const NO_VALUE_PROFILES: &str = "-Cllvm-args=-disable-vp";

/// Zig cannot link the profiler's runtime. The instrumented server runs only on this machine.
const SYSTEM_LINKER: &str = "-Clinker=cc";

/// Returns the path of the optimised binary.
pub(super) fn profile_guided_server() -> anyhow::Result<PathBuf> {
    ensure!(OS == "linux", "--profile-guided needs Linux");
    // The tools come first, so that a missing one fails before the long builds.
    let llvm_profdata = llvm_profdata()?;
    tools::catalog::find("postgres").map_err(anyhow::Error::msg)?;

    let instrumented = server_with_zig(&[
        "-Cprofile-generate",
        COUNTERS_IN_FILE,
        NO_VALUE_PROFILES,
        SYSTEM_LINKER,
    ])?;
    let profile = record_profile(&instrumented, &llvm_profdata)?;
    let use_profile = format!("-Cprofile-use={}", profile.display());
    server_with_zig(&[&use_profile, NO_VALUE_PROFILES])
}

/// Runs the workloads, and returns the path of their profile.
fn record_profile(instrumented: &Path, llvm_profdata: &Path) -> anyhow::Result<PathBuf> {
    let directory = target().join("training");
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    let counters = directory.join("counters");
    let mut train = bench_command()?;
    train
        .arg("--binary")
        .arg(instrumented)
        .arg("--out")
        .arg(directory.join("results"))
        .args(WORKLOADS)
        .env("TIDINGS_SOAK_MINUTES", SOAK_MINUTES)
        .env("LLVM_PROFILE_FILE", counters.join("%c%p.profraw"));
    run(train)?;

    let profile = directory.join("tidings.profdata");
    let mut merge = Command::new(llvm_profdata);
    merge
        .args(["merge", "--output"])
        .arg(&profile)
        .arg(counters);
    run(merge)?;
    Ok(profile)
}

/// The program must have the compiler's version of LLVM.
fn llvm_profdata() -> anyhow::Result<PathBuf> {
    let output = Command::new("rustc").args(["--print", "sysroot"]).output();
    let sysroot = String::from_utf8(output.context("run rustc")?.stdout)?;
    let in_sysroot = format!("lib/rustlib/{}/bin/llvm-profdata", linux_triple());
    let program = PathBuf::from(sysroot.trim()).join(in_sysroot);
    ensure!(
        program.is_file(),
        "{} is missing; run `rustup component add llvm-tools`",
        program.display()
    );
    Ok(program)
}
