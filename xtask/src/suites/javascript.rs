//! The JavaScript suites, which Node runs against the built server.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;

use super::client_job;
use super::selection::Selection;
use crate::clients::{self, JS_DIR};
use crate::jobs::Job;
use crate::steps::{root, run};

/// The name and the description of each suite.
pub(super) const SUITES: [(&str, &str); 2] = [
    ("js", "The JavaScript client in Node, and its types"),
    (
        "browser",
        "That client and live pages in Chromium, the examples, its ORM adapters and its package",
    ),
];

/// Files of the suite `browser` that start no browser, but take long.
const LONG_FILES: [&str; 3] = ["orm.test.js", "package.test.js", "store-model.test.js"];

/// A filter with this ending selects a file. Any other is a part of a test's name.
pub(super) const FILE_SUFFIX: &str = ".test.js";

const FILE_TIMEOUT: Duration = Duration::from_secs(300);

/// Installs what the selected suites need, and returns those that can run.
pub(super) fn jobs(selection: &Selection, is_quick: bool) -> anyhow::Result<Vec<Job>> {
    let mut jobs = Vec::new();
    let mut selected = Vec::new();
    for (suite, _) in SUITES {
        let is_left_out = is_quick && suite == "browser";
        let Some(filters) = selection.filters(suite).filter(|_| !is_left_out) else {
            continue;
        };
        let is_file = |filter: &&str| filter.ends_with(FILE_SUFFIX);
        let (wanted, names): (Vec<_>, Vec<_>) = filters.into_iter().partition(is_file);
        let mut files = files()?;
        files.retain(|file| file.suite() == suite);
        files.retain(|file| wanted.is_empty() || wanted.contains(&file.name.as_str()));
        if !files.is_empty() {
            let file_names = Vec::from_iter(files.iter().map(|file| file.name.as_str()));
            jobs.push(job(suite, &file_names, &names, FILE_TIMEOUT));
        }
        selected.extend(files);
    }
    if jobs.is_empty() || !clients::install_js()? {
        return Ok(Vec::new());
    }
    install(&selected)?;
    Ok(jobs)
}

fn install(files: &[TestFile]) -> anyhow::Result<()> {
    // Several suites read the built client, so it is written before any of them starts.
    run(clients::npm(&["run", "--silent", "check"]))?;
    if files.iter().any(TestFile::starts_browser) {
        clients::install_chromium()?;
    }
    let is_selected = |name: &str| files.iter().any(|file| file.name == name);
    // The second takes Next.js from the example.
    if is_selected("tracker.test.js") || is_selected("record-next.test.js") {
        clients::build_tracker()?;
    }
    let needs_postgres = |file: &TestFile| {
        file.source.contains("/databases.js") || file.source.contains("temporaryDatabase")
    };
    if files.iter().any(needs_postgres) && clients::install_python()? {
        clients::install_postgres()?;
    }
    Ok(())
}

#[derive(Debug)]
struct TestFile {
    name: String,
    source: String,
}

impl TestFile {
    fn starts_browser(&self) -> bool {
        self.source.contains("./support/browser.js")
    }

    fn suite(&self) -> &'static str {
        let is_long = LONG_FILES.contains(&self.name.as_str());
        if is_long || self.starts_browser() {
            "browser"
        } else {
            "js"
        }
    }
}

fn files() -> anyhow::Result<Vec<TestFile>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(root().join(JS_DIR).join("test"))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(FILE_SUFFIX) {
            let source = fs::read_to_string(entry.path()).with_context(|| name.clone())?;
            files.push(TestFile { name, source });
        }
    }
    Ok(files)
}

/// Runs the tests of `files` that match one of `names`, or all. Each file has `timeout`.
pub(super) fn job(suite: &str, files: &[&str], names: &[&str], timeout: Duration) -> Job {
    let mut node = Command::new("node");
    node.args(["--test", "--test-reporter=spec"]);
    node.arg(format!("--test-timeout={}", timeout.as_millis()));
    for name in names {
        node.arg(format!("--test-name-pattern={}", escape(name)));
    }
    node.args(files.iter().map(|file| format!("test/{file}")));
    node.current_dir(root().join(JS_DIR));
    client_job(suite.to_owned(), node)
}

/// A regular expression that matches `text`.
fn escape(text: &str) -> String {
    let mut pattern = String::new();
    for character in text.chars() {
        pattern.extend(character.is_ascii_punctuation().then_some('\\'));
        pattern.push(character);
    }
    pattern
}
