//! What the developer commands do, each as a few calls of cargo.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};

use crate::{clients, deadline};

/// Several times what the slowest test takes on two busy cores.
const TEST_DEADLINE: Duration = Duration::from_secs(300);

/// Checks formatting, lints and API documentation without changing anything.
pub(crate) fn lint() -> anyhow::Result<()> {
    cargo(&["fmt", "--all", "--check"])?;
    let mut clippy = cargo_command(&["clippy", "--locked", "--workspace", "--all-targets"]);
    clippy.args(["--", "--deny", "warnings"]);
    run(clippy)?;
    let mut doc = cargo_command(&["doc", "--locked", "--workspace", "--no-deps"]);
    doc.env("RUSTDOCFLAGS", "--deny warnings");
    run(doc)?;
    clients::lint()
}

/// Runs the selected Rust tests; without a selection, all of them and then the client suites.
pub(crate) fn test(packages: &[String], rest: &[String]) -> anyhow::Result<()> {
    let mut tests = cargo_test(packages);
    tests.arg("--no-fail-fast").args(rest);
    if !packages.is_empty() || !rest.is_empty() {
        // Compiling does not count towards the deadline.
        build_tests(packages)?;
        return deadline::run(tests, TEST_DEADLINE);
    }
    with_client_suites(|| {
        run(Command::new(target().join("debug/examples/install")))?;
        deadline::run(tests, TEST_DEADLINE)
    })
}

/// Runs the JavaScript and Python suites.
pub(crate) fn clients() -> anyhow::Result<()> {
    with_client_suites(|| Ok(()))
}

/// Builds everything, and runs the client suites beside `other`. Much of their time is waiting.
fn with_client_suites(other: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let join_error = |_| anyhow!("a thread of xtask panicked");
    thread::scope(|scope| {
        let installing = scope.spawn(clients::suites);
        build_tests(&[])?;
        let suites = installing.join().map_err(join_error)??;
        let running = suites.map(|it| scope.spawn(|| it.into_iter().try_for_each(run_buffered)));
        let mut results = vec![other()];
        for thread in running {
            results.push(thread.join().map_err(join_error)?);
        }
        let errors = results.into_iter().filter_map(Result::err);
        let errors: Vec<_> = errors.map(|error| format!("{error:#}")).collect();
        ensure!(errors.is_empty(), "{}", errors.join("\n"));
        Ok(())
    })
}

/// Like [`run`], but prints the output in one piece at the end.
fn run_buffered(mut command: Command) -> anyhow::Result<()> {
    let output = command.output();
    let output = output.with_context(|| format!("{command:?} could not be started"))?;
    std::io::stdout().write_all(&[output.stdout, output.stderr].concat())?;
    let status = output.status;
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}

/// Builds the tests, and with them the server and the examples. `cargo build` would resolve other
/// features and compile the server a second time.
fn build_tests(packages: &[String]) -> anyhow::Result<()> {
    let mut build = cargo_test(packages);
    build.arg("--no-run");
    run(build)
}

fn cargo_test(packages: &[String]) -> Command {
    let mut command = cargo_command(&["test", "--locked"]);
    if packages.is_empty() {
        command.arg("--workspace");
    }
    for name in packages {
        let is_short = root().join("crates").join(name).is_dir();
        let prefix = if is_short { "tidings-" } else { "" };
        command.arg(format!("--package={prefix}{name}"));
    }
    command
}

/// Builds server and harness for speed and runs the harness.
pub(crate) fn bench(rest: &[String]) -> anyhow::Result<()> {
    let needs_browser = |it: &String| matches!(it.as_str(), "all" | "library" | "restore");
    if rest.iter().any(needs_browser) {
        clients::install_chromium()?;
        if clients::install_js()? {
            run(clients::npm(&["run", "build"]))?;
        }
    }
    cargo(&[
        "build",
        "--release",
        "--package",
        "tidings-server",
        "--package",
        "tidings-bench",
    ])?;
    // Run as it was built: alone it would be built anew, with fewer features of what both use.
    let mut command = Command::new(target().join("release/tidings-bench"));
    command.args(rest).current_dir(root());
    run(command)
}

/// Runs the soak for `minutes` and leaves its report in `target/soak.md`.
pub(crate) fn soak(minutes: u64) -> anyhow::Result<()> {
    let report = target().join("soak.md");
    let mut command = cargo_command(&["test", "--release", "--package", "tidings-server"]);
    command
        .args(["--test", "server", "silence::soak", "--", "--nocapture"])
        .env("TIDINGS_SOAK_MINUTES", minutes.to_string())
        .env("TIDINGS_SOAK_REPORT", report);
    run(command)
}

/// Runs every target of `fuzz/` for `seconds`.
pub(crate) fn fuzz(seconds: u64) -> anyhow::Result<()> {
    let limit = format!("-max_total_time={seconds}");
    for target in fuzz_targets()? {
        let [corpus, seeds] = ["corpus", "seeds"].map(|it| format!("fuzz/{it}/{target}"));
        std::fs::create_dir_all(root().join(&corpus))?;
        // Sanitizers need a nightly compiler that a developer may lack; panics show without them.
        let mut arguments = vec!["fuzz", "run", "--sanitizer", "none", &target, &corpus];
        arguments.extend(root().join(&seeds).exists().then_some(&*seeds));
        cargo(&[&arguments[..], &["--", &limit]].concat())?;
    }
    Ok(())
}

fn fuzz_targets() -> anyhow::Result<Vec<String>> {
    let directory = root().join("fuzz/fuzz_targets");
    let mut targets = Vec::new();
    for entry in std::fs::read_dir(&directory).with_context(|| directory.display().to_string())? {
        let path = entry?.path();
        if let Some(stem) = path
            .file_stem()
            .filter(|_| path.extension().is_some_and(|e| e == "rs"))
        {
            targets.push(stem.to_string_lossy().into_owned());
        }
    }
    targets.sort();
    Ok(targets)
}

/// Runs cargo in the workspace.
fn cargo(arguments: &[&str]) -> anyhow::Result<()> {
    run(cargo_command(arguments))
}

pub(crate) fn cargo_command(arguments: &[&str]) -> Command {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(arguments).current_dir(root());
    command.env("CARGO_TARGET_DIR", target());
    command
}

/// Runs `command` and expects that it succeeds.
pub(crate) fn run(mut command: Command) -> anyhow::Result<()> {
    let started = command.status();
    let status = started.with_context(|| format!("{command:?} could not be started"))?;
    if !status.success() {
        bail!("{command:?} ended with {status}");
    }
    Ok(())
}

/// True if `program` can be started.
pub(crate) fn is_there(program: &str) -> anyhow::Result<bool> {
    match Command::new(program).arg("--version").output() {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).with_context(|| format!("start {program}")),
    }
}

/// The workspace's root directory.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Cargo's target directory, however it is configured: this program is `TARGET/debug/xtask`.
pub(crate) fn target() -> PathBuf {
    let program = std::env::current_exe().unwrap_or_default();
    let target = program.ancestors().nth(2);
    target.map_or_else(|| root().join("target"), Path::to_owned)
}
