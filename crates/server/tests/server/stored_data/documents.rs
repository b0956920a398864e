//! The documents, tokens and held messages that release `3a063c3` stored.

use tempfile::TempDir;
use testkit::process::{ServerProcess, ask};
use wire::ContentHash;

use super::{TIDINGS, copy_data, run};

#[test]
fn documents_tokens_and_cursors_still_work() {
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
}

#[test]
fn idempotency_keys_replay_their_responses() {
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

fn serve_fixture() -> (ServerProcess, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    copy_data("3a063c3", &data);
    (ServerProcess::start(TIDINGS, &data, &[]), dir)
}
