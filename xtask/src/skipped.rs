//! Checks that cannot run on this machine: an error in CI, a closing summary elsewhere.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

use anyhow::ensure;

use crate::steps::target;

/// The file to which every suite appends lines of the form `what was skipped: how to enable it`.
pub(crate) fn path() -> PathBuf {
    target().join(format!("skipped-{}.txt", std::process::id()))
}

/// Records a skipped check, or fails if `CI=true`.
pub(crate) fn record(line: &str) -> anyhow::Result<()> {
    let is_ci = std::env::var("CI").is_ok_and(|ci| ci == "true");
    ensure!(!is_ci, "CI=true does not allow skipping {line}");
    let mut file = File::options().create(true).append(true).open(path())?;
    Ok(writeln!(file, "{line}")?)
}

/// Prints each skipped check once and removes the file.
pub(crate) fn report() -> anyhow::Result<()> {
    let Ok(text) = fs::read_to_string(path()) else {
        return Ok(());
    };
    for line in text.lines().collect::<BTreeSet<_>>() {
        eprintln!("skipped: {line}");
    }
    Ok(fs::remove_file(path())?)
}
