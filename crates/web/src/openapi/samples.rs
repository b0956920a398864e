//! A `curl` command for each route of the reference.

use hyper::Method;
use tidings_http::route::Place;

use crate::app::Route;

const ROOM: &str = "/v1/channels/room";
const ORDER: &str = "/v1/events/acme/orders/42";
const NOTE: &str = "/v1/documents/notes/tea.md";

/// For each route that needs values: its ID, the two parts of its target, and its body.
#[rustfmt::skip]
const SAMPLES: &[(&str, &str, &str, &str)] = &[
    ("publishEvent", ROOM, "?id=42", r#"{"event": "message", "data": {"text": "Hello"}}"#),
    ("publishEvents", "/v1/channels", "",
        r#"{"events": [{"channel": "room?id=42", "event": "message", "data": "Hello"}]}"#),
    ("readChannelHistory", ROOM, "/history?id=42&last=10", ""),
    ("readRoster", ROOM, "/presence?id=42", ""),
    ("readRecords", "/v1/channels/board", "/records?team=7", ""),
    ("clearChannelHistory", ROOM, "/history?id=42", ""),
    ("disconnectUser", "/v1/disconnect", "", r#"{"user": "ann", "channel": "room"}"#),
    ("publishDocument", NOTE, "", "# Tea"),
    ("readDocument", NOTE, "", ""),
    ("changeDocument", NOTE, "?append", "Steep for three minutes."),
    ("archiveDocument", NOTE, "", ""),
    ("moveDocument", "/v1/move", "?from=/inbox/cup.md&to=/notes/cup.md", ""),
    ("lookupDocuments", "/v1/lookup", "?q=tea", ""),
    ("searchDocuments", "/v1/search", "?q=green+tea", ""),
    ("documentLinks", "/v1/links", "?path=/notes/pot.md", ""),
    ("appendEvents", ORDER, "?expect=0", r#"[{"type": "placed", "data": {"total": 30}}]"#),
    ("readEvents", ORDER, "?backwards&limit=10", ""),
    ("deleteAggregate", ORDER, "?recreate", ""),
    ("appendAtomically", "/v1/events", "",
        r#"{"appends": [{"name": "acme/orders/43", "events": [{"type": "placed"}]}]}"#),
    ("listAggregateTypes", "/v1/events/acme", "", ""),
    ("listAggregates", "/v1/events/acme/orders", "", ""),
    ("readEventLog", "/v1/event-log", "?scope=events:acme/orders", ""),
    ("publishToHolds", "/v1/holds/news", "", r#"{"data": "Hello"}"#),
    ("positionOfHolds", "/v1/holds/news", "", ""),
    ("endHolds", "/v1/holds/news", "?user=42", ""),
    ("createLiveQuery", "/v1/live", "",
        concat!(r#"{"sql": "select * from tasks where team = $1", "params": [7], "#,
            r#""user": "ann", "connection": {}}"#)),
    ("startRecording", "/v1/recordings", "", r#"{"name": "teams/:id"}"#),
    ("finishRecording", "/v1/recordings", "/$ID",
        r#"{"statements": [{"sql": "select * from tasks where team = $1", "params": [7]}]}"#),
    ("mutate", "/v1/mutations/add_task", "", r#"{"team": 7, "title": "Make tea"}"#),
    ("declareQuery", "/v1/queries", "", r#"{"sql": "select id, title from tasks"}"#),
    ("readQuery", "/v1/queries/open_tasks", "?team=7", ""),
    ("readCursor", "/v1/cursor", "?scope=query:open_tasks%3Fteam%3D7", ""),
    ("readShape", "/v1/shape", "?table=tasks&offset=-1", ""),
    ("readShapeSubset", "/v1/shape", "?table=tasks&offset=now", r#"{"where": "team = 7"}"#),
    ("watch", "/v1/watch", "?scope=doc:/notes/", ""),
];

/// The command for `route`, unless it is for browsers or needs values that no sample has.
pub(super) fn curl(route: &Route) -> Option<String> {
    let sample = SAMPLES.iter().find(|(id, ..)| *id == route.id);
    let (target, body) = match sample {
        Some((_, start, end, body)) => (format!("{start}{end}"), *body),
        None if needs_no_values(route) => (route.template.to_owned(), ""),
        None => return None,
    };
    let is_implied =
        route.method == Method::GET || route.method == Method::POST && !body.is_empty();
    let method = if is_implied {
        String::new()
    } else {
        format!(" -X {}", route.method)
    };
    let mut lines = vec![format!("curl{method} \"$URL{target}\"")];
    if !route.is_probe {
        lines.push("-H \"Authorization: Bearer $TOKEN\"".to_owned());
    }
    if let Some(content) = route.body.filter(|_| !body.is_empty()) {
        lines.push(format!("-H 'Content-Type: {}'", content.kind));
        lines.push(format!("-d '{body}'"));
    }
    Some(lines.join(" \\\n  "))
}

fn needs_no_values(route: &Route) -> bool {
    let mut parameters = route.parameters.iter();
    let mut contents = route.answers.iter().flat_map(|reply| reply.content);
    route.body.is_none()
        && !parameters.any(|parameter| parameter.required || parameter.place == Place::Path)
        && contents.any(|content| content.kind != "text/html")
}
