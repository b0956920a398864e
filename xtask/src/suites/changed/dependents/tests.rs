//! The selection for files of this repository.

use super::*;
use crate::suites::changed::git;

/// A changed file, tests that it must select, and tests that it must not. A test is written as a
/// suite, or as a suite, a colon and a file.
const CASES: &[(&str, &str, &str)] = &[
    (
        "crates/live/sql/src/lib.rs",
        "sql matcher rows web oracles:test_oracle.py queries:test_sql.py js:live.test.js",
        "wire holds browser:drafts.test.js",
    ),
    (
        "crates/live/mysql/src/lib.rs",
        "mysql queries:test_mysql.py oracles:test_oracle_mysql.py",
        "rows queries:test_policies.py",
    ),
    (
        "crates/messaging/holds/src/lib.rs",
        "holds hold-proxy web backends:test_grip.py browser:hold.test.js server:cluster::holds::",
        "events oracles server:event_log::",
    ),
    (
        "crates/messaging/events/src/lib.rs",
        "events js:event-log.test.js python:test_event_log.py server:event_log::",
        "holds backends:test_grip.py",
    ),
    (
        "crates/net/pusher/src/lib.rs",
        "web pusher:test_pusher_libraries.py",
        "oracles backends",
    ),
    (
        "tests/pusher/clients/pom.xml",
        "pusher:test_pusher_libraries.py",
        "server backends",
    ),
    (
        "crates/net/http/src/lib.rs",
        "http api:test_api.py queries:test_sql.py js:mcp.test.js server:backup::",
        "sql",
    ),
    (
        "crates/messaging/holds/tests/holds/main.rs",
        "holds",
        "web server backends",
    ),
    (
        "tests/testkit/src/lib.rs",
        "journal server:backup::",
        "sql queries",
    ),
    (
        "deploy/tidings.service",
        "commands packaging:test_deploy.py",
        "sql",
    ),
    (
        "clients/js/src/pages/script/main.ts",
        "browser:page-script.test.js js:bundle.test.js",
        "browser:offline.test.js oracles server",
    ),
    (
        "clients/js/src/backend/adapters/prisma.ts",
        "browser:orm.test.js",
        "oracles",
    ),
    (
        "clients/js/src/backend/next/swr-in-server.ts",
        "js:next-modules.test.js",
        "oracles",
    ),
    (
        "crates/content/documents/src/lib.rs",
        "documents quic server:silence::faults::",
        "sql",
    ),
    (
        "docs/guide/live-pages.md",
        "browser:demo.test.js",
        "oracles browser:drafts.test.js",
    ),
    (
        "clients/js/src/persist.ts",
        "browser:offline.test.js js:tsconfig.json",
        "browser:page-script.test.js oracles",
    ),
    (
        "clients/js/test/gallery/forms.js",
        "browser:page-check.test.js",
        "js:store.test.js",
    ),
    (
        "clients/js/package-lock.json",
        "js:store.test.js browser:drafts.test.js",
        "sql",
    ),
    (
        "clients/python/src/tidings/client.py",
        "python:test_publishing.py adapters:test_django_adapter.py",
        "browser server",
    ),
    (
        "clients/ruby/lib/tidings.rb",
        "recorders:test_rails.py",
        "python browser",
    ),
    (
        "clients/sql-vectors.json",
        "js:record-sql.test.js python:test_recording.py",
        "oracles",
    ),
    (
        "tests/support/live.py",
        "queries:test_sql.py oracles:test_oracle.py",
        "js",
    ),
    (
        "docs/errors.md",
        "source manual:test_site.py",
        "journal queries",
    ),
    (
        "docs/guide/login.md",
        "manual:test_manual.py queries:test_login.py",
        "sql oracles",
    ),
];

#[test]
fn a_file_selects_the_tests_that_depend_on_it() {
    let tracked = git(&["ls-files", "-z"]).unwrap();
    let crates = workspace::crates().unwrap();
    let graph = Graph::read(&tracked.split_terminator('\0').collect());
    let tests = Tests::new(graph, &crates);
    let mut wrong = Vec::new();
    for (path, wanted, unwanted) in CASES {
        assert!(root().join(path).exists(), "{path}");
        let mut selection = Selection::default();
        assert!(tests.select(path, &mut selection), "{path}");
        let has = |test: &&str| match test.split_once(':') {
            Some((suite, file)) => selection.is_whole(suite) || selection.has_filter(suite, file),
            None => selection.contains(test),
        };
        let missing = wanted.split(' ').filter(|test| !has(test));
        wrong.extend(missing.map(|test| format!("{path} does not select {test}")));
        let needless = unwanted.split(' ').filter(has);
        wrong.extend(needless.map(|test| format!("{path} selects {test}")));
    }
    for unknown in ["Cargo.lock", "new/file.rs", ".ci/run"] {
        if tests.select(unknown, &mut Selection::default()) {
            wrong.push(format!("{unknown} does not select everything"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
