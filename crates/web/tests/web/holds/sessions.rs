//! Streams with ids, filters and links of their back end.

use std::sync::Arc;

use tokio::sync::Notify;

use super::back_end::{Request, Site, answer};
use crate::world;

const SSE: (&str, &str) = ("Content-Type", "text/event-stream");

/// A message to `events-a` under a number, as django-eventstream publishes it.
fn event(id: u32) -> String {
    format!(
        r#"{{"channel":"events-a","id":"{id}","prev-id":"{}","formats":{{"http-stream":
            {{"content":"id: %I\ndata: {id} 100%%\n\n","content-filters":["build-id"]}}}}}}"#,
        id - 1
    )
}

/// What django-eventstream answers with: the events after an id, and how to hold the stream.
fn events(request: &Request) -> String {
    let is_next = request.line.contains("/next");
    let last = if is_next { "7" } else { "5" };
    let channel = format!("events-a; prev-id={last}; filter=build-id; filter=skip-users");
    let fields = [
        SSE,
        ("Grip-Hold", "stream"),
        ("Grip-Channel", &channel),
        ("Grip-Channel", "user-1; filter=require-sub"),
        (
            "Grip-Link",
            "</next?recover=true>; rel=next, </gone>; rel=gone",
        ),
        ("Grip-Set-Meta", r#"id_format="a:%(events-a)s", user="1""#),
        (
            "Grip-Keep-Alive",
            r"event: keep-alive\ndata:\n\n; format=cstring; timeout=20",
        ),
        ("Set-Cookie", "a=b"),
    ];
    let body = if is_next {
        "id: a:7\ndata: 50%%\n\n"
    } else {
        ": hi\n\n"
    };
    answer("200 OK", &fields, body)
}

#[tokio::test]
async fn a_stream_goes_on_with_its_link_where_what_it_missed_is_not_known() {
    let site = Site::open(events).await;
    let forged = [("Grip-Last", "events-a; last-id=1"), ("Cookie", "own=1")];
    let mut stream = site.open_stream("/events/?channel=a", &forged).await;
    let head = stream.until("data: 50%\n\n").await.to_ascii_lowercase();
    assert!(head.starts_with("http/1.1 200 ok\r\n"), "{head}");
    for field in [
        "cache-control: no-cache, no-transform",
        "x-accel-buffering: no",
        "set-cookie",
    ] {
        assert!(head.contains(field), "{head}");
    }
    assert!(
        !head.contains("grip-") && !head.contains("content-length"),
        "{head}"
    );
    let first = site.asked_for(|it| it.line.contains("/events/")).await;
    assert_eq!(first.field("grip-last"), None);
    let link = site.asked_for(|it| it.line.contains("/next")).await;
    assert_eq!(link.line, "GET /next?recover=true HTTP/1.1");
    assert_eq!(link.field("grip-last"), Some("events-a; last-id=5"));
    assert_eq!(link.field("host"), Some("site.example"));
    assert!(link.field("grip-sig").is_some() && link.field("cookie").is_none());
    site.publish(&event(8)).await;
    site.publish(&event(9)).await;
    stream.until("id: a:8\ndata: 8 100%\n\n").await;
    stream.until("id: a:9\ndata: 9 100%\n\n").await;
    assert_eq!(site.requests().len(), 2);
}

#[tokio::test]
async fn what_is_kept_is_replayed_without_asking_and_a_kick_ends_only_who_is_subscribed() {
    let site = Site::open(events).await;
    for id in 5..=7 {
        site.publish(&event(id)).await;
    }
    let mut stream = site.open_stream("/events/", &[]).await;
    let said = stream.until("id: a:7\n").await;
    assert!(
        said.find(": hi") < said.find("id: a:6\n") && !said.contains("id: a:5"),
        "{said}"
    );
    let kick = |channel: &str, id: &str, format: &str| {
        format!(
            r#"{{"channel":"user-1","id":"{id}","meta":{{"require_sub":"events-{channel}"}},
                "http-stream":{format}}}"#
        )
    };
    site.publish(&kick("b", "1", r#"{"action":"close"}"#)).await;
    site.publish(&kick("a", "2", r#"{"content":"event: stream-error\n\n"}"#))
        .await;
    site.publish(&kick("a", "3", r#"{"action":"close"}"#)).await;
    let said = stream.rest().await;
    assert!(said.contains("event: stream-error\n\n"), "{said}");
    assert_eq!(site.requests().len(), 1);
    site.held("events-a", 0).await;
}

#[tokio::test]
async fn the_same_link_of_many_streams_is_asked_once() {
    fn view(request: &Request) -> String {
        let keep_alive = ("Grip-Keep-Alive", "ka; timeout=1");
        let link = ("Grip-Link", "</next>; rel=next");
        let held = [
            ("Grip-Hold", "stream"),
            ("Grip-Channel", "a; prev-id=5"),
            link,
            keep_alive,
        ];
        let body = if request.line.contains("/next") {
            "more"
        } else {
            "first"
        };
        answer("200 OK", &held, body)
    }
    let gate = Arc::new(Notify::new());
    let site = Site::with(view, world::limits(), Some(gate.clone())).await;
    let mut streams = Vec::new();
    for _ in 0..20 {
        streams.push(site.open_stream("/", &[]).await);
    }
    for stream in &mut streams {
        // Whoever says this has asked before.
        stream.until("ka").await;
    }
    gate.notify_one();
    for stream in &mut streams {
        stream.until("more").await;
    }
    let links = site.requests().into_iter();
    assert_eq!(links.filter(|it| it.line.contains("/next")).count(), 1);
}

#[tokio::test]
async fn a_back_end_is_told_that_a_client_left() {
    let site = Site::open(events).await;
    let mut stream = site.open_stream("/events/", &[]).await;
    stream.until("data: 50%").await;
    drop(stream);
    let gone = site.asked_for(|it| it.line.contains("/gone")).await;
    assert!(gone.line.starts_with("POST ") && gone.field("grip-sig").is_some());
    site.held("events-a", 0).await;
}

#[tokio::test]
async fn a_drain_ends_streams_and_requests_that_wait() {
    fn view(request: &Request) -> String {
        let mode = if request.line.contains("/wait") {
            "response"
        } else {
            "stream"
        };
        let channel = ("Grip-Channel", "a; filter=skip-self");
        answer("200 OK", &[SSE, ("Grip-Hold", mode), channel], ": own\n\n")
    }
    let site = Site::open(view).await;
    let mut stream = site.open_stream("/", &[]).await;
    stream.until(": own").await;
    let waiting = site.open_stream("/wait", &[]).await;
    site.held("a", 2).await;
    site.world.leave();
    assert!(stream.rest().await.contains("retry: "));
    assert!(waiting.rest().await.contains(": own"));
    site.world.stop().await;
}

#[tokio::test]
async fn a_stream_of_text_carries_published_bytes_alone_and_ends_where_some_are_missing() {
    fn view(request: &Request) -> String {
        let prev_id = if request.line.contains("/lost") {
            "; prev-id=5"
        } else {
            ""
        };
        let channel = format!("a; filter=skip-self{prev_id}");
        let held = [("Grip-Hold", "stream"), ("Grip-Channel", &*channel)];
        answer(
            "200 OK",
            &[held[0], held[1], ("Content-Type", "text/plain")],
            "hi\n",
        )
    }
    let site = Site::open(view).await;
    let mut stream = site.open_stream("/", &[]).await;
    stream.until("hi\n").await;
    site.publish(r#"{"channel":"a","http-stream":{"content-bin":"AAEC"}}"#)
        .await;
    site.publish(r#"{"channel":"a","http-stream":{"action":"close"}}"#)
        .await;
    let said = stream.rest().await;
    let (_, body) = said.split_once("\r\n\r\n").unwrap();
    assert_eq!(body, "hi\n\0\u{1}\u{2}");
    site.publish(r#"{"channel":"a","id":"9","http-stream":{"content":"9"}}"#)
        .await;
    let lost = site.open_stream("/lost", &[]).await.rest().await;
    assert!(lost.ends_with("\r\n\r\nhi\n"), "{lost}");
}

#[tokio::test]
async fn a_link_that_is_no_uri_puts_no_other_page_into_the_stream() {
    fn view(request: &Request) -> String {
        match request.line.contains("/next") {
            true => answer("200 OK", &[("Grip-Link", "<http://[/>; rel=next")], "last"),
            false => answer("200 OK", &[("Grip-Link", "</next>; rel=next")], "first"),
        }
    }
    let site = Site::open(view).await;
    let body = site.open_stream("/", &[]).await.rest().await;
    assert!(body.ends_with("last\r\n0\r\n\r\n"), "{body}");
    let failed = r#"tidings_web_links_total{outcome="failed"} 1"#;
    assert!(site.world.metrics().contains(failed));
    assert_eq!(site.requests().len(), 2);
}

#[tokio::test]
async fn a_link_that_redirects_or_fails_is_asked_again() {
    use std::sync::atomic::{AtomicUsize, Ordering};
    static LINKS: AtomicUsize = AtomicUsize::new(0);
    fn view(request: &Request) -> String {
        let link = ("Grip-Link", "</next>; rel=next");
        if !request.line.contains("/next") {
            return answer("200 OK", &[link], "first");
        }
        match LINKS.fetch_add(1, Ordering::Relaxed) {
            0 => answer("302 Found", &[("Location", "/next")], ""),
            1 => answer(
                "200 OK",
                &[("Grip-Hold", "response"), ("Grip-Channel", "a")],
                "",
            ),
            _ => answer("200 OK", &[], "last"),
        }
    }
    let site = Site::open(view).await;
    let said = site.open_stream("/", &[]).await.rest().await;
    assert!(
        said.ends_with("5\r\nfirst\r\n4\r\nlast\r\n0\r\n\r\n"),
        "{said}"
    );
    assert_eq!(site.requests().len(), 4);
}
