//! The tests that depend on a file.
//!
//! ```text
//! crates/live/mysql/src/lib.rs    is in the crate `mysql`, so its suite runs
//!                                 `server` links that crate, so the binary changes
//!                                 tests/queries/test_mysql.py starts the binary, and names MySQL
//! clients/js/src/swr.ts           clients/js/test/query-swr.test.js imports it
//! ```

use std::collections::BTreeSet;

use super::graph::Graph;
use super::sources;
use crate::clients::{JS_DIR, PYTHON_CLIENT_DIR, PYTHON_DIR};
use crate::steps::root;
use crate::suites::selection::Selection;
use crate::suites::{javascript, python};
use crate::workspace::{self, Crate};

/// A change to one of these counts as a change to every file in its directory.
const MANIFESTS: [&str; 9] = [
    "Cargo.lock",
    "Cargo.toml",
    "conftest.py",
    "package-lock.json",
    "package.json",
    "pyproject.toml",
    "pytest.ini",
    "requirements.txt",
    "tsconfig.json",
];

/// The tests of one file.
#[derive(Debug)]
struct TestFile {
    suite: String,
    filter: String,
    /// The file itself, and those that it names.
    named: BTreeSet<String>,
    /// The same, and the files that those use in turn.
    used: BTreeSet<String>,
    starts_server: bool,
}

/// A crate, and the files that its code names.
#[derive(Debug)]
struct Member<'a> {
    package: &'a Crate,
    /// Relative to the repository's root, and with a final slash.
    dir: String,
    read: BTreeSet<String>,
    included: BTreeSet<String>,
}

impl<'a> Member<'a> {
    fn new(package: &'a Crate, graph: &Graph) -> Self {
        let dir = package.dir.strip_prefix(root()).unwrap_or(&package.dir);
        let dir = dir.display().to_string();
        let mut files = graph.files_at(&dir);
        // These two name paths on behalf of other tests.
        let is_tooling = matches!(package.name(), "testkit" | "xtask");
        files.retain(|file| file.ends_with(".rs") && !is_tooling);
        let read = files.iter().flat_map(|file| graph.references(file));
        let included = files.iter().flat_map(|file| graph.includes(file));
        Self {
            package,
            read: read.map(str::to_owned).collect(),
            included: included.map(str::to_owned).collect(),
            dir: dir + "/",
        }
    }

    /// True if `file` is part of its library or program, rather than only of its tests.
    fn compiles(&self, file: &str) -> bool {
        let is_source = |rest: &str| !rest.starts_with("tests/") && !rest.starts_with("testdata/");
        file.strip_prefix(&self.dir).is_some_and(is_source) || self.included.contains(file)
    }
}

/// All tests of the repository.
#[derive(Debug)]
pub(super) struct Tests<'a> {
    graph: Graph,
    crates: &'a [Crate],
    members: Vec<Member<'a>>,
    files: Vec<TestFile>,
}

impl<'a> Tests<'a> {
    pub(super) fn new(graph: Graph, crates: &'a [Crate]) -> Self {
        let mut files = javascript_files(&graph);
        files.extend(python_files(&graph));
        files.extend(server_files(&graph));
        let members = crates.iter().map(|package| Member::new(package, &graph));
        Self {
            members: members.collect(),
            graph,
            crates,
            files,
        }
    }

    /// Adds the tests that depend on `path`. Returns false if none is known to.
    pub(super) fn select(&self, path: &str, selection: &mut Selection) -> bool {
        let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
        let changed = match (MANIFESTS.contains(&name), dir) {
            (true, "") => return false,
            (true, _) => self.graph.files_at(dir),
            (false, _) => vec![path],
        };
        let found = Vec::from_iter(changed.into_iter().flat_map(|file| self.dependents(file)));
        for (suite, filter) in &found {
            selection.add(suite, *filter);
        }
        // Its tests check the whole repository.
        selection.add("xtask", None);
        !found.is_empty() || path.ends_with(".md")
    }

    /// Each has a suite, and a filter unless the whole suite depends on `file`.
    fn dependents(&self, file: &str) -> Vec<(&str, Option<&str>)> {
        let owners = self.members.iter().filter(|member| member.compiles(file));
        let rebuilt = owners.flat_map(|owner| workspace::linking(self.crates, owner.package));
        let rebuilt = Vec::from_iter(rebuilt);
        let is_rebuilt = |name: &str| rebuilt.iter().any(|package| package.name() == name);
        let changes_server = is_rebuilt("server");
        let mut found = Vec::new();
        for Member {
            package, dir, read, ..
        } in &self.members
        {
            let is_dependency = |other: &&Crate| package.dependencies.contains(&other.package);
            let depends = match package.name() {
                // Its tests are among `self.files`, which selects them one file at a time.
                "server" => is_rebuilt("testkit"),
                _ => rebuilt.iter().any(is_dependency) || read.contains(file),
            };
            if depends || file.starts_with(dir) {
                found.push((package.name(), None));
            }
        }
        for test in &self.files {
            let texts = test
                .named
                .iter()
                .map(|path| (path.as_str(), self.graph.text(path)));
            let runs_it = changes_server && test.starts_server && sources::is_used(file, texts);
            if runs_it || test.used.contains(file) {
                found.push((test.suite.as_str(), Some(test.filter.as_str())));
            }
        }
        found
    }
}

fn test_file(graph: &Graph, suite: &str, filter: &str, paths: &[&str]) -> TestFile {
    let used = BTreeSet::from_iter(paths.iter().flat_map(|path| graph.used_by(path)));
    let named = paths.iter().flat_map(|path| graph.named(path));
    TestFile {
        named: named
            .chain(paths.iter().copied())
            .map(str::to_owned)
            .collect(),
        suite: suite.to_owned(),
        filter: filter.to_owned(),
        starts_server: used
            .iter()
            .any(|file| graph.text(file).contains("tidings_bin")),
        used: used.into_iter().map(str::to_owned).collect(),
    }
}

fn javascript_files(graph: &Graph) -> Vec<TestFile> {
    let dir = format!("{JS_DIR}/test");
    let mut typed = graph.files_at(&dir);
    typed.retain(|path| path.ends_with(".ts") || path.ends_with(".tsx"));
    let mut files = vec![test_file(graph, "js", javascript::TYPES, &typed)];
    for file in javascript::files().unwrap_or_default() {
        let path = format!("{dir}/{}", file.name);
        files.push(test_file(
            graph,
            file.suite(),
            &file.name,
            &graph.files_at(&path),
        ));
    }
    files
}

fn python_files(graph: &Graph) -> Vec<TestFile> {
    let mut files = Vec::new();
    for (suite, _) in python::SUITES {
        let dir = match suite {
            "python" => format!("{PYTHON_CLIENT_DIR}/tests"),
            _ => format!("{PYTHON_DIR}/{suite}"),
        };
        // pytest loads these without an import.
        let mut implicit = graph.files_at(&format!("{dir}/conftest.py"));
        implicit.extend((suite != "python").then_some("tests/support/database_fixtures.py"));
        for path in graph.files_at(&dir) {
            let name = path.rsplit('/').next().unwrap_or(path);
            if name.starts_with("test_") && name.ends_with(".py") {
                files.push(test_file(
                    graph,
                    suite,
                    name,
                    &[&implicit[..], &[path]].concat(),
                ));
            }
        }
    }
    files
}

/// The server's own tests, with the path of their module as the filter.
fn server_files(graph: &Graph) -> Vec<TestFile> {
    let mut files = Vec::new();
    for dir in ["crates/server/src", "crates/server/tests/server"] {
        for path in graph.files_at(dir) {
            let Some(module) = path[dir.len() + 1..].strip_suffix(".rs") else {
                continue;
            };
            if graph.text(path).contains("test]") || graph.text(path).contains("::test(") {
                let filter = module.trim_end_matches("/mod").replace('/', "::") + "::";
                let file = test_file(graph, "server", &filter, &[path]);
                files.push(TestFile {
                    starts_server: true,
                    ..file
                });
            }
        }
    }
    files
}

#[cfg(test)]
mod tests;
