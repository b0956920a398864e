//! Streams on channels of ours, and what of a request reaches a back end.

use std::time::Duration;

use holds::limits::ITEM_ID_LEN_MAX;
use holds::{Channel, Item};

use super::back_end::{Request, Site, answer};
use crate::world::{self, Answer};

/// Holds a stream on the channels that the path names.
fn view(request: &Request) -> String {
    let path = request.line.split([' ', '?']).nth(1).unwrap();
    let (m0, sse) = (("M0-Hold", "Stream"), ("Grip-Hold", "stream"));
    match path {
        "/strem" => answer(
            "200 OK",
            &[("M0-Hold", "strem"), ("M0-Channel", "a")],
            "plain",
        ),
        "/nowhere" => answer("200 OK", &[m0], "plain"),
        "/404" => answer("404 Not Found", &[m0, ("M0-Channel", "a")], "plain"),
        "/both" => answer("200 OK", &[m0, sse, ("M0-Channel", "a")], "secret"),
        "/gzip" => {
            let encoded = ("Content-Encoding", "gzip");
            answer("200 OK", &[m0, ("M0-Channel", "a"), encoded], "\u{1f}")
        }
        path => {
            let channels = path.trim_start_matches('/').split('+');
            let channels = channels.map(|channel| ("M0-Channel", channel));
            let own = [m0, ("ETag", "\"1\""), ("Access-Control-Allow-Origin", "*")];
            let fields: Vec<_> = own.into_iter().chain(channels).collect();
            answer("200 OK", &fields, "")
        }
    }
}

fn tell(site: &Site, channels: &[&str], data: &str) -> String {
    let channels: Vec<_> = channels
        .iter()
        .map(|it| Channel::new(it).unwrap())
        .collect();
    let item = Item::event(channels[0].clone(), None, data);
    site.hub
        .publish_to(&channels, &item, Duration::ZERO)
        .unwrap();
    site.hub.head().event_id()
}

/// The data of the events in `text`, in their order.
fn data(text: &str) -> Vec<&str> {
    text.lines()
        .filter_map(|line| line.strip_prefix("data: "))
        .collect()
}

#[tokio::test]
async fn a_stream_begins_at_once_with_the_live_feed_alone() {
    let site = Site::open(view).await;
    tell(&site, &["news"], "before");
    for id in [&[][..], &[("Last-Event-ID", "")]] {
        let mut stream = site.open_stream("/news", id).await;
        let head = stream.until("\r\n\r\n:").await.to_ascii_lowercase();
        assert!(head.starts_with("http/1.1 200 ok\r\n"), "{head}");
        for field in [
            "content-type: text/event-stream",
            "cache-control: no-cache, no-transform",
            "x-accel-buffering: no",
            "access-control-allow-origin: *",
        ] {
            assert!(head.contains(field), "{field}: {head}");
        }
        for name in ["m0-", "content-length", "etag"] {
            assert!(!head.contains(name), "{name}: {head}");
        }
        tell(&site, &["news"], "live");
        let said = stream.until("data: live\n\n").await;
        assert!(!said.contains("before") && !said.contains("gap"), "{said}");
    }
}

#[tokio::test]
async fn who_comes_back_is_told_all_in_order_or_one_gap() {
    let site = Site::open(view).await;
    let oldest = tell(&site, &["a"], "0");
    let from = tell(&site, &["b"], "1");
    tell(&site, &["a"], "2");
    tell(&site, &["a", "b"], "3");
    tell(&site, &["c"], "other");
    tell(&site, &["b"], "4");
    let mut streams = Vec::new();
    for (target, fields) in [
        ("/a+b".to_owned(), vec![("Last-Event-ID", &*from)]),
        (format!("/a+b?last_event_id={from}"), vec![]),
        // A browser keeps the URL that it began with.
        (
            format!("/a+b?since={oldest}"),
            vec![("Last-Event-ID", &*from)],
        ),
    ] {
        let mut stream = site.open_stream(&target, &fields).await;
        stream.until("data: 4\n").await;
        streams.push(stream);
    }
    tell(&site, &["a"], "live");
    for stream in &mut streams {
        let said = stream.until("data: live\n").await;
        assert_eq!(data(said), ["2", "3", "4", "live"]);
    }
    for n in 0..100 {
        tell(&site, &["a"], &n.to_string());
    }
    let mut late = site.open_stream("/a", &[("Last-Event-ID", &from)]).await;
    late.until("event: m0-gap\n").await;
    let head = site.hub.head().event_id();
    late.until(&format!("\"head\":\"{head}\",\"reason\":\"too-old\"}}\n\n"))
        .await;
    tell(&site, &["a"], "live");
    let said = late.until("data: live\n").await;
    assert_eq!(data(said).len(), 2, "{said}");
    // The id of the gap is good.
    let mut again = site.open_stream("/a", &[("Last-Event-ID", &head)]).await;
    let said = again.until("data: live\n").await;
    assert_eq!(data(said), ["live"]);
}

#[tokio::test]
async fn an_id_that_is_no_position_here_is_told_with_its_reason() {
    let site = Site::open(view).await;
    let ahead = format!("{}-9", site.hub.head().epoch);
    let long = "a".repeat(200);
    for (id, reason) in [
        (&b"abc"[..], "malformed"),
        (b"12", "malformed"),
        (b"E-007", "malformed"),
        (b"E--1", "epoch"),
        (b"\xff", "malformed"),
        (b"0123456789ab-\xff", "malformed"),
        (long.as_bytes(), "malformed"),
        (b"0123456789ab-480", "epoch"),
        (ahead.as_bytes(), "ahead"),
    ] {
        let presented = [("Last-Event-ID", id)];
        let mut stream = site.open_raw_stream("/a", &presented).await;
        stream
            .until(&format!("\"reason\":\"{reason}\"}}\n\n"))
            .await;
        tell(&site, &["a"], "live");
        let said = stream.until("data: live\n").await;
        assert_eq!(said.matches("event: m0-gap").count(), 1, "{id:?}: {said}");
    }
}

#[tokio::test]
async fn what_is_no_hold_is_an_ordinary_answer_without_its_instructions() {
    let site = Site::open(view).await;
    for (path, status) in [("/strem", 200), ("/nowhere", 200), ("/404", 404)] {
        let reply = site.ask("GET", path, &[]).await;
        assert_eq!((reply.status, reply.text()), (status, "plain"), "{path}");
        assert!(
            reply
                .fields
                .iter()
                .all(|(name, _)| !name.starts_with("m0-")),
            "{path}"
        );
    }
    for path in ["/both", "/gzip"] {
        let refused = site.ask("GET", path, &[]).await;
        assert_eq!(
            (refused.status, refused.code()),
            (502, "bad-instruction".to_owned())
        );
    }
    site.held("a", 0).await;
}

#[tokio::test]
async fn a_client_can_not_speak_for_the_proxy() {
    let site = Site::open(view).await;
    let forged = [
        "Grip-Sig",
        "Grip-Last",
        "Grip-Hold",
        "Grip-Feature",
        "M0-Channel",
        "M0-Slot",
        // A back end under WSGI, Rack or PHP reads these as the same.
        "Grip_Sig",
        "M0_Channel",
        "Tidings-Hold_X",
    ];
    let passed = ["Last-Event-ID", "Accept", "Cookie", "Authorization"];
    let fields = forged.into_iter().chain(passed).map(|name| (name, "mine"));
    // What it names here goes no further than the proxy.
    let dropped = [("Connection", "x, grip-sig")];
    let fields: Vec<_> = fields.chain(dropped).collect();
    site.ask("GET", "/404", &fields).await;
    let seen = site.asked_for(|_| true).await;
    for name in forged {
        let value = seen.field(&name.to_ascii_lowercase());
        assert_ne!(value, Some("mine"), "{name}");
    }
    assert!(seen.field("grip-sig").is_some());
    for name in passed {
        assert_eq!(
            seen.field(&name.to_ascii_lowercase()),
            Some("mine"),
            "{name}"
        );
    }
    for path in [
        "/ws/message",
        "//ws/message",
        "/ws/%6dessage",
        "/x/../ws/message",
        "/WS/message",
    ] {
        assert_eq!(site.ask("POST", path, &[]).await.status, 404, "{path}");
    }
    assert_eq!(site.requests().len(), 1);
}

#[tokio::test]
async fn a_publication_that_could_not_be_kept_is_refused_and_an_empty_id_is_none() {
    let site = Site::open(view).await;
    let publish = async |body: &str| {
        let api = site.world.addr;
        world::ask(api, "POST", "/v1/holds/a", &[], body.as_bytes()).await
    };
    let long = "a".repeat(ITEM_ID_LEN_MAX + 1);
    let refused = publish(&format!(r#"{{"data":"x","id":"{long}"}}"#)).await;
    assert_eq!(
        (refused.status, refused.code()),
        (400, "bad-body".to_owned())
    );
    assert!(refused.text().contains("1024 bytes"), "{}", refused.text());
    assert_eq!(publish(r#"{"data":"\ud800"}"#).await.status, 400);
    for _ in 0..2 {
        let taken = publish(r#"{"data":"x","id":""}"#).await;
        assert!(!taken.text().contains("repeated"), "{}", taken.text());
    }
    assert_eq!(site.hub.head().seq.get(), 2);
}

#[tokio::test]
async fn what_is_published_once_the_head_is_there_reaches_the_stream() {
    let site = Site::open(view).await;
    for n in 0..1_000 {
        let mut stream = site.open_stream("/a", &[]).await;
        stream.until("H").await;
        let data = format!("told {n}");
        tell(&site, &["a"], &data);
        stream.until(&data).await;
    }
}

#[tokio::test]
async fn a_client_that_reads_late_has_every_event_or_knows_what_it_missed() {
    let site = Site::open(view).await;
    let mut stream = site.open_stream("/a", &[]).await;
    stream.until("\r\n\r\n:").await;
    let long = "x".repeat(20_000);
    for _ in 0..2_000 {
        tell(&site, &["a"], &long);
    }
    let head = tell(&site, &["a"], "last");
    let said = stream.until(&format!("id: {head}\n")).await;
    let mut last = None;
    let mut is_told = false;
    for line in said.lines() {
        is_told |= line == "event: m0-gap";
        let Some((_, id)) = line.strip_prefix("id: ").and_then(|id| id.rsplit_once('-')) else {
            continue;
        };
        let id: u64 = id.parse().unwrap();
        let follows = last.is_none_or(|last| id == last || id == last + 1);
        assert!(follows || is_told, "{id} after {last:?}");
        (last, is_told) = (Some(id), false);
    }
    assert_eq!(last, Some(2_001));
}

#[tokio::test]
async fn an_event_source_survives_a_back_end_that_is_away() {
    let away = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = away.local_addr().unwrap();
    drop(away);
    let hub = holds::Hub::new(wire::Epoch::from_random([1; 6]), holds::Limits::default());
    let world = world::World::before(addr, world::limits(), hub).await;
    let front = world.front.unwrap();
    let events = [("Accept", "text/event-stream")];
    let told: Answer = world::ask(front, "GET", "/", &events, b"").await;
    assert_eq!(told.status, 200);
    assert!(told.text().starts_with("retry: ") && told.text().contains("back-end-unreachable"));
    let told = world::ask(front, "GET", "/", &[], b"").await;
    assert_eq!(
        (told.status, told.code()),
        (502, "back-end-unreachable".to_owned())
    );
    for (origin, is_listed) in [
        ("https://app.example", true),
        ("https://other.example", false),
    ] {
        let response = world::ask(front, "GET", "/", &[events[0], ("Origin", origin)], b"").await;
        let allowed = ["origin", "credentials"]
            .map(|name| response.field(&format!("access-control-allow-{name}")));
        assert_eq!(allowed, [origin, "true"].map(|it| is_listed.then_some(it)));
    }
}

#[tokio::test]
async fn the_door_says_what_became_of_a_publication() {
    let site = Site::open(view).await;
    let mut stream = site.open_stream("/a", &[]).await;
    stream.until("\r\n\r\n:").await;
    let door = site.world.publish.unwrap();
    let post = async |body: &str| {
        let json = [("Accept", "application/json")];
        world::ask(door, "POST", "/publish/", &json, body.as_bytes()).await
    };
    let item = r#"{"items":[{"channel":"a","id":"1","http-stream":{"content":"data: x"}}]}"#;
    let told = post(item).await.json();
    assert_eq!(told["items"][0]["receivers"], 1);
    stream.until(told["items"][0]["id"].as_str().unwrap()).await;
    assert_eq!(post(item).await.json()["items"][0]["repeated"], true);
    for bad in [
        "{",
        r#"{"items":[{"channel":"a"}]}"#,
        r#"{"items":[{"http-stream":{"content":"x"}}]}"#,
        r#"{"items":[{"channel":"\u0001slot","http-stream":{"content":"x"}}]}"#,
        r#"{"items":[{"channel":"a\r\nb","http-stream":{"content":"x"}}]}"#,
        r#"{"items":[{"channel":"a","http-stream":{"content":"x","content-filters":["mine"]}}]}"#,
    ] {
        assert_eq!(post(bad).await.status, 400, "{bad}");
    }
    let long = "x".repeat(3 << 20);
    let told = post(&long).await;
    assert_eq!(told.status, 413);
    assert!(told.text().contains("2097152"), "{}", told.text());
    let told = world::ask(door, "GET", "/publish/", &[], b"").await;
    assert_eq!((told.status, told.field("allow")), (405, Some("POST")));
    let closed = world::ask(site.world.addr, "POST", "/publish/", &[], item.as_bytes()).await;
    assert_eq!(closed.status, 404);
}
