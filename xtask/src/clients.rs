//! The packages that the JavaScript and Python tests and linters need.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::skipped;
use crate::steps::{is_there, root, run, target};

pub(crate) const JS_DIR: &str = "clients/js";
pub(crate) const PYTHON_DIR: &str = "crates/server/tests/python";
pub(crate) const PYTHON_CLIENT_DIR: &str = "clients/python";
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

/// Installs the npm packages. Returns false if npm is missing.
pub(crate) fn install_js() -> anyhow::Result<bool> {
    if !is_there("npm")? {
        skipped::record("the JavaScript checks: install Node.js 20 or later, with npm")?;
        return Ok(false);
    }
    let dir = root().join(JS_DIR);
    install_if_changed(
        &dir.join("package-lock.json"),
        &dir.join("node_modules"),
        || run(npm(&["ci", "--no-audit", "--no-fund"])),
    )?;
    Ok(true)
}

/// Installs the Python packages in a virtual environment. Returns false if Python is missing.
pub(crate) fn install_python() -> anyhow::Result<bool> {
    if !is_there("python3")? {
        skipped::record("the Python checks: install Python 3.11 or later, with venv")?;
        return Ok(false);
    }
    let requirements = root().join(PYTHON_DIR).join("requirements.txt");
    let venv = target().join("python");
    install_if_changed(&requirements, &venv, || {
        let mut create = Command::new("python3");
        create.args(["-m", "venv"]).arg(&venv);
        run(create)?;
        let mut pip = python(&["pip", "install", "-q", "--disable-pip-version-check", "-r"]);
        pip.arg(&requirements);
        run(pip)
    })?;
    Ok(true)
}

/// Calls `install` unless `dir` was installed from the same `manifest`.
fn install_if_changed(
    manifest: &Path,
    dir: &Path,
    install: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let wanted = fs::read(manifest).with_context(|| manifest.display().to_string())?;
    let stamp = dir.join(".installed");
    if fs::read(&stamp).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    install()?;
    Ok(fs::write(stamp, wanted)?)
}

/// Installs Chromium where that needs no password. Elsewhere its tests report that it is missing.
pub(crate) fn install_chromium() -> anyhow::Result<()> {
    if has_browser() || !is_root()? || !is_there("apt-get")? {
        return Ok(());
    }
    let apt = |arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        command
            .args(["-qq", "-o", "DPkg::Lock::Timeout=300"])
            .args(arguments)
            .env("DEBIAN_FRONTEND", "noninteractive");
        run(command)
    };
    apt(&["update"])?;
    let install = |package| apt(&["install", "--yes", "--no-install-recommends", package]);
    install("chromium")?;
    // Optional: most browser tests take half the CPU time in it.
    if let Err(error) = install("chromium-headless-shell") {
        eprintln!("continuing without Chromium's headless shell: {error}");
    }
    Ok(())
}

fn has_browser() -> bool {
    BROWSERS
        .iter()
        .any(|name| matches!(is_there(name), Ok(true)))
}

/// Builds the Next.js example ahead of its browser test, whose deadline that could exceed.
pub(crate) fn build_tracker() -> anyhow::Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let script = "import('./examples/tracker/build.mjs').then((tracker) => tracker.build())";
    let mut node = Command::new("node");
    node.args(["--eval", script]).current_dir(root());
    run(node)
}

/// Unpacks Debian's Postgres if none is installed, because the JavaScript tests only look for it.
/// Needs the Python packages. If it fails, the tests report that Postgres is missing.
pub(crate) fn install_postgres() -> anyhow::Result<()> {
    Command::new(target().join("python/bin/python"))
        .args(["-B", "-c", "import postgres; postgres.program('initdb')"])
        .env("CARGO_TARGET_DIR", target())
        .env("PYTHONPATH", "holds")
        .current_dir(root().join(PYTHON_DIR))
        .output()
        .context("start Python")?;
    Ok(())
}

pub(crate) fn npm(arguments: &[&str]) -> Command {
    let mut command = Command::new("npm");
    command.args(arguments).current_dir(root().join(JS_DIR));
    command
}

pub(crate) fn python(module_and_arguments: &[&str]) -> Command {
    let mut command = Command::new(target().join("python/bin/python"));
    command
        .arg("-m")
        .args(module_and_arguments)
        .current_dir(root());
    command
}

fn is_root() -> anyhow::Result<bool> {
    let id = Command::new("id").arg("-u").output().context("start id")?;
    Ok(id.stdout.trim_ascii() == b"0")
}
