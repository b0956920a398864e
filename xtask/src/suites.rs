//! `cargo xtask test`: which suites exist, what each needs, and what `--quick` leaves out.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use anyhow::{Context, anyhow, ensure};
use serde_json::Value;

use crate::clients::{self, JS_DIR, PYTHON_CLIENT_DIR, PYTHON_DIR};
use crate::jobs::{self, Job};
use crate::steps::{cargo_command, root, run, target};
use crate::{deadline, lints, skipped};

/// Which tests run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    All,
    AllAndLints,
    /// The JavaScript and Python suites.
    Clients,
    /// All but the cluster, browsers, reference servers, packaging and the longest tests.
    Quick,
}

impl Selection {
    fn cargo_test(self) -> Command {
        let mut command = cargo_test(&[]);
        if self == Self::AllAndLints {
            lints::run_within(&mut command);
        }
        command
    }
}

/// The tests that need NATS or MinIO: their executable, and parts of their names.
const CLUSTER_TESTS: [(&str, &[&str]); 4] = [
    ("bucket", &["minio", "under_an_exact_limit"]),
    ("bus", &["::"]),
    (
        "events",
        &["cluster::", "migration::", "snapshots::", "a_time_range"],
    ),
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

/// The Python tests that one pytest process runs.
struct PythonSuite {
    name: &'static str,
    arguments: &'static str,
    /// An expression for pytest's `-k`.
    filter: Option<&'static str>,
    is_in_quick: bool,
}

impl PythonSuite {
    const fn new(name: &'static str, arguments: &'static str) -> Self {
        Self {
            name,
            arguments,
            filter: None,
            is_in_quick: true,
        }
    }

    const fn matching(mut self, filter: &'static str) -> Self {
        self.filter = Some(filter);
        self
    }

    const fn not_in_quick(mut self) -> Self {
        self.is_in_quick = false;
        self
    }

    fn job(&self, is_quick: bool) -> Job {
        let mut job = pytest_job(self.name, PYTHON_DIR, self.arguments);
        let filters = [self.filter, is_quick.then_some(QUICK_PYTHON_FILTER)];
        let filters: Vec<_> = filters.into_iter().flatten().collect();
        job.command.args(["-k", &filters.join(" and ")]);
        job
    }
}

const QUERY_TESTS: &str = "queries --ignore-glob=*/test_oracle*.py --ignore-glob=*_adapter.py";

const PYTHON_SUITES: [PythonSuite; 8] = [
    PythonSuite::new(
        "API",
        "--ignore=deploy --ignore=holds --ignore=manual --ignore=queries",
    ),
    PythonSuite::new("holds", "holds"),
    // As one process, the query tests would outlast all the others together.
    PythonSuite::new("queries, Postgres", QUERY_TESTS).matching("postgres"),
    PythonSuite::new("queries, SQLite", QUERY_TESTS).matching("not postgres"),
    PythonSuite::new("query oracles", "queries -o python_files=test_oracle*.py").not_in_quick(),
    PythonSuite::new("ORM adapters", "queries -o python_files=test_*_adapter.py").not_in_quick(),
    PythonSuite::new("packaging", "manual/test_installing.py deploy").not_in_quick(),
    PythonSuite::new("manual", "manual --ignore=manual/test_installing.py").not_in_quick(),
];

/// Leaves out the reference servers, whole Django sites, and the longest tests.
const QUICK_PYTHON_FILTER: &str = "not (pushpin or nginx or test_django or test_login \
    or made_up_requests or test_each_rule or test_every_user_has or test_memory)";

/// JavaScript tests that `--quick` leaves out, although they start no browser.
const LONG_JS_FILES: [&str; 3] = ["orm.test.js", "package.test.js", "store-model.test.js"];

/// The longest jobs start first, in this order, so that the short ones fill the cores at the end.
const LONG_JOBS: [&str; 15] = [
    "Python queries, Postgres",
    "JavaScript browsers and long tests",
    "Rust server",
    "Rust server, cluster",
    "JavaScript client",
    "Python queries, SQLite",
    "Python query oracles",
    "Python API",
    "Rust web",
    "Python holds",
    "Python packaging",
    "Python client",
    "Rust documents",
    "Python ORM adapters",
    "Rust documents, unit",
];

/// Builds and installs what `selection` needs, and runs it.
pub(crate) fn test(selection: Selection) -> anyhow::Result<()> {
    let (executables, client_jobs) = thread::scope(|scope| {
        let preparing = scope.spawn(|| client_jobs(selection));
        (build(selection), preparing.join())
    });
    let executables = executables?;
    let mut jobs = client_jobs.map_err(|_| anyhow!("installing the clients panicked"))??;
    let mut background = Vec::new();
    if selection != Selection::Clients {
        let has_cluster = selection != Selection::Quick && install_cluster_servers()?;
        for executable in executables {
            jobs.extend(executable.jobs(selection, has_cluster));
        }
        let mut doc_tests = selection.cargo_test();
        doc_tests.arg("--doc");
        background.push(Job::new("Rust documentation", doc_tests));
    }
    if selection == Selection::AllAndLints {
        jobs.extend(lints::clients()?);
        background.push(lints::rustfmt());
    }
    jobs.sort_by_key(|job| {
        let rank = LONG_JOBS.iter().position(|name| *name == job.name);
        rank.unwrap_or(LONG_JOBS.len())
    });
    // Without the cluster's leases, a busier machine is safe, and overlaps more of the waiting.
    let extra_workers = if selection == Selection::Quick { 2 } else { 0 };
    jobs::run(jobs, background, jobs::concurrency() + extra_workers)
}

/// Runs `cargo test` on `packages`, or on all of them, with further `arguments`.
pub(crate) fn test_rust(packages: &[String], arguments: &[String]) -> anyhow::Result<()> {
    // Compiling does not count towards the deadline.
    let mut build = cargo_test(packages);
    build.arg("--no-run");
    run(build)?;
    let mut tests = cargo_test(packages);
    tests.arg("--no-fail-fast").args(arguments);
    deadline::run(tests, deadline::SILENCE_MAX, &mut io::stdout())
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

/// Builds the tests, and with them the server and the examples. Returns the largest ones first.
fn build(selection: Selection) -> anyhow::Result<Vec<Executable>> {
    let mut build = selection.cargo_test();
    build.args(["--no-run", "--message-format=json-render-diagnostics"]);
    let output = build.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "the tests do not compile");
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let messages: Vec<Value> = messages.collect::<Result<_, _>>()?;
    let mut executables: Vec<_> = messages.iter().filter_map(Executable::parse).collect();
    ensure!(!executables.is_empty(), "cargo reported no test executable");
    executables.sort_by_key(|executable| {
        let bytes = fs::metadata(&executable.path).map_or(0, |metadata| metadata.len());
        std::cmp::Reverse((executable.is_integration, bytes))
    });
    Ok(executables)
}

/// Returns false, and records the skip, if NATS or MinIO cannot be had.
fn install_cluster_servers() -> anyhow::Result<bool> {
    let output = Command::new(target().join("debug/examples/install")).output()?;
    if !output.status.success() {
        let advice = String::from_utf8_lossy(&output.stderr);
        skipped::record(&format!("the cluster tests: {}", advice.trim()))?;
    }
    Ok(output.status.success())
}

/// A compiled set of Rust tests.
#[derive(Debug)]
struct Executable {
    path: PathBuf,
    /// The name of its Cargo target.
    name: String,
    package_dir: PathBuf,
    is_integration: bool,
}

impl Executable {
    /// Reads one of Cargo's JSON messages.
    fn parse(message: &Value) -> Option<Self> {
        let path = message["executable"].as_str()?;
        let manifest = Path::new(message["manifest_path"].as_str()?);
        (message["profile"]["test"] == true).then_some(Self {
            path: path.into(),
            name: message["target"]["name"].as_str()?.to_owned(),
            package_dir: manifest.parent()?.to_owned(),
            is_integration: message["target"]["kind"][0] == "test",
        })
    }

    /// One job for the tests that need a cluster, if they can run, and one for the others.
    fn jobs(&self, selection: Selection, has_cluster: bool) -> Vec<Job> {
        let mut others = self.job(if self.is_integration { "" } else { ", unit" });
        // A test that is missing from `CLUSTER_TESTS` then fails even where the servers exist.
        others.command.env("TIDINGS_TEST_NO_CLUSTER", "1");
        if selection == Selection::Quick {
            let skips = LONG_RUST_TESTS.map(|name| format!("--skip={name}"));
            others.command.args(skips);
        }
        let is_own = |(name, _): &(&str, _)| self.is_integration && *name == self.name;
        let Some((_, filters)) = CLUSTER_TESTS.into_iter().find(is_own) else {
            return vec![others];
        };
        for filter in filters {
            others.command.args(["--skip", filter]);
        }
        let mut cluster = self.job(", cluster");
        cluster.command.args(filters);
        [others]
            .into_iter()
            .chain(has_cluster.then_some(cluster))
            .collect()
    }

    fn job(&self, suffix: &str) -> Job {
        let mut command = Command::new(&self.path);
        command.arg(format!("--test-threads={}", jobs::concurrency()));
        command.env("CARGO_TARGET_DIR", target());
        command.current_dir(&self.package_dir);
        let name = format!("Rust {}{suffix}", self.name);
        Job { name, command }
    }
}

/// Installs what the JavaScript and Python suites need, and returns those that can run.
fn client_jobs(selection: Selection) -> anyhow::Result<Vec<Job>> {
    let is_quick = selection == Selection::Quick;
    if !is_quick {
        clients::install_chromium()?;
    }
    let mut jobs = Vec::new();
    if clients::install_js()? {
        // Several suites read the built client, so it is written before any of them starts.
        run(clients::npm(&["run", "--silent", "check"]))?;
        let (slow, others) = js_files()?;
        if !is_quick {
            clients::build_tracker()?;
            jobs.push(node_job("browsers and long tests", &slow));
        }
        jobs.push(node_job("client", &others));
    }
    if clients::install_python()? {
        clients::install_postgres()?;
        for suite in PYTHON_SUITES {
            if suite.is_in_quick || !is_quick {
                jobs.push(suite.job(is_quick));
            }
        }
        jobs.push(pytest_job("client", PYTHON_CLIENT_DIR, "tests"));
    }
    Ok(jobs)
}

/// The JavaScript test files that start a browser or take long, and the others.
fn js_files() -> anyhow::Result<(Vec<PathBuf>, Vec<PathBuf>)> {
    let mut slow = Vec::new();
    let mut others = Vec::new();
    for entry in fs::read_dir(root().join(JS_DIR).join("test"))? {
        let path = entry?.path();
        if !path.to_string_lossy().ends_with(".test.js") {
            continue;
        }
        let source = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        let is_long = LONG_JS_FILES.iter().any(|name| path.ends_with(name));
        if is_long || source.contains("./support/browser.js") {
            slow.push(path);
        } else {
            others.push(path);
        }
    }
    Ok((slow, others))
}

fn node_job(name: &str, files: &[PathBuf]) -> Job {
    let mut node = Command::new("node");
    node.args(["--test", "--test-reporter=spec", "--test-timeout=300000"]);
    node.args(files).current_dir(root().join(JS_DIR));
    client_job(format!("JavaScript {name}"), node)
}

fn pytest_job(name: &str, dir: &str, arguments: &str) -> Job {
    let mut pytest = clients::python(&["pytest", "--quiet", "-p", "no:cacheprovider"]);
    // Importing the plugins of installed packages takes seconds, and only this one is used.
    pytest.env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
    pytest.args(["-p", "timeout", "--tb=short"]);
    pytest.args(arguments.split(' '));
    pytest.current_dir(root().join(dir));
    client_job(format!("Python {name}"), pytest)
}

/// A job that tests the programs which [`build`] made.
fn client_job(name: String, mut command: Command) -> Job {
    command
        .env("CARGO_TARGET_DIR", target())
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("TIDINGS_BIN", target().join("debug/tidings"))
        .env("TIDINGS_ECHO", target().join("debug/examples/echo"))
        .env("TIDINGS_XTASK", target().join("debug/xtask"))
        .env("TIDINGS_SKIPPED", skipped::path());
    Job { name, command }
}
