//! The packages that the clients' tests and linters need.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::steps::{is_there, root, run, target};
use crate::{download, skipped};

pub(crate) const JS_DIR: &str = "clients/js";
pub(crate) const PYTHON_DIR: &str = "tests";
pub(crate) const PYTHON_CLIENT_DIR: &str = "clients/python";
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

/// Not the metapackage `rails`, which needs Debian's own Node.js.
const FRAMEWORK_PACKAGES: &str = "ruby-railties ruby-activerecord ruby-actionpack ruby-actionview \
    ruby-pg ruby-sqlite3 ruby-bundler puma rubocop php-cli php-laravel-framework php-pgsql \
    php-sqlite3 php-curl php-mbstring php-xml php-codesniffer composer";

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
        || {
            let mut install = npm(&["ci", "--no-audit", "--no-fund"]);
            // better-sqlite3 compiles SQLite where it cannot download a build.
            install.env("CFLAGS", "-O0").env("CXXFLAGS", "-O0");
            download::run(install)
        },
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
        download::run(pip)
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
    if has_browser() || !install_debian(&["chromium"])? {
        return Ok(());
    }
    // Optional: most browser tests take half the CPU time in it.
    if let Err(error) = install_debian(&["chromium-headless-shell"]) {
        eprintln!("continuing without Chromium's headless shell: {error}");
    }
    Ok(())
}

/// Installs Rails, Laravel and their linters. Returns false if they are missing and cannot be.
pub(crate) fn install_frameworks() -> anyhow::Result<bool> {
    let packages = Vec::from_iter(FRAMEWORK_PACKAGES.split_whitespace());
    let is_installed = install_debian(&packages)?;
    if !is_installed {
        skipped::record(&format!(
            "the Ruby and PHP checks: install Debian's {FRAMEWORK_PACKAGES}"
        ))?;
    }
    Ok(is_installed)
}

/// Returns false if a package is missing, and installing it needs a password or another system.
pub(crate) fn install_debian(packages: &[&str]) -> anyhow::Result<bool> {
    if !is_there("apt-get")? {
        return Ok(false);
    }
    let mut query = Command::new("dpkg-query");
    query.args(["--show", "--showformat=${db:Status-Status}\n"]);
    let states = query.args(packages).output().context("start dpkg-query")?;
    if states.stdout == b"installed\n".repeat(packages.len()) {
        return Ok(true);
    }
    if !is_root()? {
        return Ok(false);
    }
    let apt = |arguments: &[&str], packages: &[&str]| {
        let mut command = Command::new("apt-get");
        command
            .args(["-qq", "-o", "DPkg::Lock::Timeout=300"])
            .args(arguments)
            .args(packages)
            .env("DEBIAN_FRONTEND", "noninteractive");
        download::run(command)
    };
    apt(&["update"], &[])?;
    apt(&["install", "--yes", "--no-install-recommends"], packages)?;
    Ok(true)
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
    download::run(node)
}

/// Unpacks Debian's Postgres if none is installed, because the JavaScript tests only look for it.
/// Needs the Python packages. If it fails, the tests report that Postgres is missing.
pub(crate) fn install_postgres() -> anyhow::Result<()> {
    Command::new(target().join("python/bin/python"))
        .args(["-B", "-c", "import postgres; postgres.program('initdb')"])
        .env("CARGO_TARGET_DIR", target())
        .env("PYTHONPATH", "support")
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
