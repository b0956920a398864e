//! Attachments reach only the clients and relays that ask for them.

use wire::limits::BODY_LEN_MAX;
use wire::{Request, Response, Status, Verb, attachment};

use crate::world::{World, limits, read};

#[tokio::test]
async fn a_request_without_the_key_finds_no_attachment() {
    let world = World::open(limits()).await;
    let client = world.dial().await;
    let publish = Request::new(Verb::Publish, "/a.png").with_body(&b"\xffpixels"[..]);
    assert_eq!(client.ask(publish).await.status, Status::Created);
    let relay_read = Request::new(Verb::Fetch, "/.relay")
        .with("relay-version", "1")
        .with_body(r#"{"after":null,"principal":"relay","call":{"read":["/a.png",null]}}"#);
    for (request, expected) in [
        (Request::new(Verb::Fetch, "/a.png"), "pixels"),
        (Request::new(Verb::Fetch, "/a.png/v1"), "pixels"),
        (Request::new(Verb::List, "/"), "a.png"),
        (relay_read, "pixels"),
    ] {
        let is_found =
            |response: Response| String::from_utf8_lossy(&response.body).contains(expected);
        assert!(!is_found(client.ask(request.clone()).await), "{request:?}");
        assert!(is_found(
            client.ask(request.with(attachment::KEY, "true")).await
        ));
    }
}

#[tokio::test]
async fn an_upload_without_permission_is_refused_before_its_end() {
    let tokens = include_str!("../../testdata/vectors-tokens.toml");
    let world = World::with_tokens(tokens, limits()).await;
    let client = world.dial().await;
    let start = Request::new(Verb::Publish, "/a.png").with_body(vec![0; BODY_LEN_MAX]);
    let (mut send, mut recv) = client.connection.open_bi().await.unwrap();
    send.write_all(&start.encode().unwrap()).await.unwrap();
    let response = Response::decode(&read(&mut recv).await).unwrap();
    assert_eq!(response.status, Status::Unauthorized);
}
