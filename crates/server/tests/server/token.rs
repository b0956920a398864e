//! The `tidings token` commands as a person meets them.

use std::path::Path;
use std::process::{Command, Output};

use testkit::process::{ServerProcess, ask};

pub(crate) fn token(data: &Path, arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_tidings"))
        .arg("token")
        .args(arguments)
        .arg("--data")
        .arg(data)
        .output()
        .unwrap()
}

pub(crate) fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

pub(crate) fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_place_is_closed_by_its_first_reader_listed_and_opened_by_a_command() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let made = token(
        &data,
        &["add", "--read", "/private/**", "--label", "reader"],
    );
    assert_eq!(printed(&made).trim_end().len(), 64);
    assert!(
        said(&made).contains("/private/** is now protected"),
        "{}",
        said(&made)
    );
    let listed = printed(&token(&data, &["list"]));
    assert_eq!(
        listed,
        "token\treader\tread /private/**\tpublish nothing\texpires never\n\
         closed\t/private/**\treaders reader\n"
    );
    let held = token(&data, &["open", "/private/**"]);
    assert_eq!(held.status.code(), Some(1));
    assert!(
        said(&held).contains("reader; revoke them first"),
        "{}",
        said(&held)
    );
    let revoked = said(&token(&data, &["revoke", "reader"]));
    assert!(revoked.contains("/private/** stays protected"), "{revoked}");
    assert_eq!(
        printed(&token(&data, &["list"])),
        "closed\t/private/**\treaders nobody\n"
    );
    assert!(token(&data, &["open", "/private/**"]).status.success());
    assert_eq!(
        printed(&token(&data, &["list", "--json"])),
        "{\"closed\":[],\"public\":[\"/private/**\"],\"tokens\":[]}\n"
    );
}

#[test]
fn a_pattern_that_never_matches_is_refused_with_the_fix() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let refused = token(&data, &["add", "--read", "private/**"]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(
        said(&refused).contains("use `/private/**`"),
        "{}",
        said(&refused)
    );
    assert!(!data.exists());
}

#[test]
fn what_is_not_there_or_good_for_nothing_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let refusals: [(&[&str], &str); 4] = [
        (&["revoke", "nobody"], "token `nobody` does not exist"),
        (
            &["close", "/notes/**"],
            "was not opened with `tidings token open`; opened paths: none",
        ),
        (&["add"], "pass --read GLOB, --publish GLOB or both"),
        (
            &[
                "add",
                "--publish",
                "/**",
                "--expires",
                "2020-01-01T00:00:00Z",
            ],
            "is in the past",
        ),
    ];
    for (arguments, expected) in refusals {
        let refused = token(&dir.path().join("data"), arguments);
        assert_eq!(refused.status.code(), Some(1));
        assert!(said(&refused).contains(expected), "{}", said(&refused));
    }
}

#[test]
fn messages_report_new_directories_braces_and_overlapping_patterns() {
    let dir = tempfile::tempdir().unwrap();
    let run = |line: &str| said(&token(dir.path(), &line.split(' ').collect::<Vec<_>>()));
    assert!(run("add --read /p/").contains("new data directory"));
    assert!(!run("add --read /p/d/ --label d").contains("now protected"));
    assert!(!run("revoke d").contains("no token can read"));
    assert!(run("open /p/d/").contains("/p/d/** is now public."));
    assert!(run("open /").contains("/** is now public, except for /p/**."));
    assert!(run("add --read /").contains("/p/d/** stays public."));
    assert!(run("close /p/d/").contains("still public: /**."));
    assert!(run("add --read /{a,b}/**").contains("match literally"));
}

#[test]
fn a_rotated_token_has_the_permissions_and_the_idempotency_keys_of_its_predecessor() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let run = |line: &str| printed(&token(&data, &Vec::from_iter(line.split(' '))));
    let first = run("add --publish /a/ --label first");
    let other = run("add --publish /a/ --label other");
    let second = run("rotate first --label second");
    let third = run("rotate second");
    let server = ServerProcess::start(env!("CARGO_BIN_EXE_tidings"), &data, &[]);
    let write = |token: &str, path: &str| {
        let token = token.trim();
        let headers = format!("Authorization: Bearer {token}\r\nIdempotency-Key: k\r\n");
        let path = format!("/v1/documents{path}?append");
        ask(server.http(), "POST", &path, &headers, "x").unwrap()
    };
    let created = server.web("PUT", "/v1/documents/a/a.md", first.trim(), "a");
    assert_eq!(created.unwrap().0, 201);
    let appended = write(&first, "/a/a.md");
    assert_eq!(appended.0, 201);
    run("revoke first");
    assert_eq!(write(&second, "/a/a.md"), appended);
    assert_eq!(write(&third, "/a/a.md"), appended);
    assert_ne!(write(&other, "/a/a.md"), appended);
    assert_eq!(write(&third, "/b.md").0, 403);
}
