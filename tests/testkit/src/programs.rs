//! Finds the programs that tests run, and installs missing ones into the tests' cache.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::debian::{cache, output};

const NATS_VERSION: &str = "2.15.3";

/// `nats-server`: the file that `TIDINGS_TEST_NATS` names, or else a build from its source.
/// Debian's version has no atomic batches.
pub fn nats_server() -> io::Result<PathBuf> {
    check_cluster_is_allowed()?;
    let install = |directory: &Path| {
        let module = format!("github.com/nats-io/nats-server/v2@v{NATS_VERSION}");
        let mut go = Command::new(on_path("go").map_or_else(|| conda("go-nocgo", "go"), Ok)?);
        go.args(["install", &module]).env("CGO_ENABLED", "0");
        output(go.env("GOBIN", directory)).map(drop)
    };
    let built = || cached(&format!("nats-{NATS_VERSION}"), "nats-server", install);
    let named = std::env::var_os("TIDINGS_TEST_NATS").map(PathBuf::from);
    let advice = "install Go, or set TIDINGS_TEST_NATS to a nats-server of 2.12.1 or later";
    named.map_or_else(built, Ok).map_err(with_advice(advice))
}

/// `minio`: the one on the path, or else conda-forge's.
pub fn minio() -> io::Result<PathBuf> {
    check_cluster_is_allowed()?;
    let found = on_path("minio").map_or_else(|| conda("minio-server", "minio"), Ok);
    found.map_err(with_advice("put `minio` or `micromamba` on PATH"))
}

/// `cargo xtask test` sets the variable for the tests that it runs without NATS and MinIO.
fn check_cluster_is_allowed() -> io::Result<()> {
    if std::env::var_os("TIDINGS_TEST_NO_CLUSTER").is_some() {
        let advice = "this test needs a cluster: add it to CLUSTER_TESTS in xtask";
        return Err(io::Error::other(advice));
    }
    Ok(())
}

fn with_advice(advice: &'static str) -> impl FnOnce(io::Error) -> io::Error {
    move |error| match error.kind() {
        io::ErrorKind::NotFound => io::Error::other(advice),
        _ => io::Error::other(format!(
            "{advice} ({})",
            error.to_string().replace('\n', " ")
        )),
    }
}

/// The program `name` of a conda-forge package.
pub fn conda(package: &str, name: &str) -> io::Result<PathBuf> {
    cached(package, &format!("bin/{name}"), |directory| {
        let mut create = Command::new("micromamba");
        create.args(["create", "--yes", "--quiet", "-c", "conda-forge", "-p"]);
        output(create.arg(directory).arg(package)).map(drop)
    })
}

fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    let mut candidates = std::env::split_paths(&path).map(|it| it.join(name));
    candidates.find(|it| it.is_file())
}

/// Returns `file` in the cache's `directory`, which one process installs while the others wait.
pub(crate) fn cached(
    directory: &str,
    file: &str,
    install: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<PathBuf> {
    fs::create_dir_all(cache())?;
    let cache = cache().canonicalize()?;
    let lock = File::create(cache.join(format!("{directory}.lock")))?;
    lock.lock()?;
    let directory = cache.join(directory);
    if !directory.join(file).exists() {
        install(&directory)?;
    }
    Ok(directory.join(file))
}
