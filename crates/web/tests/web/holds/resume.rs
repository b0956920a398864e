//! A client that reconnects to a hold receives everything it missed, or a gap.

use super::back_end::{Request, Site, answer};
use crate::world::Answer;

/// Holds channel `a` in the way that the path names.
fn view(request: &Request) -> String {
    let (stream, poll) = (("Grip-Hold", "stream"), ("Grip-Hold", "response"));
    let (sse, channel) = (("Content-Type", "text/event-stream"), ("Grip-Channel", "a"));
    let headers: &[_] = match request.line.split([' ', '?']).nth(1).unwrap() {
        "/m0" => &[("M0-Hold", "stream"), ("M0-Channel", "a")],
        "/grip" => &[stream, sse, channel],
        "/filtered" => &[stream, sse, ("Grip-Channel", "a; filter=skip-self")],
        "/poll" => &[poll, channel],
        "/exposing" => &[poll, channel, ("Grip-Expose-Headers", "etag")],
        "/link" => &[("Grip-Link", "</team r\u{f6}d/100%?a=b c%20d>; rel=next")],
        "/bad-link" => &[stream, channel, ("Grip-Link", "<http://[/>; rel=next")],
        _ => return answer("200 OK", &[], &request.line),
    };
    answer("200 OK", headers, "")
}

const HOLDS: [&str; 4] = ["/m0", "/grip", "/filtered", "/poll"];

/// Publishes an event and returns its id.
async fn publish(site: &Site, data: &str) -> String {
    site.publish(&format!(r#"{{"channel":"a","event":{{"data":"{data}"}}}}"#))
        .await;
    site.hub.head().event_id()
}

#[tokio::test]
async fn an_end_is_not_replayed_to_a_hold_that_was_granted_after_it() {
    let site = Site::open(view).await;
    let id = publish(&site, "first").await;
    let ended = site.world.ask("DELETE", "/v1/holds/a", &[], b"").await;
    assert_eq!(ended.status, 200);
    publish(&site, "second").await;
    for path in HOLDS {
        let mut stream = site.open_stream(path, &[("Last-Event-ID", &id)]).await;
        assert!(!stream.until("second\n").await.contains("first"));
    }
}

#[tokio::test]
async fn a_position_is_read_from_any_query_or_reported_as_malformed() {
    let site = Site::open(view).await;
    let id = publish(&site, "first").await;
    let other = publish(&site, "second").await;
    for path in HOLDS {
        for (query, expected) in [
            (format!("since={id}&since={id}"), "second\n"),
            (format!("q=100%&since={id}"), "second\n"),
            (format!("q=%FF&since=&since={id}"), "second\n"),
            (format!("{}since={id}", "a&".repeat(300)), "second\n"),
            (format!("since={id}&since={other}"), "malformed"),
        ] {
            let mut stream = site.open_stream(&format!("{path}?{query}"), &[]).await;
            stream.until(expected).await;
        }
    }
    site.open_stream("/m0?since=%", &[])
        .await
        .until("malformed")
        .await;
}

#[tokio::test]
async fn a_long_poll_reports_its_gap_when_an_event_completes_it() {
    let site = Site::open(view).await;
    for path in ["/poll", "/exposing"] {
        let poll = site
            .open_stream(path, &[("Last-Event-ID", "0123456789ab-1")])
            .await;
        site.held("a", 1).await;
        publish(&site, "live").await;
        let response = Answer::parse(poll.rest().await.as_bytes());
        assert_eq!(response.field("tidings-gap"), Some("epoch"), "{path}");
    }
}

#[tokio::test]
async fn a_long_poll_delivers_pending_events_when_the_hub_closes() {
    let site = Site::open(view).await;
    let id = publish(&site, "first").await;
    publish(&site, "second").await;
    site.hub.close();
    let response = site.ask("GET", "/poll", &[("Last-Event-ID", &id)]).await;
    assert_eq!(response.text(), "second\n");
}

#[tokio::test]
async fn a_link_is_escaped_and_an_invalid_one_fails_immediately() {
    let site = Site::open(view).await;
    let mut stream = site.open_stream("/link", &[]).await;
    stream
        .until("GET /team%20r%C3%B6d/100%25?a=b%20c%20d ")
        .await;
    assert_eq!(
        site.ask("GET", "/bad-link", &[]).await.code(),
        "bad-instruction"
    );
}
