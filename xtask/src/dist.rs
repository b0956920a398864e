//! Builds the files to distribute: a server archive, an npm tarball and a Python wheel.

use std::env::consts::{ARCH, OS};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::clients::{PYTHON_CLIENT_DIR, install_js, npm};
use crate::steps::{cargo_command, root, run, target};

/// What the archive contains besides the binary. The quick start imports `docs/guide`.
const ARCHIVED: [&str; 6] = [
    "README.md",
    "CHANGELOG.md",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "deploy",
    "docs",
];

/// Writes the three files to `out`. Without a `binary`, builds the server in release mode.
pub(crate) fn build(binary: Option<&Path>, out: Option<&Path>) -> anyhow::Result<()> {
    if let Some(binary) = binary {
        ensure!(
            binary.is_file(),
            "--binary: {} is not a file",
            binary.display()
        );
    }
    let out = out.map_or_else(|| Ok(target().join("dist")), std::path::absolute)?;
    fs::create_dir_all(&out).with_context(|| format!("create {}", out.display()))?;
    // The clients come first, so that a missing tool fails before the long build.
    pack_js(&out)?;
    pack_python(&out)?;
    if binary.is_none() {
        run(cargo_command(&["build", "--release", "--locked"]))?;
    }
    let release = target().join("release/tidings");
    pack_server(binary.unwrap_or(&release), &out)?;
    println!("{}", out.display());
    Ok(())
}

fn pack_js(out: &Path) -> anyhow::Result<()> {
    ensure!(install_js()?, "the npm tarball needs Node.js 20 or later");
    // `prepack` would not run where npm is configured with `ignore-scripts`.
    run(npm(&["run", "--silent", "build"]))?;
    let mut pack = npm(&["pack", "--loglevel=warn", "--ignore-scripts"]);
    pack.arg("--pack-destination").arg(out);
    run(pack)
}

fn pack_python(out: &Path) -> anyhow::Result<()> {
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir"]);
    pip.arg(out).arg(root().join(PYTHON_CLIENT_DIR));
    run(pip).context("the wheel needs Python 3.11 or later, with pip")
}

fn pack_server(binary: &Path, out: &Path) -> anyhow::Result<()> {
    let name = format!("tidings-{}-{ARCH}-{OS}", env!("CARGO_PKG_VERSION"));
    let staging = target().join("dist-staging");
    let dir = staging.join(&name);
    if staging.exists() {
        fs::remove_dir_all(&staging)?;
    }
    fs::create_dir_all(&dir)?;
    fs::copy(binary, dir.join("tidings")).with_context(|| format!("copy {}", binary.display()))?;
    let mut copy = Command::new("cp");
    copy.arg("-R").args(ARCHIVED).arg(dir).current_dir(root());
    run(copy)?;
    let mut tar = Command::new("tar");
    tar.arg("-czf").arg(out.join(format!("{name}.tar.gz")));
    tar.arg(name).current_dir(&staging);
    run(tar)?;
    Ok(fs::remove_dir_all(staging)?)
}
