//! Programs and data of a released version keep working. See `testdata/3a063c3/README.md`.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use serde_json::Value;
use tempfile::TempDir;
use testkit::process::{ServerProcess, ask, free_tcp_port, wait_for};
use wire::ContentHash;

use crate::web_callers::subscribe;

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");
const RELEASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/3a063c3");

#[test]
fn nothing_is_removed_from_the_released_interface() {
    let current = interface();
    let released = fs::read_to_string(format!("{RELEASE}/interface.txt")).unwrap();
    assert!(!released.is_empty());
    let removed: Vec<_> = released
        .lines()
        .filter(|line| !current.contains(*line))
        .collect();
    assert!(removed.is_empty(), "removed: {removed:#?}");
}

#[test]
fn released_documents_tokens_and_cursors_still_work() {
    let (server, _dir) = serve_fixture();
    for (path, token, status, text) in [
        ("notes/tea.md", "", 200, "# Tea\nMilk first."),
        ("notes/tea.md?version=1", "", 200, "# Tea"),
        ("old.md", "", 409, "archived"),
        ("private/plan.md", "", 401, "unauthorized"),
        ("private/plan.md", "fixture", 200, "secret"),
        ("sealed/a.md", "fixture", 403, "not-permitted"),
    ] {
        let response = server
            .web("GET", &format!("/v1/documents/{path}"), token, "")
            .unwrap();
        assert!(
            response.0 == status && response.1.contains(text),
            "{path}: {response:?}"
        );
    }
    assert!(run(&format!("lookup drinks --url {}", server.url())).contains("/notes/tea.md"));
    for (watch, operations) in [
        (
            "/ --since ac638fec368a:4",
            &["archive", "append", "publish"][..],
        ),
        ("hold:news --since d05ea15d8035:0", &["event", "event"]),
    ] {
        let (count, url) = (operations.len(), server.http_url());
        let output = run(&format!(
            "watch {watch} --fail-on-gap --exit-after {count} --token fixture --url {url}"
        ));
        let replayed = output.lines().filter_map(|line| line.split('\t').nth(1));
        assert_eq!(replayed.collect::<Vec<_>>(), operations);
    }
    server.assert_quiet(&[]);
}

#[test]
fn released_idempotency_keys_replay_their_responses() {
    let (server, _dir) = serve_fixture();
    let (tea, empty) = (ContentHash::of(b"# Tea"), ContentHash::of(b""));
    let create = "create\r\nIf-None-Match: *\r\nTidings-Meta-Tags: drinks";
    let append = format!("append\r\nIf-Match: \"{tea}\", \"{empty}\"");
    let refused = "refused\r\nIf-Match: W/\"a\"\r\nIf-None-Match: \"b\"";
    for (method, path, key, body, status) in [
        ("PUT", "notes/tea.md", create, "# Tea", 201),
        (
            "POST",
            "notes/tea.md?append&expect=1",
            &append,
            "Milk first.",
            201,
        ),
        ("PUT", "notes/tea.md", refused, "x", 412),
        ("PUT", "plain.md", "plain", "plain", 201),
        ("PUT", "plain.md", "plain", "another request", 409),
    ] {
        let headers = format!("Authorization: Bearer fixture\r\nIdempotency-Key: {key}\r\n");
        let path = format!("/v1/documents/{path}");
        let response = ask(server.http(), method, &path, &headers, body).unwrap();
        assert_eq!(response.0, status, "{key}: {response:?}");
    }
}

fn run(arguments: &str) -> String {
    let output = Command::new(TIDINGS)
        .env_clear()
        .args(arguments.split_whitespace())
        .output()
        .unwrap();
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn serve_fixture() -> (ServerProcess, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let copy = Command::new("cp")
        .args(["-RP", &format!("{RELEASE}/data")])
        .arg(&data)
        .status();
    assert!(copy.unwrap().success());
    let private = fs::Permissions::from_mode(0o600);
    fs::set_permissions(data.join(".tidings/tokens.toml"), private).unwrap();
    for journal in ["journal", "holds"] {
        rebind_segment(&data.join(format!(".tidings/{journal}/{:020}.seg", 1)));
    }
    (ServerProcess::start(TIDINGS, &data, &[]), dir)
}

/// Makes a copied journal segment look like the original; the server discards such copies.
/// Rewrites the file identity and the checksums that depend on it, as in `docs/formats.md`.
fn rebind_segment(path: &Path) {
    let (mut bytes, metadata) = (fs::read(path).unwrap(), fs::metadata(path).unwrap());
    let born = metadata
        .created()
        .unwrap_or(UNIX_EPOCH)
        .duration_since(UNIX_EPOCH)
        .unwrap();
    bytes[24..32].copy_from_slice(&metadata.ino().to_le_bytes());
    bytes[32..40].copy_from_slice(&born.as_nanos().to_le_bytes()[..8]);
    let seed = crc32c::crc32c(&bytes[..124]);
    bytes[124..128].copy_from_slice(&seed.to_le_bytes());
    let mut offset = 128;
    while let Some(header) = bytes.get_mut(offset..offset + 24) {
        let checksum = crc32c::crc32c_append(seed, &header[..20]);
        header[20..].copy_from_slice(&checksum.to_le_bytes());
        offset += 24 + u32::from_le_bytes(header[..4].try_into().unwrap()) as usize;
    }
    fs::write(path, bytes).unwrap();
}

/// The public interface of the binary, one item per line.
fn interface() -> BTreeSet<String> {
    let dir = tempfile::tempdir().unwrap();
    let (config, unused) = (dir.path().join("tidings.toml"), free_tcp_port());
    let text = format!(
        "[proxy]\nto = ['http://{unused}']\nlisten = '127.0.0.1:0'\n\
         [holds]\npublish_listen = 'off'\nnotify_url = 'postgres://user@{unused}'"
    );
    fs::write(&config, text).unwrap();
    let flags = ["--config", config.to_str().unwrap()];
    let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &flags);
    let parts = [
        commands(""),
        config_keys(),
        routes(&server),
        errors(&server),
        metrics(&server),
    ];
    parts.into_iter().flatten().collect()
}

fn commands(command: &str) -> Vec<String> {
    let mut items = vec![format!("tidings{command}")];
    let help = run(&format!("{command} -h"));
    let mut section = "";
    for line in help.lines() {
        let mut words = line
            .split_whitespace()
            .map(|word| word.trim_end_matches(','));
        if !line.starts_with(' ') {
            section = line;
        } else if section == "Commands:" {
            let name = words.next().filter(|name| *name != "help");
            items.extend(
                name.iter()
                    .flat_map(|name| commands(&format!("{command} {name}"))),
            );
        } else {
            let variable = line.split("[env: ").skip(1);
            let names = words
                .take_while(|word| word.starts_with('-'))
                .chain(variable);
            let names = names.filter_map(|name| name.split(['[', ']', '=']).next());
            items.extend(names.map(|name| format!("tidings{command} {name}")));
        }
    }
    items
}

fn config_keys() -> Vec<String> {
    let config = run("serve --print-config");
    let (mut items, mut section) = (Vec::new(), "");
    for line in config.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            [header] if header.starts_with('[') => section = header.trim_matches(['[', ']']),
            [key, "=", ..] | ["#", key, "is", "unset"] => {
                items.push(format!("key {section}.{key}"))
            }
            _ => {}
        }
    }
    items
}

fn routes(server: &ServerProcess) -> Vec<String> {
    let (_, json) = server.web("GET", "/v1/openapi.json", "", "").unwrap();
    let api: Value = serde_json::from_str(&json).unwrap();
    let mut items = Vec::new();
    for (path, methods) in api["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            items.push(format!("route {method} {path}"));
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                items.push(format!("route {method} {path} {}", parameter["name"]));
            }
        }
    }
    items
}

fn errors(server: &ServerProcess) -> Vec<String> {
    let (_, page) = server.web("GET", "/v1/docs", "", "").unwrap();
    let (_, list) = page.split_once("id=\"errors\"").unwrap();
    let terms = list
        .split("<dt><code>")
        .filter_map(|entry| entry.split_once("</dt>"));
    terms
        .map(|(term, _)| format!("error {}", term.replace("</code>", "")))
        .collect()
}

/// The name of each series, followed by the names of its labels.
fn metrics(server: &ServerProcess) -> Vec<String> {
    // Some series exist only after their first use.
    run(&format!("list --url {}", server.url()));
    run(&format!(
        "watch / --since 0:1 --until-caught-up --url {}",
        server.http_url()
    ));
    subscribe(server, "unknown", "/");
    let scrape = || server.admin_get("/metrics").unwrap().1;
    wait_for("a stream to end", || {
        scrape().contains("tidings_stream_ended_total")
    });
    let describe = |line: &str| {
        let (series, _) = line.rsplit_once(' ').unwrap();
        let names = series
            .split(['{', ','])
            .filter_map(|part| part.split('=').next());
        format!("metric {}", names.collect::<Vec<_>>().join(" "))
    };
    scrape()
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(describe)
        .collect()
}
