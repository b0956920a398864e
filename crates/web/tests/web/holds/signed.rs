//! Streams that a signed URL opens without a question to the back end.

use std::time::Duration;

use holds::{Channel, GrantKeys, Item};
use jiff::Timestamp;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::back_end::{Site, answer};
use crate::world::{self, GRANT_KEYS, within};

/// A URL for `news` that is good for so long, signed with `key`.
fn url(key: &[u8], left: Duration, session: Option<&str>) -> String {
    let channel = Channel::new("news").unwrap();
    let grant = GrantKeys::new(key, None).sign(&channel, Timestamp::now() + left, session);
    format!("/live/stream?g={grant}")
}

async fn open() -> Site {
    Site::open(|_| answer("200 OK", &[], "the back end's own")).await
}

const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test]
async fn a_signed_url_opens_a_stream_that_replays_and_the_back_end_is_not_asked() {
    let site = open().await;
    let news = Channel::new("news").unwrap();
    let tell = |data: &str| {
        let item = Item::event(news.clone(), Some("tick"), data);
        site.hub.publish(vec![item], Duration::ZERO).unwrap();
        site.hub.head().event_id()
    };
    let seen = tell("1");
    tell("2");
    for key in GRANT_KEYS {
        let url = url(key, HOUR, None);
        let mut stream = site.open_stream(&url, &[("Last-Event-ID", &seen)]).await;
        let said = stream.until("data: 2\n\n").await.to_ascii_lowercase();
        assert!(
            said.contains("content-type: text/event-stream\r\n"),
            "{said}"
        );
        assert!(said.contains("event: tick\nid: "), "{said}");
        assert!(!said.contains("data: 1\n"), "{said}");
        let mut late = site.open_stream(&format!("{url}&since=e-1"), &[]).await;
        late.until("event: m0-gap\n").await;
    }
    assert!(site.requests().is_empty());
    // Nothing else below the path is ours.
    assert_eq!(
        site.ask("GET", "/live/streams", &[]).await.text(),
        "the back end's own"
    );
}

#[tokio::test]
async fn what_is_wrong_with_a_signed_url_is_said_and_the_signature_comes_first() {
    let site = open().await;
    let [key, _] = GRANT_KEYS;
    let bound = url(key, HOUR, Some("abc"));
    let past = Timestamp::now() - HOUR;
    let expired = GrantKeys::new(key, None).sign(&Channel::new("news").unwrap(), past, None);
    let changed = format!("/live/stream?g={}x", &expired[..expired.len() - 1]);
    let expired = format!("/live/stream?g={expired}");
    let cases = [
        (&*expired, "", "grant-expired", "expired"),
        (&*changed, "", "grant-invalid", "signature"),
        ("/live/stream", "", "grant-invalid", "signature"),
        (
            &*url(b"another", HOUR, None),
            "",
            "grant-invalid",
            "signature",
        ),
        (&*bound, "", "grant-invalid", "another session"),
        (
            &*bound,
            "sid=abd; xsid=abc",
            "grant-invalid",
            "another session",
        ),
    ];
    for (url, cookie, code, cause) in cases {
        let fields = [("Cookie", cookie), ("Accept", "text/event-stream")];
        let told = site.ask("GET", url, &fields).await;
        assert_eq!((told.status, &*told.code()), (401, code), "{url}");
        assert!(told.text().contains(cause), "{}", told.text());
    }
    let mut stream = site
        .open_stream(&bound, &[("Cookie", "a=b; sid=abc")])
        .await;
    stream.until("\r\n\r\n:").await;
}

#[tokio::test]
async fn a_stream_ends_with_its_grant_and_its_client_is_told_when_to_come_back() {
    let site = open().await;
    let url = url(GRANT_KEYS[0], Duration::from_secs(2), None);
    let held = site.open_stream(&url, &[]).await;
    // Over HTTP/1.0 the connection can't be taken out of HTTP, as over TLS.
    let mut body = within(TcpStream::connect(site.front())).await.unwrap();
    let request = format!("GET {url} HTTP/1.0\r\nHost: site.example\r\n\r\n");
    body.write_all(request.as_bytes()).await.unwrap();
    let as_body = String::from_utf8(world::read_all(&mut body).await).unwrap();
    for said in [held.rest().await, as_body] {
        assert!(said.starts_with("HTTP/1."), "{said}");
        let last = said.lines().rfind(|line| !line.is_empty()).unwrap();
        assert!(last.starts_with("retry: "), "{said}");
    }
    let told = site.ask("GET", &url, &[]).await;
    assert_eq!(told.code(), "grant-expired");
}

#[tokio::test]
async fn a_page_from_elsewhere_may_use_a_signed_url_if_its_origin_is_listed() {
    let site = open().await;
    let url = url(GRANT_KEYS[0], HOUR, None);
    let allowed = "access-control-allow-origin";
    let listed = [("Origin", "https://app.example")];
    let mut stream = site.open_stream(&url, &listed).await;
    let head = stream.until("\r\n\r\n:").await;
    assert!(
        head.contains("access-control-allow-origin: https://app.example\r\n"),
        "{head}"
    );
    for (url, fields, expected) in [
        ("/live/stream", &listed, Some("https://app.example")),
        (&*url, &[("Origin", "https://evil.example")], None),
    ] {
        let told = site.ask("HEAD", url, fields).await;
        assert_eq!(told.field(allowed), expected);
    }
    let told = site.ask("OPTIONS", &url, &listed).await;
    assert_eq!(
        (told.status, told.field(allowed)),
        (204, Some("https://app.example"))
    );
}
