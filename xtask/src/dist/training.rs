//! Records which code the server runs most, for a profile-guided build.
//!
//! An instrumented server runs two parts of the benchmark harness. Neither has a figure of speed on
//! the benchmark page, so the build is not fitted to what is measured.

use std::env::consts::OS;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, ensure};

use super::compile::{PROFILE, linux_triple, set_rustc_flags};
use crate::steps::{bench_command, cargo_command, run, target};

/// The soak uses every source over HTTP, with recordings and held streams. The other part has QUIC.
const WORKLOADS: [&str; 2] = ["soak", "suspended"];
const SOAK_MINUTES: &str = "1";

/// The harness ends servers with SIGKILL, so the counters must live in their file. That takes this
/// option of LLVM, and `%c` in the file's name.
const COUNTERS_IN_FILE: &str = "-Cllvm-args=-runtime-counter-relocation";

/// Profiles of values are written only at exit, and a file that lacks them cannot be merged. Both
/// builds must agree on this option.
pub(super) const NO_VALUE_PROFILES: &str = "-Cllvm-args=-disable-vp";

/// Builds and runs an instrumented server, and returns the path of its profile.
pub(super) fn profile() -> anyhow::Result<PathBuf> {
    ensure!(OS == "linux", "--profile-guided needs Linux");
    // The tools come first, so that a missing one fails before the long builds.
    let mut merge = Command::new(llvm_profdata()?);
    tools::catalog::find("postgres").map_err(anyhow::Error::msg)?;
    let directory = target().join("training");
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }

    // A profile names functions by their symbols, which depend on Cargo's profile and target.
    let triple = linux_triple();
    let mut build = cargo_command(&["build", "--profile", PROFILE, "--locked"]);
    build.args(["--target", &triple]);
    let flags = ["-Cprofile-generate", COUNTERS_IN_FILE, NO_VALUE_PROFILES];
    set_rustc_flags(&mut build, &flags);
    run(build)?;

    let counters = directory.join("counters");
    let mut train = bench_command()?;
    train
        .arg("--binary")
        .arg(target().join(triple).join(PROFILE).join("tidings"))
        .arg("--out")
        .arg(directory.join("results"))
        .args(WORKLOADS)
        .env("TIDINGS_SOAK_MINUTES", SOAK_MINUTES)
        .env("LLVM_PROFILE_FILE", counters.join("%c%p.profraw"));
    run(train)?;

    let profile = directory.join("tidings.profdata");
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
