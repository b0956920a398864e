//! The access that the server grants is the access that its commands report.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use testkit::process::{ServerProcess, ask};

use crate::token::{printed, said, token};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");
const DOCUMENT: &str = "/v1/documents/private/deep/a.md";
const NOBODY: u32 = 65534;

pub(crate) fn add_token(data: &Path, label: &str, pattern: &str) -> String {
    let added = token(
        data,
        &[
            "add",
            "--label",
            label,
            "--read",
            pattern,
            "--publish",
            pattern,
        ],
    );
    assert!(added.status.success(), "{added:?}");
    printed(&added).trim().to_owned()
}

#[test]
fn token_commands_apply_to_the_next_request_of_a_default_server() {
    for pattern in ["/private/**", "/private/", "/private", "/"] {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let server = ServerProcess::start(TIDINGS, &data, &[]);
        let get = |token: &str| server.web("GET", DOCUMENT, token, "").unwrap().0;
        let put = |token: &str| server.web("PUT", DOCUMENT, token, "text").unwrap().0;
        assert_eq!(put(""), 201);
        let first = add_token(&data, "first", pattern);
        assert_eq!(
            [get(""), put(""), get(&first), put(&first)],
            [401, 401, 200, 200],
            "{pattern}"
        );

        let second = add_token(&data, "second", pattern);
        let mut fetch = Command::new(TIDINGS);
        fetch.args([
            "fetch",
            "/private/deep/a.md",
            "--insecure",
            "--token",
            &second,
        ]);
        assert_eq!(
            printed(&fetch.args(["--url", &server.url()]).output().unwrap()),
            "text"
        );

        token(&data, &["revoke", "first"]);
        assert_eq!(get(&first), 401);
        token(&data, &["revoke", "second"]);
        assert!(token(&data, &["open", pattern]).status.success());
    }
}

#[test]
fn a_directory_pattern_in_an_existing_file_causes_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    add_token(&data, "old", "/private/**");
    for name in ["tokens.toml", "closed.toml"] {
        let file = data.join(".tidings").join(name);
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("**", "")).unwrap();
    }
    let doctor = Command::new(TIDINGS)
        .args(["doctor", "--data"])
        .arg(&data)
        .output();
    let server = ServerProcess::start(TIDINGS, &data, &[]);
    server.expect_warnings(&["matches only the directory"]);
    for output in [
        server.log(),
        said(&token(&data, &["list"])),
        printed(&doctor.unwrap()),
    ] {
        assert!(output.contains("use `/private/**`"), "{output}");
    }
}

#[test]
fn only_an_explicit_dev_server_accepts_forwarded_requests() {
    for (flags, expected) in [(&[][..], 403), (&["--dev"], 200)] {
        let dir = tempfile::tempdir().unwrap();
        let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), flags);
        assert_eq!(server.web("PUT", DOCUMENT, "", "text").unwrap().0, 201);
        for name in ["Forwarded", "X-Forwarded-For", "X-Real-IP", "Via"] {
            let header = format!("{name}: proxy\r\n");
            let (status, body) = ask(server.http(), "PUT", DOCUMENT, &header, "text").unwrap();
            assert_eq!(status, expected, "{name}: {body}");
        }
    }
}

#[test]
fn token_files_belong_to_the_owner_of_the_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    if rustix::process::geteuid().is_root() {
        chown(dir.path(), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let owner = |name: &str| fs::metadata(dir.path().join(name)).unwrap().uid();
    for label in ["creates", "replaces"] {
        add_token(dir.path(), label, &format!("/{label}/**"));
        for name in [".tidings", ".tidings/tokens.toml", ".tidings/closed.toml"] {
            assert_eq!(owner(name), owner(""), "{name}");
        }
    }
}

#[test]
fn an_unreadable_lost_and_found_directory_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    fs::create_dir_all(data.join(".tidings")).unwrap();
    fs::create_dir(data.join("lost+found")).unwrap();
    fs::set_permissions(data.join("lost+found"), fs::Permissions::from_mode(0o0)).unwrap();
    fs::write(data.join("a.md"), "text").unwrap();
    // Root can read everything, and another user may be unable to reach the target directory.
    let binary = dir.path().join("tidings");
    testkit::process::copy("-R", TIDINGS, &binary);
    let mut import = Command::new(binary);
    if rustix::process::geteuid().is_root() {
        for path in [dir.path(), &data, &data.join(".tidings")] {
            chown(path, Some(NOBODY), None).unwrap();
        }
        import.uid(NOBODY);
    }
    let output = import
        .args(["import", "--yes"])
        .arg(&data)
        .output()
        .unwrap();
    fs::remove_dir(data.join("lost+found")).unwrap();
    assert!(
        output.status.success() && data.join("a.md").is_symlink(),
        "{output:?}"
    );
}
