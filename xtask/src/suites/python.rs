//! The Python suites, which pytest runs against the built server.

use super::client_job;
use super::selection::Selection;
use crate::clients::{self, PYTHON_CLIENT_DIR, PYTHON_DIR};
use crate::jobs::Job;
use crate::steps::{root, run};

/// What a suite needs besides the server and the Python packages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    Chromium,
    Frameworks,
    JavaScriptClient,
    Postgres,
}

#[derive(Debug)]
pub(super) struct Suite {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    dir: &'static str,
    arguments: &'static str,
    needs: &'static [Need],
    is_in_quick: bool,
    /// Runs as one process for each database, because a single one would outlast the other suites.
    is_split: bool,
}

pub(super) const SUITES: [Suite; 9] = [
    Suite {
        name: "python",
        description: "The Python client",
        dir: PYTHON_CLIENT_DIR,
        arguments: "tests",
        needs: &[],
        is_in_quick: true,
        is_split: false,
    },
    Suite {
        name: "api",
        description: "Documents, channels and the HTTP API, with third-party clients",
        dir: PYTHON_DIR,
        arguments: "api",
        needs: &[Need::Chromium, Need::Postgres],
        is_in_quick: true,
        is_split: false,
    },
    Suite {
        name: "backends",
        description: "Holds, with real backends, Pushpin, nginx and Postgres",
        dir: PYTHON_DIR,
        arguments: "backends",
        needs: &[Need::Chromium, Need::Postgres],
        is_in_quick: true,
        is_split: false,
    },
    Suite {
        name: "queries",
        description: "Live queries, mutations and shapes, on SQLite and Postgres",
        dir: PYTHON_DIR,
        arguments: "queries",
        needs: &[Need::JavaScriptClient, Need::Postgres],
        is_in_quick: true,
        is_split: true,
    },
    Suite {
        name: "oracles",
        description: "Live results, compared with the database under random writes",
        dir: PYTHON_DIR,
        arguments: "oracles",
        needs: &[Need::Postgres],
        is_in_quick: false,
        is_split: true,
    },
    Suite {
        name: "adapters",
        description: "The Django and SQLAlchemy adapters, and Django's live pages",
        dir: PYTHON_DIR,
        arguments: "adapters",
        needs: &[Need::Chromium, Need::JavaScriptClient, Need::Postgres],
        is_in_quick: false,
        is_split: false,
    },
    Suite {
        name: "recorders",
        description: "The recorders for Node, SQLAlchemy, Rails and Laravel",
        dir: PYTHON_DIR,
        arguments: "recorders",
        needs: &[Need::Frameworks, Need::JavaScriptClient, Need::Postgres],
        is_in_quick: false,
        is_split: false,
    },
    Suite {
        name: "packaging",
        description: "The archive, npm packages, wheels and files for deployment",
        dir: PYTHON_DIR,
        arguments: "packaging",
        needs: &[Need::Chromium, Need::JavaScriptClient, Need::Postgres],
        is_in_quick: false,
        is_split: false,
    },
    Suite {
        name: "manual",
        description: "The commands of the README and the guides, and the site's links",
        dir: PYTHON_DIR,
        arguments: "manual",
        needs: &[Need::Chromium, Need::JavaScriptClient],
        is_in_quick: false,
        is_split: false,
    },
];

/// Leaves out the reference servers, whole Django sites, and the longest tests.
const QUICK_FILTER: &str = "not (pushpin or nginx or test_django or test_login \
    or made_up_requests or test_each_rule or test_every_user_has or test_memory)";

/// The status with which pytest exits if it has selected no test.
const NO_TESTS_STATUS: i32 = 5;

/// Installs what the selected suites need, and returns those that can run.
pub(super) fn jobs(selection: &Selection, is_quick: bool) -> anyhow::Result<Vec<Job>> {
    let is_selected =
        |suite: &&Suite| selection.contains(suite.name) && (suite.is_in_quick || !is_quick);
    let suites = Vec::from_iter(SUITES.iter().filter(is_selected));
    if suites.is_empty() || !clients::install_python()? {
        return Ok(Vec::new());
    }
    let is_needed = |need| suites.iter().any(|suite| suite.needs.contains(&need));
    if is_needed(Need::Chromium) && !is_quick {
        clients::install_chromium()?;
    }
    if is_needed(Need::JavaScriptClient) && clients::install_js()? {
        run(clients::npm(&["run", "--silent", "build"]))?;
    }
    if is_needed(Need::Frameworks) {
        clients::install_frameworks()?;
    }
    if is_needed(Need::Postgres) {
        clients::install_postgres()?;
    }
    let jobs = suites.iter().map(|suite| suite.jobs(selection, is_quick));
    Ok(jobs.flatten().collect())
}

impl Suite {
    fn jobs(&self, selection: &Selection, is_quick: bool) -> Vec<Job> {
        let filters = selection.filters(self.name).unwrap_or_default();
        let filter = (!filters.is_empty()).then(|| format!("({})", filters.join(" or ")));
        let job = |suffix, database| {
            let terms = [
                filter.as_deref(),
                database,
                is_quick.then_some(QUICK_FILTER),
            ];
            let expression = Vec::from_iter(terms.into_iter().flatten()).join(" and ");
            let mut job = self.job(suffix, &expression);
            job.empty_status = filter.is_some().then_some(NO_TESTS_STATUS);
            job
        };
        if !self.is_split {
            return vec![job("", None)];
        }
        vec![
            job(", Postgres", Some("postgres")),
            job(", SQLite", Some("not postgres")),
        ]
    }

    fn job(&self, suffix: &str, expression: &str) -> Job {
        let mut pytest = clients::python(&["pytest", "--quiet", "-p", "no:cacheprovider"]);
        // Importing the plugins of installed packages takes seconds, and only this one is used.
        pytest.env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
        pytest.args(["-p", "timeout", "--tb=short", "-k", expression]);
        pytest.args(self.arguments.split(' '));
        pytest.current_dir(root().join(self.dir));
        client_job(format!("{}{suffix}", self.name), pytest)
    }
}
