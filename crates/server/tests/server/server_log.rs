//! The fixture fails a test whose server logs a repair or an unexpected warning.

use std::fs::File;
use std::io::Write;

use testkit::process::ServerProcess;

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

#[test]
#[should_panic(expected = "is not allowed on host")]
fn an_unexpected_warning_fails_the_test_also_in_json_and_without_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--dev", "--log-format", "json"];
    let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &flags);
    let origin = "origin: https://other.example\r\n";
    testkit::process::ask(server.http(), "GET", "/v1/whoami", origin, "").unwrap();
    drop(dir);
}

#[test]
#[should_panic(expected = "repaired a result")]
fn a_repair_fails_the_test_even_if_it_is_declared() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &["--dev"]);
    server.expect_warnings(&["repaired"]);
    let path = dir.path().join("data.log");
    let mut log = File::options().append(true).open(path).unwrap();
    let repair = "00:00:00Z  WARN rows: repaired a result that differed from the database";
    writeln!(log, "{repair}").unwrap();
    server.stop();
}
