//! Getting the programs of peers, each by the client of the registry that has it.
//!
//! Everything goes below one directory and stays there for the next run. If a peer cannot be
//! installed, the error names the command that failed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};

/// Builds the program `name` of a Go module with its version, and with `experiments` as
/// `GOEXPERIMENT`.
pub(crate) fn go(
    directory: &Path,
    package: &str,
    name: &str,
    experiments: &[&str],
) -> anyhow::Result<PathBuf> {
    let directory = directory.join("go");
    fs::create_dir_all(&directory)?;
    // The client takes no other.
    let directory = directory.canonicalize()?;
    let program = directory.join(name);
    if !program.exists() {
        // It takes minutes, beside whatever else the machine does.
        let mut command = Command::new("nice");
        command.args(["go", "install", package]);
        command.env("GOEXPERIMENT", experiments.join(","));
        run(command.env("GOBIN", &directory))?;
    }
    Ok(program)
}

/// Builds Sockudo from crates.io. One of its dependencies needs `protoc`.
pub(crate) fn sockudo(directory: &Path) -> anyhow::Result<PathBuf> {
    let root = std::path::absolute(directory.join("cargo"))?;
    let program = root.join("bin/sockudo");
    if program.exists() {
        return Ok(program);
    }
    fs::create_dir_all(&root)?;
    let protoc = root.join("protobuf/bin/protoc");
    if !protoc.exists() {
        let mut command = Command::new("micromamba");
        command.args("create -y -p ./protobuf -c conda-forge libprotobuf".split(' '));
        run(command.current_dir(&root))?;
    }
    let mut command = Command::new("nice");
    command.args("cargo install --locked sockudo --version 5.2.0 --root".split(' '));
    run(command.arg(root).env("PROTOC", protoc))?;
    Ok(program)
}

/// Unpacks Debian packages with what they need and gives the root of their files. Nothing is
/// installed on the machine.
pub(crate) fn debian(directory: &Path, packages: &[&str]) -> anyhow::Result<PathBuf> {
    let root = directory.join("debian");
    tools::debian::unpack_into(&root, packages)?;
    Ok(root)
}

/// Runs a command to its end and gives what it printed.
pub(crate) fn run(command: &mut Command) -> anyhow::Result<String> {
    let name = format!("{command:?}").replace('"', "");
    let output = command.output().with_context(|| name.clone())?;
    if !output.status.success() {
        let told = String::from_utf8_lossy(&output.stderr);
        bail!("{name}: {}", told.lines().last().unwrap_or("it failed"));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
