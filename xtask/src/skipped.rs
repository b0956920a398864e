//! Collects the checks that cannot run on this machine, for the end of a run.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use crate::steps::target;

/// The file to which every suite appends lines of the form `what was skipped: how to enable it`.
pub(crate) fn path() -> PathBuf {
    target().join(format!("skipped-{}.txt", std::process::id()))
}

/// Returns the program of a tool. If it is missing, records a skip, or fails if `CI=true`.
pub(crate) fn need(tool: &str) -> anyhow::Result<Option<PathBuf>> {
    let found = tools::catalog::find(tool);
    if let Err(reason) = &found {
        tools::skips::record(reason, Some(&path()))?;
    }
    Ok(found.ok())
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
