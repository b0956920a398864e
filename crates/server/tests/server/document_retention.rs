//! `[[documents.retention]]` through the binary.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use testkit::minio::{BUCKET, Minio};
use testkit::process::{ServerProcess, wait_for};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

const RULES: &str = "
[[documents.retention]]
path = '/notes/'
max_versions = 2
archived_max_age_ms = '1ms'
";

fn start(home: &Path, environment: &[(String, String)]) -> ServerProcess {
    let config = home.join("tidings.toml");
    fs::write(&config, RULES).unwrap();
    let arguments = ["--dev", "--config", config.to_str().unwrap()];
    ServerProcess::start_with_env(TIDINGS, &home.join("data"), &arguments, environment)
}

fn status(server: &ServerProcess, path: &str) -> u16 {
    let url = format!("/v1/documents{path}");
    server.web("GET", &url, "", "").unwrap().0
}

/// Returns the new version.
fn publish(server: &ServerProcess, path: &str, body: &str) -> Value {
    let url = format!("/v1/documents{path}");
    let (_, response) = server.web("PUT", &url, "", body).unwrap();
    serde_json::from_str::<Value>(&response).unwrap()["version"].take()
}

fn check_rules(server: &mut ServerProcess) {
    for body in ["one", "two", "three"] {
        publish(server, "/notes/a.md", body);
    }
    assert_eq!(status(server, "/notes/a.md/v1"), 404);
    assert_eq!(status(server, "/notes/a.md/v2"), 200);
    let archived = server.web("DELETE", "/v1/documents/notes/a.md", "", "");
    assert_eq!(archived.unwrap().0, 200);
    wait_for("the removal", || status(server, "/notes/a.md") == 404);
    assert_eq!(status(server, "/notes/a.md/v3"), 404);
    server.kill();
    server.restart();
    assert_eq!(publish(server, "/notes/a.md", "new"), 4);
}

#[test]
fn rules_apply_to_files() {
    let home = tempfile::tempdir().unwrap();
    check_rules(&mut start(home.path(), &[]));
}

#[test]
fn rules_apply_to_a_bucket() {
    testkit::needs!("minio");
    let minio = Minio::shared();
    let home = tempfile::tempdir().unwrap();
    let prefix = home.path().file_name().unwrap().to_str().unwrap();
    let store = format!("s3://{BUCKET}/retention{prefix}");
    let mut environment = minio.environment();
    environment.push(("TIDINGS_DOCUMENTS_STORE".into(), store));
    check_rules(&mut start(home.path(), &environment));
}

struct Mirror(Child);

impl Drop for Mirror {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_mirror_publishes_a_file_that_returns_after_its_document_was_removed() {
    let home = tempfile::tempdir().unwrap();
    let server = start(home.path(), &[]);
    let folder = home.path().join("folder");
    fs::create_dir(&folder).unwrap();
    for name in ["a.md", "b.md"] {
        fs::write(folder.join(name), "text").unwrap();
    }
    let mut command = Command::new(TIDINGS);
    command.args([
        "import",
        ".",
        "/notes",
        "--watch",
        "--insecure",
        "--url",
        &server.url(),
    ]);
    command
        .current_dir(&folder)
        .env("TIDINGS_HOME", home.path());
    let _mirror = Mirror(
        command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    wait_for("the import", || status(&server, "/notes/a.md") == 200);
    fs::remove_file(folder.join("a.md")).unwrap();
    wait_for("the removal", || status(&server, "/notes/a.md") == 404);
    fs::write(folder.join("a.md"), "text").unwrap();
    wait_for("the new document", || {
        status(&server, "/notes/a.md/v2") == 200
    });
}
