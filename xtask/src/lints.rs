//! `cargo xtask lint`: the format, lint and type checks of each language.

use std::path::Path;
use std::process::Command;

use crate::clients::{self, PYTHON_CLIENT_DIR, npm, python};
use crate::jobs::Job;
use crate::skipped;
use crate::steps::{self, cargo_command, root, target};

/// Shows each check's output as it runs, and stops at the first failure.
pub(crate) fn run(jobs: Vec<Job>) -> anyhow::Result<()> {
    jobs.into_iter().try_for_each(|job| steps::run(job.command))
}

/// rustfmt, Clippy and rustdoc.
pub(crate) fn rust() -> Vec<Job> {
    let mut clippy = on_workspace(&["clippy", "--all-targets"]);
    clippy.args(["--", "--deny=warnings"]);
    let mut rustdoc = on_workspace(&["doc", "--no-deps"]);
    rustdoc.env("RUSTDOCFLAGS", "--deny warnings");
    // In the same environment as Clippy, `cargo doc` does not check every crate again.
    compile_with_clippy(&mut rustdoc);
    vec![
        rustfmt(),
        Job::new("Clippy", clippy),
        Job::new("rustdoc", rustdoc),
    ]
}

pub(crate) fn rustfmt() -> Job {
    Job::new("rustfmt", cargo_command(&["fmt", "--all", "--check"]))
}

/// Sets the variables that `cargo clippy -- --deny=warnings` sets.
fn compile_with_clippy(cargo: &mut Command) {
    let driver = Path::new(cargo.get_program()).with_file_name("clippy-driver");
    cargo.env("RUSTC_WORKSPACE_WRAPPER", driver);
    cargo.env("CLIPPY_ARGS", "--deny=warnings__CLIPPY_HACKERY__");
}

fn on_workspace(arguments: &[&str]) -> Command {
    let mut command = cargo_command(arguments);
    command.args(["--locked", "--workspace"]);
    command
}

/// Installs the linters of the other languages, and returns the checks that can run.
pub(crate) fn clients() -> anyhow::Result<Vec<Job>> {
    let mut jobs = Vec::new();
    if clients::install_js()? {
        jobs.push(Job::new("Biome and tsc", npm(&["run", "lint"])));
        clients::install_npm(clients::ASSISTANT_DIR)?;
        let mut tsc = npm(&["exec", "--", "tsc", "--project"]);
        tsc.arg(root().join(clients::ASSISTANT_DIR));
        jobs.push(Job::new("tsc for the assistant", tsc));
    }
    if clients::Venv::Pinned.install()? {
        let format = python(&["ruff", "format", "--check", "--no-cache"]);
        let mut mypy = python(&["mypy", "--cache-dir"]);
        mypy.arg(target().join("mypy"))
            .current_dir(root().join(PYTHON_CLIENT_DIR));
        jobs.extend([
            Job::new("ruff check", python(&["ruff", "check", "--no-cache"])),
            Job::new("ruff format", format),
            Job::new("mypy", mypy),
        ]);
    }
    if let Some(go) = skipped::need("go")? {
        let mut vet = Command::new(go);
        vet.args(["vet", "-gcflags=all=-dwarf=false"]);
        vet.env("CGO_ENABLED", "0");
        vet.current_dir(root().join("tests/testkit/histories"));
        jobs.push(Job::new("go vet", vet));
    }
    for (linter, dir) in [("rubocop", "clients/ruby"), ("phpcs", "clients/php")] {
        if let Some(program) = skipped::need(linter)? {
            let mut command = Command::new(program);
            command.current_dir(root().join(dir));
            jobs.push(Job::new(linter, command));
        }
    }
    Ok(jobs)
}
