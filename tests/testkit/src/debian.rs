//! Unpacks Debian packages into the cache that the Python tests also use.
//!
//! Unpacking runs no maintainer scripts, so it starts no service.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// Returns `/path` if it exists, and otherwise `path` in the unpacked `package`.
pub(crate) fn find(package: &str, path: &str) -> io::Result<PathBuf> {
    let installed = Path::new("/").join(path);
    if installed.exists() {
        return Ok(installed);
    }
    Ok(unpack(package)?.join(path))
}

/// The `LD_LIBRARY_PATH` for the programs of `package`.
pub(crate) fn libraries(package: &str) -> String {
    let (root, arch) = (cache().join(package), std::env::consts::ARCH);
    format!(
        "{0}/lib/{arch}-linux-gnu:{0}/usr/lib/{arch}-linux-gnu",
        root.display()
    )
}

pub(crate) fn is_root() -> bool {
    static IS_ROOT: LazyLock<bool> =
        LazyLock::new(|| output(Command::new("id").arg("-u")).is_ok_and(|id| id == "0"));
    *IS_ROOT
}

/// Root runs servers as `nobody`, who may be unable to read the checkout.
pub(crate) fn cache() -> PathBuf {
    if is_root() {
        return "/var/cache/tidings-tests".into();
    }
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    workspace.join(target).join("debian")
}

/// Unpacks `package` and its missing dependencies once, and returns their root directory.
pub(crate) fn unpack(package: &str) -> io::Result<PathBuf> {
    let cache = cache();
    fs::create_dir_all(&cache)?;
    fs::set_permissions(&cache, Permissions::from_mode(0o755))?;
    let lock = File::create(cache.join("lock"))?;
    lock.lock()?;
    let root = cache.join(package);
    unpack_into(&root, &[package])?;
    Ok(root)
}

/// Unpacks `packages` and their missing dependencies as the directory `root`, unless it exists.
pub fn unpack_into(root: &Path, packages: &[&str]) -> io::Result<()> {
    let Some(parent) = root.parent().filter(|_| !root.exists()) else {
        return Ok(());
    };
    fs::create_dir_all(parent)?;
    let staging = tempfile::tempdir_in(parent)?;
    let apt = |args: &[&str]| output(Command::new("apt-get").args(args).current_dir(&staging));
    if is_root() {
        apt(&["update"])?;
    }
    let plan = apt(&[
        &["install", "--simulate", "--no-install-recommends"],
        packages,
    ]
    .concat())?;
    let missing = plan
        .lines()
        .filter_map(|line| line.strip_prefix("Inst ")?.split(' ').next());
    // The plan omits packages that the machine already has.
    let needed: BTreeSet<_> = missing.chain(packages.iter().copied()).collect();
    apt(&["download"].into_iter().chain(needed).collect::<Vec<_>>())?;
    let unpacked = staging.path().join("root");
    for archive in fs::read_dir(&staging)?.collect::<Vec<_>>() {
        output(
            Command::new("dpkg")
                .arg("--extract")
                .arg(archive?.path())
                .arg(&unpacked),
        )?;
    }
    fs::rename(unpacked, root)
}

/// Runs `command` and returns its trimmed standard output.
pub(crate) fn output(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{command:?}: {message}")));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
