//! A `hint` for a long poll repeats its request.

use super::back_end::{Request, Site, answer};
use crate::world::{Answer, within};

fn view(request: &Request) -> String {
    let channel = match request.line.contains("/numbered") {
        true => "a; prev-id=1",
        false => "a",
    };
    let headers = [("Grip-Hold", "response"), ("Grip-Channel", channel)];
    answer("200 OK", &headers, "nothing new")
}

const HINT: &str = r#"{"channel":"a","http-response":{"action":"hint"}}"#;

#[tokio::test]
async fn each_hint_repeats_the_request_once_and_loses_no_later_item() {
    for path in ["/", "/numbered"] {
        let site = Site::open(view).await;
        site.publish(r#"{"channel":"a","id":"1","http-response":{"body":"old"}}"#)
            .await;
        let poll = site.open_stream(path, &[("Cookie", "a=b")]).await;
        site.held("a", 1).await;
        // The response is published before the request is held again.
        let response = r#"{"channel":"a","http-response":{"body":"new"}}"#;
        site.publish(&[HINT, HINT, response].join(",")).await;
        assert_eq!(Answer::parse(poll.rest().await.as_bytes()).text(), "new");
        let [first, second] = &site.requests()[..] else {
            panic!("{:?}", site.requests());
        };
        assert_eq!(first.line, second.line);
        assert_eq!(second.field("cookie"), Some("a=b"));
    }
}

#[tokio::test]
async fn a_hint_completes_a_request_that_cannot_be_repeated() {
    let site = Site::open(view).await;
    let hinting = async {
        site.held("a", 1).await;
        site.publish(HINT).await;
    };
    let (response, ()) = within(async { tokio::join!(site.ask("POST", "/", &[]), hinting) }).await;
    assert_eq!(response.text(), "nothing new");
    assert_eq!(site.requests().len(), 1);
}
