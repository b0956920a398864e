//! What `tidings check` says about the rules of retention, beside a running server.

use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::process::ServerProcess;

use crate::token::said;

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

const RULES: &str = "[[documents.retention]]
path = '/agents/'
max_versions = 1
archived_max_age_ms = '1ms'
[[documents.retention]]
path = '/agents/Audit/'
max_versions = 1000
[[events.retention]]
scope = 'acme'
max_age_ms = '1ms'
[[events.retention]]
scope = 'acme/Audit'
max_versions = 2
";

/// Returns whether the command has succeeded, and its messages.
fn run(dir: &Path, config: &str, arguments: &[&str]) -> (bool, String) {
    fs::write(dir.join("tidings.toml"), config).unwrap();
    let mut command = Command::new(TIDINGS);
    command.args(arguments).current_dir(dir).env_clear();
    for listener in ["ADMIN", "HTTP", "MARK"] {
        command.env(format!("TIDINGS_SERVE_{listener}"), "127.0.0.1:0");
    }
    let output = command.output().unwrap();
    (output.status.success(), said(&output))
}

fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part} is not in:\n{text}");
    }
}

#[test]
fn a_check_counts_what_each_rule_removes_and_a_misspelled_rule_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    let mut server = ServerProcess::start(TIDINGS, &dir.join("tidings-data"), &["--dev"]);
    let send = |method, url: &str, body: &str| server.web(method, url, "", body).unwrap().0;
    for version in ["1", "2", "3"] {
        for name in ["audit/a.md", "b.md", "c.md"] {
            assert!(send("PUT", &format!("/v1/documents/agents/{name}"), version) < 300);
        }
        for name in ["audit/1", "carts/1"] {
            let url = format!("/v1/events/acme/{name}");
            assert!(send("POST", &url, r#"{"type":"seen"}"#) < 300);
        }
        if version == "1" {
            assert!(send("PUT", "/v1/documents/agents/old.md", "old") < 300);
            assert_eq!(send("DELETE", "/v1/documents/agents/old.md", ""), 200);
        }
    }
    let corrections = ["`path = \"/agents/audit\"`", "`scope = \"acme/audit\"`"];
    for command in [&["check"][..], &["serve", "--check"]] {
        let (is_valid, text) = run(dir, RULES, command);
        assert!(!is_valid, "{text}");
        assert_has(&text, &corrections);
        let (is_valid, text) = run(dir, &RULES.replace("Audit", "audit"), command);
        assert!(is_valid, "{text}");
        let report = [
            "tidings.toml:1: Each document in \"/agents\" keeps only its newest version, and is \
             removed 1ms after it is archived. The rule matches 4 documents, and would now remove \
             5 versions, including all of 1 document.",
            "1000 versions. The rule matches 1 document, and would now remove nothing.",
            "matches 2 aggregates, and would now remove 3 versions, including all of 1 aggregate.",
            "2 versions. The rule matches 1 aggregate, and would now remove 1 version.",
        ];
        assert_has(&text, &report);
    }
    assert_eq!(send("GET", "/v1/documents/agents/b.md/v1", ""), 200);

    server.stop();
    let config = dir.join("tidings.toml");
    fs::write(&config, RULES).unwrap();
    let flags = ["--dev", "--config", config.to_str().unwrap()];
    let server = ServerProcess::start(TIDINGS, &dir.join("tidings-data"), &flags);
    server.expect_warnings(&["matches no aggregate"]);
    for (name, status) in [("audit/a.md", 200), ("b.md", 404)] {
        let url = format!("/v1/documents/agents/{name}/v1");
        assert_eq!(server.web("GET", &url, "", "").unwrap().0, status, "{name}");
    }
}

#[test]
fn one_check_lists_every_refused_setting_and_then_the_declarations() {
    let home = tempfile::tempdir().unwrap();
    let config = "database.url = 'sqlite:app.db'
        database.bypass_row_security = ['notes']
        live.accept_secret_columns = ['token']
        limits.watches = 5
        holds.replay_age_ms = 3600
        auth.jwt_secret = '$JWT'
        pusher.shop = { id = 1, key = 'key', secret = '${SECRET}' }
        events.retention = [{ scope = 'acme', max_age_ms = 3600 }]
        queries.lost = { sql = 'select id from nowhere', policy = 'true' }";
    fs::write(home.path().join("app.db"), "").unwrap();
    for command in [&["check"][..], &["serve", "--check"]] {
        let (is_valid, text) = run(home.path(), config, command);
        let problems = text
            .lines()
            .filter_map(|line| line.strip_prefix("tidings: tidings.toml:"));
        let lines = String::from_iter(problems.map(|problem| &problem[..1]));
        assert_eq!((is_valid, &*lines), (false, "23456789"), "{text}");
    }
}
