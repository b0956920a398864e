//! The Rust suites: a job for each test executable, and one for the examples in documentation.

use std::cmp::Reverse;
use std::fs;
use std::process::Command;

use super::Options;
use super::selection::Selection;
use crate::build::{self, Executable};
use crate::jobs::{self, Job};
use crate::steps::{root, run, target};
use crate::workspace::Crate;
use crate::{download, skipped};

/// The tests that need NATS or MinIO: their executable, and parts of their names.
const CLUSTER_TESTS: [(&str, &[&str]); 5] = [
    ("bucket", &["minio", "under_an_exact_limit"]),
    ("bus", &["::"]),
    (
        "events",
        &["cluster::", "migration::", "snapshots::", "a_time_range"],
    ),
    ("postgres", &["a_cluster_does_too"]),
    ("server", &["cluster::"]),
];

/// Parts of the names of exhaustive crash tests, load tests and long randomised tests.
const LONG_RUST_TESTS: [&str; 17] = [
    "a_gigabyte_passes",
    "agents::swarm::",
    "contract::a_drain",
    "contract::a_reader_that_has_stopped",
    "contract::a_slow_reader",
    "crash::",
    "faults::",
    "held_memory::",
    "herd::",
    "histories::",
    "index::merged_tables",
    "index::tests::model::",
    "interleavings::",
    "scale::",
    "silence::",
    "socket_is_full",
    "socket_stays_full",
];

/// Returns the largest executables first. Tests that need a cluster are a job of their own.
pub(super) fn jobs(
    mut executables: Vec<Executable>,
    selection: &Selection,
    options: &Options,
    crates: &[Crate],
) -> anyhow::Result<Vec<Job>> {
    executables.sort_by_key(|executable| {
        let bytes = fs::metadata(&executable.path).map_or(0, |metadata| metadata.len());
        Reverse((executable.is_integration, bytes))
    });
    let mut jobs = Vec::new();
    let mut cluster_jobs = Vec::new();
    for executable in &executables {
        let is_owner = |member: &&Crate| member.dir == executable.package_dir;
        let owner = crates.iter().find(is_owner);
        let Some(filters) = owner.and_then(|member| selection.filters(member.name())) else {
            continue;
        };
        let mut tests = executable.tests(&filters)?;
        tests.retain(|test| !(options.quick && contains_any(test, &LONG_RUST_TESTS)));
        let needs_cluster = |test: &String| needs_cluster(executable, test);
        let (clustered, others): (Vec<_>, Vec<_>) = tests.into_iter().partition(needs_cluster);
        if !others.is_empty() {
            let suffix = if executable.is_integration {
                ""
            } else {
                ", unit"
            };
            let mut job = job(executable, suffix, &others);
            // A test that is missing from `CLUSTER_TESTS` then fails even where the servers exist.
            job.command.env("TIDINGS_TEST_NO_CLUSTER", "1");
            jobs.push(job);
        }
        if !clustered.is_empty() && !options.quick {
            cluster_jobs.push(job(executable, ", cluster", &clustered));
        }
    }
    if !cluster_jobs.is_empty() && install_cluster_servers()? {
        jobs.extend(cluster_jobs);
    }
    Ok(jobs)
}

fn needs_cluster(executable: &Executable, test: &str) -> bool {
    let mut lists = CLUSTER_TESTS.iter();
    executable.is_integration
        && lists.any(|(name, parts)| *name == executable.name && contains_any(test, parts))
}

fn contains_any(test: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| test.contains(part))
}

fn job(executable: &Executable, suffix: &str, tests: &[String]) -> Job {
    let mut command = executable.command();
    command.arg(format!("--test-threads={}", jobs::concurrency()));
    command.arg("--exact").args(tests);
    Job::new(format!("Rust {}{suffix}", executable.name), command)
}

/// Returns false, and records the skip, if NATS or MinIO cannot be had.
fn install_cluster_servers() -> anyhow::Result<bool> {
    let mut build = build::cargo(&["build", "--profile=test", "--workspace"]);
    build.args(["--quiet", "--example=install"]);
    run(build)?;
    let mut install = Command::new(target().join("debug/examples/install"));
    let mut output = Vec::new();
    let status = download::status(&mut install, &mut output)?;
    if !status.success() {
        let advice = String::from_utf8_lossy(&output);
        skipped::record(&format!("the cluster tests: {}", advice.trim()))?;
    }
    Ok(status.success())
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
