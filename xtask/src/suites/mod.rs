//! `cargo xtask test`: builds and installs what the selected suites need, and runs them.
//!
//! Each crate is a suite (`rust`), and `python` and `javascript` define the others. `changed`
//! selects suites by the files that have changed. `browsers` repeats some tests in other browsers.

pub(crate) mod browsers;
mod changed;
mod javascript;
mod python;
mod rust;
mod selection;

use std::process::Command;
use std::thread;

use anyhow::{anyhow, bail, ensure};

use self::selection::Selection;
use crate::build::{self, Build};
use crate::jobs::{self, Job};
use crate::steps::target;
use crate::workspace::{self, Crate};
use crate::{lints, skipped};

/// The arguments of `cargo xtask test`.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// The suites to run, such as `sql` or `oracles` [default: all].
    #[arg(value_name = "SUITE")]
    suites: Vec<String>,
    /// The same as naming the crate's suite.
    #[arg(short, long, value_name = "CRATE", hide = true)]
    package: Vec<String>,
    /// Only the tests whose name contains NAME, or those of a Python or JavaScript file.
    #[arg(short = 'k', value_name = "NAME")]
    filter: Option<String>,
    /// Select the suites by the files that have changed, including untracked ones.
    #[arg(long, conflicts_with_all = ["suites", "package", "filter"])]
    changed: bool,
    /// Count changes from where HEAD branched off REV [default: origin/main, or else main].
    #[arg(long, value_name = "REV", requires = "changed")]
    since: Option<String>,
    /// Leave out the cluster, browsers, reference servers, packaging and the longest tests.
    #[arg(long)]
    quick: bool,
    /// Also run the lints. Clippy and rustdoc check the crates that the suites need.
    #[arg(long)]
    lint: bool,
    /// List the suites.
    #[arg(long, exclusive = true)]
    list: bool,
}

impl Options {
    /// The JavaScript and Python suites.
    pub(crate) fn clients() -> Self {
        Self {
            suites: client_suites().map(|(name, _)| name.to_owned()).collect(),
            ..Self::default()
        }
    }
}

/// The longest jobs start first, in this order, so that the short ones fill the cores at the end.
const LONG_JOBS: [&str; 17] = [
    "queries, Postgres",
    "browser",
    "Rust server",
    "Rust server, cluster",
    "js",
    "queries, SQLite",
    "oracles, Postgres",
    "oracles, SQLite",
    "api",
    "adapters",
    "recorders",
    "Rust web",
    "backends",
    "packaging",
    "python",
    "Rust documents",
    "Rust documents, unit",
];

pub(crate) fn test(options: &Options) -> anyhow::Result<()> {
    let crates = workspace::crates()?;
    if options.list {
        println!("{}", list(&crates));
        return Ok(());
    }
    ensure!(
        !options.lint || build::clippy_driver().is_some(),
        "`--lint` needs Clippy: run `rustup component add clippy`"
    );
    let passed = run(&select(options, &crates)?, options, &crates)?;
    if passed > 0 || options.changed {
        return Ok(());
    }
    match &options.filter {
        Some(filter) => bail!("`-k {filter}` matches no test that can run in these suites"),
        None => bail!("these suites have no test that can run with these options"),
    }
}

fn select(options: &Options, crates: &[Crate]) -> anyhow::Result<Selection> {
    if options.changed {
        return changed::select(options.since.as_deref(), crates);
    }
    let known = names(crates);
    let named = options.suites.iter().chain(&options.package);
    let mut wanted = Vec::from_iter(named.map(|name| name.trim_start_matches("tidings-")));
    if let Some(unknown) = wanted.iter().find(|name| !known.contains(name)) {
        bail!("no suite is named `{unknown}`\n\n{}", list(crates));
    }
    if wanted.is_empty() {
        wanted = known;
    }
    let mut selection = Selection::default();
    for name in wanted {
        selection.add(name, options.filter.as_deref());
    }
    Ok(selection)
}

/// Returns the number of tests that passed.
fn run(selection: &Selection, options: &Options, crates: &[Crate]) -> anyhow::Result<usize> {
    let is_selected = |member: &&Crate| selection.contains(member.name());
    let tested = Vec::from_iter(crates.iter().filter(is_selected));
    let with_server = client_suites().any(|(name, _)| selection.contains(name));
    let mut build = Build::new(crates);
    let (built, client_jobs) = thread::scope(|scope| {
        let preparing = scope.spawn(|| client_jobs(selection, options.quick));
        (build.tests(&tested, with_server), preparing.join())
    });
    built?;
    if let Some(warning) = build.diagnostics.first().filter(|_| options.lint) {
        bail!("`--lint` allows no warnings, and the build has this one:\n{warning}");
    }
    let mut jobs = client_jobs.map_err(|_| anyhow!("installing the clients panicked"))??;
    jobs.extend(rust::jobs(build.executables, selection, options, crates)?);
    let mut background = Vec::from_iter(rust::doc_tests(selection, options, crates));
    if options.lint {
        jobs.extend(lints::clients()?);
        background.push(lints::rustfmt());
    }
    jobs.sort_by_key(|job| {
        let rank = LONG_JOBS.iter().position(|name| *name == job.name);
        rank.unwrap_or(LONG_JOBS.len())
    });
    // Without the cluster's leases, a busier machine is safe, and overlaps more of the waiting.
    let extra_workers = if options.quick { 2 } else { 0 };
    jobs::run(jobs, background, jobs::concurrency() + extra_workers)
}

/// The name and the description of each JavaScript and Python suite.
fn client_suites() -> impl Iterator<Item = (&'static str, &'static str)> {
    let python = python::SUITES.iter();
    let python = python.map(|suite| (suite.name, suite.description));
    javascript::SUITES.into_iter().chain(python)
}

fn names(crates: &[Crate]) -> Vec<&str> {
    let mut names = Vec::from_iter(crates.iter().map(Crate::name));
    for (name, _) in client_suites() {
        names.push(name);
    }
    names
}

fn list(crates: &[Crate]) -> String {
    let mut names = Vec::from_iter(crates.iter().map(Crate::name));
    names.sort_unstable();
    let rows = client_suites().map(|(name, description)| format!("\n  {name:10} {description}"));
    let crate_rows = names.chunks(10).map(|row| format!("\n  {}", row.join(" ")));
    format!(
        "JavaScript and Python suites:{}\n\nRust suites, one for each crate:{}",
        String::from_iter(rows),
        String::from_iter(crate_rows)
    )
}

/// Installs what the selected JavaScript and Python suites need, and returns those that can run.
fn client_jobs(selection: &Selection, is_quick: bool) -> anyhow::Result<Vec<Job>> {
    let mut jobs = javascript::jobs(selection, is_quick)?;
    jobs.extend(python::jobs(selection, is_quick)?);
    Ok(jobs)
}

/// A job that tests the programs which [`Build::tests`] made.
fn client_job(name: String, mut command: Command) -> Job {
    command
        .env("CARGO_TARGET_DIR", target())
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("TIDINGS_BIN", target().join("debug/tidings"))
        .env("TIDINGS_ECHO", target().join("debug/examples/echo"))
        .env("TIDINGS_XTASK", target().join("debug/xtask"))
        .env("TIDINGS_SKIPPED", skipped::path());
    Job::new(name, command)
}
