//! Version 1 of the relay protocol, as bytes.

use documents::relay::Response;
use wire::{ContentHash, Request, Status, Verb};

use crate::harness::Origin;

const FIXTURE: &str = include_str!("version-1.txt");

fn request(version: &str, body: &str) -> Request {
    let request = Request::new(Verb::Fetch, "/.relay").with("relay-version", version);
    request.with_body(body.to_owned())
}

/// The fixture has the request, the JSON of the response and its body on three lines.
#[tokio::test(flavor = "multi_thread")]
async fn version_1_is_unchanged() {
    let origin = Origin::start(64).await;
    origin.publish("/a.md", "Tea");
    let client = origin.listener.client(&origin.token);
    for exchange in FIXTURE.trim_end().split("\n\n") {
        let (sent, expected) = exchange.split_once('\n').unwrap();
        let expected = match expected.contains('\n') {
            true => expected.to_owned(),
            false => format!("{expected}\n"),
        };
        let decoded = Response::decode(expected.as_bytes()).unwrap();
        assert_eq!(decoded.encode(), expected);
        let actual = client.send_read(request("1", sent)).await.unwrap();
        let actual = Response::decode(&actual.body).unwrap();
        let kind = std::mem::discriminant;
        assert_eq!(kind(&actual.reply), kind(&decoded.reply), "{sent}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_and_corrupt_bodies_are_rejected() {
    let origin = Origin::start(64).await;
    let client = origin.listener.client(&origin.token);
    for request in [
        request("2", FIXTURE.lines().next().unwrap()),
        request("1", "{"),
    ] {
        let error = client.send_read(request).await.unwrap_err();
        assert_eq!(error.status(), Some(Status::BadRequest));
    }
    let hash = ContentHash::of(b"Tea").to_string();
    let response = FIXTURE.lines().nth(1).unwrap();
    assert!(response.contains(&hash));
    assert!(Response::decode(format!("{response}\nTee").as_bytes()).is_err());
}
