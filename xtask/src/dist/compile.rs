//! Compiles the server so that it runs on older systems than the one that builds it.

use std::env::consts::{ARCH, OS};
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

use super::platform::MACOS_MAJOR_MIN;
use crate::download;
use crate::steps::{cargo_command, root, run, target};

/// The oldest glibc that Rust's standard library supports.
const GLIBC_MIN: &str = "2.17";

/// The PyPI packages of the Linux toolchain. aws-lc-rs tests its C code with this version of Zig.
const ZIG_PACKAGES: [&str; 2] = ["cargo-zigbuild==0.24.1", "ziglang==0.15.2"];

/// The Cargo profile, and so the name of its directory in `target`.
const PROFILE: &str = "release-lto";

/// Builds the optimised server, and returns the path of the binary.
pub(super) fn server() -> anyhow::Result<PathBuf> {
    if OS == "linux" {
        return server_with_zig(&[]);
    }
    let mut build = cargo_command(&["build", "--profile", PROFILE, "--locked"]);
    build.env("MACOSX_DEPLOYMENT_TARGET", format!("{MACOS_MAJOR_MIN}.0"));
    run(build)?;
    Ok(target().join(PROFILE).join("tidings"))
}

/// Zig, as the C compiler and linker, provides the headers and symbols of any glibc version.
pub(super) fn server_with_zig(rustc_flags: &[&str]) -> anyhow::Result<PathBuf> {
    let bin = install_zig().context("install Zig from PyPI, which needs Python's venv module")?;
    let triple = linux_triple();
    let mut build = Command::new(bin.join("cargo-zigbuild"));
    build
        .args(["zigbuild", "--profile", PROFILE, "--locked"])
        .arg(format!("--target={triple}.{GLIBC_MIN}"))
        .env("CARGO_TARGET_DIR", target())
        .env("CARGO_ZIGBUILD_PYTHON_PATH", bin.join("python"))
        .current_dir(root());
    if !rustc_flags.is_empty() {
        // Unlike in `RUSTFLAGS`, a flag may contain a space.
        build.env("CARGO_ENCODED_RUSTFLAGS", rustc_flags.join("\x1f"));
    }
    run(build)?;
    Ok(target().join(triple).join(PROFILE).join("tidings"))
}

pub(super) fn linux_triple() -> String {
    format!("{ARCH}-unknown-linux-gnu")
}

/// Returns the `bin` directory of a virtual environment with [`ZIG_PACKAGES`].
fn install_zig() -> anyhow::Result<PathBuf> {
    let venv = target().join("zig");
    let mut create = Command::new("python3");
    create.args(["-m", "venv"]).arg(&venv);
    run(create)?;
    let bin = venv.join("bin");
    let mut pip = Command::new(bin.join("python"));
    pip.args(["-m", "pip", "install", "-q", "--disable-pip-version-check"]);
    pip.args(ZIG_PACKAGES);
    download::run("Zig", pip)?;
    Ok(bin)
}
