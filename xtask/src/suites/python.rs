//! The Python suites, which pytest runs against the built server.

use super::selection::Selection;
use crate::clients::{self, PYTHON_CLIENT_DIR, PYTHON_DIR, Venv};
use crate::jobs::Job;
use crate::steps::root;

/// The name and the description of each suite. All but the last are folders of `tests`.
pub(super) const SUITES: [(&str, &str); 11] = [
    ("queries", "Live queries and recordings, on both databases"),
    ("adapters", "Django and SQLAlchemy, and Django's live pages"),
    ("recorders", "Recorders for Node, Python, Rails and Laravel"),
    ("oracles", "Live results under random writes"),
    ("contract", "Every write path, under retries and faults"),
    ("api", "Documents, channels and HTTP, with others' clients"),
    ("backends", "Holds, with real backends, Pushpin and nginx"),
    ("pusher", "Pusher's protocol, with real libraries"),
    ("packaging", "The packages, and the files for deployment"),
    ("manual", "The guides' commands, and the site's links"),
    ("python", "The Python client"),
];

/// The status with which pytest exits if it has selected no test.
const NO_TESTS_STATUS: i32 = 5;

/// Installs the packages that the selected suites need, and returns those that can run.
pub(super) fn jobs(selection: &Selection, venv: Venv) -> anyhow::Result<Vec<Job>> {
    let mut jobs = Vec::new();
    for (suite, _) in SUITES {
        let Some(filters) = selection.filters(suite) else {
            continue;
        };
        if !venv.install()? {
            break;
        }
        if !matches!(
            suite,
            "oracles" | "contract" | "api" | "backends" | "pusher" | "python"
        ) {
            clients::build_js()?;
        }
        if suite == "adapters" {
            Venv::DjangoPage.install()?;
        }
        if suite == "backends" {
            clients::install_npm(clients::ASSISTANT_DIR)?;
            clients::install_npm(clients::SSE_CLIENTS_DIR)?;
        }
        if suite == "pusher" {
            clients::install_npm(clients::PUSHER_CLIENTS_DIR)?;
        }
        // In one process, it would outlast all other suites.
        let shards = if suite == "queries" { 3 } else { 1 };
        for shard in 1..=shards {
            jobs.push(job(suite, &format!("{shard}/{shards}"), &filters, venv));
        }
    }
    Ok(jobs)
}

fn job(suite: &str, shard: &str, filters: &[&str], venv: Venv) -> Job {
    let (dir, folder) = match suite {
        "python" => (PYTHON_CLIENT_DIR, "tests"),
        _ => (PYTHON_DIR, suite),
    };
    let mut pytest = venv.pytest();
    pytest.args(["-k", &filters.join(" or ")]);
    pytest.env("TIDINGS_SHARD", shard);
    pytest.arg(folder).current_dir(root().join(dir));
    let mut job = Job::new(format!("{suite} {shard}").trim_end_matches(" 1/1"), pytest);
    job.empty_status = (!filters.is_empty()).then_some(NO_TESTS_STATUS);
    job
}
