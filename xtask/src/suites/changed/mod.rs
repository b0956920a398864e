//! `cargo xtask test --changed`: the tests that depend on a set of changed files.
//!
//! `references` finds the paths that a file names, and `graph` follows them. `dependents` adds
//! Cargo's dependencies, and selects the tests. `sources` narrows those that run the server.

mod dependents;
mod graph;
mod references;
mod sources;

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::Context;

use self::dependents::Tests;
use self::graph::Graph;
use super::selection::Selection;
use super::{names, parse};
use crate::steps::root;
use crate::workspace::Crate;

/// Asks Git what has changed, and prints the selection with its reasons.
pub(super) fn select(since: Option<&str>, crates: &[Crate]) -> anyhow::Result<Selection> {
    let exists = |name: &&str| git(&["rev-parse", "--verify", name]).is_ok();
    let default = || ["origin/main", "main"].into_iter().find(exists);
    let revision = since.or_else(default).unwrap_or("HEAD");
    let base = git(&["merge-base", "--end-of-options", revision, "HEAD"]);
    let base = base.with_context(|| format!("find where HEAD branched off `{revision}`"))?;
    let modified = git(&["diff", "--name-only", "--no-renames", "-z", &base, "--"])?;
    let listed = modified + &git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
    let paths = BTreeSet::from_iter(listed.split_terminator('\0'));
    println!(
        "changed files: {}, since {base:.8} (the merge base of HEAD and {revision})",
        paths.len()
    );
    let tracked = git(&["ls-files", "-z"])?;
    let mut all = BTreeSet::from_iter(tracked.split_terminator('\0'));
    all.extend(&paths);
    let tests = Tests::new(Graph::read(&all), crates);
    let mut selection = Selection::default();
    for path in &paths {
        if !tests.select(path, &mut selection) {
            println!("no test is known to use {path}, so everything runs");
            return parse(names(crates), None, crates);
        }
    }
    if paths.is_empty() {
        println!("suites: none; to include earlier commits, pass `--since REV`");
    } else {
        println!("suites: {selection}");
    }
    Ok(selection)
}

fn git(arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new("git");
    command.args(arguments).current_dir(root());
    Ok(tools::output(&mut command)?)
}
