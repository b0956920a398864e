//! What the developer commands do, each as a few calls of cargo.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::{build, clients, workspace};

/// Builds server and harness for speed and runs the harness.
pub(crate) fn bench(rest: &[String]) -> anyhow::Result<()> {
    let browser_parts = ["all", "client", "library", "live-page", "restore"];
    let needs_browser = |part: &String| browser_parts.contains(&part.as_str());
    if rest.iter().any(needs_browser) {
        clients::build_js()?;
    }
    let django_parts = [
        "all",
        "browsing",
        "endpoints",
        "endpoints-cost",
        "mysql",
        "recorders",
        "refetches",
    ];
    let needs_django = |part: &String| django_parts.contains(&part.as_str());
    if rest.iter().any(needs_django) {
        clients::Venv::Pinned.install()?;
    }
    let mut command = bench_command()?;
    command.args(rest);
    run(command)
}

/// Builds the server and the harness, and returns the command of the harness.
pub(crate) fn bench_command() -> anyhow::Result<Command> {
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
    command.current_dir(root());
    Ok(command)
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

/// Runs the simulator of the live query core on fresh seeds for `minutes`, or replays `seed`.
pub(crate) fn simulate(minutes: u64, seed: Option<u64>) -> anyhow::Result<()> {
    const TEST: &str = "simulator::schedules_keep_every_result_equal_to_its_sql";
    let crates = workspace::crates()?;
    let matcher = crates.iter().find(|member| member.name() == "matcher");
    let mut build = build::Build::new(&crates, false);
    build.tests(matcher.as_slice(), false)?;
    let executable = build.executables.first();
    let executable = executable.context("the crate `matcher` has no unit tests")?;
    let has_test = executable.tests()?.iter().any(|name| name == TEST);
    ensure!(has_test, "the crate `matcher` has no test `{TEST}`");
    let mut command = executable.command();
    command.args(["--nocapture", TEST]);
    match seed {
        Some(seed) => command.env("TIDINGS_SIMULATOR_SEED", seed.to_string()),
        None => command.env(
            "TIDINGS_SIMULATOR_SECONDS",
            minutes.saturating_mul(60).to_string(),
        ),
    };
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
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}

pub(crate) fn which(tool: &str) -> anyhow::Result<()> {
    let program = tools::catalog::find(tool).map_err(anyhow::Error::msg)?;
    println!("{}", program.display());
    Ok(())
}

/// The workspace's root directory.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("")
}

/// Cargo's target directory, however it is configured: this program is `TARGET/debug/xtask`.
pub(crate) fn target() -> PathBuf {
    let program = std::env::current_exe().unwrap_or_default();
    let target = program.ancestors().nth(2);
    target.map_or_else(|| root().join("target"), Path::to_owned)
}
