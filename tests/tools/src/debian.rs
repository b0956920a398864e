//! Unpacks Debian packages. That runs no maintainer scripts, so it starts no service.

use std::collections::BTreeSet;
use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use crate::output;

/// Where packages put programs below `root`, with the newest Postgres first.
pub(crate) fn program_dirs(root: &Path) -> Vec<PathBuf> {
    let versions = fs::read_dir(root.join("usr/lib/postgresql"));
    let versions = versions.into_iter().flatten().flatten();
    let postgres = BTreeSet::from_iter(versions.map(|version| version.path().join("bin")));
    let webkit = format!("usr/lib/{ARCH}-linux-gnu/webkit2gtk-4.1");
    let others = ["usr/bin", "usr/sbin", "bin", &webkit].map(|dir| root.join(dir));
    postgres.into_iter().rev().chain(others).collect()
}

/// The variable with which `program` finds its libraries, if it was unpacked.
pub fn library_path(program: &Path) -> Option<(&'static str, String)> {
    let (root, _) = program.to_str()?.rsplit_once("/usr/")?;
    let dirs = format!("{root}/lib/{ARCH}-linux-gnu:{root}/usr/lib/{ARCH}-linux-gnu");
    (!root.is_empty()).then_some(("LD_LIBRARY_PATH", dirs))
}

/// Unpacks `packages` and their missing dependencies as the directory `root`, unless it exists.
pub fn unpack_into(root: &Path, packages: &[&str]) -> io::Result<()> {
    if root.exists() {
        return Ok(());
    }
    let staging = root.with_extension(std::process::id().to_string());
    fs::create_dir_all(&staging)?;
    let apt = |args: &[&str]| output(Command::new("apt-get").args(args).current_dir(&staging));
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
    let unpacked = staging.join("root");
    for archive in fs::read_dir(&staging)?.collect::<Vec<_>>() {
        output(
            Command::new("dpkg")
                .arg("--extract")
                .arg(archive?.path())
                .arg(&unpacked),
        )?;
    }
    fs::rename(unpacked, root)?;
    fs::remove_dir_all(staging)
}
