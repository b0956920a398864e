//! The Rust suites: a job for each test executable, and one for the examples in documentation.

use super::Options;
use super::selection::Selection;
use crate::build::{self, Executable};
use crate::jobs::{self, Job};
use crate::steps::root;
use crate::workspace::Crate;

/// The tests that are in `selection`, but not in `excluded`.
pub(super) fn jobs(
    executables: Vec<Executable>,
    selection: &Selection,
    excluded: &Selection,
    crates: &[Crate],
) -> anyhow::Result<Vec<Job>> {
    let mut jobs = Vec::new();
    for executable in executables {
        let is_owner = |member: &&Crate| member.dir == executable.package_dir;
        let suite = crates.iter().find(is_owner).map_or("", Crate::name);
        let mut tests = executable.tests()?;
        tests.retain(|test| selection.matches(suite, test) && !excluded.matches(suite, test));
        if tests.is_empty() {
            continue;
        }
        let mut command = executable.command();
        command.arg(format!("--test-threads={}", jobs::cores()));
        command.arg("--exact").args(tests);
        let part = if executable.is_integration {
            &format!("tests/{}", executable.name)
        } else {
            "src"
        };
        jobs.push(Job::new(format!("{suite} {part}"), command));
    }
    Ok(jobs)
}

/// Tests the examples in the documentation of the libraries whose whole suite is selected.
pub(super) fn doc_tests(selection: &Selection, options: &Options, crates: &[Crate]) -> Option<Job> {
    let is_tested = |member: &&Crate| member.has_library() && selection.is_whole(member.name());
    let libraries = Vec::from_iter(crates.iter().filter(is_tested));
    if libraries.is_empty() {
        return None;
    }
    let mut command = build::cargo(&["test", "--doc"]);
    command.args(build::package_flags(crates, &libraries));
    if options.lint {
        // `cargo doc` cannot use the output of a build, and would check all dependencies again.
        command.env("RUSTDOC", root().join("xtask/rustdoc-with-lints"));
    }
    Some(Job::new("Rust documentation", command))
}
