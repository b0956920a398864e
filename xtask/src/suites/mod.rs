//! `cargo xtask test`: builds what the selected suites need, and runs them.
//!
//! Each crate is a suite (`rust`), and `python` and `javascript` define the others.
//! `changed` selects suites by the files that have changed. `matrix` repeats some with other tools.

mod changed;
mod javascript;
mod matrix;
mod python;
mod rust;
mod selection;

use std::thread::{self, ScopedJoinHandle};

use anyhow::{anyhow, bail, ensure};

use self::selection::Selection;
use crate::build::{self, Build};
use crate::clients::{self, Venv};
use crate::jobs::{self, Job};
use crate::workspace::{self, Crate};
use crate::{cpu_time, install, lints};

/// The arguments of `cargo xtask test`.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Suites or folders of crates, such as `sql`, `live` or `oracles` [default: the core].
    #[arg(value_name = "SUITE", group = "selection")]
    suites: Vec<String>,
    /// The same as naming the crate's suite.
    #[arg(short, long, value_name = "CRATE", hide = true)]
    package: Vec<String>,
    /// Only the tests whose name contains NAME, or those of a Python or JavaScript file.
    #[arg(short = 'k', value_name = "NAME")]
    filter: Option<String>,
    /// Every suite that this machine has the tools for.
    #[arg(long, group = "selection")]
    all: bool,
    /// What `--all` adds to the core.
    #[arg(long, group = "selection")]
    rest: bool,
    /// Select the suites by the files that have changed, including untracked ones.
    #[arg(long, group = "selection", conflicts_with_all = ["package", "filter"])]
    changed: bool,
    /// Count changes from where HEAD branched off REV [default: origin/main, or else main].
    #[arg(long, value_name = "REV", requires = "changed")]
    since: Option<String>,
    /// Test with other browsers, newer databases, and further frameworks [default: all].
    #[arg(long, value_name = "TOOL", num_args = 0.., value_parser = matrix::names())]
    matrix: Option<Vec<String>>,
    /// First install the missing tools. This uses apt (through sudo), micromamba and Go.
    #[arg(long)]
    install: bool,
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

    fn is_default_selection(&self) -> bool {
        let has_names = !self.suites.is_empty() || !self.package.is_empty();
        !(has_names || self.all || self.rest || self.changed || self.filter.is_some())
    }
}

/// What `cargo xtask test` runs by default. These need only Rust and a C compiler.
const CORE: &str = "base database sql matcher rows posted recordings mutations sqlite gate volley http sync fanout server:smoke::";

/// These start first and in this order, so that short jobs fill the cores at the end.
const LONG_JOBS: [&str; 14] = [
    "queries",
    "server tests",
    "matcher",
    "recorders",
    "browser scenarios",
    "adapters",
    "oracles",
    "packaging",
    "Rust documentation",
    "browser page-check.test",
    "browser record-next",
    "browser orm",
    "web tests",
    "documents",
];

pub(crate) fn test(options: &Options) -> anyhow::Result<()> {
    let crates = workspace::crates()?;
    if options.list {
        println!("{}", list(&crates));
        return Ok(());
    }
    ensure!(
        !options.lint || build::has_clippy(),
        "`--lint` needs Clippy: run `rustup component add clippy`"
    );
    let selection = select(options, &crates)?;
    let jobs = match &options.matrix {
        Some(names) => matrix::jobs(names, &selection, options, &crates)?,
        None => prepare(&selection, options, &crates, Venv::Pinned)?,
    };
    let passed = jobs::run(jobs)?;
    match &options.filter {
        _ if passed > 0 || options.changed => println!("\n{passed} tests passed."),
        Some(filter) => bail!("`-k {filter}` matches no test that can run in these suites"),
        None => bail!("these suites have no test that can run with these options"),
    }
    if options.is_default_selection() && options.matrix.is_none() {
        let mut left_out = names(&crates);
        left_out.retain(|name| !selection.contains(name));
        println!("Left out: {}, and the rest of server.", left_out.join(", "));
        println!("`cargo xtask test --all` runs those too, and `--list` describes them.");
    }
    Ok(())
}

fn select(options: &Options, crates: &[Crate]) -> anyhow::Result<Selection> {
    if options.changed {
        return changed::select(options.since.as_deref(), crates);
    }
    if options.is_default_selection() {
        return parse(CORE.split(' '), None, crates);
    }
    let named = options.suites.iter().chain(&options.package);
    let mut wanted = Vec::from_iter(named.map(|name| name.trim_start_matches("tidings-")));
    if wanted.is_empty() {
        wanted = names(crates);
    }
    parse(wanted, options.filter.as_deref(), crates)
}

/// Each entry is a suite or a folder of crates. A filter after a colon replaces `filter`.
fn parse<'a>(
    entries: impl IntoIterator<Item = &'a str>,
    filter: Option<&str>,
    crates: &[Crate],
) -> anyhow::Result<Selection> {
    let mut selection = Selection::default();
    for entry in entries {
        let (name, own_filter) = entry.split_once(':').unzip();
        let name = name.unwrap_or(entry);
        let members = crates.iter().filter(|member| member.is_in_folder(name));
        let mut suites = Vec::from_iter(members.map(Crate::name));
        suites.extend(names(crates).into_iter().find(|known| *known == name));
        ensure!(
            !suites.is_empty(),
            "no suite is named `{name}`\n\n{}",
            list(crates)
        );
        for suite in suites {
            selection.add(suite, own_filter.or(filter));
        }
    }
    Ok(selection)
}

/// Compiles and downloads at the same time, and returns the jobs that can run.
fn prepare(
    selection: &Selection,
    options: &Options,
    crates: &[Crate],
    venv: Venv,
) -> anyhow::Result<Vec<Job>> {
    let is_selected = |member: &&Crate| selection.contains(member.name());
    let tested = Vec::from_iter(crates.iter().filter(is_selected));
    let with_server = client_suites().any(|(name, _)| selection.contains(name));
    let is_core = options.is_default_selection() && options.matrix.is_none() && !options.lint;
    // CI has no quick start, and goes on to the other suites.
    let mut build = Build::new(crates, is_core && !tools::skips::is_ci());
    let tools = if options.install {
        tools::catalog::ALL
    } else {
        &[]
    };
    // The clients' packages need only this one, so the others are installed beside them.
    install::missing(tools.iter().filter(|tool| tool.name == "python"));
    let (built, client_jobs) = thread::scope(|scope| {
        scope.spawn(|| install::missing(tools));
        let preparing = [
            scope.spawn(|| python::jobs(selection, venv)),
            scope.spawn(|| javascript::jobs(selection)),
        ];
        let built = build.tests(&tested, with_server);
        (built, preparing.map(ScopedJoinHandle::join))
    });
    built?;
    cpu_time::print(build::STEP);
    if let Some(warning) = build.diagnostics.first().filter(|_| options.lint) {
        bail!("`--lint` allows no warnings, and the build has this one:\n{warning}");
    }
    // Java is one of the tools that were installed above.
    if selection.contains("pusher") {
        clients::install_pusher_jars()?;
    }
    let excluded = parse(CORE.split(' ').filter(|_| options.rest), None, crates)?;
    let mut jobs = Vec::new();
    for prepared in client_jobs {
        jobs.extend(prepared.map_err(|_| anyhow!("installing the clients panicked"))??);
    }
    jobs.extend(rust::jobs(build.executables, selection, &excluded, crates)?);
    if options.lint {
        jobs.extend(lints::clients()?);
        jobs.push(lints::rustfmt());
    }
    if !is_core {
        jobs.extend(rust::doc_tests(selection, options, crates));
    }
    jobs.sort_by_key(|job| {
        let position = LONG_JOBS
            .iter()
            .position(|start| job.name.starts_with(start));
        position.unwrap_or(LONG_JOBS.len())
    });
    Ok(jobs)
}

/// The name and the description of each JavaScript and Python suite.
fn client_suites() -> impl Iterator<Item = (&'static str, &'static str)> {
    javascript::SUITES.into_iter().chain(python::SUITES)
}

fn names(crates: &[Crate]) -> Vec<&str> {
    let mut names = Vec::from_iter(crates.iter().map(Crate::name));
    for (name, _) in client_suites() {
        // `pusher` names both a crate and a folder of `tests`, and runs both.
        if !names.contains(&name) {
            names.push(name);
        }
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
