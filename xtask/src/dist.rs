//! Builds the files to distribute. Three contain the server, and two are for any platform:
//!
//! | File | Contents |
//! |---|---|
//! | `tidings-VERSION-ARCH-OS.tar.gz` | The server, the docs and `deploy/` |
//! | `tidings-server-VERSION-ARCH-OS.tgz` | The server and the JavaScript client |
//! | `tidings_server-VERSION-py3-none-PLATFORM.whl` | The server and the Python client |
//! | `tidings-client-VERSION.tgz` | The JavaScript client |
//! | `tidings-VERSION-py3-none-any.whl` | The Python client |
//!
//! Each glob in `docs/guide/installing.md` must match exactly one of them. A package with the
//! server is the client's package plus the binary: it cannot depend on the client, which is on no
//! registry. Its `tidings` command is the binary itself, so no launcher has to forward signals.

mod compile;
mod platform;
mod training;

use std::env::consts::{ARCH, OS};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use self::platform::Platform;
use crate::clients::{JS_DIR, PYTHON_CLIENT_DIR, install_js, npm};
use crate::steps::{root, run, target};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What the archive contains besides the binary and the pages that `docs/SUMMARY.md` lists. A guide
/// imports `docs/guide` as sample documents.
const ARCHIVED: [&str; 5] = [
    "llms.txt",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "deploy",
    "docs",
];

/// What the npm package is made from.
const JS_SOURCES: [&str; 6] = [
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "README.md",
    "package.json",
    "src",
    "tsconfig.json",
];

/// Writes the five files to `out`. Without a `binary`, builds the server in release mode.
pub(crate) fn build(
    binary: Option<&Path>,
    is_profile_guided: bool,
    out: Option<&Path>,
) -> anyhow::Result<()> {
    if let Some(binary) = binary {
        ensure!(
            binary.is_file(),
            "--binary: {} is not a file",
            binary.display()
        );
    }
    let out = out.map_or_else(|| Ok(target().join("dist")), std::path::absolute)?;
    fs::create_dir_all(&out).with_context(|| format!("create {}", out.display()))?;
    let staging = target().join("dist-staging");
    if staging.exists() {
        fs::remove_dir_all(&staging)?;
    }
    fs::create_dir_all(&staging)?;

    // The clients come first, so that a missing tool fails before the long build.
    let js_client = pack_js_client(&staging, &out)?;
    let python_client = pack_python_client(&out)?;
    let binary = match binary {
        Some(binary) => std::path::absolute(binary)?,
        None if is_profile_guided => training::profile_guided_server()?,
        None => compile::server()?,
    };
    let platform = Platform::of(&binary)?;
    pack_archive(&binary, &staging, &out)?;
    pack_js_server(&binary, &platform, &js_client, &staging, &out)?;
    pack_python_server(&binary, &platform, &python_client, &out)?;
    fs::remove_dir_all(staging)?;
    println!("{}", out.display());
    Ok(())
}

/// Compiles a copy, because the checkout's `dist` may have stale files or be in use by tests.
fn pack_js_client(staging: &Path, out: &Path) -> anyhow::Result<PathBuf> {
    ensure!(install_js()?, "the npm packages need Node.js 26 or later");
    let source = root().join(JS_DIR);
    let dir = staging.join("client");
    fs::create_dir(&dir)?;
    let mut copy = Command::new("cp");
    copy.arg("-RL")
        .args(JS_SOURCES)
        .arg(&dir)
        .current_dir(&source);
    run(copy)?;
    symlink(source.join("node_modules"), dir.join("node_modules"))?;

    // `prepack` would not run where npm is configured with `ignore-scripts`.
    let mut compile = npm(&["run", "--silent", "build"]);
    compile.current_dir(&dir);
    run(compile)?;
    let mut pack = npm(&["pack", "--loglevel=warn", "--ignore-scripts"]);
    pack.arg("--pack-destination").arg(out).current_dir(&dir);
    run(pack)?;
    Ok(out.join(format!("tidings-client-{VERSION}.tgz")))
}

fn pack_python_client(out: &Path) -> anyhow::Result<PathBuf> {
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir"]);
    pip.arg(out).arg(root().join(PYTHON_CLIENT_DIR));
    run(pip).context("the wheels need Python 3.15 or later, with pip")?;
    Ok(out.join(format!("tidings-{VERSION}-py3-none-any.whl")))
}

fn pack_archive(binary: &Path, staging: &Path, out: &Path) -> anyhow::Result<()> {
    let name = format!("tidings-{VERSION}-{ARCH}-{OS}");
    let dir = staging.join(&name);
    copy_binary(binary, &dir)?;
    let mut copy = Command::new("cp");
    copy.arg("-R").args(ARCHIVED).arg(&dir).current_dir(root());
    run(copy)?;
    copy_pages_outside_docs(&dir)?;
    write_tarball(&dir, &out.join(format!("{name}.tar.gz")))
}

/// Copies the other pages of the manual, such as the README and the clients' references.
fn copy_pages_outside_docs(dir: &Path) -> anyhow::Result<()> {
    let contents = fs::read_to_string(root().join("docs/SUMMARY.md"))?;
    let links = contents.lines().filter_map(|line| line.split_once("](../"));
    for (_, link) in links {
        let page = link.trim_end_matches(')');
        let copy = dir.join(page);
        copy.parent().map(fs::create_dir_all).transpose()?;
        fs::copy(root().join(page), copy).with_context(|| format!("copy {page}"))?;
    }
    Ok(())
}

/// Keeps the name `@tidings/client`, so that imports are the same with either package.
fn pack_js_server(
    binary: &Path,
    platform: &Platform,
    client: &Path,
    staging: &Path,
    out: &Path,
) -> anyhow::Result<()> {
    let mut unpack = Command::new("tar");
    unpack.arg("-xzf").arg(client).current_dir(staging);
    run(unpack)?;
    let dir = staging.join("package");
    copy_binary(binary, &dir.join("bin"))?;

    let mut delete = npm(&["pkg", "delete", "scripts", "devDependencies"]);
    delete.current_dir(&dir);
    run(delete)?;
    let mut set = npm(&["pkg", "set", "bin.tidings=bin/tidings", "files[]=bin"]);
    set.args(&platform.npm_fields).current_dir(&dir);
    run(set)?;
    let name = format!("tidings-server-{VERSION}-{ARCH}-{OS}.tgz");
    write_tarball(&dir, &out.join(name))
}

fn pack_python_server(
    binary: &Path,
    platform: &Platform,
    client: &Path,
    out: &Path,
) -> anyhow::Result<()> {
    let mut pack = script("server_wheel.py");
    pack.args([client, binary, out]).arg(&platform.wheel_tag);
    run(pack)
}

fn copy_binary(binary: &Path, dir: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(dir)?;
    fs::copy(binary, dir.join("tidings")).with_context(|| format!("copy {}", binary.display()))?;
    Ok(())
}

fn write_tarball(dir: &Path, tarball: &Path) -> anyhow::Result<()> {
    let mut pack = script("tarball.py");
    pack.args([dir, tarball]);
    run(pack)
}

/// A script in `dist/`. Its first argument is the compression level, which the tests set to 0.
fn script(name: &str) -> Command {
    let level = std::env::var_os("TIDINGS_DIST_COMPRESSION").unwrap_or_else(|| "6".into());
    let mut python = Command::new("python3");
    python.arg(root().join("xtask/src/dist").join(name));
    python.arg(level);
    python
}
