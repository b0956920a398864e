//! The access that the server grants is the access that its commands report.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use testkit::process::{ServerProcess, ask, wait_for};

use crate::relay::relay;
use crate::token::{printed, said, token};
use crate::web_callers::{self, SECRET, in_an_hour, web_token};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");
const DOCUMENT: &str = "/v1/documents/private/deep/a.md";
const NOBODY: u32 = 65534;

/// The number of ways that [`anonymous_reads`] tries.
const READS: usize = 12;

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
        assert_eq!(put(""), 403);
        let first = add_token(&data, "first", pattern);
        assert_eq!(
            [get(""), put(""), put(&first), get(&first)],
            [401, 401, 201, 200],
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

/// Reads the note `/blog/tea.md` without a token, in every way. Returns the ways that show it.
fn anonymous_reads(server: &ServerProcess) -> Vec<String> {
    let mut responses = Vec::new();
    for path in [
        "/v1/documents/blog/tea.md",
        "/v1/documents/blog/",
        "/v1/lookup",
        "/v1/search?q=oolong",
        "/library/blog/tea.md",
    ] {
        let (status, body) = server.web("GET", path, "", "").unwrap();
        responses.push((path.to_owned(), status == 200, body));
    }
    let call = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call",
        "params":{"name":"read_document","arguments":{"path":"/blog/tea.md"}}}"#;
    let headers = "content-type: application/json\r\n\
                   accept: application/json, text/event-stream\r\n";
    let (_, body) = ask(server.http(), "POST", "/mcp", headers, call).unwrap();
    responses.push(("MCP".to_owned(), body.contains("Oolong"), body));
    for url in [server.url(), server.http_url()] {
        for line in ["fetch /blog/tea.md", "lookup", "watch / --until-caught-up"] {
            let mut command = Command::new(TIDINGS);
            command.args(line.split(' '));
            let output = command
                .args(["--insecure", "--url", &url])
                .output()
                .unwrap();
            let way = format!("{line} {url}");
            responses.push((way, output.status.success(), printed(&output)));
        }
    }
    assert_eq!(responses.len(), READS);
    assert!(responses.iter().all(|it| !it.2.contains("Salary")));
    let shown = responses
        .into_iter()
        .filter(|it| it.1 || it.2.contains("Oolong"));
    shown.map(|(way, ..)| way).collect()
}

#[test]
fn a_server_without_configuration_grants_nothing_until_it_is_declared() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut server = ServerProcess::new(TIDINGS, &data, &[], &[]).with_private_documents();
    server.restart();
    let (status, body) = server.web("PUT", DOCUMENT, "", "text").unwrap();
    assert!(status == 403 && body.contains("--dev"), "{body}");
    for url in [server.url(), server.http_url()] {
        let mut archive = Command::new(TIDINGS);
        archive.args(["archive", "/a.md", "--insecure", "--url", &url]);
        let refusal = said(&archive.output().unwrap());
        assert!(refusal.contains("--dev"), "{refusal}");
    }
    let (status, body) = server.web("GET", DOCUMENT, "", "").unwrap();
    assert!(status == 401 && body.contains("documents.public"), "{body}");

    let writer = printed(&token(&data, &["add", "--publish", "/**"]));
    for (path, text) in [("blog/tea.md", "# Oolong"), ("pay.md", "# Salary\nOolong")] {
        let path = format!("/v1/documents/{path}");
        assert_eq!(
            server.web("PUT", &path, writer.trim(), text).unwrap().0,
            201
        );
    }
    let relay_token = printed(&token(&data, &["add", "--relay"]));
    let flags = ["--upstream", &server.url(), "--token", &relay_token];
    let mut relay = relay(&dir.path().join("relay"), &flags);
    relay.wait_until_ready();
    for server in [&server, &relay] {
        assert_eq!(anonymous_reads(server), [""; 0]);
    }
    assert!(token(&data, &["open", "/blog/"]).status.success());
    for server in [&server, &relay] {
        wait_for("the public note", || anonymous_reads(server).len() == READS);
    }
}

#[test]
fn neither_a_public_root_nor_a_token_for_all_documents_opens_another_source() {
    let dir = tempfile::tempdir().unwrap();
    let all = add_token(&dir.path().join("data"), "all", "/**");
    let config = dir.path().join("tidings.toml");
    fs::write(&config, "[channels.room]\npolicy = 'false'\nevents = ['e']").unwrap();
    let flags = ["--config", config.to_str().unwrap()];
    let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &flags);
    for line in [
        "emit channel:room e",
        "watch channel:room --until-caught-up",
        "hold publish prices 1",
        "watch hold:prices --until-caught-up",
        "events list",
    ] {
        for token in ["", &all] {
            let mut command = Command::new(TIDINGS);
            command.args(line.split(' '));
            command.args(["--url", &server.http_url(), "--token", token]);
            let output = command.output().unwrap();
            assert_eq!(output.status.code(), Some(4), "{line}: {output:?}");
        }
    }
}

#[test]
fn a_dev_server_accepts_forwarded_requests_but_its_relay_needs_the_flag_too() {
    let dir = tempfile::tempdir().unwrap();
    let origin = ServerProcess::start(TIDINGS, &dir.path().join("data"), &["--dev"]);
    let mut relay = relay(&dir.path().join("relay"), &["--upstream", &origin.url()]);
    relay.wait_until_ready();
    for (server, expected) in [(&relay, 403), (&origin, 200)] {
        for name in ["Forwarded", "X-Forwarded-For", "X-Real-IP", "Via"] {
            let header = format!("{name}: proxy\r\n");
            let (status, body) = ask(server.http(), "GET", "/v1/whoami", &header, "").unwrap();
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

#[test]
fn a_valid_jwt_is_not_called_invalid_where_documents_need_a_token() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    add_token(&data, "admin", "/**");
    let server = web_callers::start(&dir, &format!("auth.jwt_secret = {SECRET:?}\n"));
    let jwt = web_token(SECRET, &json!({ "sub": "ada", "exp": in_an_hour() }));
    for (method, path) in [("GET", DOCUMENT), ("PUT", DOCUMENT), ("GET", "/v1/search")] {
        let (status, body) = server.web(method, path, &jwt, "").unwrap();
        assert!(status == 403 && body.contains("a JWT or a login"), "{body}");
        assert_eq!(server.web(method, path, "", "").unwrap().0, 401);
    }
    let frames = web_callers::subscribe(&server, &jwt, "doc:/private/");
    assert!(frames.contains("a JWT or a login"), "{frames}");
}

#[test]
fn a_search_of_a_protected_root_names_the_cause_and_the_fix() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    add_token(&data, "admin", "/**");
    let tenant = add_token(&data, "tenant", "/private/**");
    let server = ServerProcess::start(TIDINGS, &data, &[]);
    server.web("PUT", DOCUMENT, &tenant, "tea").unwrap();
    for path in ["/v1/search?q=tea", "/v1/lookup", "/v1/documents/"] {
        let (status, body) = server.web("GET", path, &tenant, "").unwrap();
        assert!(status == 403 && body.contains("such as `/**`"), "{body}");
    }
    let own = server.web("GET", "/v1/search?q=tea&in=/private/", &tenant, "");
    assert_eq!(own.unwrap().0, 200);
}
