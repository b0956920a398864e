//! The suite `released`: page tests of earlier releases, from Git, against the working tree.
//!
//! Just after a release, its tests are the working tree's, and a second run would show nothing. So
//! a released file runs only if the working tree's differs, itself or in a fixture that it uses:
//!
//! ```text
//! page-morph.test.js and its helpers are as released     the suite `browser` runs it
//! a page that front-ends.test.js opens has been edited   this suite runs the released one too
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::Context;

use super::changed::{Graph, git};
use super::selection::Selection;
use crate::clients::{self, JS_DIR};
use crate::jobs::Job;
use crate::steps::root;

/// Its name and its description.
pub(super) const SUITE: (&str, &str) = (
    "released",
    "The page tests of earlier releases, where they differ from today's",
);

pub(super) const DIR: &str = "tests/releases/pages";

/// A test file of a release.
#[derive(Debug)]
pub(super) struct TestFile {
    commit: String,
    /// Without its extension.
    name: String,
}

impl TestFile {
    /// The working tree's file of the same name.
    pub(super) fn path(&self) -> String {
        format!("{JS_DIR}/test/{}", self.filter())
    }

    pub(super) fn filter(&self) -> String {
        format!("{}.test.js", self.name)
    }
}

/// Installs what the selected files need, and returns a job for each that differs from today's.
pub(super) fn jobs(selection: &Selection) -> anyhow::Result<Vec<Job>> {
    let (suite, _) = SUITE;
    if !selection.contains(suite) || !clients::build_js()? {
        return Ok(Vec::new());
    }
    if git(&["rev-parse", "--is-shallow-repository"])? == "true" {
        eprintln!("warning: the suite `{suite}` needs Git's history; run `git fetch --unshallow`");
        return Ok(Vec::new());
    }
    let test_dir = format!("{JS_DIR}/test");
    let listed = git(&["ls-files", "-z", &test_dir])?;
    let graph = Graph::read(&listed.split_terminator('\0').collect());
    let mut jobs = Vec::new();
    for file in files()? {
        if !selection.matches(suite, &file.filter()) {
            continue;
        }
        let name = format!("{suite} {} of {}", file.filter(), file.commit);
        let edited = edited_since(&file.commit)?;
        let path = file.path();
        // The graph lacks a file that was deleted.
        let is_edited = |used: &&str| edited.contains(*used);
        if !edited.contains(&path) && !graph.used_by(&path).iter().any(is_edited) {
            println!("ok {name} (the working tree's file has the same tests)");
            continue;
        }
        match file.name.as_str() {
            "front-ends" | "drafts" => clients::install_with_node(
                "the releases' front ends",
                &format!("{DIR}/packages.mjs"),
                "installFrontEnds",
            )?,
            _ => clients::install_for(&file.filter())?,
        }
        let mut node = Command::new("node");
        node.arg(format!("{DIR}/run.mjs"))
            .args([&file.commit, &file.name]);
        node.current_dir(root());
        jobs.push(Job::new(name, node));
    }
    Ok(jobs)
}

/// The files that `releases.mjs` chooses for CI.
pub(super) fn files() -> anyhow::Result<Vec<TestFile>> {
    let script = "import('./releases.mjs').then(({ IN_CI }) => console.log(IN_CI.join('\\n')))";
    let mut node = Command::new("node");
    node.args(["--eval", script]).current_dir(root().join(DIR));
    let lines = tools::output(&mut node)?;
    let files = lines.lines().filter_map(|line| line.split_once(','));
    Ok(Vec::from_iter(files.map(|(commit, name)| TestFile {
        commit: commit.to_owned(),
        name: name.to_owned(),
    })))
}

/// The client's test files that differ from those of `commit`, unless `extended.txt` vouches for
/// their present content.
fn edited_since(commit: &str) -> anyhow::Result<BTreeSet<String>> {
    let test_dir = format!("{JS_DIR}/test");
    let listed = git(&[
        "diff",
        "--name-only",
        "--no-renames",
        "--diff-filter=a",
        "-z",
        commit,
        "--",
        &test_dir,
    ]);
    let listed = listed.with_context(|| format!("compare with {commit}"))?;
    let mut edited = BTreeSet::from_iter(listed.split_terminator('\0').map(str::to_owned));
    for line in fs::read_to_string(root().join(DIR).join("extended.txt"))?.lines() {
        if let [release, hash, file] = Vec::from_iter(line.split_whitespace())[..]
            && release == commit
            && let path = format!("{test_dir}/{file}")
            && git(&["hash-object", &path]).is_ok_and(|actual| actual.starts_with(hash))
        {
            edited.remove(&path);
        }
    }
    Ok(edited)
}
