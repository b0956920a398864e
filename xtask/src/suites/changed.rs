//! `cargo xtask test --changed`: the suites that a set of changed files needs.
//!
//! A path in [`RULES`] selects the tests that are most likely to notice a mistake in it. Any other
//! file of a crate selects all that the crate can affect, and an unknown path selects everything.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::Context;

use super::selection::Selection;
use super::{client_suites, names};
use crate::clients::{JS_DIR, PYTHON_DIR};
use crate::steps::root;
use crate::workspace::{self, Crate};

/// The start of a path, and its suites. A suite's name can be followed by a colon and a filter.
type Rule = (&'static str, &'static str);

/// The first rule that matches applies.
const RULES: &[Rule] = &[
    ("crates/live/sql/src/", "sql matcher rows oracles"),
    ("crates/live/matcher/", "matcher rows oracles"),
    ("crates/live/rows/src/", "rows oracles queries"),
    ("crates/live/shapes/src/", "shapes queries"),
    ("crates/client/src/", "client commands relay"),
    ("crates/web/assets/page.js", PAGE_SCRIPT),
    (
        "crates/content/library/assets/client.js",
        "js:bundle.test.js",
    ),
    ("clients/js/src/adapters/", "js browser:orm.test.js"),
    ("clients/js/src/bindings/", "js browser:bindings.test.js"),
    // The library uses the morph too.
    ("clients/js/src/page/morph/", "js browser"),
    ("clients/js/src/page/", PAGE_SCRIPT),
    ("clients/js/src/page-check", PAGE_CHECK),
    ("clients/js/src/page.ts", "js browser"),
    ("clients/js/src/editing.ts", "js browser"),
    ("clients/js/src/fallback", "js browser"),
    ("clients/js/src/livewire/", "js browser:livewire.test.js"),
    ("clients/js/src/next", "js browser"),
    ("clients/js/src/queries/", "js browser"),
    ("clients/js/src/reads/", "js browser"),
    ("clients/js/src/persist", "js browser:offline.test.js"),
    ("clients/js/src/record", "js browser recorders"),
    ("clients/js/src/refetch/", "js browser"),
    ("clients/js/src/", "js"),
    ("clients/js/README.md", "browser:package.test.js"),
    ("clients/js/DEVELOPING.md", ""),
    (
        "clients/js/test/front-ends/",
        "browser:front-ends.test.js browser:drafts.test.js",
    ),
    ("clients/js/test/gallery/", PAGE_CHECK),
    ("clients/js/test/record/", "js browser recorders"),
    ("clients/js/", "js browser"),
    ("clients/php/", "recorders:laravel recorders:php"),
    ("clients/python/src/tidings/django/", PYTHON_RECORDERS),
    ("clients/python/src/tidings/gateway/", PYTHON_RECORDERS),
    ("clients/python/src/tidings/orm/", PYTHON_RECORDERS),
    ("clients/python/src/tidings/recording/", PYTHON_RECORDERS),
    ("clients/python/src/tidings/sqlalchemy/", PYTHON_RECORDERS),
    ("clients/python/src/tidings/asgi", PYTHON_RECORDERS),
    ("clients/python/src/tidings/wsgi", PYTHON_RECORDERS),
    (
        "clients/python/README.md",
        "python packaging:test_installing.py",
    ),
    ("clients/python/", "python"),
    ("clients/csp-vectors.json", "commands js python recorders"),
    ("clients/recorder-rules.json", "js python recorders"),
    ("clients/ruby/", "recorders:rails"),
    ("clients/session-vectors.json", "recorders"),
    ("clients/settings-vectors.json", "js python recorders"),
    ("clients/sql-vectors.json", "js python recorders"),
    ("clients/subscriber-scripts.json", "client js python"),
    ("examples/chat/", "backends:test_chat.py manual:chat"),
    ("examples/helpdesk/", "adapters:test_helpdesk_adapter.py"),
    ("examples/orders/", "browser:orders.test.js"),
    ("examples/tracker/", "browser:tracker.test.js"),
    ("xtask/src/dist", "xtask packaging"),
    // Only `cargo xtask compare` runs these.
    ("tests/releases/", ""),
    (
        "tests/support/",
        "python api backends queries oracles adapters recorders packaging manual",
    ),
    // Tests compare these pages with the code, or run their samples.
    ("README.md", "bench manual:README.md"),
    ("docs/benchmarks", "bench"),
    (
        "docs/configuration.md",
        "server:config:: http xtask:tidy:: xtask:messages::",
    ),
    ("docs/errors.md", "source"),
    ("docs/guide/installing.md", "packaging:test_installing.py"),
    (
        "docs/guide/login.md",
        "js:login-recipes.test.js browser:login.test.js queries:test_login.py",
    ),
    (
        "docs/guide/signed-stream-urls.md",
        "browser:hold.test.js backends:test_signed.py",
    ),
    ("docs/limits.md", "http xtask:tidy:: xtask:messages::"),
    ("docs/metrics.md", "server:cluster::metrics::"),
    (
        "docs/operations/production.md",
        "backends:test_production.py",
    ),
    ("docs/reference/documents.md", "js:mcp-editing.test.js"),
    ("docs/reference/mcp.md", "js:mcp-editing.test.js"),
    ("docs/", SITE),
    ("llms.txt", SITE),
    ("site/", SITE),
];

const PAGE_SCRIPT: &str = "js browser:page-morph.test.js browser:page-script.test.js \
    browser:page-safety.test.js browser:page-live.test.js browser:page-check.test.js \
    browser:page-setup.test.js browser:scenarios.test.js adapters:test_helpdesk_adapter.py \
    browser:page-busy.test.js browser:page-conflicts.test.js";

const PAGE_CHECK: &str = "browser:page-check.test.js browser:page-check-damage.test.js \
    browser:page-check-command.test.js browser:page-check-steady.test.js";

const PYTHON_RECORDERS: &str = "python adapters recorders";

/// Checks the manual's links, contents, length and code samples.
const SITE: &str = "manual:test_site.py manual:test_samples.py manual:test_excerpts.py";

/// The directories whose pages `test_manual.py` follows.
const GUIDE_DIRS: [&str; 2] = ["docs/guide/", "docs/operations/"];

/// Asks Git what has changed, and prints the selection with its reasons.
pub(super) fn select(since: Option<&str>, crates: &[Crate]) -> anyhow::Result<Selection> {
    let exists = |name: &&str| git(&["rev-parse", "--verify", name]).is_ok();
    let default = || ["origin/main", "main"].into_iter().find(exists);
    let revision = since.or_else(default).unwrap_or("HEAD");
    let base = git(&["merge-base", "--end-of-options", revision, "HEAD"]);
    let base = base.with_context(|| format!("find where HEAD branched off `{revision}`"))?;
    let tracked = git(&["diff", "--name-only", "--no-renames", "-z", &base, "--"])?;
    let listed = tracked + &git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
    let paths = BTreeSet::from_iter(listed.split_terminator('\0'));
    println!(
        "changed files: {}, since {base:.8} (the merge base of HEAD and {revision})",
        paths.len()
    );
    if let Some(unknown) = paths.iter().find(|path| suites(path, crates).is_none()) {
        println!("no rule covers {unknown}, so everything runs");
    }
    let selection = selection(paths.iter().copied(), crates);
    if paths.is_empty() {
        println!("suites: none; to include earlier commits, pass `--since REV`");
    } else {
        println!("suites: {selection}");
    }
    Ok(selection)
}

fn git(arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new("git");
    command.args(arguments).current_dir(root());
    Ok(tools::output(&mut command)?)
}

fn selection<'a>(paths: impl IntoIterator<Item = &'a str>, crates: &[Crate]) -> Selection {
    let mut selection = Selection::default();
    for path in paths {
        let everything = || names(crates).into_iter().map(str::to_owned).collect();
        for entry in suites(path, crates).unwrap_or_else(everything) {
            match entry.split_once(':') {
                Some((suite, filter)) => selection.add(suite, Some(filter)),
                None => selection.add(&entry, None),
            }
        }
    }
    selection
}

/// The suites for one path, in the notation of [`Rule`]. Returns `None` if the path is unknown.
fn suites(path: &str, crates: &[Crate]) -> Option<Vec<String>> {
    if let Some((folder, _)) = strip_dir(path, PYTHON_DIR).and_then(|rest| rest.split_once('/'))
        && client_suites().any(|(suite, _)| suite == folder)
    {
        return Some(vec![folder.to_owned()]);
    }
    if let Some(file) = strip_dir(path, JS_DIR).and_then(|rest| strip_dir(rest, "test"))
        && file.ends_with(".test.js")
    {
        return Some(vec![format!("js:{file}"), format!("browser:{file}")]);
    }
    // Markdown files in a crate are test data.
    let is_page = path.ends_with(".md") && !path.starts_with("crates/");
    let mut suites = first_match(RULES, path)
        .or_else(|| affected_by_crate(path, crates))
        .or_else(|| is_page.then(Vec::new))?;
    if is_page {
        suites.extend(SITE.split(' ').map(str::to_owned));
    }
    if is_page && GUIDE_DIRS.iter().any(|dir| path.starts_with(dir)) {
        suites.push(format!("manual:{path}"));
    }
    if path.ends_with(".rs") {
        suites.extend(["xtask:tidy::", "xtask:crate_graph::"].map(str::to_owned));
    }
    if path.ends_with("Cargo.toml") {
        // Its tests also check the features that each build resolves.
        suites.push("xtask".to_owned());
    }
    Some(suites)
}

fn first_match(rules: &[Rule], path: &str) -> Option<Vec<String>> {
    let (_, suites) = rules.iter().find(|(start, _)| path.starts_with(start))?;
    Some(suites.split_whitespace().map(str::to_owned).collect())
}

/// Every suite that a file of a crate can affect. Returns `None` if the path is in no crate.
fn affected_by_crate(path: &str, crates: &[Crate]) -> Option<Vec<String>> {
    let path = root().join(path);
    let changed = crates.iter().find(|member| path.starts_with(&member.dir))?;
    if path.starts_with(changed.dir.join("tests")) {
        return Some(vec![changed.name().to_owned()]);
    }
    let mut suites = workspace::dependents(crates, changed);
    if suites.contains("server") {
        for (name, _) in client_suites() {
            suites.insert(name);
        }
    }
    Some(suites.into_iter().map(str::to_owned).collect())
}

fn strip_dir<'a>(path: &'a str, dir: &str) -> Option<&'a str> {
    path.strip_prefix(dir)?.strip_prefix('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(paths: &[&str]) -> Selection {
        selection(paths.iter().copied(), &workspace::crates().unwrap())
    }

    #[test]
    fn a_known_path_selects_only_its_suites() {
        let cases = [
            (
                "crates/live/sql/src/scan.rs",
                "matcher, oracles, rows, sql, xtask (crate_graph::, tidy::)",
            ),
            (
                "crates/live/matcher/src/lib.rs",
                "matcher, oracles, rows, xtask (crate_graph::, tidy::)",
            ),
            (
                "crates/messaging/holds/tests/holds/main.rs",
                "holds, xtask (crate_graph::, tidy::)",
            ),
            ("bench/Cargo.toml", "bench, xtask"),
            ("tests/oracles/test_oracle.py", "oracles"),
            ("clients/js/src/store.ts", "js"),
            (
                "clients/js/test/a.test.js",
                "browser (a.test.js), js (a.test.js)",
            ),
            ("clients/python/src/tidings/client.py", "python"),
            (
                "docs/guide/a.md",
                "manual (docs/guide/a.md, test_excerpts.py, test_samples.py, test_site.py)",
            ),
            (
                "docs/errors.md",
                "manual (test_excerpts.py, test_samples.py, test_site.py), source",
            ),
            (
                "CHANGELOG.md",
                "manual (test_excerpts.py, test_samples.py, test_site.py)",
            ),
        ];
        for (path, expected) in cases {
            assert_eq!(select(&[path]).to_string(), expected, "{path}");
        }
    }

    #[test]
    fn a_crate_without_a_rule_selects_all_that_depends_on_it() {
        let selection = select(&["crates/content/views/src/lib.rs"]);
        for suite in ["views", "web", "server", "browser", "api"] {
            assert!(selection.is_whole(suite), "{suite} is not in {selection}");
        }
        assert!(!selection.contains("wire"), "{selection}");
    }

    #[test]
    fn an_unknown_path_selects_every_test_whatever_else_has_changed() {
        let crates = workspace::crates().unwrap();
        for unknown in ["Cargo.lock", "new/file.rs", "crates/removed/src/lib.rs"] {
            let paths = ["docs/guide/a.md", unknown, "docs/guide/b.md"];
            let selection = selection(paths, &crates);
            let is_whole = |suite: &&str| selection.is_whole(suite);
            assert!(
                names(&crates).iter().all(is_whole),
                "{unknown}: {selection}"
            );
        }
    }

    #[test]
    fn the_rules_name_only_suites_and_test_files_that_exist() {
        let crates = workspace::crates().unwrap();
        let dirs = super::super::python::SUITES.map(|(suite, _)| format!("{PYTHON_DIR}/{suite}"));
        let rules = RULES.iter();
        for entry in rules.flat_map(|(_, suites)| suites.split_whitespace()) {
            let (suite, filter) = entry.split_once(':').unwrap_or((entry, ""));
            assert!(names(&crates).contains(&suite), "{entry}");
            let is_in = |dir: &String| root().join(dir).join(filter).exists();
            assert!(
                !filter.ends_with(".py") || dirs.iter().any(is_in),
                "{entry}"
            );
            assert!(
                !filter.ends_with(".js") || is_in(&format!("{JS_DIR}/test")),
                "{entry}"
            );
        }
    }
}
