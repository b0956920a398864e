//! A live endpoint and each of the five sources, from a write to its subscriber, on SQLite.

use serde_json::{Value, json};
use testkit::process::{ServerProcess, free_tcp_port, wait_for};

use crate::cluster::holds::{Client, start_backend};
use crate::cluster::live_query::{Ndjson, QueryRows};
use crate::database::project::{CONFIG, Project};

const RENAME: &str = "update tasks set title = title || '!' where id = 3";

fn start(settings: &str) -> (Project, ServerProcess) {
    let mut project = Project::new();
    project.write("tidings.toml", &format!("{settings}\n{CONFIG}"));
    let server = project.serve(&["--dev"]);
    (project, server)
}

fn request(server: &ServerProcess, method: &str, path: &str, body: &Value) -> Value {
    let (status, text) = server.web(method, path, "", &body.to_string()).unwrap();
    assert!(status < 300, "{method} {path}: {status} {text}");
    serde_json::from_str(&text).unwrap_or_default()
}

/// Returns once the server has acknowledged the subscription.
fn subscribe(server: &ServerProcess, scope: &str) -> Ndjson {
    let mut stream = Ndjson::open(server.http(), scope, None).unwrap();
    wait_for("the acknowledgement", || stream.poll().unwrap().is_some());
    stream
}

/// The next frame that has `field`.
fn next_with(stream: &mut Ndjson, field: &str) -> Value {
    let mut found = None;
    wait_for(field, || {
        found = stream
            .poll()
            .unwrap()
            .filter(|frame| frame.get(field).is_some());
        found.is_some()
    });
    found.unwrap()
}

#[test]
fn a_live_endpoint_is_signalled_when_a_row_that_it_read_changes() {
    let (project, server) = start("[recordings]");
    let statement = json!({ "sql": "select title from tasks where id = $1", "params": [3] });
    // The reason is `unsure` if the write precedes the server's own read. A page records again.
    wait_for("the reason `changed`", || {
        let recording = request(&server, "POST", "/v1/recordings", &json!({}));
        let id = recording["id"].as_str().unwrap();
        let body = json!({ "statements": [statement] });
        request(&server, "PUT", &format!("/v1/recordings/{id}"), &body);
        let mut page = subscribe(&server, &format!("recording:{id}"));
        project.sql(RENAME);
        next_with(&mut page, "reason")["reason"] == "changed"
    });
}

#[test]
fn a_live_query_is_patched_when_another_program_writes() {
    let (project, server) = start("");
    let mut stream = subscribe(&server, "query:team_tasks?team=8");
    let mut result = QueryRows::default();
    result.apply(&next_with(&mut stream, "rows"));
    project.sql(RENAME);
    result.apply(&next_with(&mut stream, "set"));
    assert_eq!(
        result.rows(),
        [json!({ "id": 3, "title": "jam!", "note": null })]
    );
}

#[test]
fn an_appended_event_reaches_the_watchers_of_its_log() {
    let (_project, server) = start("");
    let mut stream = subscribe(&server, "events:acme/orders/*");
    let events = json!([{ "type": "paid" }]);
    let appended = request(&server, "POST", "/v1/events/acme/orders/42", &events);
    assert_eq!(next_with(&mut stream, "to")["cursor"], appended["cursor"]);
}

#[test]
fn a_document_reaches_the_watchers_of_its_folder() {
    let (_project, server) = start("");
    let mut stream = subscribe(&server, "doc:/notes/");
    request(&server, "PUT", "/v1/documents/notes/tea.md", &json!("Tea"));
    assert_eq!(next_with(&mut stream, "version")["name"], "/notes/tea.md");
}

#[test]
fn an_event_reaches_the_members_of_its_channel() {
    let (_project, server) = start("[channels.room]\npolicy = 'true'\nevents = ['said']");
    let mut stream = subscribe(&server, "channel:room");
    let event = json!({ "event": "said", "data": "hello" });
    request(&server, "POST", "/v1/channels/room", &event);
    assert_eq!(next_with(&mut stream, "data")["data"], "hello");
}

#[test]
fn a_message_reaches_a_stream_that_is_held_for_a_backend() {
    let proxy = free_tcp_port();
    let backend = start_backend();
    let (_project, server) = start(&format!(
        "holds.publish_listen = 'off'\n[proxy]\nlisten = '{proxy}'\nto = ['http://{backend}']"
    ));
    let mut stream = Client::get(proxy, "/", "");
    stream.until("\r\n\r\n");
    request(
        &server,
        "POST",
        "/v1/holds/news",
        &json!({ "data": "hello" }),
    );
    assert_eq!(stream.events("hello"), ["hello"]);
}
